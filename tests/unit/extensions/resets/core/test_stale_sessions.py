"""The probes for a server that returns, with simulated entries of IPVS. `tests/kernel` has the real ones."""

from __future__ import annotations

import math
from collections import Counter

import pytest

from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.extensions.resets.core import stale_sessions
from pyvrrp.extensions.resets.core.pools import Server, Service
from pyvrrp.extensions.resets.core.stale_sessions import StaleSessions, flow_of
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.wire import ipvs_connections as ipvs
from pyvrrp.wire.connections import FourTuple

VIP, ADDRESS, OTHER = bytes((192, 0, 2, 10)), bytes((10, 0, 0, 1)), bytes((10, 0, 0, 2))
SERVER = Server(ADDRESS, 80)
TUNNEL = 2


def record(number: int = 1, server: bytes = ADDRESS, method: int = 0) -> bytes:
    return ipvs.RECORDS[ipvs.IPV4].pack(
        ipvs.IPV4, 0, 6, 36, method, 1, 4000, 80, 80, 0, 5, number.to_bytes(4), VIP, server
    )


FLOW = flow_of(record())


class Master:
    """The server is silent and has weight 0, and the clients of `records` have just got a reset."""

    def __init__(self, *records: bytes, service: Service = Service(VIP, 80)) -> None:  # noqa: B008
        self.at, self.service = 1000 * SECOND, service
        self.connections = OpenConnections()
        self.stale = StaleSessions(self.connections)
        self.forgotten = self.stale.add(self.at, list(records) or [record()])
        self.servers = {SERVER: False}
        self.ages = {ADDRESS: math.inf}
        self.ended_by = {"ack", "syn"}
        """The probes that the client answers with a reset."""
        self.is_blocked = False
        """An entry of a closed connection is in the way."""
        self.written: list[bytes] = []
        self.probes: list[tuple[str, FourTuple]] = []
        self.told = Counter[Server]()
        self._restored: dict[FourTuple, bytes] = {}

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds * 25)):
            self.at += 40 * MILLISECOND
            if self.at % SECOND == 0:
                self.stale.note_table(self.at, {self.service: dict(self.servers)})
                self.stale.note_answers(self.at, self.ages)
            if (due_at := self.stale.due_at) is not None and self.at >= due_at:
                self._obey(self.stale.take_work(self.at))

    def _obey(self, work: stale_sessions.Work) -> None:
        self.told += work.told
        self.written += work.records
        for each in work.records:
            if any(ipvs.real_address(each)) and not self.is_blocked and not self.connections.knows(each):
                self.connections.add(each, 0, math.inf)
                self._restored[flow_of(each)] = each
        for kind, flows in (("ack", work.acks), ("syn", work.syns)):
            for flow in flows:
                self.probes.append((kind, flow))
                if kind in self.ended_by and flow in self._restored:
                    self.connections.end(self._restored.pop(flow))

    def restart(self, *, has_weight: bool = True) -> None:
        self.ages[ADDRESS], self.servers[SERVER] = 0, has_weight

    @property
    def kinds(self) -> list[str]:
        return [kind for kind, _ in self.probes]


@pytest.mark.parametrize("has_weight", [True, False])
def test_one_ack_ends_a_session_when_its_server_answers(has_weight: bool) -> None:
    master = Master()
    master.run(300)
    assert master.written == []
    master.restart(has_weight=has_weight)
    master.run(5)
    assert master.written == [ipvs.ended(ipvs.refusing(*FLOW)), ipvs.restored(record())]
    assert (master.probes, ipvs.timeout(master.written[1])) == ([("ack", FLOW)], 900)
    master.run(300)
    assert (master.kinds, len(master.stale), master.told, master.stale.being_told) == (["ack"], 0, {SERVER: 1}, set())


def test_a_weight_is_enough_only_if_arp_proves_nothing() -> None:
    """`fail_open` gives dead servers their weights."""
    master = Master()
    master.servers[SERVER] = True
    master.run(60)
    master.ages, master.servers[SERVER] = {}, False
    master.run(60)
    assert master.probes == []
    master.servers[SERVER] = True
    master.run(5)
    assert master.kinds == ["ack"]


def test_a_removed_server_gets_nothing_until_it_is_back() -> None:
    master = Master()
    master.restart()
    master.servers.clear()
    master.run(60)
    master.restart()
    master.run(1.2)
    master.servers.clear()
    master.run(60)
    assert (master.probes, ipvs.restored(record()) in master.written) == ([], False)
    master.restart()
    master.run(5)
    assert master.kinds == ["ack"]


def test_a_drained_server_with_a_firewall_gets_the_syn_at_its_undrain() -> None:
    master = Master()
    master.ended_by = {"syn"}
    master.restart(has_weight=False)
    master.run(1000)
    assert (master.kinds, master.stale.awaited(master.at)) == (["ack"] * 4, set())
    master.restart()
    master.run(10)
    assert (master.kinds[4:], len(master.stale), master.told) == (["ack", "syn"], 0, {SERVER: 1})


def test_a_client_that_has_gone_gets_four_attempts_and_holds_up_no_drain() -> None:
    master = Master()
    master.ended_by = set()
    master.restart()
    master.run(1000)
    assert (master.kinds, len(master.stale)) == (["ack", "syn"] * 4, 0)
    assert master.written.count(ipvs.restored(record())) == 8, "each attempt leaves the entry inactive"


def test_no_syn_is_sent_without_a_restored_entry() -> None:
    master = Master()
    master.is_blocked = True
    master.restart()
    master.run(120)
    master.is_blocked = False
    master.run(200)
    assert (master.kinds, len(master.stale), len(master.connections)) == (["ack"] * 4, 0, 0)


def test_a_port_that_its_client_uses_again_waits_until_it_is_free() -> None:
    master = Master(record(1), record(2), record(3))
    for each in (record(1, OTHER), record(2)):
        master.connections.add(each, 0, math.inf)
    master.restart()
    master.run(600)
    assert {flow_of(each) for each in master.written} == {flow_of(record(3))}
    master.connections.end(record(1, OTHER))
    master.run(70)
    assert (master.probes, len(master.stale)) == ([("ack", flow_of(record(3))), ("ack", FLOW)], 0)


def test_a_tunnel_gets_the_mark_of_its_pool() -> None:
    master = Master(record(method=TUNNEL), service=Service(mark=7))
    master.restart()
    master.run(5)
    assert ipvs.mark(master.written[1]) == 7


def test_the_oldest_sessions_give_way_and_the_rate_is_limited(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(stale_sessions, "LIMIT", 5000)
    master = Master(*map(record, range(5400)))
    assert (master.forgotten, len(master.stale)) == (400, 5000)
    master.restart()
    master.run(5.5)
    assert 2000 <= len(master.probes) <= 2600
    master.run(10)
    assert [flow for _, flow in master.probes] == [flow_of(record(number)) for number in range(400, 5400)]
    assert master.told == {SERVER: 5000}
