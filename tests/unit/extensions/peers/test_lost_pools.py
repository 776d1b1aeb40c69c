"""Which virtual servers a failover would restore."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from pyvrrp.extensions.peers.lost_pools import InstancePools, Side, lost_pools
from pyvrrp.workers.checkers.status import pool_health
from tests.unit.core.lvs.helpers.samples import NAME, RS1, VIP, Driver, config, real_server, virtual_server
from tests.unit.observe.helpers.example_status import READY

GROUPS = [InstancePools("web", {"a": "A", "b": "B"}, False)]


def side(state: str, health: str, problem: str = "") -> Side:
    return Side({"web": replace(READY, state=state, problem=problem)}, dict(zip("ab", health.split(), strict=False)))


@pytest.mark.parametrize(
    ("master", "other", "expected"),
    [
        ("lost serving", side("BACKUP", "serving serving"), [(("A",), False)]),
        ("lost lost", side("BACKUP", "lost serving"), [(("B",), True)]),
        ("lost lost", side("BACKUP", "lost unknown"), []),
        ("lost lost", side("BACKUP", ""), []),  # an earlier release
        ("lost lost", side("BACKUP", "serving serving", "`pyvrrp failover` keeps it backup"), []),
        ("lost lost", side("MASTER", "serving serving"), []),
        ("unknown serving", side("BACKUP", "serving lost"), []),
    ],
)
def test_both_directors_find_the_same(master: str, other: Side, expected: list[object]) -> None:
    for sides in ((side("MASTER", master), other), (other, side("MASTER", master))):
        assert [(lost.virtual_servers, lost.has_lost_all) for lost in lost_pools(GROUPS, *sides)] == expected


def test_a_virtual_server_is_lost_without_forwarding_and_while_it_fails_open() -> None:
    driver = Driver(config(virtual_server(real_server(RS1), fail_open=True)), table={})

    def health(*, forwards: bool = True) -> str:
        return json.loads("".join(pool_health(driver.balancer, [] if forwards else [VIP])))["pool_health"][NAME]

    assert health() == "unknown"
    driver.check(RS1, None)
    assert (health(), health(forwards=False)) == ("serving", "lost")
    driver.take_down(RS1)
    assert health() == "lost"
