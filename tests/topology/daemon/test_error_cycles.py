"""A failed attempt leaves no reference cycle, so a lasting error needs no garbage collection."""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from pyvrrp.config.gc_pause import pause_gc
from pyvrrp.config.load import load
from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.child import wait_for
from pyvrrp.kernel.routes.routing import LinuxRouting
from pyvrrp.kernel.sockets.packets import LinuxPackets
from tests.topology.helpers.lab import instance
from tests.topology.helpers.net import Host, Net, inside
from tests.unit.config.helpers.files import source

pytestmark = pytest.mark.root


@pytest.fixture
def host() -> Iterator[Host]:
    """Its interface is down."""
    with closing(Net()) as net:
        made = net.add_host("a")
        made.run_ip("link add eth0 type veth peer eth1")
        yield made


def errors_left_by(attempt: Callable[[], object]) -> int:
    """`attempt` must raise an error, or return some."""

    def count() -> int:
        return sum(issubclass(type(found), (KernelError, OSError)) for found in gc.get_objects())

    with pause_gc():
        before = count()
        with suppress(KernelError, OSError):
            assert attempt()
        return count() - before


def test_an_advertisement_that_cannot_be_sent(host: Host) -> None:
    own, peer = IPv4Address("192.0.2.1"), IPv4Address("192.0.2.2")
    with inside(host.namespace):
        packets = LinuxPackets()
        packets.open("eth0", host.index("eth0"), IPv4Address("224.0.0.18"), [51])
        left = errors_left_by(lambda: packets.send("eth0", own, [peer], bytes(12), 1))
        packets.close_all()
    assert left == 0


@pytest.mark.parametrize("route", ["10.9.0.0/24 via 10.8.0.1", "10.9.0.0/24 dev missing0"])
def test_a_route_that_cannot_be_added(host: Host, route: str) -> None:
    config = load(source(instance(more=f"virtual_routes {{\n{route}\n}}"))).config
    with inside(host.namespace), closing(LinuxRouting()) as routing:
        assert errors_left_by(lambda: routing.add(config.vrrp_instances[0].virtual_routes)) == 0


def test_a_file_that_a_child_cannot_read(tmp_path: Path) -> None:
    assert errors_left_by(lambda: wait_for((tmp_path / "missing").read_text, 60)) == 0
