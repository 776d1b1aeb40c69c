"""The snapshot of many servers is written in small steps, with the same result as in one."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.lvs.ipvs_table import Dump, RemoveDestination, RemoveService, Table
from pyvrrp.core.lvs.snapshot import LvsSnapshot, ServerTotals
from pyvrrp.exporters.web.prometheus import lvs_families, render
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.model.real_server import RealServer
from pyvrrp.observe.codec import from_json, to_json
from pyvrrp.observe.control import DIFFERENCES, METRICS, OVERVIEW, SERVICES, named
from pyvrrp.workers.checkers.status import pieces
from tests.fakes.ipvs import FakeIpvs
from tests.unit.core.lvs.helpers.groups import addresses, group, served
from tests.unit.core.lvs.helpers.samples import SORRY, Driver, config, endpoint, real_server, virtual_server

BIGGEST = 34
"""Servers and services in one step: a few dozen."""


def servers(count: int) -> list[RealServer]:
    return [real_server(Endpoint(ip_address("10.0.0.0") + at, 80)) for at in range(count)]


def key(number: int) -> ServiceKey:
    return ServiceKey.of(Endpoint(ip_address("192.0.2.0") + number, 80), Protocol.TCP)


CONFIG = config(
    *(virtual_server(*servers(8), key=key(number)) for number in range(1, 20)),
    virtual_server(*servers(400), key=key(100), sorry_server=SORRY),
    served(group(addresses("192.0.3.0", "192.0.3.199")), *servers(2)),
)


class Kernel:
    def __init__(self, driver: Driver) -> None:
        self.ipvs = FakeIpvs()
        self.asked: list[int] = []
        assert self.ipvs.apply(driver.operations) == []

    def read(self, wanted: Table) -> Dump:
        self.asked.append(len(wanted))
        return self.ipvs.dump(wanted)


@pytest.fixture
def driver() -> Driver:
    return Driver(CONFIG, table={})


def test_all_pieces_together_are_the_snapshot(driver: Driver) -> None:
    kernel = Kernel(driver)
    text = "".join(pieces(driver.balancer, kernel.read))
    assert json.loads(text) == to_json(driver.balancer.snapshot(kernel.ipvs.dump(kernel.ipvs.services)))
    without = "".join(pieces(driver.balancer, lambda _: None))
    assert json.loads(without) == to_json(driver.balancer.snapshot(None))


def test_each_piece_is_written_quickly(driver: Driver) -> None:
    """The test counts the work between two pieces instead of measuring time."""
    kernel = Kernel(driver)
    reported = asked = 0
    for piece in pieces(driver.balancer, kernel.read):
        now = len(kernel.asked)
        assert piece.count('"alive"') <= BIGGEST
        assert sum(kernel.asked[asked:now]) <= BIGGEST
        asked, reported = now, reported + piece.count('"alive"')
    assert (reported, sum(kernel.asked)) == (19 * 8 + 401 + 2, 20 + 200)


@pytest.mark.parametrize("part", ["of a later release", OVERVIEW, DIFFERENCES, SERVICES, METRICS, named("10.0.0.1")])
def test_no_part_delays_checks(driver: Driver, part: str) -> None:
    """Between two pieces, the worker handles its checks."""
    kernel = Kernel(driver)
    asked = 0
    for _ in pieces(driver.balancer, kernel.read, part):
        assert sum(kernel.asked[asked:]) <= BIGGEST
        asked = len(kernel.asked)


@pytest.mark.parametrize("after", [*range(24), 40, 60, 300, 460, 475])
def test_the_json_is_valid_after_a_reload_between_two_pieces(driver: Driver, after: int) -> None:
    kernel = Kernel(driver)
    text, others = "", CONFIG.virtual_servers[10:19]
    for number, piece in enumerate(pieces(driver.balancer, kernel.read)):
        text += piece
        if number == after:
            driver.reload(config(*others, virtual_server(real_server(endpoint("10.0.0.1:80")), key=key(200))))
    names = [virtual["name"] for virtual in json.loads(text)["virtual_servers"]]
    known = [str(virtual.key) for virtual in CONFIG.virtual_servers]
    assert [name for name in names if name != str(key(200))] == [name for name in known if name in names]
    assert {str(virtual.key) for virtual in others} <= set(names), "what stayed is reported"


@pytest.mark.parametrize("part", ["", METRICS])
def test_a_group_can_grow_while_its_services_are_read(driver: Driver, part: str) -> None:
    kernel, text = Kernel(driver), ""
    for piece in pieces(driver.balancer, kernel.read, part):
        text += piece
        if sum(kernel.asked) == 20 + 64:
            driver.reload(config(served(group(addresses("192.0.3.0", "192.0.3.209")), *servers(2))))
    assert json.loads(text)


def parts_of(driver: Driver, part: str) -> LvsSnapshot:
    return from_json(LvsSnapshot, json.loads("".join(pieces(driver.balancer, lambda keys: None, part))))


def read_part(driver: Driver, kernel: Kernel, part: str) -> LvsSnapshot:
    return from_json(LvsSnapshot, json.loads("".join(pieces(driver.balancer, kernel.read, part))))


def samples(lvs: LvsSnapshot) -> bytes:
    return render(lvs_families(lvs), openmetrics=True)


def test_metrics_have_the_counters_of_the_kernel(driver: Driver) -> None:
    driver.take_down(next(iter(CONFIG.virtual_servers[3].real_servers)).endpoint)
    kernel = Kernel(driver)
    complete = driver.balancer.snapshot(kernel.ipvs.dump(kernel.ipvs.services))
    sparse = read_part(driver, kernel, METRICS)
    assert samples(sparse) == samples(complete)


def test_differences_are_those_of_the_complete_status(driver: Driver) -> None:
    kernel = Kernel(driver)
    assert read_part(driver, kernel, DIFFERENCES).virtual_servers == ()
    changed = CONFIG.virtual_servers[3].real_servers[2].endpoint
    kernel.ipvs.apply([RemoveDestination(key(4), changed), RemoveService(key(7))])
    complete = driver.balancer.snapshot(kernel.ipvs.dump(driver.balancer.wanted()))
    found = read_part(driver, kernel, DIFFERENCES).virtual_servers
    assert [(service.name, service.drift) for service in found] == [
        (server.name, server.drift) for server in complete.virtual_servers if server.drift
    ]
    assert [service.drift[0].destination for service in found] == [str(changed), None]


def test_a_part_has_only_the_servers_that_are_needed() -> None:
    """The overview of many servers has those with a problem, and the numbers of all."""
    pools = [
        virtual_server(
            *(real_server(endpoint(f"10.0.{number}.{n}:80")) for n in range(1, 6)),
            key=ServiceKey.of(endpoint(f"192.0.2.{number}:80"), Protocol.TCP),
        )
        for number in range(1, 31)
    ]
    driver = Driver(config(*pools))
    driver.take_down(endpoint("10.0.7.3:80"))
    complete = driver.balancer.snapshot(None)

    overview = parts_of(driver, OVERVIEW)
    assert overview.virtual_servers == (complete.virtual_servers[6],)
    assert overview.totals == complete.count()
    assert overview.totals == ServerTotals(
        virtual_servers=30, virtual_servers_up=30, real_servers=150, real_servers_up=149
    )
    for name in ("192.0.2.8", "192.0.2.8:80", "[192.0.2.8]:tcp:80", "10.0.8.5", "10.0.8.5:80"):
        assert parts_of(driver, named(name)).virtual_servers == (complete.virtual_servers[7],), name
    assert parts_of(driver, named("10.0.8.5:81")).virtual_servers == ()
    assert [server.real_servers for server in parts_of(driver, SERVICES).virtual_servers] == [()] * 30
    assert parts_of(driver, "of a later release") == replace(complete, ipvs_services=())
    sparse = parts_of(driver, METRICS)
    assert (len(sparse.metrics), sparse.virtual_servers) == (30, ())
    assert samples(sparse) == samples(complete)
    few = Driver(config(*pools[:10]))
    assert parts_of(few, OVERVIEW) == replace(few.balancer.snapshot(None), ipvs_services=())


def test_an_inhibited_sorry_server_is_used_only_without_quorum() -> None:
    """It stays in the IPVS table with weight 0."""
    server = real_server(endpoint("10.0.0.1:80"))
    driver = Driver(config(virtual_server(server, sorry_server=replace(SORRY, inhibit=True))), table={})
    before = parts_of(driver, METRICS)
    assert samples(before) == samples(driver.balancer.snapshot(None))
    driver.take_down(server.endpoint)
    after = parts_of(driver, METRICS)
    assert samples(after) == samples(driver.balancer.snapshot(None))
    assert [service.sorry_server_used for part in (before, after) for service in part.metrics] == [0, 1]
