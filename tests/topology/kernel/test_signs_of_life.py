"""What the real neighbor table says about living, dead and distant machines."""

from __future__ import annotations

import math
from contextlib import closing
from ipaddress import ip_address

import pytest

from pyvrrp.kernel.devices.silent_neighbors import SignsOfLife
from pyvrrp.time_units import SECOND
from tests.topology.helpers.net import Net, inside
from tests.waiting import until

pytestmark = pytest.mark.root


@pytest.mark.parametrize(("prefix", "length", "distant"), [("192.0.2.", 24, "10.0.0.1"), ("2001:db8::", 64, "fd00::1")])
def test_only_a_neighbor_that_is_asked_can_be_silent(prefix: str, length: int, distant: str) -> None:
    own, server, static = (f"{prefix}{number}" for number in (1, 2, 3))
    with closing(Net()) as net:
        net.add_bridge("br0")
        director, host = net.add_host("director"), net.add_host("server")
        for machine, address in ((director, own), (host, server)):
            machine.set_sysctls("net.ipv6.conf.default.accept_dad=0")
            net.connect(machine, "eth0", "br0", f"{address}/{length}")
        director.run_ip(f"route add default via {server}", f"neighbor add {static} lladdr 02:00:00:00:00:03 dev eth0")

        def ask() -> float:
            with inside(director.namespace):
                signs = SignsOfLife([ip_address(address).packed for address in (own, server, static, distant)])
                ages = signs.ages
                signs.ask()
            assert ages.keys() <= {ip_address(server).packed}
            return next(iter(ages.values()), math.nan)

        until(lambda: ask() < SECOND, "it answers")
        until(lambda: SECOND < ask() < math.inf, "a recent answer needs no question")
        until(lambda: ask() < SECOND, "the next question renews the sign of life")
        net.switch.run_ip(f"link set {net.port(host, 'eth0')} nomaster")
        until(lambda: ask() == math.inf, "the kernel gives up")
        net.switch.run_ip(f"link set {net.port(host, 'eth0')} master br0")
        until(lambda: ask() < SECOND, "it answers again")
        assert "PERMANENT" in director.run("ip", "neighbor", "show", static)


def test_an_ipv4_server_behind_an_ipv6_router_is_no_neighbor() -> None:
    """It answers no ARP request, so the clients of such a server were reset when it was drained."""
    with closing(Net()) as net:
        net.add_bridge("br0")
        director = net.add_host("director")
        net.connect(director, "eth0", "br0", "192.0.2.1/24")
        director.run_ip("route add 10.0.0.0/24 via inet6 fe80::2 dev eth0")
        with inside(director.namespace):
            for _ in range(2):  # the first one creates the missing entries
                signs = SignsOfLife([ip_address("10.0.0.1").packed])
                assert (signs.ages, signs.ask()) == ({}, set())
