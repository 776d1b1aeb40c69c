"""Encodes and decodes the IPv4 header (RFC 791 §3.1), which raw sockets send and receive together with the payload::

 0                   1                   2                   3
 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|Version|  IHL  |Type of Service|          Total Length         |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|         Identification        |Flags|      Fragment Offset    |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|  Time to Live |    Protocol   |         Header Checksum       |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|                         Source Address                        |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|                      Destination Address                      |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
"""

from __future__ import annotations

from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address
from struct import Struct
from typing import Final, NamedTuple

from pyvrrp.errors import WireError, WireReason
from pyvrrp.net import IPPROTO_VRRP, VRRP_TOS, VRRP_TTL, Address
from pyvrrp.wire.checksum import checksum

HEADER_LENGTH: Final = 20
"""Length in bytes, without options."""
IPV6_HEADER_LENGTH: Final = 40

_HEADER = Struct("!BBHHHBBH4s4s")
_IPV6_HEADER = Struct("!IHBB16s16s")
# The number of senders is small, but forged packets may have any source.
_address = lru_cache(maxsize=1024)(IPv4Address)


class Ipv4Datagram(NamedTuple):
    """A received datagram. It is a tuple, because creating a tuple is faster than creating other objects."""

    source: IPv4Address
    destination: IPv4Address
    ttl: int
    tos: int
    protocol: int
    identification: int
    payload: bytes
    """The payload, without the padding of the link."""


def encode_ipv4_header(
    source: IPv4Address,
    destination: IPv4Address,
    identification: int,
    payload_length: int,
    ttl: int = VRRP_TTL,
    tos: int = VRRP_TOS,
    protocol: int = IPPROTO_VRRP,
) -> bytes:
    """Encode a header of 20 bytes with checksum. Like keepalived's it has no options, and fragmentation is allowed."""
    fields = (0x45, tos, HEADER_LENGTH + payload_length, identification, 0, ttl, protocol)
    addresses = (source.packed, destination.packed)
    return _HEADER.pack(*fields, checksum(_HEADER.pack(*fields, 0, *addresses)), *addresses)


def encode_ipv6_header(source: IPv6Address, destination: IPv6Address, payload_length: int, hop_limit: int) -> bytes:
    """Encode the header of an advertisement (RFC 8200 §3), for a packet socket."""
    first = 6 << 28 | VRRP_TOS << 20
    return _IPV6_HEADER.pack(first, payload_length, IPPROTO_VRRP, hop_limit, source.packed, destination.packed)


def multicast_mac(group: Address) -> bytes:
    """The Ethernet address of a multicast group (RFC 1112 §6.4, RFC 2464 §7)."""
    if group.version == 6:
        return b"\x33\x33" + group.packed[-4:]
    return b"\x01\x00\x5e" + (int(group) & 0x7FFFFF).to_bytes(3)


def decode_ipv4(data: bytes | memoryview) -> Ipv4Datagram:
    """Decode a datagram from a raw socket. The kernel has checked the checksum and joined fragments.

    Raises WireError: TOO_SHORT for an incomplete header, VERSION if it is not IPv4, LENGTH for inconsistent lengths.
    """
    if len(data) < HEADER_LENGTH:
        raise WireError(WireReason.TOO_SHORT, f"IP header of {len(data)} bytes")
    first, tos, total, identification, _, ttl, protocol, _, source, destination = _HEADER.unpack_from(data)
    if first >> 4 != 4:
        raise WireError(WireReason.VERSION, f"IP version {first >> 4}")
    start = (first & 15) * 4
    if not HEADER_LENGTH <= start <= total <= len(data):
        raise WireError(WireReason.LENGTH, f"IP header {start}, total {total}, received {len(data)} bytes")
    payload = bytes(data[start:total])
    return Ipv4Datagram(_address(source), _address(destination), ttl, tos, protocol, identification, payload)
