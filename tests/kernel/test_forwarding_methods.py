"""All forwarding methods: NAT, DR and tunnels, with IPv4 and IPv6, TCP, UDP and SCTP."""

from __future__ import annotations

import contextlib
import functools
import socket
from collections import Counter
from collections.abc import Callable, Iterator

import pytest

from tests.kernel.helpers.traffic_bed import FAMILIES, METHODS, NAMES, TrafficBed, pool, private, virtual

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 15


def configuration(method: str) -> str:
    return "".join(
        virtual(pool(method=method, family=family), family=family, protocol=protocol, method=method)
        for family in FAMILIES
        for protocol in ("TCP", "UDP", "SCTP")
    )


@pytest.fixture(scope="module")
def beds(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[str], TrafficBed]]:
    """Returns the network for a method. All methods but NAT share one."""
    with contextlib.ExitStack() as stack:

        @functools.cache
        def build(way: str) -> TrafficBed:
            bed = stack.enter_context(contextlib.closing(TrafficBed(tmp_path_factory.mktemp(way))))
            bed.hold_vip()
            bed.answer_through(way)
            for family, vip in FAMILIES.items():
                for name, host in bed.servers.items():
                    bed.answers.serve_sctp(host, family, private(name, family) if way == "NAT" else vip)
            return bed

        yield lambda method: build("NAT" if method == "NAT" else "tunnels")


@pytest.fixture(scope="module", params=METHODS)
def way(beds: Callable[[str], TrafficBed], request: pytest.FixtureRequest) -> TrafficBed:
    bed = beds(request.param)
    (bed.reload if bed.daemons else bed.start)(configuration(request.param))
    bed.until(lambda: len(bed.table()) == 24, what="the table is filled")
    return bed


@pytest.mark.parametrize("family", FAMILIES)
def test_tcp_and_udp_reach_all_real_servers_in_turn(way: TrafficBed, family: str) -> None:
    assert Counter(way.asked(6, family)) == dict.fromkeys(NAMES, 2), way.describe()
    assert Counter(way.asked_by_udp(6, family)) == dict.fromkeys(NAMES, 2), way.describe()


@pytest.mark.parametrize("family", FAMILIES)
def test_sctp_reaches_all_real_servers_in_turn(way: TrafficBed, family: str) -> None:
    asked = Counter(way.ask(family, protocol=socket.IPPROTO_SCTP) for _ in range(6))
    assert asked == dict.fromkeys(NAMES, 2), way.describe()
