"""Which connections of a pool are broken, with a simulated table of IPVS and a simulated neighbor table."""

from __future__ import annotations

from collections import Counter

import pytest

from pyvrrp.extensions.resets.core.dead_servers import LOOK_INTERVAL, DeadServers
from pyvrrp.extensions.resets.core.pools import Server, Service, Standing
from pyvrrp.time_units import SECOND
from pyvrrp.wire.ipvs_connections import Route

VIP = bytes((192, 0, 2, 10))
FIRST, SECOND_SERVER, SORRY = (Server(bytes((10, 0, 0, number)), 8080) for number in (1, 2, 3))
WEB = Service(VIP, 80)
ROUTE = Route(6, VIP, 80, 0, FIRST.address, 8080)
RECORDS = [b"connection"]


class Pool:
    """Two servers, of which the first has a connection. Nothing but the questions makes them answer."""

    def __init__(self, service: Service = WEB, route: Route = ROUTE) -> None:
        self.at = 1000 * SECOND
        self.machine = DeadServers()
        self.machine.sorry_servers = {SORRY}
        self.servers = {FIRST: True, SECOND_SERVER: True}
        self.table = {service: self.servers}
        self.routes = {route: RECORDS}
        self.silent: set[bytes] = set()
        self.behind_router: set[bytes] = set()
        self.without_turn: set[bytes] = set()
        self.answered_at: dict[bytes, int] = {}
        self.questions: Counter[bytes] = Counter()
        self.broken: dict[Route, Standing] = {}
        self.doubtful: list[bytes] = []

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds * SECOND / LOOK_INTERVAL)):
            self.at += LOOK_INTERVAL
            self.machine.note_table(self.at, {service: dict(servers) for service, servers in self.table.items()})
            self.machine.note_connections(self.routes)
            addresses = self.machine.addresses - self.behind_router
            ages = {each: self.at - self.answered_at.get(each, 0) for each in addresses}
            asked = {each for each, age in ages.items() if age >= 3 * SECOND} - self.without_turn
            decisions = self.machine.look(self.at, ages, asked)
            self.broken |= decisions.broken
            self.doubtful += decisions.doubtful
            self.questions.update(asked)
            self.answered_at |= dict.fromkeys(asked - self.silent, self.at)

    def lose_power(self, *servers: Server) -> None:
        for server in servers:
            self.servers[server] = False
            self.silent.add(server.address)


@pytest.fixture
def pool() -> Pool:
    pool = Pool()
    pool.run(1)
    return pool


def test_a_healthy_pool_gets_no_questions(pool: Pool) -> None:
    pool.run(60)
    assert (pool.machine.is_all_well, pool.questions, pool.broken, pool.doubtful) == (True, {}, {}, [])


@pytest.mark.parametrize(
    ("service", "route"),
    [
        pytest.param(WEB, ROUTE, id="port"),
        pytest.param(Service(VIP, 0), ROUTE._replace(server_port=80), id="all ports"),
        pytest.param(Service(mark=7), ROUTE, id="mark that the list does not show"),
        pytest.param(Service(mark=7), ROUTE._replace(mark=7, server_port=80), id="persistent mark"),
        pytest.param(WEB, ROUTE._replace(mark=9), id="mark for another purpose"),
    ],
)
@pytest.mark.parametrize("standing", [Standing.WEIGHTLESS, Standing.REMOVED])
def test_a_dead_or_removed_server(service: Service, route: Route, standing: Standing) -> None:
    pool = Pool(service, route)
    pool.run(100)
    if standing is Standing.REMOVED:
        del pool.servers[FIRST]
    else:
        pool.lose_power(FIRST)
    pool.run(11.5)
    assert pool.broken == {}
    pool.run(0.5)
    assert pool.broken == {route: standing}


def test_a_server_that_answers_arp_keeps_its_connections(pool: Pool) -> None:
    pool.servers[FIRST] = False
    pool.run(60)
    assert (pool.broken, pool.doubtful) == ({}, [])


def test_a_drained_server_that_dies(pool: Pool) -> None:
    pool.servers[FIRST], pool.machine.drained = False, {FIRST.address}
    pool.run(30)
    pool.lose_power(FIRST)
    pool.run(15)
    assert pool.broken == {ROUTE: Standing.WEIGHTLESS}


def test_each_silence_of_ten_seconds_brings_only_a_tickle(pool: Pool) -> None:
    for _ in range(3):
        pool.lose_power(FIRST)
        pool.run(10)
        pool.silent.clear()
        pool.run(1)
    assert (pool.broken, pool.doubtful) == ({}, 3 * RECORDS)


@pytest.mark.parametrize(("is_drained", "expected"), [(False, RECORDS), (True, [])])
def test_a_server_that_returns_may_have_rebooted_unless_it_was_drained(
    pool: Pool, is_drained: bool, expected: list[bytes]
) -> None:
    pool.servers[FIRST] = False
    pool.run(1)
    pool.machine.drained = {FIRST.address} if is_drained else set()
    pool.run(5)
    pool.machine.drained = set()
    pool.run(1)
    pool.servers[FIRST] = True
    pool.run(5)
    assert (pool.broken, pool.doubtful, pool.machine.is_all_well) == ({}, expected, True)


def test_the_entries_that_ipvs_dropped_with_a_server_get_a_tickle_when_it_returns(pool: Pool) -> None:
    del pool.servers[FIRST]
    pool.run(5)
    pool.servers[FIRST], pool.routes = True, {}
    pool.run(1)
    assert (pool.broken, pool.doubtful) == ({}, RECORDS)


@pytest.mark.parametrize("case", ["inhibit", "removed", "late check", "sorry server", "router"])
def test_a_master_that_is_cut_off_resets_nothing_even_when_its_path_returns(pool: Pool, case: str) -> None:
    pool.lose_power(FIRST, SECOND_SERVER)
    if case == "removed":
        pool.servers.clear()
    pool.servers |= {SORRY: True} if case == "sorry server" else {}
    pool.servers |= {SECOND_SERVER: True} if case in ("late check", "router") else {}
    pool.behind_router = {SECOND_SERVER.address} if case == "router" else set()
    pool.run(100)
    pool.servers[SECOND_SERVER], pool.silent = True, {FIRST.address}
    pool.run(5)
    assert pool.broken == {}


def test_the_silence_of_a_server_behind_a_router_is_unknown(pool: Pool) -> None:
    pool.behind_router = {FIRST.address}
    pool.lose_power(FIRST)
    pool.run(60)
    assert pool.broken == {}


def test_a_stall_of_this_process_is_no_silence(pool: Pool) -> None:
    pool.lose_power(FIRST)
    pool.run(1)
    pool.at += 30 * SECOND
    pool.answered_at[SECOND_SERVER.address] = pool.at
    pool.run(5)
    assert pool.broken == {}


def test_a_stall_does_not_make_the_witness_silent(pool: Pool) -> None:
    pool.lose_power(FIRST)
    pool.run(10)
    pool.at += 6 * SECOND
    pool.run(3)
    assert pool.broken == {ROUTE: Standing.WEIGHTLESS}


def test_a_server_that_only_the_old_master_had_keeps_its_connections_while_it_lives() -> None:
    pool = Pool()
    del pool.servers[FIRST]
    pool.run(60)
    assert pool.broken == {}
    pool.silent.add(FIRST.address)
    pool.run(15)
    assert pool.broken == {ROUTE: Standing.UNKNOWN}


def test_a_removal_from_one_pool_spares_the_other_pools_and_ports_of_the_machine(pool: Pool) -> None:
    other_port, other_pool = ROUTE._replace(server_port=8081), ROUTE._replace(port=443)
    pool.table[Service(VIP, 443)] = dict(pool.servers)
    pool.servers[FIRST._replace(port=8081)] = True
    pool.routes |= {other_port: RECORDS, other_pool: RECORDS}
    pool.run(1)
    del pool.servers[FIRST]
    pool.run(15)
    assert pool.broken == {ROUTE: Standing.REMOVED}


def test_a_connection_that_can_belong_to_two_marks_stays_while_one_has_its_server() -> None:
    pool = Pool(Service(mark=7))
    pool.table[Service(mark=8)] = dict(pool.servers)
    pool.routes[ROUTE._replace(mark=7)] = RECORDS
    pool.run(1)
    del pool.servers[FIRST]
    pool.run(15)
    assert list(pool.broken) == [ROUTE._replace(mark=7)]


def test_a_removed_server_without_connections_is_forgotten(pool: Pool) -> None:
    pool.routes = {}
    del pool.servers[FIRST]
    pool.run(62)
    assert pool.machine.is_all_well


@pytest.mark.parametrize("has_returned", [False, True])
def test_no_verdict_while_the_rate_limit_delays_the_questions(pool: Pool, has_returned: bool) -> None:
    pool.lose_power(FIRST)
    pool.run(5)
    pool.without_turn = {FIRST.address}
    pool.silent = set() if has_returned else pool.silent
    pool.run(60)
    assert pool.broken == {}
    pool.without_turn = set()
    pool.run(1)
    assert list(pool.broken) == ([] if has_returned else [ROUTE])
