"""Changes of ten times as many interfaces cost ten times as much processor time, not a hundred times."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.conformance.helpers.play import instance, vip
from tests.fakes.kernel import Segment
from tests.linear import Life, assert_linear
from tests.unit.workers.vrrp.helpers.hosted import Hosted


def life(number: int) -> Life:
    """Each interface has an instance, as on a gateway of many VLANs. All fail and return together."""
    loop = asyncio.new_event_loop()
    names = [f"eth{index}" for index in range(number)]
    instances = tuple(
        instance(
            f"V{index}",
            interface=name,
            priority=255,
            virtual_ipaddress=(vip(f"10.{index // 250}.{index % 250}.1/32", name),),
        )
        for index, name in enumerate(names)
    )

    def in_loop(call: Callable[[], object]) -> Callable[[], None]:
        async def run() -> None:
            call()

        return lambda: loop.run_until_complete(run())

    async def make() -> Hosted:
        return Hosted(Segment(), 1, *instances)

    hosted = loop.run_until_complete(make())
    kernel = hosted.kernel
    kernel.devices = {name: replace(kernel.devices["eth0"], index=index) for index, name in enumerate(names, 2)}

    def set_all(*, up: bool) -> None:
        for name in names:
            kernel.set_up(name, up)
        kernel.links.read()
        states = {machine.state.name for machine in hosted.role.machine.machines}
        assert states == {"MASTER" if up else "FAULT"}

    yield "start", in_loop(hosted.start)
    yield "failure", in_loop(lambda: set_all(up=False))
    yield "recovery", in_loop(lambda: set_all(up=True))
    yield "reload", in_loop(lambda: hosted.role.reload(replace(hosted.config)))
    loop.run_until_complete(hosted.role.stop())
    loop.run_until_complete(hosted.leave())
    loop.close()


@pytest.mark.slow
def test_many_interfaces() -> None:
    assert_linear(life, few=40)
