"""The forwarding of a drain in the real kernel, without daemons. d1 is the old master, d2 the new one."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import closing
from ipaddress import ip_address

import pytest

from pyvrrp.core.drain.rules import ForwardingTable, Path, VmacAddress, VmacFilter
from pyvrrp.extensions.director_drain.clients import read_flows
from pyvrrp.extensions.director_drain.network import Device, Link, Network
from pyvrrp.extensions.director_drain.survey import read_offer
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from tests.topology.helpers.echo import PORT, TIMEOUT, Echo, works
from tests.topology.helpers.lab import VIP, Lab
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root
SOURCE_PORT = 20_000


@pytest.fixture
def echo(lab: Lab) -> Iterator[Echo]:
    """Both directors have the VIP. The ARP entry of the client decides."""
    with closing(Echo(lab, VIP)) as made:
        for host in lab.hosts.values():
            host.add_address("lo", f"{VIP}/32")
        send_to(lab, made, "d1")
        yield made


def send_to(lab: Lab, echo: Echo, name: str) -> None:
    echo.client.run_ip(f"neighbor replace {VIP} lladdr {lab.mac(name)} dev eth0")


def forward(lab: Lab, name: str, to: str, *, size: int = 100, seconds: int = 600, vip: str = VIP) -> None:
    path = Path(
        device="eth0",
        version=ip_address(vip).version,
        own_mac=lab.mac(name),
        peer_mac=lab.mac(to),
        vip_macs=(lab.mac(name),),
    )
    table = ForwardingTable("0", [path], {ip_address(vip): [PORT, SOURCE_PORT]}, size)
    with inside(lab.hosts[name].namespace), closing(LinuxFirewall()) as firewall:
        firewall.apply(table.creation())
        firewall.apply(table.additions(read_flows(table.ports)) + table.renewal(seconds))


def test_new_connections_work_if_the_set_is_full(lab: Lab, echo: Echo) -> None:
    old = echo.connect("d1")
    forward(lab, "d2", "d1", size=3)
    send_to(lab, echo, "d2")
    assert works(old)
    assert all(works(echo.connect("d2")) for _ in range(10))
    assert works(old)


def test_one_director_answers_flooded_frames_in_each_step_of_a_handover(lab: Lab, echo: Echo) -> None:
    mac, vip, backup = "00:00:5e:00:01:33", ip_address(VIP), lab.hosts["d2"]
    backup.run_ip(f"address del {VIP}/32 dev lo")
    echo.client.run_ip(f"neighbor replace {VIP} lladdr {mac} dev eth0")
    for host in lab.hosts.values():
        lab.net.switch.run_ip(f"link set dev {lab.net.port(host, 'eth0')} type bridge_slave learning off")
        host.run_ip(f"link add vmac link eth0 address {mac} type macvlan")
        host.set_sysctls(
            "net.ipv6.conf.vmac.disable_ipv6=1", *(f"net.ipv4.conf.{d}.rp_filter=0" for d in ("all", "vmac"))
        )
        host.set_link("vmac", up=True)
    path = Path(device="eth0", version=4, own_mac=lab.mac("d2"), peer_mac=lab.mac("d1"), vip_macs=(mac,))
    vmac_filter = VmacFilter("vmac", frozenset({VmacAddress(vip, "eth0", mac, has_master=False)}))
    for name, table in (("d1", vmac_filter), ("d2", ForwardingTable("0", [path], {vip: [PORT]}))):
        with inside(lab.hosts[name].namespace), closing(LinuxFirewall()) as firewall:
            firewall.apply(table.creation() + table.renewal(600))
    old = echo.connect("d1")
    assert works(old)

    backup.add_address("vmac", f"{VIP}/32")
    with inside(backup.namespace), socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as sock:
        sock.sendto(bytes(46), ("vmac", 0x0806, 0, 0, b"\xff" * 6))  # a broadcast, like a gratuitous ARP
    lab.until(lambda: mac in lab.hosts["d1"].run("nft", "list set netdev vmac moved0"), what="d1 has got the frame")
    assert all(works(echo.connect("d2")) for _ in range(10))
    assert works(old)


def test_forwarding_expires(lab: Lab, echo: Echo) -> None:
    old = echo.connect("d1")
    forward(lab, "d2", "d1", seconds=1)
    send_to(lab, echo, "d2")
    lab.until(lambda: not works(old, 1), what="d2 resets the connection")
    assert works(echo.connect("d2"))


def test_a_connection_that_the_new_master_opens_is_not_forwarded(lab: Lab, echo: Echo) -> None:
    """It has the same source port as one of the old master."""
    forward(lab, "d2", "d1")
    send_to(lab, echo, "d2")
    with inside(echo.client.namespace):
        server = socket.create_server(("", 5432))
    with server, inside(lab.hosts["d2"].namespace):
        own = socket.create_connection(("192.0.2.50", 5432), TIMEOUT, (VIP, SOURCE_PORT))
        with own, server.accept()[0] as accepted:
            accepted.send(b"x")
            assert own.recv(1) == b"x"


def test_a_frame_is_not_forwarded_back(lab: Lab, echo: Echo) -> None:
    """d1 does not know that the connection is its own, and neither does d2."""
    forward(lab, "d1", "d2")
    first = echo.connect("d1")
    lab.hosts["d1"].run("nft", "flush set netdev pyvrrp_drain_0 new4")
    forward(lab, "d2", "d1")
    send_to(lab, echo, "d2")
    assert works(first)


def test_the_old_master_learns_the_path_mtu(lab: Lab, echo: Echo) -> None:
    from scapy.layers.inet import ICMP, IP, TCP

    old = echo.connect("d1")
    forward(lab, "d2", "d1")
    send_to(lab, echo, "d2")
    inner = IP(src=VIP, dst="192.0.2.50") / TCP(sport=PORT, dport=old.getsockname()[1])
    with inside(echo.client.namespace), socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as raw:
        raw.sendto(bytes(ICMP(type=3, code=4, nexthopmtu=1200) / inner), (VIP, 0))

    def has_received(name: str) -> bool:
        return "IcmpInDestUnreachs 1 " in " ".join(lab.hosts[name].run("nstat", "-as").split())

    lab.until(lambda: has_received("d1") and has_received("d2"), what="both directors get the ICMP error")


def test_a_port_with_nat_is_not_offered(lab: Lab, echo: Echo) -> None:
    """A program listens on the port, but NAT sends its connections to another machine."""
    first, vip = lab.hosts["d1"], ip_address(VIP)
    first.set_sysctls("net.ipv4.ip_forward=1")
    nat = "chain first { type nat hook prerouting priority -100; tcp dport 8080 dnat to 192.0.2.2:80; };"
    nat += "chain last { type nat hook postrouting priority 100; ct status dnat masquerade; };"
    first.run("nft", f"table ip nat {{ {nat} }}")
    with (
        closing(Listeners()) as listeners,
        inside(echo.client.namespace),
        socket.create_connection((VIP, 8080)) as sock,
    ):
        listeners.tcp(first, 8080, 3780, 443)
        listeners.tcp(first, 25, address="127.0.0.1")
        assert sock.recv(2) == b"d2"
        with inside(first.namespace):
            network = Network(links={vip: Link(device="eth0")}, devices={"eth0": Device(mac=lab.mac("d1"))})
            [service] = read_offer(network).services
            assert [flow.port for flow in read_flows({vip: service.ports})] == [8080]
    assert service.ports == (PORT, 443)


@pytest.mark.parametrize("vip", [VIP, "2001:db8::100"])
def test_later_fragments_follow_the_first_one(lab: Lab, echo: Echo, vip: str) -> None:
    from scapy.layers.inet import IP, TCP, fragment
    from scapy.layers.inet6 import IPv6, IPv6ExtHdrFragment, fragment6
    from scapy.layers.l2 import Ether

    for host in lab.hosts.values():
        host.run_ip("address add 2001:db8::100/128 dev lo nodad")
    forward(lab, "d2", "d1", vip=vip)
    with inside(echo.client.namespace), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as raw:
        for number, flags in enumerate("ASA", 1):  # an old connection, a new one, and an old one
            segment = TCP(sport=30_000 + number, dport=PORT, flags=flags) / bytes(3000)
            if vip == VIP:
                parts = fragment(IP(src="192.0.2.50", dst=vip, id=number) / segment, 1280)
            else:
                parts = fragment6(IPv6(src="2001:db8::3", dst=vip) / IPv6ExtHdrFragment(id=number) / segment, 1280)
            for part in parts:
                raw.sendto(bytes(Ether(src="02:00:00:00:99:01", dst=lab.mac("d2")) / part), ("eth0", 0))

    def has_joined(name: str, packets: int) -> bool:
        return f"ReasmOKs {packets} " in " ".join(lab.hosts[name].run("nstat", "-as").split())

    lab.until(lambda: has_joined("d1", 2) and has_joined("d2", 1), what="each director gets its whole packets")
