"""Withheld servers under random failures, reloads and restarts."""

from __future__ import annotations

from ipaddress import IPv4Address, ip_interface

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyvrrp.core.lvs.messages import StopRequested
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, TcpCheck
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import AnnouncedAddress, Protocol, ServiceKey, SorryServer, VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.probed_site import ProbedSite, TokenBucket, accepting, refusing, silent

pytestmark = pytest.mark.slow
SERVERS = [Endpoint(IPv4Address(f"10.0.0.{number}"), 80) for number in range(1, 5)]
KEYS = [ServiceKey.of(Endpoint(IPv4Address(f"192.0.2.{number}"), 80), Protocol.TCP) for number in (1, 2)]
ANNOUNCED = (AnnouncedAddress(ip_interface("192.0.2.1/32"), "lo"),)
RARELY = st.sampled_from([False, False, False, True])


@st.composite
def real_server(draw: st.DrawFn, at: Endpoint) -> RealServer:
    timing = CheckTiming(delay_loop=2 * SECOND, retry=draw(st.sampled_from([1, 9])), warmup=SECOND)
    ports = draw(st.sampled_from([(80,), (80,), (81,), (80, 81), ()]))
    ways = (ConnectOptions(target=Endpoint(at.address, port), connect_timeout=SECOND) for port in ports)
    return RealServer(
        endpoint=at,
        weight=draw(st.sampled_from([1, 1, 3, 0])),
        drained=draw(RARELY),
        inhibit_on_failure=draw(RARELY),
        checkers=tuple(TcpCheck(timing=timing, connect=way) for way in ways),
    )


@st.composite
def virtual_server(draw: st.DrawFn, key: ServiceKey) -> VirtualServer:
    return VirtualServer(
        key=key,
        scheduler="sh" if draw(RARELY) else "wrr",
        redispatch=draw(st.booleans()),
        quorum=draw(st.integers(1, 3)),
        sorry_server=SorryServer(endpoint=draw(st.sampled_from(SERVERS))) if draw(RARELY) else None,
        fail_open=draw(RARELY),
        slow_start=5 * SECOND * draw(RARELY),
        announce=ANNOUNCED if key == KEYS[0] and draw(RARELY) else (),
        real_servers=tuple(draw(real_server(at)) for at in SERVERS[: draw(st.integers(2, 4))]),
    )


configs = st.builds(
    lambda first, second: Config(virtual_servers=(first, second) if second else (first,)),
    virtual_server(KEYS[0]),
    st.none() | virtual_server(KEYS[1]),
)
failures = st.tuples(st.sampled_from(SERVERS), st.sampled_from([accepting, refusing, refusing, silent, "limit"]))
steps = st.lists(
    st.tuples(st.one_of(failures, failures, configs, st.just("restart")), st.sampled_from([0, 0.3, 1, 3])), max_size=12
)


def check_invariants(site: ProbedSite) -> None:
    wanted = site.balancer.wanted()
    assert site.kernel.table() == wanted
    for virtual in site.balancer.virtual_servers():
        pool = wanted[virtual.key][1]
        serving = {place for place, server in virtual.servers.items() if server.takes_connections}
        if virtual.sorry_in_use:
            assert not virtual.withheld
            continue
        assert {place for place in serving if not pool[place].weight} == set(virtual.withheld)
        assert 2 * len(virtual.withheld) <= len(serving)
        assert virtual.config.scheduler == "wrr" or not virtual.withheld
        assert not virtual.withheld or not site.schedule.is_idle, "something must give the weight back"


def play(config: Config, story: list[tuple[object, float]]) -> ProbedSite:
    site = ProbedSite(config)
    site.run(3)
    for step, seconds in story:
        match step:
            case Config():
                site.reload(step)
            case "restart":
                site.restart()
            case (Endpoint() as place, port):
                site.ports[place] = TokenBucket(2, 3) if port == "limit" else port
        site.run(seconds, lambda: check_invariants(site))
    return site


@given(config=configs, story=steps)
def test_no_pool_is_emptied_and_each_weight_returns(config: Config, story: list[tuple[object, float]]) -> None:
    site = play(config, story)
    site.ports.clear()
    site.run(2.3)
    check_invariants(site)
    assert not any(virtual.withheld for virtual in site.balancer.virtual_servers())
    site.run(3)
    assert site.schedule.is_idle or any(virtual.redispatch for virtual in site.config.virtual_servers)


@given(config=configs, story=steps)
def test_a_stop_leaves_no_server_withheld(config: Config, story: list[tuple[object, float]]) -> None:
    site = play(config, story)
    withheld = [(virtual.key, place) for virtual in site.balancer.virtual_servers() for place in virtual.withheld]
    site.handle(StopRequested(site.at, release=False))
    assert all(site.kernel.services[key][1][place].weight for key, place in withheld)
    assert not site.logged("another program")
