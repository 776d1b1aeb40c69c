"""A capture of all packets on a bridge, decoded by scapy and not by pyvrrp.

Times come from the kernel, in seconds of CLOCK_REALTIME, like time.time().
"""

from __future__ import annotations

import contextlib
import functools
import socket
import struct
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from ipaddress import IPv6Address

from scapy.layers.inet import IP
from scapy.layers.inet6 import ICMPv6ND_NA, ICMPv6NDOptDstLLAddr, IPv6, in6_chksum
from scapy.layers.l2 import ARP, Ether
from scapy.layers.vrrp import VRRP, VRRPv3
from scapy.packet import Packet
from scapy.utils import checksum

from tests.topology.helpers.net import Host, inside

ETH_P_ALL = 3
SO_TIMESTAMPNS = 35  # these two are missing in Python's socket
SO_RCVBUFFORCE = 33
SOL_PACKET, PACKET_ADD_MEMBERSHIP, PACKET_MR_PROMISC = 263, 1, 1
RECEIVE_BUFFER = 8 << 20
BROADCAST = "ff:ff:ff:ff:ff:ff"
VRRP_PROTOCOL = 112
AH, AH_LENGTH = 51, 24
TRAILER_LENGTH = 28
ALL_NODES = "33:33:00:00:00:01"


@dataclass(frozen=True, slots=True)
class Advert:
    """A VRRP advertisement."""

    at: float
    mac: str
    source: str
    destination: str
    ttl: int
    tos: int
    version: int
    vrid: int
    priority: int
    interval: float
    """Seconds."""
    auth_type: int
    password: bytes
    """The eight bytes of version 2's authentication data; empty in version 3."""
    addresses: tuple[str, ...]
    sound: bool
    """All checksums are what scapy computes."""
    sequence: int = 0
    """AH's; 0 without."""
    signed: bool = False
    """28 bytes follow, as of auth_hmac."""

    def __str__(self) -> str:
        fault = "" if self.sound else " BAD CHECKSUM"
        return (
            f"{self.source} VRRPv{self.version} vrid {self.vrid} priority {self.priority}"
            f" every {self.interval:g} s {' '.join(self.addresses)}{fault}"
        )


@dataclass(frozen=True, slots=True)
class Garp:
    """A gratuitous ARP, or an unsolicited neighbor advertisement with the override flag."""

    at: float
    mac: str
    """The MAC address for this IP address."""
    address: str
    broadcast: bool

    def __str__(self) -> str:
        return f"announced: {self.address} is at {self.mac}"


def decode(at: float, frame: bytes) -> Advert | Garp | None:
    """None for a frame of any other kind."""
    packet = _decode(_without_number(frame))
    return None if packet is None else replace(packet, at=at)


def _without_number(frame: bytes) -> bytes:
    """Move the number of an IPv4 packet into its checksum, which stays as right or wrong as before.

    So all advertisements of a master are equal, and are decoded once.
    """
    if frame[12:14] != b"\x08\x00" or len(frame) < 34:
        return frame
    total = int.from_bytes(frame[18:20]) + int.from_bytes(frame[24:26])
    return frame[:18] + bytes(2) + frame[20:24] + ((total & 0xFFFF) + (total >> 16)).to_bytes(2) + frame[26:]


@functools.lru_cache(maxsize=1000)
def _decode(frame: bytes) -> Advert | Garp | None:
    """Without its time. scapy is so slow that a busy machine could receive packets faster than it decodes them."""
    at = 0.0
    packet = Ether(frame)
    vrrp = packet.getlayer(VRRP) or packet.getlayer(VRRPv3)
    if vrrp is not None and (packet[IP].proto if IP in packet else packet[IPv6].nh) != VRRP_PROTOCOL:
        return None  # quoted in the ICMP error of a host without a daemon
    if vrrp is not None:
        advert = _advert(at, packet, vrrp)
        return _over_ipv6(advert, packet) if IPv6 in packet else advert
    if IP in packet and packet[IP].proto == AH:
        payload = bytes(packet[IP].payload)
        behind = packet[IP].copy()
        behind.remove_payload()
        del behind.proto, behind.len, behind.chksum
        plain = Ether(bytes(Ether(src=packet.src, dst=packet.dst) / behind / VRRP(payload[AH_LENGTH:])))
        return replace(_advert(at, plain, plain[VRRP]), sequence=int.from_bytes(payload[8:12]))
    neighbor = packet.getlayer(ICMPv6ND_NA)
    if neighbor is not None and neighbor.O and not neighbor.S and ICMPv6NDOptDstLLAddr in packet:
        return Garp(at, packet[ICMPv6NDOptDstLLAddr].lladdr, neighbor.tgt, packet.dst == ALL_NODES)
    arp = packet.getlayer(ARP)
    if arp is not None and arp.psrc == arp.pdst:
        return Garp(at, arp.hwsrc, arp.psrc, packet.dst == BROADCAST)
    return None


def _over_ipv6(advert: Advert, packet: Packet) -> Advert:
    """Decode VRRP over IPv6. scapy cannot read IPv6 addresses of version 2, which no RFC describes."""
    message = bytes(packet[IPv6].payload)
    expected = in6_chksum(packet[IPv6].nh, packet[IPv6], message[:6] + bytes(2) + message[8:])
    advert = replace(advert, sound=expected == int.from_bytes(message[6:8]))
    if advert.version == 3:
        return advert
    end = 8 + 16 * message[3]
    addresses = tuple(str(IPv6Address(message[at : at + 16])) for at in range(8, end, 16))
    return replace(advert, addresses=addresses, password=b"", signed=len(message) == end + TRAILER_LENGTH)


def _advert(at: float, packet: Packet, vrrp: Packet) -> Advert:
    two = isinstance(vrrp, VRRP)
    signed = len(vrrp.payload) == TRAILER_LENGTH
    if IP in packet:
        ip = packet[IP]
        ttl, tos = ip.ttl, ip.tos
        sound = _is_sound(ip, vrrp.original[: -TRAILER_LENGTH if signed else None], pseudo_header=not two)
    else:
        ip = packet[IPv6]
        ttl, tos = ip.hlim, ip.tc
        sound = True  # `_over_ipv6` checks it
    return Advert(
        at=at,
        mac=packet.src,
        source=ip.src,
        destination=ip.dst,
        ttl=ttl,
        tos=tos,
        version=vrrp.version,
        vrid=vrrp.vrid,
        priority=vrrp.priority,
        interval=float(vrrp.adv) if two else vrrp.adv / 100,
        auth_type=vrrp.authtype if two else 0,
        password=struct.pack("!II", vrrp.auth1, vrrp.auth2) if two else b"",
        addresses=tuple(vrrp.addrlist),
        sound=sound,
        signed=signed,
    )


def _is_sound(ip: Packet, message: bytes, *, pseudo_header: bool) -> bool:
    """Whether the checksums of the IPv4 header and of the VRRP message are right."""
    header = ip.original[: 4 * ip.ihl]
    before = header[12:20] + struct.pack("!HH", VRRP_PROTOCOL, len(message)) if pseudo_header else b""
    return checksum(header) == checksum(before + message) == 0


def receive_with_time(sock: socket.socket, size: int) -> tuple[bytes, float]:
    """Return a message, and when it arrived. Without SO_TIMESTAMPNS, that is the present time."""
    data, ancillary, _, _ = sock.recvmsg(size, 64)
    if not ancillary:
        return data, time.time()
    _, _, stamp = ancillary[0]
    seconds, nanoseconds = struct.unpack("@ll", stamp)
    return data, seconds + nanoseconds / 1e9


class Tap:
    """All frames on a bridge. The kernel stores them with their times until they are read."""

    def __init__(self, switch: Host, bridge: str) -> None:
        self.bridge = bridge
        self._seen: list[Advert | Garp] = []
        self.keep: Callable[[tuple[float, bytes]], object] = lambda _: None
        """Functions that are called with each frame and its time."""
        with inside(switch.namespace):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BUFFER)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        self._socket.bind((bridge, ETH_P_ALL))
        # The device of the bridge gets unicast packets between its ports only in promiscuous mode.
        promiscuous = struct.pack("@iHH8x", switch.index(bridge), PACKET_MR_PROMISC, 0)
        self._socket.setsockopt(SOL_PACKET, PACKET_ADD_MEMBERSHIP, promiscuous)

    def seen(self, since: float = 0) -> list[Advert | Garp]:
        """Advertisements and gratuitous ARPs so far, oldest first."""
        self._seen += self._arrived()
        return [packet for packet in self._seen if packet.at >= since]

    def adverts(self, vrid: int | None = None, *, source: str | None = None, since: float = 0) -> list[Advert]:
        return [
            packet
            for packet in self.seen(since)
            if isinstance(packet, Advert) and vrid in (None, packet.vrid) and source in (None, packet.source)
        ]

    def garps(self, address: str | None = None, *, mac: str | None = None, since: float = 0) -> list[Garp]:
        return [
            packet
            for packet in self.seen(since)
            if isinstance(packet, Garp) and address in (None, packet.address) and mac in (None, packet.mac)
        ]

    def _arrived(self) -> Iterator[Advert | Garp]:
        """Decode what arrived before this call: on a busy machine frames can come faster than they are decoded."""
        called = time.time()
        is_new = False
        with contextlib.suppress(BlockingIOError):
            while not is_new:
                read_at = time.time()
                frame, at = receive_with_time(self._socket, 2048)
                # The kernel turns the timestamps on with a delay. An earlier frame gets the time at which it is read.
                is_new = called <= at < read_at
                self.keep((at, frame))
                if packet := decode(at, frame):
                    yield packet

    def close(self) -> None:
        self._socket.close()
