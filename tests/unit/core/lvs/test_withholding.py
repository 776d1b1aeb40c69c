"""A server whose port accepts no connections gets no new clients, and nothing else changes."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface
from typing import Any

import pytest

from pyvrrp.core.lvs.drain_orders import Drains, Pool, Protection
from pyvrrp.core.lvs.messages import (
    AddressesChanged,
    CheckFinished,
    ReportChecker,
    ReportRealServer,
    ReportVirtualServer,
    ReportWithheld,
    StartCheck,
    StartProbes,
    StopRequested,
    TimePassed,
)
from pyvrrp.core.lvs.withholding import CANDIDATES, COUNT_INTERVAL, MANY_LOSSES, Withholding
from pyvrrp.core.notes import Log
from pyvrrp.model.checkers import ConnectOptions, TcpCheck
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import AnnouncedAddress, Protocol, ServiceKey
from pyvrrp.model.real_server import RealServer
from pyvrrp.time_units import MINUTE, SECOND
from tests.unit.core.lvs.helpers.probed_site import Ban, Port, ProbedSite, TokenBucket, accepting, refusing, silent
from tests.unit.core.lvs.helpers.samples import RS1, RS2, RS3, SORRY, TIMING, VIP, config, endpoint, virtual_server
from tests.unit.record.helpers.restored import check

ALL = [1, 1, 1]
BOTH_WAYS = pytest.mark.parametrize("redispatch", [False, True], ids=["by default", "with redispatch"])
FAILURES = pytest.mark.parametrize("failure", [refusing, silent])
REPORTS = (ReportRealServer, ReportVirtualServer, ReportChecker)
SSH = [Endpoint(place.address, 22) for place in (RS1, RS2, RS3)]


def server(at: Endpoint, *, retry: int = 30, loop: int = 2, port: int = 80, **options: Any) -> RealServer:
    """With the timing of `pyvrrp init`, but by default with many retries."""
    timing = replace(TIMING, delay_loop=loop * SECOND, retry=retry, delay_before_retry=SECOND, warmup=SECOND)
    connect = ConnectOptions(target=Endpoint(at.address, port), connect_timeout=2 * SECOND)
    return RealServer(endpoint=at, checkers=(TcpCheck(timing=timing, connect=connect),), **options)


def pool(*servers: RealServer, **options: Any) -> Config:
    return config(replace(virtual_server(*(servers or map(server, (RS1, RS2, RS3)))), **options))


def running(configuration: Config, **options: Any) -> ProbedSite:
    site = ProbedSite(configuration, **options)
    site.run(10)
    return site


def withheld(*servers: RealServer, **options: Any) -> ProbedSite:
    """A site in which RS1 has just lost its weight."""
    site = running(pool(*servers, **options))
    site.ports[RS1] = refusing
    assert site.run(3, lambda: not site.weights[0]) < 3
    return site


@FAILURES
def test_the_first_failed_check_withholds_and_a_probe_restores(failure: Port) -> None:
    site = running(pool())
    assert site.probes == [], "healthy servers cost nothing"
    site.ports[RS1] = failure
    site.run(5, lambda: site.shown(RS1).checkers[0].last_error)
    assert site.run(1, lambda: site.weights == [0, 1, 1]) < (0.01 if failure is refusing else 0.61)
    shown = site.shown(RS1)
    assert (shown.alive, shown.weight, shown.drained, shown.withheld_since) == (True, 1, False, site.at)
    assert shown.withheld_reason == ("connection refused" if failure is refusing else "no answer in 0.5 s")
    site.run(2.1)
    site.ports[RS1] = accepting
    assert site.run(5, lambda: site.weights == ALL) < 0.61
    assert site.shown(RS1).withheld_since is site.shown(RS1).withheld_reason is None
    site.run(1)
    assert site.schedule.is_idle
    assert not [action for action in site.actions[3:] if isinstance(action, REPORTS)]
    name = "Service [10.0.0.1]:tcp:80 of VS [192.0.2.10]:tcp:80"
    assert site.logged("new clients") == [
        f"{name} gets no new clients: {shown.withheld_reason}",
        f"{name} gets new clients again",
    ]
    assert site.actions.count(ReportWithheld(VIP)) == 2


@pytest.mark.parametrize("offset", [0.0, 0.01, 0.1, 0.19])
@pytest.mark.parametrize(("failure", "limit"), [(refusing, 0.21), (silent, 0.71)])
def test_redispatch_is_faster_than_the_repeated_syn(failure: Port, limit: float, offset: float) -> None:
    site = running(pool(redispatch=True))
    site.run(offset)
    site.ports[RS2] = failure
    assert site.run(5, lambda: site.weights == [1, 0, 1]) < limit


@BOTH_WAYS
@FAILURES
def test_the_server_goes_down_after_its_retries_as_without_the_rule(failure: Port, redispatch: bool) -> None:
    servers = [server(place, retry=2) for place in (RS1, RS2, RS3)]
    times = []
    for persistence_timeout in (0, 300):
        site = running(pool(*servers, redispatch=redispatch, persistence_timeout=persistence_timeout))
        site.ports[RS1] = failure
        times.append(site.run(30, lambda site=site: site.logged("Removing service")))
        assert site.shown(RS1).withheld_since is None
        site.probes.clear()
        site.run(10)
        assert site.probed(RS1) == []
        site.ports[RS1] = accepting
        site.run(5)
        assert (site.weights, site.logged("again")) == (ALL, [])
    assert times[0] == times[1] < 30


@BOTH_WAYS
@pytest.mark.parametrize(
    "options",
    [{"persistence_timeout": 300}, {"scheduler": "sh"}, {"scheduler": "mh"}, {"scheduler": "fo"}],
    ids=str,
)
def test_pools_that_bind_clients_withhold_nobody(options: dict[str, Any], redispatch: bool) -> None:
    site = running(pool(redispatch=redispatch, **options))
    site.ports[RS1] = refusing
    assert site.weights_during(10) == {(1, 1, 1)}
    assert site.probes == []


def test_a_wrong_answer_and_another_port_do_not_count() -> None:
    site = running(pool(server(RS1), server(RS2, port=8080), server(RS3)))
    site.wrong_answers.add(RS1)
    site.ports[Endpoint(RS2.address, 8080)] = refusing
    assert site.weights_during(10) == {(1, 1, 1)}


def test_redispatch_probes_the_port_of_the_clients_whatever_is_checked() -> None:
    site = running(pool(server(RS1, port=8080), RealServer(endpoint=RS2), server(RS3), redispatch=True))
    for place, weights in ((RS1, [0, 1, 1]), (RS2, [1, 0, 1])):
        site.ports[place] = refusing
        site.run(0.3)
        assert site.weights_during(10) == {tuple(weights)}
        site.ports[place] = accepting


@FAILURES
def test_probes_count_only_after_one_has_succeeded(failure: Port) -> None:
    """With DR, a server may listen only on the VIP."""
    site = ProbedSite(pool(server(RS1, port=8080), server(RS2), server(RS3), redispatch=True))
    site.ports[RS1] = failure
    assert site.weights_during(60) == {(1, 1, 1)}
    assert len(site.probed(RS1)) <= 31


def test_probes_leave_as_the_check_of_that_port_does() -> None:
    way = ConnectOptions(target=RS1, bindto=endpoint("10.0.0.100:999"), bind_if="eth7", fwmark=5)
    checkers = (*server(RS1, port=8080).checkers, TcpCheck(timing=TIMING, connect=way))
    site = running(pool(RealServer(endpoint=RS1, checkers=checkers), server(RS2), redispatch=True))
    expected = {replace(way, bindto=endpoint("10.0.0.100:0")), ConnectOptions(target=RS2)}
    assert {probe.options for _, probe in site.probes} == expected


def test_a_passed_check_overrules_probes_that_a_firewall_drops() -> None:
    site = running(pool(redispatch=True))
    site.ports[RS1] = lambda at: None if site.probes[-1][0] == at and site.probes[-1][1].options.target == RS1 else True
    site.run(6)
    assert site.weights_during(60) == {(1, 1, 1)}


def test_a_check_that_began_before_the_port_closed_restores_nothing() -> None:
    """A server that stops gracefully still answers its open requests."""
    site = running(pool(server(RS1, loop=60), server(RS2, loop=99), redispatch=True))
    site.at += 55 * SECOND
    (started,) = [action for action in site.balancer.handle(TimePassed(site.at)) if isinstance(action, StartCheck)]
    site.ports[RS1] = refusing
    site.run(1)
    site.handle(CheckFinished(site.at, started.id, None))
    assert site.weights_during(5) == {(0, 1)}


@BOTH_WAYS
def test_all_keep_their_weights_while_more_than_half_are_in_doubt(redispatch: bool) -> None:
    site = withheld(redispatch=redispatch)
    site.ports[RS2] = refusing
    site.run(2.1)
    assert site.weights == ALL
    assert site.logged("all real servers get new clients again, because 2 of 3 accept no connections")
    site.ports[RS1] = accepting
    assert site.run(1, lambda: site.weights == [1, 0, 1]) < (0.21 if redispatch else 0.61)


@BOTH_WAYS
@pytest.mark.parametrize("offset", [0.0, 0.3, 0.7, 1.1])
def test_a_director_that_is_cut_off_withholds_nobody(offset: float, redispatch: bool) -> None:
    site = running(pool(redispatch=redispatch))
    site.run(offset)
    for port, seconds in ((silent, 8 + offset), (accepting, 5)):
        site.ports.update(dict.fromkeys((RS1, RS2, RS3), port))
        assert site.weights_during(seconds) == {(1, 1, 1)}


def test_a_server_that_has_died_during_the_cut_is_withheld_after_it() -> None:
    site = running(pool(redispatch=True))
    site.ports.update(dict.fromkeys((RS1, RS2, RS3), silent))
    site.run(3)
    site.ports.update(dict.fromkeys((RS1, RS2), accepting))
    assert site.run(9, lambda: site.weights == [1, 1, 0]) < 5, (
        "until then, the lost probes of the others look like overload"
    )


@pytest.mark.parametrize("round_trip", [1_000, 150_000, 450_000])
def test_a_director_that_stalls_withholds_nobody(round_trip: int) -> None:
    site = running(pool(redispatch=True), round_trip=round_trip)
    for stall in (0.3, 0.6, 2, 30) * 5:
        site.run(1, lambda: site.probes[-1][0] == site.at)
        site.stall(stall)
        site.run(0.25)
    assert site.logged("new clients") == site.logged("no probes") == []


def test_no_silence_counts_while_the_other_servers_lose_probes_too() -> None:
    site = running(pool(redispatch=True))
    site.ports[RS1] = silent
    first = len(site.probed(RS2))
    site.ports[RS2] = lambda at: True if (len(site.probed(RS2)) - first) % 10 != 2 else None
    assert site.weights_during(6) == {(1, 1, 1)}
    site.ports[RS2] = accepting
    assert site.run(5, lambda: site.weights == [0, 1, 1]) < 5


def test_a_probe_that_cannot_leave_ends_the_doubt() -> None:
    site = running(pool(redispatch=True))
    site.can_send = False
    site.ports[RS1] = silent
    assert site.weights_during(10) == {(1, 1, 1)}


@pytest.mark.parametrize("other", [{"drained": True}, {"weight": 0}], ids=str)
def test_the_last_serving_server_gets_its_weight_back(other: dict[str, Any]) -> None:
    site = withheld(server(RS1), server(RS2))
    site.reload(pool(server(RS1), server(RS2, **other)))
    assert site.weights == [1, 0]
    site.reload(pool(server(RS1), server(RS2)))
    assert site.weights == [0, 1]


@pytest.mark.parametrize(
    "options",
    [{}, {"fail_open": True}, {"announce": (AnnouncedAddress(ip_interface("192.0.2.10/32"), "lo"),)}],
    ids=["plain", "fail_open", "announce"],
)
def test_so_it_does_if_the_other_one_goes_down(options: dict[str, Any]) -> None:
    site = withheld(server(RS1), server(RS2, retry=0), **options)
    site.wrong_answers.add(RS2)
    assert site.weights_during(5) == {(0, 1), (1, 0)}


def test_a_drain_does_not_count_a_server_in_doubt_as_one_that_remains() -> None:
    def refusal(leaving: str, doubted: str) -> str | None:
        servers = frozenset("ab")
        known = Pool("P", frozenset("P"), ("a", "b"), servers, servers, doubted=frozenset(doubted))
        return Drains({}, [known]).why_last(leaving, [known], Protection.KNOWN_LAST)

    assert (
        refusal("a", doubted="b") == "it is the last server of P that takes new connections: b accepts no connections"
    )
    assert refusal("b", doubted="b") is refusal("a", doubted="ab") is None


def test_the_quorum_and_the_sorry_server_wait_for_the_retries() -> None:
    site = withheld(quorum=3, sorry_server=SORRY)
    assert site.weights_during(10) == {(0, 1, 1)}
    assert site.logged("Lost quorum") == []


def test_no_slow_start_follows() -> None:
    site = withheld(slow_start=30 * SECOND)
    site.ports[RS1] = accepting
    assert site.weights_during(1) == {(0, 10, 10), (10, 10, 10)}


@pytest.mark.parametrize(
    "changed",
    [
        pool(persistence_timeout=300),
        pool(server(RS1, port=8080), server(RS2), server(RS3)),
        pool(server(RS1)),
    ],
    ids=["persistence", "another check", "one server"],
)
def test_a_reload_that_ends_the_rule_restores_the_weight(changed: Config) -> None:
    site = withheld()
    site.reload(changed)
    assert site.weights[0] == 1
    assert site.schedule.is_idle


@BOTH_WAYS
@pytest.mark.parametrize("change", ["reload", "restart"])
def test_it_stays_withheld_until_it_accepts(change: str, redispatch: bool) -> None:
    site = withheld(redispatch=redispatch)
    since = site.shown(RS1).withheld_since
    site.restart() if change == "restart" else site.reload(pool(redispatch=redispatch, quorum=2))
    assert site.weights_during(0.5) == {(0, 1, 1)}
    assert site.shown(RS1).withheld_since == since
    site.ports[RS1] = accepting
    has_accepted_a_probe = redispatch and change != "restart"  # a new worker has seen only refusals
    assert site.run(5, lambda: site.weights == ALL) < (0.21 if has_accepted_a_probe else 0.61)
    assert site.logged("ipvsadm") == site.logged("another program") == []


def test_a_stop_that_leaves_the_table_restores_the_weight() -> None:
    site = withheld()
    site.handle(StopRequested(site.at, release=False))
    assert site.weights == ALL


def test_a_removed_pool_and_a_removed_keyword_end_the_probes() -> None:
    for changed in (config(), pool()):
        site = running(pool(redispatch=True))
        site.reload(changed)
        assert site.schedule.is_idle


def test_ha_suspend_stops_the_probes_and_restores_the_weight() -> None:
    site = running(pool(redispatch=True, ha_suspend=True))
    assert site.probes == []
    site.handle(AddressesChanged(site.at, (ip_address("192.0.2.10"),)))
    site.run(1)
    site.ports[RS1] = refusing
    assert site.run(1, lambda: site.weights == [0, 1, 1]) < 1
    site.handle(AddressesChanged(site.at, ()))
    assert (site.weights, site.schedule.is_idle) == (ALL, True)


def test_a_port_of_several_pools_is_probed_once() -> None:
    (first,) = pool(redispatch=True).virtual_servers
    second = replace(first, key=ServiceKey.of(endpoint("192.0.2.11:80"), Protocol.TCP))
    site = running(config(first, second))
    assert len(site.probed(RS1)) == 51
    site.ports[RS1] = refusing
    site.run(0.21)
    assert [servers[RS1].weight for _, servers in site.kernel.services.values()] == [0, 0]


def test_a_server_that_flaps_floods_no_log() -> None:
    site = running(pool(*(server(place, loop=3000) for place in (RS1, RS2, RS3)), redispatch=True))
    site.ports[RS1] = lambda at: at // SECOND % 2 == 0
    assert site.weights_during(590) == {(1, 1, 1), (0, 1, 1)}
    assert len(site.logged("new clients")) == 6
    assert len([action for action in site.actions if isinstance(action, Log) and action.note]) == 6
    site.run(30)
    assert len(site.logged("new clients")) == 12


def test_nor_do_many_servers_that_fail_together() -> None:
    places = [endpoint(f"10.0.0.{number}:80") for number in range(1, 31)]
    site = ProbedSite(pool(*map(server, places), redispatch=True))
    site.run(0.1)
    site.ports.update(dict.fromkeys(places[:15], refusing))
    site.run(0.3)
    assert site.weights == [0] * 15 + [1] * 15
    site.ports.clear()
    site.run(0.3)
    assert len(site.logged("no new clients")) == len(site.logged("new clients again")) == 10


@pytest.mark.parametrize(("rate", "burst"), [(1, 3), (2, 10), (3, 5), (4, 10), (5, 5)])
def test_a_server_that_limits_each_address_stays_up(rate: int, burst: int) -> None:
    site = ProbedSite(pool(*(server(place, retry=1) for place in (RS1, RS2, RS3)), redispatch=True))
    site.ports[RS1] = TokenBucket(rate, burst)
    site.run(50)
    assert site.shown(RS1).probes_paused_until is not None
    assert site.weights_during(10) == {(1, 1, 1)}
    site.run(400)
    assert site.logged("Removing service") == []
    assert [line.split(" for ")[1].split(":")[0] for line in site.logged("no probes")] == ["1 min", "4 min", "16 min"]


@pytest.mark.parametrize(("rate", "burst"), [(1, 3), (2, 3), (2, 10)])
@pytest.mark.parametrize("offset", [0.0, 0.5, 1.0, 1.5])
def test_so_it_does_without_the_keyword_after_its_restart(rate: int, burst: int, offset: float) -> None:
    site = running(pool(*(server(place, retry=3) for place in (RS1, RS2, RS3))))
    limit = site.ports[RS1] = TokenBucket(rate, burst)
    site.run(offset)
    limit.port = refusing
    site.run(2.5)
    limit.port = accepting
    site.run(3)
    assert site.weights_during(20) == {(1, 1, 1)}
    assert site.logged("Removing service") == []


@pytest.mark.parametrize("places", [SSH, [RS1, RS2]], ids=["ssh", "web"])
@pytest.mark.parametrize(
    ("hits", "seconds", "loop", "retry_after"),
    [(6, 30, 10, 3), (6, 30, 30, 3), (4, 60, 60, 1), (20, 60, 6, 3), (20, 5, 2, 5)],
)
def test_a_restart_causes_no_ban_without_the_keyword(
    hits: int, seconds: int, loop: int, retry_after: int, places: list[Endpoint]
) -> None:
    """The first two are `ufw limit`. The checks and one retry stay below each limit."""
    timing = replace(TIMING, delay_loop=loop * SECOND, retry=1, delay_before_retry=retry_after * SECOND)
    checks = (TcpCheck(timing=timing, connect=ConnectOptions(target=place)) for place in places[:2])
    site = ProbedSite(pool(*(RealServer(endpoint=check.connect.target, checkers=(check,)) for check in checks)))
    ban = site.ports[places[0]] = Ban(hits, seconds)
    site.run(seconds + loop)
    ban.port = refusing
    site.run(loop, lambda: site.shown(places[0]).checkers[0].last_error)
    site.run(retry_after - 0.5)
    ban.port = accepting
    site.run(1)
    assert site.weights_during(seconds + 2 * loop) == {(1, 1)}


@FAILURES
def test_a_server_with_rare_checks_gets_no_probe_without_the_keyword(failure: Port) -> None:
    first, rare, _ = SSH
    site = running(pool(*(server(place, port=22, loop=7 if place == rare else 2) for place in SSH)))
    site.ports[rare] = failure
    assert site.weights_during(15) == {(1, 1, 1)}
    site.ports.update({first: silent, rare: accepting})
    assert site.run(15, lambda: site.weights == [0, 1, 1]) < 15
    assert site.probed(rare) == [], "nor is it a witness"


@pytest.mark.parametrize("offset", range(6))
@pytest.mark.parametrize(
    ("port", "loops", "hits", "failing"),
    [
        pytest.param(22, [6] * 10, 6, range(5, 10), id="half of the pool"),
        pytest.param(22, [7, 7, 7, 6, 6], 6, range(4), id="the pool seems overloaded"),
        pytest.param(80, [6] * 6, 6, range(1), id="one of six"),
        pytest.param(443, [6, 6], 6, range(1), id="one of two"),
    ],
)
def test_a_healthy_server_gets_no_probe_that_could_ban_the_director(
    port: int, loops: list[int], hits: int, failing: range, offset: int
) -> None:
    """The checks stay one connection below the limit."""
    places = [Endpoint(RS1.address + number, port) for number in range(len(loops))]
    servers = (server(at, port=port, loop=loop, retry=3) for at, loop in zip(places, loops, strict=True))
    site = ProbedSite(pool(*servers))
    site.ports.update({place: Ban(hits, seconds=30) for place in places})
    site.run(60 + offset)
    site.ports.update({places[number]: silent for number in failing})
    healthy = [number for number in range(len(loops)) if number not in failing]
    assert all(weights[number] for weights in site.weights_during(100) for number in healthy)
    assert not any(site.probed(places[number]) for number in healthy)


@pytest.mark.parametrize("offset", range(6))
def test_a_check_that_passes_while_another_one_waits_confirms_the_silence(offset: int) -> None:
    """The checks of the three servers are spread over the interval, and a silent one takes half of it."""
    timing = replace(TIMING, delay_loop=6 * SECOND, retry=3, warmup=6 * SECOND)
    connects = (ConnectOptions(target=place, connect_timeout=3 * SECOND) for place in (RS1, RS2, RS3))
    servers = (RealServer(endpoint=to.target, checkers=(TcpCheck(timing=timing, connect=to),)) for to in connects)
    site = running(pool(*servers))
    site.run(offset)
    site.ports[RS1] = silent
    site.run(10, lambda: site.shown(RS1).checkers[0].last_error)
    assert site.run(5, lambda: site.weights == [0, 1, 1]) < 0.61


@pytest.mark.parametrize("offset", [fifth / 5 for fifth in range(10)])
def test_a_cut_of_the_director_that_ends_before_the_check_does_withholds_nobody(offset: float) -> None:
    site = running(pool())
    site.run(offset)
    site.ports.update(dict.fromkeys((RS1, RS2, RS3), silent))
    site.run(1.2)
    site.ports.clear()
    site.run(10)
    assert site.logged("no new clients") == []


@pytest.mark.parametrize("offset", range(7))
@pytest.mark.parametrize("loop", [7, 8, 9, 10, 15])
def test_a_cut_of_the_director_causes_no_ban_by_ufw_limit(loop: int, offset: int) -> None:
    site = ProbedSite(pool(*(server(place, loop=loop, retry=3) for place in (RS1, RS2))))
    bans = {place: Ban(hits=6, seconds=30) for place in (RS1, RS2)}
    site.ports.update(bans)
    site.run(60 + offset)
    site.ports.update(dict.fromkeys(bans, silent))
    site.run(6)
    site.ports.update(bans)
    site.run(100)
    assert site.logged("Removing service") == []


@BOTH_WAYS
@pytest.mark.parametrize("offset", [0.0, 0.5, 1.0, 1.5])
def test_a_check_of_another_port_does_not_confirm_a_silence(offset: float, redispatch: bool) -> None:
    """It may take another way, such as a management network."""
    places = [Endpoint(RS1.address + number, 80) for number in range(4)]
    servers = (replace(server(at), checkers=(*server(at).checkers, *server(at, port=81).checkers)) for at in places)
    site = running(pool(*servers, redispatch=redispatch))
    site.run(offset)
    site.ports.update(dict.fromkeys(places, silent))
    site.run(12)
    assert site.logged("no new clients") == []


def test_the_search_for_a_passed_check_does_not_visit_a_large_pool(monkeypatch: pytest.MonkeyPatch) -> None:
    failing, *others = (Endpoint(RS1.address + number, 80) for number in range(4 * CANDIDATES))
    site = running(pool(server(failing), *(server(place, loop=60) for place in others)))
    visited: set[Endpoint] = set()
    monkeypatch.setattr(Withholding, "_is_at_clients_port", lambda _, schedule: visited.add(schedule.server) or True)
    site.ports[failing] = silent
    site.run(5)
    assert 0 < len(visited - {failing}) <= CANDIDATES


@pytest.mark.slow
def test_many_silent_servers_are_not_counted_again_for_each_result() -> None:
    """Each count makes a new dict of the servers that have lost a SYN."""
    places = [Endpoint(RS1.address + number, 80) for number in range(1200)]
    site = ProbedSite(pool(*map(server, places)))
    site.run(2)
    site.ports.update(dict.fromkeys(places[::3], silent))
    (virtual,) = site.balancer.virtual_servers()
    site.run(5, lambda: virtual.withholding)
    counts: dict[int, dict[Endpoint, int]] = {}
    site.run(5, lambda: counts.update({id(virtual.withholding.losing): virtual.withholding.losing}))
    assert site.weights.count(0) == 400
    assert sum(len(losing) > MANY_LOSSES for losing in counts.values()) <= 5 * SECOND // COUNT_INTERVAL + 1


@pytest.mark.parametrize("offset", range(6))
@pytest.mark.parametrize("seconds", [4, 15])
def test_a_director_that_is_cut_off_sends_no_probe_without_the_keyword(seconds: int, offset: int) -> None:
    """Probes keep ARP requests running. Each retry then fails before its timeout, and the pool empties too soon."""
    site = running(pool(*(server(place, loop=6) for place in (RS1, RS2, RS3))))
    site.run(offset)
    site.ports.update(dict.fromkeys((RS1, RS2, RS3), silent))
    site.run(seconds)
    assert site.probes == []
    site.ports.clear()
    site.run(10)
    assert site.logged("no new clients") == []
    assert site.schedule.is_idle


def test_a_silent_server_that_then_refuses_is_withheld_without_a_witness() -> None:
    site = running(pool(server(RS1), server(RS2, loop=60), server(RS3, loop=60)))
    site.ports[RS1] = silent
    assert site.weights_during(8) == {(1, 1, 1)}
    assert site.probes == []
    site.ports[RS1] = refusing
    assert site.run(4, lambda: site.weights == [0, 1, 1]) < 4
    site.ports[RS1] = accepting
    assert site.run(1, lambda: site.weights == ALL) < 0.61


def test_a_reload_to_rare_checks_restores_the_weight() -> None:
    site = running(pool(*(server(place, port=22) for place in SSH)))
    site.ports[SSH[0]] = refusing
    assert site.run(5, lambda: site.weights == [0, 1, 1]) < 5
    site.reload(pool(*(server(place, port=22, loop=7) for place in SSH)))
    assert site.weights == ALL


def test_so_does_a_server_whose_firewall_counts_dropped_packets_too() -> None:
    site = ProbedSite(pool(*(server(place, retry=1) for place in (RS1, RS2, RS3)), redispatch=True))
    site.ports[RS1] = Ban(20, 5)
    site.run(300)
    assert site.logged("no probes")
    assert site.logged("Removing service") == []


def test_a_server_that_bans_the_director_gets_a_long_pause() -> None:
    site = ProbedSite(pool(*(server(place, retry=1) for place in (RS1, RS2, RS3)), redispatch=True))
    site.ports[RS1] = Ban(15, 20)
    site.run(120)
    assert site.logged("no probes for 60 min")
    assert site.weights_during(20) == {(1, 1, 1)}


def test_a_pause_ends_and_lasts_over_a_restart() -> None:
    site = running(pool(redispatch=True))
    site.ports[RS1] = TokenBucket(2, 2)
    site.run(10, lambda: site.logged("no probes"))
    until = site.shown(RS1).probes_paused_until
    assert until == site.at + MINUTE
    site.ports[RS1] = accepting
    site.restart()
    site.probes.clear()
    site.run(61)
    assert site.probed(RS1)[0] - until < SECOND // 4 > until - site.probed(RS1)[0]
    assert site.shown(RS1).probes_paused_until is None


def test_a_server_whose_probes_pause_is_no_witness() -> None:
    paused, failing, *_ = places = [Endpoint(RS1.address + number, 80) for number in range(4)]
    site = running(pool(*map(server, places), redispatch=True))
    site.ports[paused] = TokenBucket(2, 2)
    site.run(10, lambda: site.logged("no probes"))
    site.probes.clear()
    site.ports[failing] = silent
    assert site.run(5, lambda: site.weights == [1, 0, 1, 1]) < 5
    assert site.probed(paused) == []


@pytest.mark.parametrize("offset", [0.0, 0.5, 1.0, 1.5])
def test_a_short_outage_causes_no_pause(offset: float) -> None:
    site = running(pool(redispatch=True))
    site.run(offset)
    for port, seconds in ((silent, 1.4), (accepting, 10)):
        site.ports[RS1] = port
        site.run(seconds)
    assert site.logged("no new clients")
    assert site.logged("no probes") == []


def test_a_lost_packet_now_and_then_changes_nothing() -> None:
    site = running(pool(redispatch=True))
    site.ports[RS1] = lambda at: True if len(site.probed(RS1)) % 50 > 1 else None
    assert site.weights_during(60) == {(1, 1, 1)}
    assert site.logged("no probes") == []


def test_a_recording_can_begin_at_any_moment() -> None:
    site = ProbedSite(pool(*(server(place, retry=3) for place in (RS1, RS2, RS3)), redispatch=True))
    for place, port in ((RS1, accepting), (RS1, silent), (RS2, refusing), (RS1, TokenBucket(2, 2)), (RS3, silent)):
        site.ports[place] = port
        site.run(2.5)
        check("checkers", site.balancer)
    assert any(isinstance(action, StartProbes) and action.is_suspect for action in site.actions)
    assert site.logged("no probes")
