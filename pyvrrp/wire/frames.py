"""Decodes Ethernet frames with VRRP advertisements, gratuitous ARP and neighbor advertisements.

Invalid packets are decoded too, as far as possible, so that `pyvrrp sniff` and `pyvrrp doctor` can name their faults.
"""

from __future__ import annotations

from ipaddress import IPv6Address
from typing import Final, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.errors import WireError
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, Address
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.wire import neighbors
from pyvrrp.wire.ip import decode_ipv4
from pyvrrp.wire.vrrp import (
    AH_LENGTH,
    MINIMUM_LENGTH,
    is_carp,
    is_signed,
    peek,
    read_addresses,
    read_interval,
)

_VLAN: Final = frozenset((0x8100, 0x88A8))
_HEADER: Final = 14
_IPV6_HEADER: Final = 40
_AUTH: Final = {0: "", 1: "PASS", 2: "AH"}


@frozen(kw_only=True)
class Advert:
    """A VRRP packet. Its values are not checked."""

    mac: bytes
    """Source MAC address, 6 bytes."""
    vlan: int | None
    source: Address
    destination: Address
    ttl: int
    protocol: int
    identification: int
    payload: bytes
    """The data after the IP header."""
    version: int
    kind: int
    """Packet type; 1 is an advertisement."""
    virtual_router_id: int
    priority: int
    interval: Micros
    auth: str
    """PASS, AH or HMAC; empty without authentication."""
    addresses: tuple[Address, ...]
    """The addresses in the packet. There may be fewer than its address count."""
    cut: bool = False
    """The capture has only the beginning of the packet."""


@frozen(kw_only=True)
class Announcement:
    """A gratuitous ARP, or an unsolicited neighbor advertisement."""

    mac: bytes
    vlan: int | None
    address: Address


@frozen(kw_only=True)
class TruncatedPacket:
    """A packet with the protocol number of VRRP that is too short to decode."""

    mac: bytes
    vlan: int | None
    source: Address
    destination: Address
    length: int
    cut: bool = False
    """The capture has only the beginning of the packet."""


@frozen(kw_only=True)
class Carp:
    """A packet of CARP (pfSense, OPNsense, OpenBSD), which has the protocol number of VRRP."""

    mac: bytes
    vlan: int | None
    source: Address
    virtual_host_id: int
    interval: Micros
    """Time between two packets of the master: advbase and advskew."""


Packet = Advert | Announcement | Carp | TruncatedPacket


class _Datagram(NamedTuple):
    """An IP packet with the protocol number of VRRP. The names are those of `Advert`."""

    mac: bytes
    vlan: int | None
    source: Address
    destination: Address
    ttl: int
    protocol: int
    identification: int
    payload: bytes


def decode(frame: bytes) -> Packet | None:
    """Decode a frame. None if it has nothing to do with VRRP or virtual addresses."""
    start, vlan = _HEADER, None
    kind = int.from_bytes(frame[12:14], "big")
    while kind in _VLAN and len(frame) >= start + 4:
        vlan = int.from_bytes(frame[start : start + 2], "big") & 0xFFF
        kind = int.from_bytes(frame[start + 2 : start + 4], "big")
        start += 4
    mac, body = frame[6:12], frame[start:]
    if kind == neighbors.ETHERTYPE_ARP:
        return _gratuitous(frame[:12] + b"\x08\x06" + body, vlan)
    if kind == neighbors.ETHERTYPE_IPV4:
        return _ipv4(body, mac, vlan)
    if kind == neighbors.ETHERTYPE_IPV6:
        return _ipv6(body, mac, vlan)
    return None


def _gratuitous(frame: bytes, vlan: int | None) -> Announcement | None:
    try:
        packet = neighbors.decode_arp(frame)
    except WireError:
        return None
    if packet.sender != packet.target or packet.sender.is_unspecified:
        return None
    return Announcement(mac=packet.sender_mac, vlan=vlan, address=packet.sender)


def _ipv4(body: bytes, mac: bytes, vlan: int | None) -> Packet | None:
    missing = max(0, int.from_bytes(body[2:4], "big") - len(body))
    if missing:  # the capture has only the beginning
        body = body[:2] + len(body).to_bytes(2, "big") + body[4:]
    try:
        packet = decode_ipv4(body)
    except WireError:
        return None
    if packet.protocol not in (IPPROTO_VRRP, IPPROTO_AH):
        return None
    if packet.protocol == IPPROTO_AH and packet.payload[:1] != bytes((IPPROTO_VRRP,)):
        return None
    source, destination, ttl, _, protocol, identification, payload = packet
    return _vrrp(_Datagram(mac, vlan, source, destination, ttl, protocol, identification, payload), missing)


def _ipv6(body: bytes, mac: bytes, vlan: int | None) -> Packet | None:
    if len(body) < _IPV6_HEADER or body[0] >> 4 != 6:
        return None
    length, following, hops = int.from_bytes(body[4:6], "big"), body[6], body[7]
    source, destination = IPv6Address(body[8:24]), IPv6Address(body[24:40])
    payload = body[_IPV6_HEADER : _IPV6_HEADER + length]
    if following == IPPROTO_VRRP:
        datagram = _Datagram(mac, vlan, source, destination, hops, IPPROTO_VRRP, 0, payload)
        return _vrrp(datagram, length - len(payload))
    unsolicited = following == neighbors.IPPROTO_ICMPV6 and destination == neighbors.ALL_NODES and len(payload) >= 24
    if unsolicited and payload[0] == neighbors.NEIGHBOR_ADVERTISEMENT:
        return Announcement(mac=mac, vlan=vlan, address=IPv6Address(payload[8:24]))
    return None


def _vrrp(datagram: _Datagram, missing: int) -> Advert | Carp | TruncatedPacket:
    """`missing`: number of bytes at the end that the capture does not have."""
    mac, vlan, source, destination, _, protocol, _, payload = datagram
    message = payload[AH_LENGTH:] if protocol == IPPROTO_AH else payload
    cut = missing > 0
    if len(message) < MINIMUM_LENGTH:
        return TruncatedPacket(mac=mac, vlan=vlan, source=source, destination=destination, length=len(payload), cut=cut)
    if is_carp(message + bytes(missing)):
        interval = message[5] * SECOND + message[2] * SECOND // 256
        return Carp(mac=mac, vlan=vlan, source=source, virtual_host_id=message[1], interval=interval)
    version, kind, virtual_router_id = peek(message)
    if version == 3:
        auth = ""
    elif protocol == IPPROTO_AH:
        auth = "AH"
    else:
        auth = _AUTH.get(message[4], str(message[4]))
    if version in (2, 3) and is_signed(message, source.version):
        auth = "HMAC"
    return Advert(
        **datagram._asdict(),
        version=version,
        kind=kind,
        virtual_router_id=virtual_router_id,
        priority=message[2],
        interval=read_interval(message),
        auth=auth,
        addresses=read_addresses(message, source.version),
        cut=cut,
    )


def is_virtual_mac(mac: bytes) -> bool:
    """Whether it is a virtual MAC address: 00-00-5E-00-01-{VRID}, or 00-00-5E-00-02-{VRID} for IPv6 (RFC 9568 §7.3)."""
    return mac[:4] == b"\0\0\x5e\0" and mac[4] in (1, 2)
