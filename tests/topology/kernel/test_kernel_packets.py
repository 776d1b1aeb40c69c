"""Raw sockets between two namespaces. scapy decodes the packets on the network."""

from __future__ import annotations

import os
import select
import socket
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_interface
from itertools import count

import pytest

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.sockets import raw_sockets
from pyvrrp.kernel.sockets.bpf import Part
from pyvrrp.kernel.sockets.packets import LinuxPackets
from pyvrrp.kernel.sockets.socket_buffers import set_send_buffer
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, VRRP_GROUP4, VRRP_GROUP6, Address
from pyvrrp.time_units import Micros
from pyvrrp.wire.ip import encode_ipv4_header
from pyvrrp.wire.vrrp import AdvertV2, encode_v2
from tests.golden.helpers.pcap import gratuitous_arps
from tests.topology.helpers.net import Host, Net, inside
from tests.topology.helpers.tap import Advert, Tap

pytestmark = pytest.mark.root

PATIENCE = 10.0
A, B = IPv4Address("192.0.2.1"), IPv4Address("192.0.2.2")
MAC_A = "02:00:00:00:00:0a"


def advert(vrid: int, priority: int = 100) -> bytes:
    return encode_v2(
        AdvertV2(virtual_router_id=vrid, priority=priority, advert_int=1, addresses=(IPv4Address("192.0.2.100"),))
    )


@dataclass
class Station:
    host: Host
    packets: LinuxPackets
    got: list[tuple[str, Address, Address, int, bytes]] = field(default_factory=list)
    times: list[Micros] = field(default_factory=list)
    lost: int = 0

    def open(self, *ids: int, group: Address = VRRP_GROUP4, interface: str = "eth0") -> None:
        with inside(self.host.namespace):
            self.packets.open(interface, self.host.index(interface), group, ids)

    def read(self) -> None:
        self.packets.receive(self.take)

    def take(
        self,
        at: Micros,
        interface: str,
        source: Address,
        destination: Address,
        ttl: int,
        payload: bytes,
        protocol: int,
        identification: int,
        lost: int,
    ) -> None:
        self.lost += lost
        self.times.append(at)
        self.got.append((interface, source, destination, ttl, payload))

    def until(self, true: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not true():
            left = deadline - time.monotonic()
            assert left > 0, f"never came: {self.got}"
            if select.select(self.packets.filenos(), [], [], min(left, 0.1))[0]:
                self.read()


@dataclass
class Scene:
    net: Net
    tap: Tap
    a: Station
    b: Station

    def send_raw(self, datagram: bytes) -> None:
        """Send a packet from the namespace of B without the code under test."""
        with inside(self.b.host.namespace), socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0\0")
            raw.sendto(datagram, (str(IPv4Address(datagram[16:20])), 0))


@pytest.fixture
def scene() -> Iterator[Scene]:
    net = Net()
    stations: list[Station] = []
    try:
        net.add_bridge("lan")
        for name, address, mac in (("a", A, MAC_A), ("b", B, "02:00:00:00:00:0b")):
            host = net.add_host(name)
            net.connect(host, "eth0", "lan", f"{address}/24", mac=mac)
            with inside(host.namespace):
                stations.append(Station(host, LinuxPackets()))
        tap = Tap(net.switch, "lan")
        yield Scene(net, tap, *stations)
        tap.close()
    finally:
        for station in stations:
            station.packets.close_all()
        net.close()


def carried(scene: Scene, interface: str = "eth0") -> None:
    """Wait until the bridge forwards: A sends advertisements until one arrives at B."""
    scene.a.open(250)
    scene.b.open(250, 51, 52, interface=interface)

    def arrived() -> bool:
        scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(250), 1)
        scene.b.read()
        return any(name == interface for name, *_ in scene.b.got)

    scene.b.until(arrived)
    for station in (scene.a, scene.b):
        station.read()
        station.got.clear()


def test_the_packet_is_sent_as_requested(scene: Scene) -> None:
    carried(scene)
    since = time.time()
    scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(51), 4711)
    scene.b.until(lambda: bool(scene.b.got))
    assert scene.b.got == [("eth0", A, VRRP_GROUP4, 255, advert(51))]
    (seen,) = scene.tap.adverts(51, since=since)
    assert isinstance(seen, Advert)
    assert (seen.source, seen.destination, seen.ttl, seen.tos, seen.mac) == (str(A), "224.0.0.18", 255, 0xC0, MAC_A)
    assert (seen.version, seen.priority, seen.interval, seen.addresses) == (2, 100, 1.0, ("192.0.2.100",))
    assert seen.sound, "IP and VRRP checksums"


def test_own_advertisements_are_not_received(scene: Scene) -> None:
    carried(scene)
    scene.a.open(51)
    scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(51), 1)
    scene.b.until(lambda: bool(scene.b.got))
    scene.b.packets.send("eth0", B, [VRRP_GROUP4], advert(51, 90), 1)
    scene.a.until(lambda: bool(scene.a.got))
    assert [(source, payload) for _, source, _, _, payload in scene.a.got] == [(B, advert(51, 90))]


def test_advertisements_of_other_virtual_routers_are_filtered(scene: Scene) -> None:
    carried(scene)
    for vrid in (1, 50, 53, 255, 51):
        scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(vrid), 1)
    scene.b.until(lambda: bool(scene.b.got))
    assert [payload[1] for *_, payload in scene.b.got] == [51]
    scene.b.open(53)
    scene.b.got.clear()
    for vrid in (51, 53):
        scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(vrid), 1)
    scene.b.until(lambda: bool(scene.b.got))
    assert [payload[1] for *_, payload in scene.b.got] == [53], "the ids of the second call are used"


def test_advertisements_with_a_wrong_ttl_are_received(scene: Scene) -> None:
    carried(scene)
    scene.a.open(51)
    message = advert(51)
    scene.send_raw(encode_ipv4_header(B, VRRP_GROUP4, 1, len(message), ttl=1) + message)
    scene.a.until(lambda: bool(scene.a.got))
    assert scene.a.got == [("eth0", B, VRRP_GROUP4, 1, message)]


def test_many_advertisements_with_a_wrong_ttl_are_counted(scene: Scene) -> None:
    carried(scene)
    scene.a.open(51)
    message = advert(51)
    stray = encode_ipv4_header(B, VRRP_GROUP4, 1, len(message), ttl=64) + message
    for _ in range(500):
        scene.send_raw(stray)
    scene.a.read()
    assert 0 < len(scene.a.got) < 100
    assert len(scene.a.got) + scene.a.lost == 500
    for _ in range(100):
        scene.b.packets.send("eth0", B, [VRRP_GROUP4], message, 1)
    scene.send_raw(stray)
    scene.a.read()
    assert [ttl for _, _, _, ttl, _ in scene.a.got].count(255) == 100, "they have a socket of their own"
    assert scene.a.got[-1][3] == 64
    assert len(scene.a.got) + scene.a.lost == 601, "packets that the filter drops are not counted"


def test_advertisements_with_a_wrong_hop_limit_are_received(scene: Scene) -> None:
    source = IPv6Address("fe80::b")
    scene.b.host.run("ip", "addr", "add", f"{source}/64", "dev", "eth0", "nodad")
    scene.a.open(51, group=VRRP_GROUP6)
    scene.b.open(51, group=VRRP_GROUP6)
    own = scene.a.packets._listeners["eth0", VRRP_GROUP6, IPPROTO_VRRP].sender
    shared = scene.a.packets._shared[VRRP_GROUP6, IPPROTO_VRRP, Part.STRAY].socket
    for ttl, expected in ((255, own), (64, shared)):

        def arrived() -> bool:
            scene.b.packets.send("eth0", source, [VRRP_GROUP6], advert(51), 1, ttl)  # noqa: B023
            return bool(select.select([expected], [], [], 0.1)[0])  # noqa: B023

        scene.a.until(arrived)
        scene.a.read()
        assert {got[3] for got in scene.a.got} == {ttl}
        scene.a.got.clear()


def test_ipv6_multicast_is_received_once(scene: Scene) -> None:
    """Another socket waits for unicast, to find directors with other settings."""
    ours, source = IPv6Address("fe80::a"), IPv6Address("fe80::b")
    for station, address in ((scene.a, ours), (scene.b, source)):
        station.host.run("ip", "addr", "add", f"{address}/64", "dev", "eth0", "nodad")
        station.open(51, group=VRRP_GROUP6)
    with inside(scene.a.host.namespace):
        index = scene.a.host.index("eth0")
        scene.a.packets.open("eth0", index, IPv6Address("::"), (51,), shared=True)
    for destination in (VRRP_GROUP6, ours):
        priorities = count(1)

        def arrived() -> bool:
            scene.b.packets.send("eth0", source, [destination], advert(51, next(priorities)), 1)  # noqa: B023
            return bool(scene.a.got)

        scene.a.until(arrived)
        scene.a.read()
        assert {got[2] for got in scene.a.got} == {destination}
        assert len({got[4] for got in scene.a.got}) == len(scene.a.got)
        scene.a.got.clear()


def test_ipv6_on_a_kernel_that_delivers_all_groups(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """Before Linux 4.20, each socket gets the packets of all groups, also one that is bound to a unicast address."""
    monkeypatch.setattr(raw_sockets, "_IPV6_MULTICAST_ALL", 999)
    ours, source, other = IPv6Address("fe80::a"), IPv6Address("fe80::b"), IPv6Address("ff02::13")
    for station, address in ((scene.a, ours), (scene.b, source)):
        station.host.run("ip", "addr", "add", f"{address}/64", "dev", "eth0", "nodad")
        station.open(51, group=VRRP_GROUP6)
    scene.a.open(51, group=ours)
    scene.a.open(52, group=other)
    priorities = count(1)

    def arrived() -> bool:
        for destination in (other, VRRP_GROUP6):  # the first one is for another virtual router 51
            scene.b.packets.send("eth0", source, [destination], advert(51, next(priorities)), 1)
        return bool(scene.a.got)

    scene.a.until(arrived)
    scene.a.read()
    assert {got[2] for got in scene.a.got} == {VRRP_GROUP6}
    assert len({got[4] for got in scene.a.got}) == len(scene.a.got)


@pytest.mark.parametrize("network", ["198.51.100.{}/24", "2001:db8::{}/64"])
def test_a_missing_address_on_a_kernel_that_cannot_bind_to_it(
    scene: Scene, monkeypatch: pytest.MonkeyPatch, network: str
) -> None:
    """Raw sockets of older kernels ignore FREEBIND."""
    monkeypatch.setattr(raw_sockets, "_IP_FREEBIND", raw_sockets._IP_PKTINFO)
    monkeypatch.setattr(raw_sockets, "_IPV6_FREEBIND", socket.IPV6_RECVPKTINFO)
    wanted, other, source = (ip_interface(network.format(number)) for number in (1, 2, 3))
    scene.a.open(51, group=wanted.ip)
    for station, address in ((scene.a, wanted), (scene.a, other), (scene.b, source)):
        station.host.run("ip", "addr", "add", str(address), "dev", "eth0", *["nodad"] * (address.version == 6))
    scene.b.open(51, group=source.ip)

    def arrived() -> bool:
        scene.b.packets.send("eth0", source.ip, [other.ip, wanted.ip], advert(51), 1)
        return len(scene.a.got) > 3

    scene.a.until(arrived)
    assert {got[2] for got in scene.a.got} == {wanted.ip}


def test_other_interfaces_and_groups_are_not_received(scene: Scene) -> None:
    for host, address in ((scene.a.host, "198.51.100.1/24"), (scene.b.host, "198.51.100.2/24")):
        scene.net.connect(host, "eth1", "lan", address)
    carried(scene)
    carried(scene, "eth1")
    other = IPv4Address("224.0.0.19")
    scene.a.open(51)
    scene.a.open(51, group=other)
    scene.b.open(51, interface="eth1")
    scene.b.got.clear()
    # eth0 and eth1 of B are on the same segment and get this frame. Only eth1 listens for vrid 51 on both groups.
    scene.b.open(52)
    scene.a.packets.send("eth0", A, [other], advert(51), 1)
    scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(51), 2)
    scene.b.until(lambda: bool(scene.b.got))
    assert [(name, destination) for name, _, destination, _, _ in scene.b.got] == [("eth1", VRRP_GROUP4)]
    scene.b.packets.send("eth0", B, [other], advert(51, 7), 1)
    scene.a.until(lambda: bool(scene.a.got))
    assert scene.a.got == [("eth0", B, other, 255, advert(51, 7))]
    assert len(scene.a.packets.filenos()) == 1


def test_unicast(scene: Scene) -> None:
    carried(scene)
    scene.a.open(51, group=A)
    scene.b.open(51, group=B)
    scene.a.packets.send("eth0", A, [B, IPv4Address("192.0.2.3")], advert(51), 9)
    scene.b.until(lambda: bool(scene.b.got))
    assert scene.b.got == [("eth0", A, B, 255, advert(51))]


def test_unicast_through_another_interface_is_not_received(scene: Scene) -> None:
    mac = "02:00:00:00:00:1a"
    scene.net.plug(scene.a.host, "eth1", "lan", mac=mac)
    scene.a.host.set_link("eth1", up=True)
    for name in ("all", "eth1"):
        scene.a.host.set_sysctls(f"net.ipv4.conf.{name}.rp_filter=0")
    carried(scene)
    scene.a.open(51, group=A)
    scene.a.open(51, group=A, interface="eth1")
    scene.b.host.run("ip", "neigh", "replace", str(A), "lladdr", mac, "dev", "eth0")

    def arrived() -> bool:
        scene.b.packets.send("eth0", B, [A], advert(51), 1)
        scene.a.read()
        return bool(scene.a.got)

    scene.a.until(arrived)
    assert {name for name, *_ in scene.a.got} == {"eth1"}


def test_a_unicast_source_can_be_added_later(scene: Scene) -> None:
    scene.a.open(51, group=IPv4Address("203.0.113.5"))


def test_order_and_drain(scene: Scene) -> None:
    carried(scene)
    for priority in range(200):
        scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(51, priority), 1)
    scene.b.until(lambda: len(scene.b.got) == 200)
    assert [payload[2] for *_, payload in scene.b.got] == list(range(200))
    assert scene.b.packets.receive(lambda *_: None) == 0


def test_close(scene: Scene) -> None:
    carried(scene)
    scene.b.packets.close("eth0")
    scene.b.packets.close("eth0")
    scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(51), 1)
    since = time.time()
    scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(52), 1)
    scene.a.until(lambda: bool(scene.tap.adverts(52, since=since - 1)))
    scene.b.read()
    assert scene.b.got == []
    with pytest.raises(KernelError, match="no socket is open there"):
        scene.b.packets.send("eth0", B, [VRRP_GROUP4], advert(51), 1)


def test_a_device_down_deleted_and_created_again(scene: Scene) -> None:
    carried(scene)
    scene.b.host.set_link("eth0", up=False)
    scene.b.read()
    with pytest.raises(KernelError, match="send an advertisement on eth0"):
        scene.b.packets.send("eth0", B, [VRRP_GROUP4], advert(51), 1)
    with pytest.raises(KernelError, match="announce"):
        scene.b.packets.announce("eth0", B)
    scene.b.host.run("ip", "link", "del", "eth0")
    scene.b.read()
    scene.net.connect(scene.b.host, "eth0", "lan", f"{B}/24")
    scene.b.open(51)

    def arrived() -> bool:
        scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(51), 1)
        scene.b.read()
        return bool(scene.b.got)

    scene.b.until(arrived)
    since = time.time()
    scene.b.packets.send("eth0", B, [VRRP_GROUP4], advert(51), 1)
    scene.a.until(lambda: bool(scene.tap.adverts(51, source=str(B), since=since)))


def test_gratuitous_arp_has_the_same_bytes_as_in_keepalived(scene: Scene) -> None:
    golden = gratuitous_arps("garp-default")[0]
    with inside(scene.b.host.namespace):
        listener = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0806))
    with listener:
        listener.bind(("eth0", 0x0806))
        listener.settimeout(PATIENCE)
        carried(scene)
        scene.a.packets.announce("eth0", IPv4Address("192.0.2.100"))
        while (frame := listener.recv(2048))[28:32] != golden[28:32]:
            continue
    assert frame == golden
    assert len(golden) == 42


def test_errors_of_the_kernel_are_explained(scene: Scene) -> None:
    packets = scene.a.packets
    with pytest.raises(KernelError, match="no Ethernet device") as caught:
        packets.announce("lo", A)
    assert caught.value.fault is KernelFault.UNSUPPORTED
    with pytest.raises(KernelError, match=r"announce 192.*on nowhere: No such device") as caught:
        packets.announce("nowhere", A)
    assert caught.value.fault is KernelFault.ABSENT
    with pytest.raises(KernelError, match=r"listen for VRRP on nowhere to 224\.0\.0\.18: No such device"):
        packets.open("nowhere", 99, VRRP_GROUP4, [1])


def test_packets_have_the_time_of_their_arrival(scene: Scene) -> None:
    """A worker that was delayed must count from the arrival of an advertisement."""
    carried(scene)
    scene.b.times.clear()
    scene.b.open(51)
    scene.a.open(51)
    sent = []
    for _ in range(3):
        before = monotonic()
        scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(51), 1)
        sent.append((before, monotonic()))
        time.sleep(0.05)
    scene.b.until(lambda: len(scene.b.got) == 3)
    for (before, after), at in zip(sent, scene.b.times, strict=True):
        # A veth delivers packets before the call of the sender returns.
        assert before - 100 <= at <= after + 100


def test_the_receive_buffer_has_the_requested_size(scene: Scene) -> None:
    """The kernel doubles the requested size."""
    packets, index = scene.a.packets, scene.a.host.index("eth0")
    for size in (300_000, 50_000):
        with inside(scene.a.host.namespace):
            packets.open("eth0", index, VRRP_GROUP4, [51], IPPROTO_AH, size)
        ((_, listener),) = packets._listeners.items()
        assert listener.sender.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) == 2 * size


def test_ah_packets_of_other_virtual_routers_are_filtered(scene: Scene) -> None:
    def behind(message: bytes, protocol: int = 112) -> bytes:
        return bytes((protocol, 4)) + bytes(22) + message

    carried(scene)
    scene.b.packets.close("eth0")
    with inside(scene.b.host.namespace):
        scene.b.packets.open("eth0", scene.b.host.index("eth0"), VRRP_GROUP4, [51], IPPROTO_AH)
    scene.a.open(51)
    wanted = behind(advert(51))
    for payload in (behind(advert(52)), behind(advert(51), protocol=6), advert(51), wanted):
        scene.a.packets.send("eth0", A, [VRRP_GROUP4], payload, 1, protocol=IPPROTO_AH)
    scene.b.until(lambda: bool(scene.b.got))
    assert scene.b.got == [("eth0", A, VRRP_GROUP4, 255, wanted)]


@pytest.mark.parametrize("vips", [700, 3000], ids=["fits alone", "never fits"])
def test_a_filter_with_many_vips_is_replaced(scene: Scene, vips: int) -> None:
    """net.core.optmem_max is 20,480 before Linux 6.9, and only since then each namespace has its own."""
    carried(scene)
    if tuple(map(int, os.uname().release.split(".")[:2])) >= (6, 9):
        scene.b.host.set_sysctls("net.core.optmem_max=20480")
    addresses = [IPv4Address("172.16.0.1") + number for number in range(vips)]
    with inside(scene.b.host.namespace):
        for ids in ({51}, {51, 52}, {53}):
            scene.b.packets.open("eth0", scene.b.host.index("eth0"), VRRP_GROUP4, ids, addresses=addresses)
    for vrid in (51, 53):
        scene.a.packets.send("eth0", A, [VRRP_GROUP4], advert(vrid), 1)
    scene.b.until(lambda: bool(scene.b.got))
    assert [payload for *_, payload in scene.b.got] == [advert(53)]


def test_dead_unicast_peers_do_not_block_the_live_one(scene: Scene) -> None:
    carried(scene)
    for station in (scene.a, scene.b):
        station.open(51, group=IPv4Address(0))
    dead = [IPv4Address("192.0.2.70") + number for number in range(3)]
    for _ in range(1000):
        scene.a.packets.send("eth0", A, dead, advert(51), 1)
    scene.a.packets.send("eth0", A, [*dead, B], advert(51), 1)
    scene.b.until(lambda: bool(scene.b.got))


@pytest.mark.parametrize("group", [VRRP_GROUP4, VRRP_GROUP6])
def test_advertisements_pass_a_full_transmit_queue(scene: Scene, group: Address) -> None:
    carried(scene)
    for station in (scene.a, scene.b):
        station.open(51, group=group)
    for command in (
        "qdisc add dev eth0 root handle 1: htb default 1",
        "class add dev eth0 parent 1: classid 1:1 htb rate 32kbit",
        "qdisc add dev eth0 parent 1:1 pfifo_fast",
    ):
        scene.a.host.run("tc", *command.split())
    scene.a.host.run_ip(f"neighbor replace {B} lladdr 02:00:00:00:00:0b dev eth0")
    with inside(scene.a.host.namespace), socket.socket(type=socket.SOCK_DGRAM) as bulk:
        set_send_buffer(bulk, 1 << 20)
        for _ in range(200):  # for more than a minute
            bulk.sendto(bytes(1400), (str(B), 9))
    source = A if group.version == 4 else IPv6Address("fe80::a")
    scene.a.packets.send("eth0", source, [group], advert(51), 1)
    scene.b.until(lambda: bool(scene.b.got))
