"""The probes of TCP ports on a real kernel: what they find, and what a server and a firewall see of them."""

from __future__ import annotations

import asyncio
import select
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from ipaddress import ip_address

import pytest

from pyvrrp.checkers.outcome import CannotCheck, CheckFailed, NotReached, Refused
from pyvrrp.checkers.runner import run_check
from pyvrrp.core.lvs.messages import PortsProbed, PortState, StartProbes, StopProbes
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, HttpCheck, SmtpCheck, SslCheck, TcpCheck, Url
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import MILLISECOND
from pyvrrp.workers.checkers.port_probes import PortProbes
from tests.topology.helpers.net import Host, Net, inside
from tests.unit.core.lvs.helpers.samples import VIP
from tests.waiting import stretched

pytestmark = pytest.mark.root
SERVER = {4: "10.9.0.2", 6: "fd09::2"}
SECOND_ADDRESS = {4: "10.8.0.1", 6: "fd08::1"}
VERSIONS = pytest.mark.parametrize("version", [4, 6])


class DirectorAndServer:
    """A director with a stateful firewall, and a server. The test runs in the namespace of the director."""

    def __init__(self, net: Net) -> None:
        net.add_bridge("lan")
        self.director, self.server = net.add_host("director"), net.add_host("server")
        net.connect(self.director, "eth0", "lan", "10.9.0.1/24", "fd09::1/64")
        net.connect(self.server, "eth0", "lan", "10.9.0.2/24", "fd09::2/64")
        self.director.run_ip("link set lo up", "address add 10.8.0.1/32 dev lo", "address add fd08::1/128 dev lo")
        self.server.run_ip("route add 10.8.0.1 via 10.9.0.1", "route add fd08::1 via fd09::1")
        rule(self.director, "input", "meta l4proto tcp ct state != established drop")
        rule(self.director, "output", "meta l4proto tcp ct state invalid drop")
        self.states: list[PortState] = []
        self.logs: list[str] = []
        self.probes = PortProbes(self._report, lambda _, text: self.logs.append(text))

    def _report(self, event: PortsProbed) -> None:
        self.states += [result.state for result in event.results]

    def listen(self) -> socket.socket:
        with inside(self.server.namespace):
            return socket.create_server(("::", 80), family=socket.AF_INET6, dualstack_ipv6=True)

    def start(self, version: int, **way: object) -> None:
        target = Endpoint(ip_address(SERVER[version]), 80)
        self.states.clear()
        self.probes.perform(StartProbes(VIP, target, ConnectOptions(target=target, **way), is_suspect=True))

    async def finds(self, state: PortState) -> None:
        async with asyncio.timeout(stretched(10)):
            while self.states[-1:] != [state]:
                await asyncio.sleep(0.02)


def rule(host: Host, hook: str, text: str) -> None:
    host.run("nft", f"table inet test {{ chain {hook} {{ type filter hook {hook} priority 0; {text}; }}; }}")


@pytest.fixture
def site() -> Iterator[DirectorAndServer]:
    with closing(Net()) as net:
        made = DirectorAndServer(net)
        with inside(made.director.namespace):
            yield made


@VERSIONS
async def test_they_find_each_state_and_leave_nothing_behind(site: DirectorAndServer, version: int) -> None:
    with closing(site.probes):
        site.start(version)
        await site.finds(PortState.REFUSES)
        site.states.clear()
        with site.listen() as listener:
            await site.finds(PortState.ACCEPTS)
            for _ in range(3):
                await asyncio.sleep(0.01)
                time.sleep(0.6)  # noqa: ASYNC251 - a director without CPU time
            await asyncio.sleep(0.3)
            assert site.states == [PortState.ACCEPTS]
            assert select.select([listener], [], [], 0)[0] == [], "the program sees no connection"
            assert site.server.run("ss", "-Htn", "state", "connected") == "", "the server's kernel keeps none"
            assert site.director.read_net("nf_conntrack").count("dport=80 ") == 1
            rule(site.server, "input", "tcp dport 80 drop")
            await site.finds(PortState.SILENT)
            site.server.run("nft", "flush ruleset")
            await site.finds(PortState.ACCEPTS)
            assert site.director.read_net("nf_conntrack").count("dport=80 ") <= 4
        site.probes.perform(StopProbes(VIP, Endpoint(ip_address(SERVER[version]), 80)))
        await asyncio.sleep(0.05)
        assert site.director.run("ss", "-Hwan") == ""
        assert site.logs == []


@VERSIONS
async def test_they_leave_as_the_check_does(site: DirectorAndServer, version: int) -> None:
    rule(site.director, "output", "tcp flags == syn meta mark != 7 drop")
    source = "ip saddr" if version == 4 else "ip6 saddr"
    rule(site.server, "input", f"tcp dport 80 {source} != {SECOND_ADDRESS[version]} drop")
    site.director.run_ip("link add wrong type veth", "link set wrong up", f"route add {SERVER[version]} dev wrong")
    with closing(site.probes), site.listen():
        site.start(version, bind_if="eth0")
        await site.finds(PortState.UNKNOWN)
        assert len(site.logs) == 1
        assert "cannot probe" in site.logs[0]
        site.start(version, bindto=Endpoint(ip_address(SECOND_ADDRESS[version]), 0), bind_if="eth0", fwmark=7)
        await site.finds(PortState.ACCEPTS)


async def test_they_notice_a_limit_for_each_address(site: DirectorAndServer) -> None:
    rule(site.server, "input", "tcp flags == syn limit rate over 1/second burst 1 packets drop")
    with closing(site.probes), site.listen():
        site.start(4)
        async with asyncio.timeout(stretched(20)):
            while PortState.DROPS_SOME not in site.states:
                await asyncio.sleep(0.02)


@pytest.mark.parametrize("kind", [TcpCheck, HttpCheck, SslCheck, SmtpCheck])
async def test_a_check_says_why_it_could_not_connect(site: DirectorAndServer, kind: type) -> None:
    async def outcome(address: str, **way: object) -> type:
        target = Endpoint(ip_address(address), 80)
        connect = ConnectOptions(target=target, connect_timeout=300 * MILLISECOND, **way)
        urls = {"urls": (Url(path="/"),)} if issubclass(kind, HttpCheck) else {}
        return type(await run_check(kind(timing=CheckTiming(), connect=connect, **urls), None))

    assert await outcome(SERVER[4]) is Refused
    assert await outcome("10.9.0.99") is NotReached
    assert await outcome("10.7.0.1") is CheckFailed, "this machine has no route"
    assert await outcome(SERVER[4], bind_if="missing") is CannotCheck
    if kind is not TcpCheck:
        with site.listen():
            assert await outcome(SERVER[4]) is CheckFailed, "it has connected"
