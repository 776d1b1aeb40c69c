"""Which director's view of a real server counts, if its pools belong to several instances."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from pyvrrp.core.vrrp.snapshot import AddressSnapshot
from pyvrrp.extensions.real_servers.report import LocalServer
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.codec import to_json_text
from pyvrrp.time_units import MINUTE
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.samples import Driver


def local_server(
    pools: list[str], states: list[str], *, age: int = MINUTE, answers: bool = True, more: str = "keep_connections"
) -> LocalServer:
    """The instances V1 and V2 have the VIPs 192.0.2.1 and 192.0.2.2."""
    block = "virtual_server %s {\nprotocol TCP\nlb_algo rr\nlb_kind NAT\nreal_server 10.0.0.1 80 {\n}\n}\n"
    instance = (
        f"vrrp_instance V1 {{\ninterface eth0\nvirtual_router_id 1\n{more}\nvirtual_ipaddress {{\n192.0.2.1\n}}\n}}\n"
    )
    config = loaded(instance + "".join(block % name for name in pools)).config
    lvs = Driver(config).balancer.snapshot(None)
    idle = (replace(lvs.virtual_servers[0].real_servers[0], inactive_connections=1),)
    lvs = replace(lvs, virtual_servers=tuple(replace(pool, real_servers=idle) for pool in lvs.virtual_servers))
    workers = MagicMock(read_snapshot=AsyncMock(return_value=to_json_text(lvs) if answers else None))
    workers.__iter__.return_value = [SimpleNamespace(role="checkers")]
    instances = [
        SimpleNamespace(
            name=f"V{number}",
            state=state,
            acts_as_master=state == "MASTER",
            since=monotonic() - age,
            addresses=[AddressSnapshot(address=f"192.0.2.{number}/24", dev="eth0", advertised=True, present=False)],
        )
        for number, state in enumerate(states, 1)
    ]
    return LocalServer(SimpleNamespace(config=config, workers=workers), "10.0.0.1", None, instances)


@pytest.mark.parametrize(
    ("pools", "states", "served", "asked"),
    [
        (["192.0.2.1 80"], ["MASTER", "BACKUP"], 1, []),
        (["192.0.2.2 80"], ["MASTER", "BACKUP"], 0, ["V2"]),
        (["192.0.2.1 80", "192.0.2.2 80"], ["MASTER", "FAULT"], 1, ["V2"]),
        (["fwmark 7"], ["MASTER", "BACKUP"], 1, ["V2"]),
        (["fwmark 7"], ["MASTER", "FAULT"], 1, []),
        (["fwmark 7"], ["FAULT"], 0, ["V1"]),
        (["192.0.2.1 80"], [], 1, []),
    ],
)
async def test_each_pool_is_judged_by_its_own_master(pools, states, served, asked) -> None:
    server = local_server(pools, states)
    assert (await server.report_as_master()).pools == served
    assert server.unknown_masters(()) == asked
    assert server.unknown_masters({"192.0.2.1", "192.0.2.2"}) == []


@pytest.mark.parametrize(
    ("age", "more", "is_settling"), [(0, "keep_connections", True), (MINUTE, "keep_connections", False), (0, "", False)]
)
async def test_a_new_master_does_not_trust_its_count_yet(age: int, more: str, is_settling: bool) -> None:
    server = local_server(["192.0.2.1 80"], ["MASTER"], age=age, more=more)
    assert (await server.report_as_master()).is_settling == is_settling
    assert (await server.read()).reports[0].is_settling == is_settling


async def test_the_count_is_not_trusted_until_the_idle_clients_have_answered() -> None:
    server = local_server(["192.0.2.1 80"], ["MASTER"], age=MINUTE)
    address = server.name.partition(":")[0]
    for uncounted, is_settling in (((address,), True), (("10.9.9.9",), False)):
        assert (await server.report_as_master(uncounted)).is_settling == is_settling
        assert (await server.read(uncounted)).reports[0].is_settling == is_settling


async def test_a_silent_worker_does_not_mean_that_there_are_no_connections() -> None:
    reading = await local_server(["192.0.2.1 80"], ["MASTER"], answers=False).read()
    assert reading.problem == "the checkers worker does not answer"
