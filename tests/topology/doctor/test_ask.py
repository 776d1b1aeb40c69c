"""Asking a VIP (`pyvrrp.reachability`) in real networks. d1 asks, and d2 has the VIP."""

from __future__ import annotations

import contextlib
import select
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.reachability import vips
from pyvrrp.reachability.answers import Port, Reaction, Result, Vip, VipAnswer
from pyvrrp.reachability.local import LocalRequests
from tests.topology.helpers.lab import VIP, Lab
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.net import inside
from tests.waiting import until

pytestmark = pytest.mark.root

VIP_6 = "2001:db8::100"
FAMILIES = pytest.mark.parametrize("vip", [f"{VIP}/24", f"{VIP_6}/64"], ids=["IPv4", "IPv6"])
DNS = Port(53, "udp")


@pytest.fixture
def listeners(lab: Lab) -> Iterator[Listeners]:
    for number in (1, 2):
        lab.hosts[f"d{number}"].run_ip(f"address add 2001:db8::{number}/64 dev eth0 nodad")
    with contextlib.closing(Listeners()) as made:
        yield made


def give(lab: Lab, vip: str, name: str = "d2", device: str = "eth0") -> str:
    lab.hosts[name].run_ip(f"address add {vip} dev {device} {'nodad preferred_lft 0' if ':' in vip else ''}")
    return vip.partition("/")[0]


def ask(
    lab: Lab, vip: str, *ports: Port, name: str = "d1", device: str = "eth0", timeout: float = 0.5, **options: bool
) -> VipAnswer:
    asked = Vip(address=ip_interface(vip), device=device, interface="eth0", is_here=name == "d2", ports=ports)
    with inside(lab.hosts[name].namespace):
        return vips.ask([asked], timeout=timeout, **options)[0]


def results(answer: VipAnswer) -> list[str]:
    return [port.text for port in answer.ports]


@FAMILIES
@pytest.mark.parametrize("on_lo", [False, True], ids=["sockets", "frames"])
def test_each_result(lab: Lab, listeners: Listeners, vip: str, on_lo: bool) -> None:
    d2, address = lab.hosts["d2"], give(lab, vip)
    listeners.tcp(d2, 80, 82, 83)
    listeners.dns(d2, address)
    listeners.udp(d2, 123)
    rules = "tcp dport 82 drop; tcp dport 83 reject with icmpx admin-prohibited"
    d2.run("nft", f"table inet f {{ chain i {{ type filter hook input priority 0; {rules}; }}; }}")
    if on_lo:  # this machine must not answer itself
        give(lab, address, "d1", "lo")
        listeners.tcp(lab.hosts["d1"], 81, 82)
    ports = [Port(80), Port(81), Port(82), Port(83), DNS, Port(123, "udp"), Port(124, "udp"), Port(9, "sctp")]
    answer = ask(lab, vip, *ports, thorough=True)
    assert (answer.macs, str(answer.source)) == ((lab.mac("d2"),), "2001:db8::1" if ":" in vip else "192.0.2.1")
    assert [port.result.name for port in answer.ports] == [
        *("ANSWERED", "REFUSED", "SILENT", "SILENT"),
        *("ANSWERED", "NOT_ASKED", "REFUSED", "NOT_ASKED"),
    ]
    assert answer.ports[4].rcode == 0
    assert results(ask(lab, vip, Port(124, "udp"))) == ["cannot be tested: its protocol is unknown"]


@FAMILIES
@pytest.mark.parametrize("name", ["d1", "d2"], ids=["backup", "master"])
def test_name_server_answers_from_its_own_address(lab: Lab, listeners: Listeners, vip: str, name: str) -> None:
    give(lab, vip)
    listeners.dns(lab.hosts["d2"], "::")
    (answer,) = ask(lab, vip, DNS, name=name, timeout=30).ports  # a thread answers
    assert (answer.result, str(answer.sender)) == (Result.OTHER_ADDRESS, "2001:db8::2" if ":" in vip else "192.0.2.2")


@FAMILIES
def test_nobody_has_the_address(lab: Lab, listeners: Listeners, vip: str) -> None:
    answer = ask(lab, vip, Port(80))
    assert (answer.macs, answer.is_unreachable, answer.ports[0].result) == ((), True, Result.SILENT)


@FAMILIES
def test_stale_neighbor_cache(lab: Lab, listeners: Listeners, vip: str) -> None:
    lab.hosts["d1"].run_ip(f"neighbor add {give(lab, vip)} dev eth0 lladdr 02:00:00:00:00:99 nud reachable")
    listeners.tcp(lab.hosts["d2"], 80)
    assert results(ask(lab, vip, Port(80), Port(81))) == ["answers", "refused"]


@pytest.mark.parametrize("vip", ["203.0.113.9/24", "2001:db8:9::9/64", "fe80::9/64"])
def test_vip_in_another_subnet(lab: Lab, listeners: Listeners, vip: str) -> None:
    lab.hosts["d1"].run_ip("route add default via 192.0.2.254", "address add fe80::1/64 dev eth0 nodad")
    give(lab, vip)
    listeners.tcp(lab.hosts["d2"], 80)
    for name in ("d1", "d2"):
        assert results(ask(lab, vip, Port(80), Port(81), name=name)) == ["answers", "refused"]


def test_reactions(lab: Lab, listeners: Listeners) -> None:
    def serve(listener: socket.socket, act: Callable[[socket.socket], object]) -> None:
        listener.settimeout(30)
        with listener.accept()[0] as connection:
            act(connection)

    give(lab, f"{VIP}/24")
    acts: list[Callable[[socket.socket], object]] = [lambda c: c.send(b"220"), lambda c: c.recv(1), lambda c: None]
    *opened, _ = listeners.tcp(lab.hosts["d2"], 80, 81, 82, 83)
    with ThreadPoolExecutor() as threads:
        threads.map(serve, opened, acts)
        answer = ask(lab, f"{VIP}/24", *map(Port, range(80, 84)), thorough=True)
    assert [port.reaction for port in answer.ports] == [
        Reaction.NORMAL,
        Reaction.NORMAL,
        Reaction.CLOSES,
        Reaction.NONE,
    ]


def test_no_connection_stays_with_a_program_that_hangs(lab: Lab, listeners: Listeners) -> None:
    """The program would close it after the VIP has gone, and the kernel would retransmit for minutes."""
    give(lab, f"{VIP}/24")
    listeners.tcp(lab.hosts["d2"], 80)
    assert ask(lab, f"{VIP}/24", Port(80), thorough=True).ports[0].reaction is Reaction.NONE
    until(lambda: not lab.hosts["d2"].run("ss", "-Htn"), "d2 has no connection")


@pytest.mark.parametrize("name", ["d1", "d2"], ids=["backup", "master"])
def test_the_program_sees_no_connection(lab: Lab, listeners: Listeners, name: str) -> None:
    """MariaDB blocks a host that often connects without logging in. After a stall, the kernel completes a handshake."""
    give(lab, f"{VIP}/24")
    (listener,) = listeners.tcp(lab.hosts["d2"], 3306)
    for _ in range(10):
        assert results(ask(lab, f"{VIP}/24", Port(3306), name=name)) == ["answers"]
    accepted = 0
    while select.select([listener], [], [], 0)[0]:
        listener.accept()[0].close()
        accepted += 1
    assert accepted < 10


@FAMILIES
def test_requests_that_stay_on_this_machine(lab: Lab, listeners: Listeners, vip: str) -> None:
    def send(address: str) -> None:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.sendto(b"", (address, 9))

    address, vips = give(lab, vip), [ip_address(VIP_6), ip_address("2001:db8:9::1"), ip_address(VIP)]
    with inside(lab.hosts["d1"].namespace), contextlib.closing(LocalRequests(vips)) as requests:
        for other in (address, "127.0.0.1", "::1"):
            send(other)
        assert requests.describe() == ""
        give(lab, address, "d1", "lo")
        lab.until(lambda: send(address) or requests.describe(), what="the request is seen")


def test_vmac_devices(lab: Lab, listeners: Listeners) -> None:
    for host in lab.hosts.values():
        # As the daemons do. After an IPv6 packet of the backup's device, the switch would send it the master's frames.
        host.set_sysctls("net.ipv6.conf.default.disable_ipv6=1", "net.ipv4.conf.all.arp_ignore=1")
        host.run_ip("link add vrrp.51 link eth0 address 00:00:5e:00:01:33 up type macvlan mode private")
    give(lab, f"{VIP}/32", device="vrrp.51")
    listeners.tcp(lab.hosts["d2"], 80)
    answer = ask(lab, f"{VIP}/32", Port(80), device="vrrp.51")
    assert (answer.macs, answer.device, results(answer)) == (("00:00:5e:00:01:33",), "eth0", ["answers"])
    assert results(ask(lab, f"{VIP}/32", Port(80), device="vrrp.51", name="d2")) == ["answers"]

    # The ARP requests of d2 can put the MAC address of eth0 into the cache of d1, but clients get the virtual one.
    lab.hosts["d1"].run_ip(f"neighbor replace {VIP} dev eth0 lladdr {lab.mac('d2')} nud reachable")
    lab.hosts["d2"].run("nft", 'table ip f { chain i { type filter hook input priority 0; iifname "vrrp.51" drop; }; }')
    assert results(ask(lab, f"{VIP}/32", Port(80), device="vrrp.51")) == ["no answer"]


@pytest.mark.uml
def test_vrf(lab: Lab, listeners: Listeners) -> None:
    for host in lab.hosts.values():
        host.run_ip("link add blue up type vrf table 7", "link set eth0 master blue")
        host.set_sysctls("net.ipv4.tcp_l3mdev_accept=1")
    give(lab, f"{VIP}/24")
    listeners.tcp(lab.hosts["d2"], 80)
    for name in ("d1", "d2"):
        assert results(ask(lab, f"{VIP}/24", Port(80), Port(81), name=name)) == ["answers", "refused"]


def test_vip_on_lo_of_the_master(lab: Lab, listeners: Listeners) -> None:
    """It is reached by a route, and nobody needs to answer neighbor discovery."""
    vip = "2001:db8:9::9/128"
    lab.hosts["d1"].run_ip(f"route add {give(lab, vip, device='lo')} via 2001:db8::2")
    listeners.tcp(lab.hosts["d2"], 80)
    answer = ask(lab, vip, Port(80), device="lo")
    assert (answer.macs, answer.is_unreachable, results(answer)) == (None, False, ["answers"])


def test_each_machine_that_answers_arp_is_asked(lab: Lab, listeners: Listeners) -> None:
    lab.hosts["d3"] = third = lab.net.add_host("d3")
    lab.net.plug(third, "eth0", "br0")
    third.set_link("eth0", up=True)
    for name in ("d2", "d3"):
        give(lab, f"{VIP}/24", name)
    listeners.tcp(lab.hosts["d2"], 80, 81)
    listeners.tcp(third, 80)
    lab.until(lambda: len(ask(lab, f"{VIP}/24").macs or ()) == 2, what="both answer")
    assert results(ask(lab, f"{VIP}/24", Port(80), Port(81))) == ["answers", "refused"]


def test_without_root(lab: Lab, listeners: Listeners, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError

    monkeypatch.setattr(vips, "Direct", refuse)
    give(lab, f"{VIP}/24")
    listeners.tcp(lab.hosts["d2"], 80)
    answer = ask(lab, f"{VIP}/24", Port(80))
    assert (answer.macs, results(answer)) == (None, ["answers"])
    give(lab, VIP, "d1", "lo")
    assert results(ask(lab, f"{VIP}/24", Port(80))) == ["cannot be tested: this machine has the address on lo"]


@pytest.mark.normal_priority
def test_many_vips_and_ports(lab: Lab, listeners: Listeners, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(vips, "MAX_PORTS", 598)
    addresses = [f"192.0.2.{number}/24" for number in range(10, 210)]
    lab.hosts["d2"].add_address("eth0", *addresses)
    listeners.tcp(lab.hosts["d2"], 80)
    ports = (Port(80), Port(81), Port(82))
    asked = [
        Vip(address=ip_interface(address), device="eth0", interface="eth0", is_here=False, ports=ports)
        for address in addresses
    ]
    with inside(lab.hosts["d1"].namespace):
        *answers, last = vips.ask(asked)
    assert {(answer.macs, *results(answer)) for answer in answers} == {
        ((lab.mac("d2"),), "answers", "refused", "refused")
    }
    assert results(last) == ["answers", *["cannot be tested: more than 598 ports"] * 2]


@FAMILIES
@pytest.mark.parametrize(
    ("rule", "detail"),
    [
        ("tcp sport & 1 == 1 drop", "2 of 4 connections got no answer"),
        ("tcp flags syn tcp sport != @seen add @seen { tcp sport } numgen inc mod 2 1 drop", ""),
    ],
    ids=["one server hangs", "packets are lost"],
)
def test_connections_without_an_answer(lab: Lab, listeners: Listeners, vip: str, rule: str, detail: str) -> None:
    give(lab, give(lab, vip), "d1", "lo")  # only frames reach the master, as with IPVS
    listeners.tcp(lab.hosts["d2"], 80)
    chain = f"chain i {{ type filter hook input priority 0; {rule}; }}"
    lab.hosts["d2"].run("nft", f"table inet f {{ set seen {{ type inet_service; flags dynamic; }}; {chain}; }}")
    (answer,) = ask(lab, vip, Port(80, is_virtual_server=True, connections=4), thorough=True).ports
    assert answer.result is Result.ANSWERED
    assert answer.detail == detail
