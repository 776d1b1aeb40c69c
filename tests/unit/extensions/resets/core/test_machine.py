"""The decisions of `reset_broken_connections`, on directors with a simulated clock, kernel and link."""

from __future__ import annotations

import tracemalloc
from collections.abc import Iterable
from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.extensions.resets.core.connection_list import ConnectionList
from pyvrrp.extensions.resets.core.machine import Resets
from pyvrrp.extensions.resets.core.messages import MAX_CONNECTIONS, Report, decode_part
from pyvrrp.extensions.resets.core.schedule import BATCH_INTERVAL, Tickle
from pyvrrp.extensions.resets.core.situation import Situation
from pyvrrp.time_units import SECOND
from pyvrrp.wire.connections import FourTuple

VIP, OTHER_VIP, OWN, CLIENT = (
    ip_address(text).packed for text in ("192.0.2.10", "2001:db8::a", "192.0.2.1", "10.0.0.1")
)
ONLY_VIP = frozenset({VIP})
NOTHING = frozenset[bytes]()
WAITER = FourTuple(CLIENT, VIP, 40000, 5432)


def listing(connections: Iterable[FourTuple]) -> ConnectionList:
    """The oldest comes first."""
    sockets = ConnectionList()
    for rank, way in enumerate(connections, 1):
        sockets.add(rank, way)
    return sockets


class ResettingDirector:
    def __init__(self, name: str) -> None:
        self.name = name
        self.machine = Resets()
        self.situation = Situation(vips=frozenset({VIP, OTHER_VIP}), addresses=frozenset({OWN}))
        self.sockets: dict[FourTuple, None] = {}
        self.parts: dict[int, str] = {}
        self.is_running = self.is_connected = True
        self.tickles: list[tuple[int, Tickle]] = []
        self.closed: list[FourTuple] = []
        self.probed: list[FourTuple] = []

    def set(self, **changes: object) -> None:
        self.situation = replace(self.situation, **changes)

    @property
    def told(self) -> list[FourTuple]:
        return [tickle.connection for _, tickle in self.tickles if tickle.is_first]

    def step(self, at: int, *, lists: bool) -> None:
        has_changed = self.situation.has_moved_since(self.machine.situation)
        self.machine.update(at, self.situation)
        if has_changed or (lists and self.machine.may_have_sockets):
            self.parts |= self.machine.list_sockets(at, listing(self.sockets))
        broken = self.machine.broken_sockets(at)
        self.machine.note_closed(at, broken)
        self.closed += broken
        for way in broken:
            del self.sockets[way]
        self.tickles += [(at, tickle) for tickle in self.machine.take_tickles(at)]
        self.probed += self.machine.take_probes(at)


class ResettingSite:
    """a is the master of VIP, and has a waiting client."""

    def __init__(self) -> None:
        self.at = 1000 * SECOND
        self.a, self.b, self.c = self.directors = [ResettingDirector(name) for name in "abc"]
        self._sent: dict[tuple[str, str, int], str] = {}
        self.a.set(held=ONLY_VIP)
        self.a.sockets[WAITER] = None
        self.run(2)

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds * SECOND / BATCH_INTERVAL)):
            self.at += BATCH_INTERVAL
            running = [director for director in self.directors if director.is_running]
            for director in running:
                director.step(self.at, lists=self.at % SECOND == 0)
            connected = [director for director in running if director.is_connected]
            for sender in connected:
                for receiver in connected:
                    if receiver is not sender:
                        self._send(sender, receiver)

    def _send(self, sender: ResettingDirector, receiver: ResettingDirector) -> None:
        for number, text in sender.parts.items():
            if self._sent.get(key := (sender.name, receiver.name, number)) is not text:
                self._sent[key] = text
                receiver.machine.others.receive_part(self.at, sender.name, number, text)
        report = Report.decode(sender.machine.report.encode(self.at))
        receiver.machine.others.receive_report(self.at, sender.name, report)

    def move(self, to: ResettingDirector | None) -> None:
        for director in self.directors:
            director.set(held=ONLY_VIP if director is to else NOTHING)

    def is_quiet(self) -> bool:
        return not any(director.tickles or director.closed or director.probed for director in self.directors)


@pytest.fixture
def site() -> ResettingSite:
    return ResettingSite()


def test_a_planned_failover_tells_both_ends_once(site: ResettingSite) -> None:
    newest = WAITER._replace(source_port=40001)
    site.a.sockets[newest] = None
    site.move(site.b)
    site.run(1)
    assert site.b.told == site.a.closed == [WAITER, newest]
    site.run(20)
    assert [tickle.has_syn for _, tickle in site.b.tickles if tickle.connection == WAITER] == [True, False, True, True]
    site.move(site.a)
    site.run(2)
    assert site.a.told == site.c.told == []


@pytest.mark.slow
def test_a_backup_that_takes_over_long_after_a_power_loss(site: ResettingSite) -> None:
    """It was in FAULT until somebody promoted its database."""
    site.a.is_running = False
    site.run(70)
    site.move(site.b)
    site.run(1)
    assert site.b.told == [WAITER]


@pytest.mark.slow
def test_an_old_list_does_not_count_if_the_vip_had_a_master(site: ResettingSite) -> None:
    """The link has failed, so the master could not announce its failover test."""
    site.a.is_connected = False
    site.b.set(followed=ONLY_VIP)
    site.run(61)
    site.move(site.b)
    site.run(2)
    assert site.b.told == []


@pytest.mark.parametrize(("seconds", "expected"), [(9, []), (11, [WAITER])])
def test_the_vip_returns_without_another_master(site: ResettingSite, seconds: int, expected: list[FourTuple]) -> None:
    site.move(None)
    site.run(seconds)
    site.move(site.a)
    site.run(12)
    assert site.a.closed == site.a.told == expected


def test_a_socket_that_its_program_closes_after_the_vip_has_gone(site: ResettingSite) -> None:
    site.move(None)
    site.a.sockets.clear()
    site.run(2)
    site.move(site.b)
    site.run(1)
    assert site.b.told == [WAITER]


def test_a_connection_that_has_ended_is_not_told(site: ResettingSite) -> None:
    site.a.sockets.clear()
    site.run(1)
    site.move(site.b)
    site.run(2)
    assert site.is_quiet()


def test_only_the_connections_of_the_moved_vip_are_told(site: ResettingSite) -> None:
    site.a.set(held=frozenset({VIP, OTHER_VIP}))
    site.a.sockets[FourTuple(bytes(15) + b"\1", OTHER_VIP, 40000, 443)] = None
    site.run(1)
    site.a.set(held=frozenset({OTHER_VIP}))
    site.b.set(held=ONLY_VIP)
    site.run(12)
    assert site.b.told == site.a.closed == [WAITER]


def test_a_drain_keeps_its_connections_until_it_fails(site: ResettingSite) -> None:
    site.a.set(drained=ONLY_VIP, permanent=ONLY_VIP)
    site.b.set(drained=ONLY_VIP)
    site.move(site.b)
    site.run(30)
    assert site.is_quiet()
    site.a.is_running = False
    site.b.set(drained=NOTHING)
    site.run(1)
    assert site.b.told == [WAITER]


@pytest.mark.slow
def test_a_test_keeps_the_connections_of_its_director_and_tells_those_of_the_other(site: ResettingSite) -> None:
    during_test = WAITER._replace(source_port=40001)
    site.a.set(is_testing=True)
    site.move(site.c)
    site.c.sockets[during_test] = None
    site.run(40)
    assert site.is_quiet()
    site.move(site.a)
    site.run(1)
    site.a.set(is_testing=False)
    site.run(12)
    assert site.a.told == site.c.closed == [during_test]
    assert site.a.closed == site.c.told == []


@pytest.mark.parametrize("has_power", [True, False])
def test_a_test_that_does_not_take_the_vip_back(site: ResettingSite, has_power: bool) -> None:
    site.a.set(is_testing=True)
    site.move(site.b)
    site.run(3)
    site.a.is_running = has_power
    site.a.set(is_testing=False)
    site.run(1 if has_power else 31)
    assert site.b.told == [WAITER]


@pytest.mark.parametrize(("seconds", "expected"), [(9, []), (11, [WAITER])])
def test_a_split_brain(site: ResettingSite, seconds: int, expected: list[FourTuple]) -> None:
    site.b.set(held=ONLY_VIP)
    site.run(0.2)
    site.b.is_connected = False  # two masters have no link
    site.run(seconds)
    site.move(site.a)
    site.run(12)
    assert (site.b.told, site.a.closed) == (expected, [])


def test_a_backup_that_was_cut_off_tells_again_at_the_real_takeover(site: ResettingSite) -> None:
    site.b.is_connected = False
    site.run(4)
    site.b.set(held=ONLY_VIP)
    site.run(1)
    site.move(site.a)
    site.b.is_connected = True
    site.run(3)
    assert len(site.b.tickles) == 1
    site.move(site.b)
    site.run(1)
    assert site.b.told == [WAITER, WAITER]


@pytest.mark.parametrize(
    ("changes", "connection"),
    [
        pytest.param({"balanced_ports": frozenset({(VIP, 5432)})}, WAITER, id="real server"),
        pytest.param({"balanced_ports": frozenset({(VIP, 0)})}, WAITER, id="real server for all ports"),
        pytest.param({"balances_marks": True, "permanent": ONLY_VIP}, WAITER, id="real server for a mark"),
        pytest.param({"permanent": ONLY_VIP}, WAITER._replace(source=OWN), id="local client with the VIP on lo"),
    ],
)
def test_connections_that_survive_a_takeover(
    site: ResettingSite, changes: dict[str, object], connection: FourTuple
) -> None:
    site.a.set(**changes)
    site.a.sockets = {connection: None}
    site.run(1)
    site.move(site.b)
    site.run(12)
    assert site.is_quiet()


def test_a_director_with_the_vip_on_lo_resets_only_what_it_accepted_as_master(site: ResettingSite) -> None:
    site.a.set(permanent=ONLY_VIP)
    site.move(site.b)
    site.run(0.2)
    site.a.sockets[WAITER._replace(source_port=40001)] = None
    site.run(12)
    assert site.b.told == site.a.closed == [WAITER]


def test_a_client_that_is_back_on_the_same_port_gets_no_more_tickles(site: ResettingSite) -> None:
    site.a.is_running = False
    site.move(site.b)
    site.run(0.8)
    site.b.sockets[WAITER] = None
    site.run(12)
    assert len(site.b.tickles) == 1


def test_a_client_that_connects_from_the_vip_gets_no_tickle(site: ResettingSite) -> None:
    both_ends = [FourTuple(VIP, VIP, 40000, 5432), FourTuple(VIP, VIP, 5432, 40000)]
    site.a.sockets = dict.fromkeys(both_ends)
    site.run(1)
    site.move(site.b)
    site.run(1)
    assert (site.b.told, set(site.a.closed)) == ([], set(both_ends))


def test_each_director_closes_the_socket_of_its_own_client(site: ResettingSite) -> None:
    on_a, on_b = WAITER._replace(source=OWN), WAITER._replace(source=ip_address("192.0.2.2").packed)
    site.b.set(addresses=frozenset({on_b.source}))
    site.a.sockets |= dict.fromkeys((on_a, on_b))
    site.move(site.b)
    site.run(2)
    assert [director.machine.take_local_clients() for director in site.directors] == [[on_a], [on_b], []]


def test_the_vip_leaves_its_device_after_the_state_has_changed(site: ResettingSite) -> None:
    """For a moment, it looks like a VIP on lo."""
    site.a.set(held=NOTHING, permanent=ONLY_VIP, balances_marks=True)
    site.run(0.1)
    site.a.set(permanent=NOTHING)
    site.move(site.b)
    site.run(1)
    assert site.b.told == site.a.closed == [WAITER]


def test_a_reload_that_removes_the_vip_resets_nothing(site: ResettingSite) -> None:
    site.a.set(vips=frozenset({OTHER_VIP}), held=NOTHING)
    site.a.sockets.clear()  # the listing has only the VIPs
    site.run(12)
    assert (site.is_quiet(), len(site.a.machine.shared)) == (True, 0)


def test_a_vip_on_lo_keeps_its_connections_until_another_director_takes_over(site: ResettingSite) -> None:
    site.a.set(permanent=ONLY_VIP)
    site.move(None)
    site.run(15)
    assert site.is_quiet()
    site.move(site.b)
    site.run(2)
    assert site.b.told == site.a.closed == [WAITER]


def pause(site: ResettingSite, *accepted: FourTuple) -> None:
    """a stands still, while b is master and accepts these connections. Then b gives way."""
    site.run(3)
    site.a.is_running = False
    site.run(3)
    site.b.set(held=ONLY_VIP)
    site.run(1)
    site.b.sockets |= dict.fromkeys(accepted)
    site.run(2)
    site.a.is_running = True
    site.b.set(held=NOTHING)


def test_after_each_pause_the_master_probes_its_sockets_and_closes_none(site: ResettingSite) -> None:
    for count in (3, 6):
        pause(site)
        site.run(12)
        assert (site.a.probed, site.a.closed, site.a.told) == ([WAITER] * count, [], [])
    assert site.b.probed == []


def test_a_client_that_came_to_the_backup_from_the_same_port_is_reset_on_both_sides(site: ResettingSite) -> None:
    site.a.sockets[WAITER._replace(source_port=40001)] = None
    pause(site, WAITER)
    site.run(12)
    assert site.a.closed == site.b.closed == [WAITER]
    assert {tickle.connection for _, tickle in site.a.tickles if tickle.has_syn} == {WAITER}
    assert WAITER not in site.a.probed


@pytest.mark.parametrize("has_late_report", [False, True])
def test_a_connection_from_after_the_pause_stays_although_the_backup_lists_its_port(
    site: ResettingSite, has_late_report: bool
) -> None:
    returner = WAITER._replace(source_port=900)
    pause(site, returner)
    site.b.is_connected = False
    site.a.sockets[returner] = None
    site.run(2)
    if has_late_report:  # TCP repeats what b had sent before its takeover
        for _ in range(2):
            site.a.machine.others.receive_report(site.at, "b", Report())
            site.run(0.1)
    site.b.is_connected = True
    site.run(12)
    assert site.a.closed == []


def test_a_socket_that_the_backup_has_listed_before_the_pause_proves_nothing(site: ResettingSite) -> None:
    """Its kernel could not close it after an earlier failover."""
    site.b.machine.broken_sockets = lambda _: []
    site.b.sockets[WAITER] = None
    site.b.machine.shared.update(listing([WAITER]))
    site.b.parts |= Resets().list_sockets(site.at, listing([WAITER]))
    pause(site)
    site.run(12)
    assert (site.a.closed, set(site.a.probed)) == ([], {WAITER})


def test_an_ordinary_failover_is_no_pause(site: ResettingSite) -> None:
    site.a.set(held=frozenset({VIP, OTHER_VIP}))
    site.run(2)
    site.a.set(held=frozenset({OTHER_VIP}))
    site.b.set(held=ONLY_VIP)
    site.run(1)
    site.b.sockets[WAITER] = None
    site.run(4)
    site.a.set(held=NOTHING)
    site.run(12)
    assert (site.b.closed, site.b.probed) == ([], [])


def many(count: int) -> list[FourTuple]:
    return [FourTuple((0x0A000000 + number).to_bytes(4), VIP, 40000, 443) for number in range(count)]


@pytest.mark.slow
def test_many_clients_are_told_in_time_and_the_packets_are_paced(site: ResettingSite) -> None:
    site.a.sockets = dict.fromkeys(many(20_000))
    site.run(1)
    site.a.is_running = False
    site.move(site.b)
    began = site.at
    site.run(6)
    assert sorted(site.b.told) == many(20_000)
    assert sum(at < began + 2 * SECOND for at, _ in site.b.tickles) <= 2 * 5000


@pytest.mark.slow
def test_beyond_the_limit_the_oldest_come_first() -> None:
    machine, connections = Resets(), many(MAX_CONNECTIONS + 2)
    machine.update(0, Situation(vips=ONLY_VIP, held=ONLY_VIP))
    parts = machine.list_sockets(0, listing(connections[:-1]))
    assert sorted(way for text in parts.values() for way in decode_part(text)) == connections[:MAX_CONNECTIONS]
    assert machine.list_sockets(0, listing(connections)) == {}
    assert (len(machine.shared), machine.shared.left_out) == (MAX_CONNECTIONS, 2)
    changed = machine.list_sockets(0, listing(connections[1:])).values()
    assert len(changed) <= 2, "only the parts of the ended and of the added connection"
    assert any(connections[-2] in decode_part(text) for text in changed)


def test_the_first_list_of_a_process_replaces_all_parts_of_the_one_before(site: ResettingSite) -> None:
    site.a.machine, site.a.sockets = Resets(), {(other := WAITER._replace(source_port=40001)): None}
    site.run(2)
    site.a.is_running = False
    site.move(site.b)
    site.run(2)
    assert site.b.told == [other]


@pytest.mark.slow
def test_the_list_of_a_busy_master_needs_little_memory() -> None:
    machine, connections = Resets(), many(MAX_CONNECTIONS)
    machine.update(0, Situation(vips=frozenset({VIP, OTHER_VIP}), held=ONLY_VIP))
    tracemalloc.start()
    try:
        machine.list_sockets(0, listing(connections))
        size, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert size < 2 * 2**20
