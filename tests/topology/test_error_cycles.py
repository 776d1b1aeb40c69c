"""A failed attempt leaves no reference cycle, so a lasting error needs no garbage collection."""

from __future__ import annotations

import gc
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import pytest

from pyvrrp.config.gc_pause import pause_gc
from pyvrrp.errors import KernelError
from pyvrrp.kernel.child import wait_for
from pyvrrp.kernel.routing import LinuxRouting
from tests.topology.lab import instance
from tests.topology.net import inside
from tests.topology.test_kernel_packets import A, B, Scene, advert, scene
from tests.topology.test_kernel_routing import configured

__all__ = ["scene"]
pytestmark = pytest.mark.root


def errors_left_by(attempt: Callable[[], object]) -> int:
    """`attempt` must raise an error, or return some."""

    def count() -> int:
        return sum(issubclass(type(found), (KernelError, OSError)) for found in gc.get_objects())

    with pause_gc():
        before = count()
        with suppress(KernelError, OSError):
            assert attempt()
        return count() - before


def test_an_advertisement_that_cannot_be_sent(scene: Scene) -> None:
    scene.a.host.set_link("eth0", up=False)
    assert errors_left_by(lambda: scene.a.packets.send("eth0", A, [B], advert(51), 1)) == 0


@pytest.mark.parametrize("route", ["10.9.0.0/24 via 10.8.0.1", "10.9.0.0/24 dev missing0"])
def test_a_route_that_cannot_be_added(scene: Scene, tmp_path: Path, route: str) -> None:
    config = configured(tmp_path / "conf", instance(more=f"virtual_routes {{\n{route}\n}}"))
    with inside(scene.a.host.namespace), closing(LinuxRouting()) as routing:
        assert errors_left_by(lambda: routing.add(config.vrrp_instances[0].virtual_routes)) == 0


def test_a_file_that_a_child_cannot_read(tmp_path: Path) -> None:
    assert errors_left_by(lambda: wait_for((tmp_path / "missing").read_text, 60)) == 0
