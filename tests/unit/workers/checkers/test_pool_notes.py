"""When the checkers worker notes that a pool has no working server, and the instances that the supervisor adds."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pyvrrp.core.lvs.messages import IpvsFailed, ReportVirtualServer
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.core.notes import Kind, Note
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import ServiceKey, SorryServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.observe.events import is_public
from pyvrrp.supervision.events.history import _with_instances
from pyvrrp.workers.checkers.pool_notes import BURST, PoolNotes
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.samples import RS1, RS2, VIP, Driver, config, endpoint, real_server, virtual_server

SORRY = SorryServer(endpoint=endpoint("10.0.0.9:80"), forwarding=Forwarding.NAT)
NO_SERVER = "no real server is up"


def pool(*, drained: bool = False, **options: Any) -> Config:
    return config(virtual_server(real_server(RS1, drained=drained), real_server(RS2, drained=drained), **options))


class NotedBalancer:
    def __init__(self, configuration: Config, previous: LvsSnapshot | None = None) -> None:
        self.driver = Driver(configuration, table={}, previous=previous)
        self.notes: list[Note] = []
        self.pool_notes = PoolNotes(self.driver.balancer, self.notes.append)
        self.pool_notes.configure(configuration, previous)

    def news(self, reports: list[Any] | None = None) -> list[tuple[str | None, str]]:
        """The states and the causes in the notes since the last call."""
        self.pool_notes.follow(reports or [])
        self.pool_notes.flush()
        notes, self.notes[:] = list(self.notes), []
        assert all(map(is_public, notes))
        return [(note.state, note.why) for note in notes]

    def lose_both(self) -> list[tuple[str | None, str]]:
        return self.news(self.driver.take_down(RS1) + self.driver.take_down(RS2))

    def reload(self, configuration: Config) -> list[tuple[str | None, str]]:
        reports = self.driver.reload(configuration)
        self.pool_notes.configure(configuration)
        return self.news(reports)


@pytest.mark.parametrize(
    ("options", "state"),
    [
        ({}, "DOWN"),
        ({"sorry_server": SORRY}, "SORRY"),
        ({"fail_open": True}, "FAIL_OPEN"),
        ({"fail_open": True, "sorry_server": SORRY}, "FAIL_OPEN"),
    ],
)
async def test_all_servers_fail_and_one_returns(options: dict[str, Any], state: str) -> None:
    director = NotedBalancer(pool(**options))
    assert director.news() == director.news(director.driver.take_down(RS1)) == []
    assert director.news(director.driver.take_down(RS2)) == [(state, NO_SERVER)]
    assert director.reload(pool(**options)) == []
    assert director.news(director.driver.check(RS1, None)) == [("UP", "")]


async def test_a_pool_without_its_quorum_serves_with_its_other_servers() -> None:
    director = NotedBalancer(pool(quorum=2))
    assert director.news(director.driver.take_down(RS1)) == []
    assert director.news(director.driver.take_down(RS2)) == [("DOWN", NO_SERVER)]
    assert director.news(director.driver.check(RS1, None)) == [("UP", "")]
    assert director.reload(pool(quorum=2, sorry_server=SORRY)) == [
        ("SORRY", "too few real servers are up for the quorum")
    ]


async def test_a_drain_of_all_servers_is_an_outage() -> None:
    director = NotedBalancer(pool())
    assert director.reload(config(virtual_server(real_server(RS1, drained=True), real_server(RS2)))) == []
    assert director.reload(pool(drained=True)) == [
        ("DOWN", "each real server that is up is drained, or has the weight 0")
    ]
    assert director.reload(pool()) == [("UP", "")]


async def test_a_removed_pool_has_no_outage() -> None:
    director = NotedBalancer(pool())
    assert director.reload(config()) == director.reload(pool()) == []
    assert director.lose_both() == [("DOWN", NO_SERVER)]
    assert director.reload(config()) == [("STOP", "")]


async def test_the_removal_of_the_last_server_is_an_outage() -> None:
    """But a block that never had a real server is ignored, as in keepalived."""
    director = NotedBalancer(config(virtual_server()))
    assert director.news() == director.reload(pool()) == []
    assert director.reload(config(virtual_server())) == [("DOWN", "it has no real servers")]
    assert director.reload(pool()) == [("UP", "")]


async def test_a_stop_ends_an_outage() -> None:
    director = NotedBalancer(pool())
    director.lose_both()
    director.pool_notes.stop()
    assert director.news() == [("STOP", "")]


async def test_a_stop_also_ends_the_outage_of_a_pool_without_servers_for_good() -> None:
    director = NotedBalancer(pool())
    assert director.reload(config(virtual_server())) == [("DOWN", "it has no real servers")]
    director.pool_notes.stop()
    assert director.news([ReportVirtualServer(VIP, False)]) == [("STOP", "")]


async def test_the_next_worker_ends_the_outage_of_a_pool_that_it_does_not_have() -> None:
    old, new = NotedBalancer(pool()), NotedBalancer(config())
    old.lose_both()
    new.pool_notes.configure(config(), old.driver.balancer.snapshot(None))
    assert [(note.state, note.names) for note in new.notes] == [("STOP", (str(VIP),))]


@pytest.mark.parametrize(("cause", "news"), [("servers", [("UP", "")]), ("IPVS", [("UP", "")]), ("quorum", [])])
async def test_the_next_worker_ends_an_outage_that_is_over_at_once(cause: str, news: list[tuple[str, str]]) -> None:
    configuration = pool(quorum=2)
    old = NotedBalancer(configuration)
    if cause == "IPVS":
        old.driver.handle(IpvsFailed(old.driver.at, "the module is gone", absent=True))
    else:
        old.driver.take_down(RS1)
    if cause == "servers":
        old.driver.take_down(RS2)
    new = NotedBalancer(configuration, old.driver.balancer.snapshot(None))
    assert new.news(new.driver.check(RS1, None)) == news
    assert new.reload(configuration) == []


async def test_a_director_without_ipvs_serves_nobody() -> None:
    director = NotedBalancer(pool())
    assert director.news() == []
    reports = director.driver.handle(IpvsFailed(director.driver.at, "the module is gone", absent=True))
    assert director.news(reports) == [("DOWN", "IPVS is not available")]


async def test_each_noted_outage_of_a_flood_gets_its_end() -> None:
    def pools(*, drained: bool) -> Config:
        keys = (replace(VIP, endpoint=endpoint(f"192.0.2.10:{port}")) for port in range(1, BURST + 50))
        return config(*(virtual_server(real_server(RS1, 0, drained=drained), key=key) for key in keys))

    director = NotedBalancer(pools(drained=True))
    assert [state for state, _ in director.news()] == ["DOWN"] * BURST
    assert director.reload(pools(drained=False)) == [("UP", "")] * BURST


def test_the_events_of_a_pool_name_the_instances_that_bring_its_clients() -> None:
    vips = ("192.0.2.11", "192.0.2.12", "2001:db8::13")
    text = "".join(
        f"vrrp_instance V{n} {{\ninterface eth0\nvirtual_router_id {n}\nvirtual_ipaddress {{\n{vip}\n}}\n}}\n"
        for n, vip in enumerate(vips, 1)
    )
    text += "virtual_server_group G {\n192.0.2.11-12 81\n}\n"
    pools = {
        "192.0.2.12 80": ("V2",),
        "2001:db8::13 80": ("V3",),
        "group G": ("V1", "V2"),
        "fwmark 7": ("V1", "V2", "V3"),
    }
    for head in pools:
        server = "2001:db8::2" if "::" in head else "10.0.0.2"
        text += f"virtual_server {head} {{\nlb_algo rr\nlb_kind NAT\nprotocol TCP\nreal_server {server} 80 {{\n}}\n}}\n"
    found = loaded(text).config
    keys: list[ServiceKey] = [virtual.key for virtual in found.virtual_servers]
    notes = [(0, Note(kind=Kind.POOL, subject="", text="", names=(str(key),))) for key in keys]
    assert [note.names[1:] for _, note in _with_instances(notes, found)] == list(pools.values())
    assert _with_instances(notes, replace(found, vrrp_instances=())) == notes
