"""A check fails at once if the network reports an error instead of the server's answer."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from ipaddress import ip_address
from typing import NoReturn

import pytest

from pyvrrp.checkers.outcome import CheckFailed, Outcome
from pyvrrp.checkers.runner import run_check
from pyvrrp.model.checkers import (
    Checker,
    CheckTiming,
    ConnectOptions,
    DnsCheck,
    HttpCheck,
    PingCheck,
    SmtpCheck,
    SslCheck,
    TcpCheck,
    UdpCheck,
    Url,
)
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.scripts import Command
from pyvrrp.time_units import MILLISECOND, SECOND
from tests.topology.helpers.net import Host, Net, inside

pytestmark = pytest.mark.root

SERVER = {4: "198.51.100.7", 6: "fd51::7"}
NETWORK = {4: "198.51.100.0/24", 6: "fd51::/64"}
HOP = {4: "10.9.0.2", 6: "fd09::2"}
PROHIBITED = "administratively prohibited, by a firewall or a route"
ROUTES = {
    "unreachable": {4: "no route to host", 6: "no route to host"},
    "prohibit": {4: PROHIBITED, 6: PROHIBITED},
    "blackhole": {4: "discarded by a blackhole route", 6: "discarded by a blackhole route"},
}
"""Kinds of routes on the director itself, and what a check says."""
REJECTS = {
    4: {
        "net-unreachable": "network is unreachable",
        "host-unreachable": "no route to host",
        "prot-unreachable": "protocol not available",
        "port-unreachable": "connection refused",
        "net-prohibited": "network is unreachable",
        "host-prohibited": "no route to host",
        "admin-prohibited": "no route to host",
    },
    6: {
        "no-route": "network is unreachable",
        "admin-prohibited": PROHIBITED,
        "addr-unreachable": "no route to host",
        "port-unreachable": "connection refused",
        "policy-fail": PROHIBITED,
        "reject-route": PROHIBITED,
    },
}
"""The codes of ICMP's "destination unreachable" that nftables can send, and what a check says."""


@pytest.fixture
def hosts() -> Iterator[tuple[Host, Host]]:
    """A director, and a router without a server behind it."""
    with closing(Net()) as net:
        net.add_bridge("wire")
        made = []
        for number in (1, 2):
            host = net.add_host(f"h{number}")
            net.connect(host, "eth0", "wire", f"10.9.0.{number}/24")
            host.run("ip", "addr", "add", f"fd09::{number}/64", "dev", "eth0", "nodad")
            made.append(host)
        director, router = made
        for setting in (
            *("net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1"),
            *("net.ipv4.icmp_ratelimit=0", "net.ipv6.icmp.ratelimit=0"),
        ):
            router.set_sysctls(setting)
        # The route to the server leads back to the network where the packets come from.
        for family in ("ipv4", "ipv6"):
            director.set_sysctls(*(f"net.{family}.conf.{name}.accept_redirects=0" for name in ("all", "eth0")))
        yield director, router


def checks(version: int, timeout: int = 20 * SECOND) -> dict[str, Checker]:
    connect = ConnectOptions(target=Endpoint(ip_address(SERVER[version]), 80), connect_timeout=timeout)
    timing, urls = CheckTiming(), (Url(path="/"),)
    return {
        "TCP": TcpCheck(timing=timing, connect=connect),
        "UDP": UdpCheck(timing=timing, connect=connect),
        "HTTP": HttpCheck(timing=timing, connect=connect, urls=urls),
        "SSL": SslCheck(timing=timing, connect=connect, urls=urls),
        "SMTP": SmtpCheck(timing=timing, connect=connect),
        "DNS": DnsCheck(timing=timing, connect=connect),
        "PING": PingCheck(timing=timing, connect=connect),
    }


def no_script(command: Command) -> NoReturn:
    raise AssertionError(command)


def outcomes(director: Host, asked: dict[str, Checker]) -> dict[str, str]:
    """The reason of each failed check."""

    async def ask_all() -> list[Outcome]:
        return await asyncio.gather(*(run_check(check, no_script) for check in asked.values()))

    with inside(director.namespace):
        found = dict(zip(asked, asyncio.run(ask_all()), strict=True))
    assert [name for name, outcome in found.items() if not isinstance(outcome, CheckFailed)] == [], found
    return {name: str(outcome) for name, outcome in found.items()}


@pytest.mark.parametrize("version", [4, 6])
def test_routes_of_the_director(hosts: tuple[Host, Host], version: int) -> None:
    director, _ = hosts
    asked = checks(version)
    assert set(outcomes(director, asked).values()) == {"network is unreachable"}
    for kind, reasons in ROUTES.items():
        director.run("ip", f"-{version}", "route", "replace", kind, NETWORK[version])
        assert outcomes(director, asked) == dict.fromkeys(asked, reasons[version]), kind
        director.run("ip", f"-{version}", "route", "del", kind, NETWORK[version])


@pytest.mark.parametrize("version", [4, 6])
def test_icmp_errors_of_a_router(hosts: tuple[Host, Host], version: int) -> None:
    director, router = hosts
    asked = checks(version)
    director.run("ip", f"-{version}", "route", "add", NETWORK[version], "via", HOP[version])
    family, icmp = ("ip", "icmp") if version == 4 else ("ip6", "icmpv6")
    # The packets are refused before it matters that there is no server.
    router.run("ip", f"-{version}", "route", "add", NETWORK[version], "dev", "eth0")
    router.run("nft", f"add table {family} wall")
    router.run("nft", f"add chain {family} wall forward {{ type filter hook forward priority 0; }}")
    for code, reason in REJECTS[version].items():
        router.run("nft", f"flush table {family} wall")
        router.run("nft", f"add rule {family} wall forward reject with {icmp} type {code}")
        assert outcomes(director, asked) == dict.fromkeys(asked, reason), code
    router.run("nft", f"flush table {family} wall")
    router.run("nft", f"add rule {family} wall forward drop")
    silent = {name: check for name, check in checks(version, 300 * MILLISECOND).items() if name != "UDP"}
    found = outcomes(director, silent)
    assert found.pop("DNS") == "no answer in 0.3 s (query: type SOA, name .)"
    assert set(found.values()) == {"no answer in 0.3 s"}


@pytest.mark.parametrize("version", [4, 6])
def test_the_firewall_of_the_director(hosts: tuple[Host, Host], version: int) -> None:
    director, _ = hosts
    asked = checks(version)
    director.run("ip", f"-{version}", "route", "add", NETWORK[version], "via", HOP[version])
    family, icmp = ("ip", "icmp") if version == 4 else ("ip6", "icmpv6")
    director.run("nft", f"add table {family} wall")
    director.run("nft", f"add chain {family} wall output {{ type filter hook output priority 0; }}")
    for code in REJECTS[version]:
        director.run("nft", f"flush table {family} wall")
        director.run(
            "nft", f"add rule {family} wall output {family} daddr {SERVER[version]} reject with {icmp} type {code}"
        )
        found = outcomes(director, asked)
        assert not any("no answer" in reason for reason in found.values()), (code, found)
    director.run("nft", f"flush table {family} wall")
    director.run("nft", f"add rule {family} wall output {family} daddr {SERVER[version]} drop")
    found = outcomes(director, checks(version, 300 * MILLISECOND))
    assert set(found.values()) == {"no answer in 0.3 s", "dropped by the firewall of this machine"}


@pytest.mark.parametrize(("version", "source"), [(4, "10.9.0.1"), (6, "fd09::1")])
def test_ports_of_a_bound_address_do_not_run_out(hosts: tuple[Host, Host], version: int, source: str) -> None:
    """A closed connection keeps its port for a minute, but only for its server."""
    director, router = hosts
    director.set_sysctls("net.ipv4.ip_local_port_range=20000 20003")
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    listeners = []
    for port in range(8001, 8013):
        with inside(router.namespace):
            listeners.append(socket.create_server((HOP[version], port), family=family))
    connect = ConnectOptions(target=Endpoint(ip_address(HOP[version]), 0), bindto=Endpoint(ip_address(source), 0))
    with inside(director.namespace):
        for listener in listeners:
            target = replace(connect, target=Endpoint(connect.target.address, listener.getsockname()[1]))
            outcome = asyncio.run(run_check(TcpCheck(timing=CheckTiming(), connect=target), no_script))
            assert not isinstance(outcome, Exception), outcome
            listener.accept()[0].close()
            listener.close()
