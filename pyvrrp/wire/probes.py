"""Frames that test a port of a neighbor or ping it, and the replies to them."""

from __future__ import annotations

from enum import Enum, auto
from ipaddress import IPv4Address, IPv6Address
from struct import Struct
from struct import error as struct_error
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.net import Address
from pyvrrp.wire import icmp, neighbors
from pyvrrp.wire.checksum import checksum, pseudo_header4, pseudo_header6
from pyvrrp.wire.ip import encode_ipv4_header

ICMP: Final = 1
TCP: Final = 6
UDP: Final = 17
SYN: Final = 0x02
RST: Final = 0x04
ACK: Final = 0x10

_ETHERNET: Final = Struct("!6s6sH")
_IPV6: Final = Struct("!IHBB16s16s")
_TCP: Final = Struct("!HHIIBBHHH")
_TCP_CHECKSUM_AT: Final = 16
_UDP: Final = Struct("!HHHH")
_ECHO: Final = Struct("!BBHI")
_TTL: Final = 64
_MSS_OPTION: Final = b"\x02\x04\x04\xc4"
"""1220 bytes. Some firewalls drop a SYN without this option."""
_UNREACHABLE: Final = {ICMP: 3, neighbors.IPPROTO_ICMPV6: 1}
_TIME_EXCEEDED: Final = {ICMP: 11, neighbors.IPPROTO_ICMPV6: 3}
_PORT_UNREACHABLE: Final = {ICMP: 3, neighbors.IPPROTO_ICMPV6: 4}
_NO_ROUTE: Final = 0
"""The type and the code of ICMP errors."""
_REDIRECTS: Final = ((ICMP, 5, 1), (neighbors.IPPROTO_ICMPV6, 137, 0))
_BEYOND_SCOPE: Final = (neighbors.IPPROTO_ICMPV6, 1, 2)
"""The protocol, the type and the code. The last one is for a packet from a link-local address to another network."""


@frozen
class Path:
    """The addresses of a frame."""

    source_mac: bytes
    target_mac: bytes
    source: Address
    target: Address


@frozen(kw_only=True)
class Segment:
    """A TCP segment or a UDP datagram."""

    protocol: int
    source: Address
    target: Address
    source_port: int
    target_port: int
    flags: int = 0
    sequence: int = 0
    acknowledged: int = 0
    payload: bytes = b""


@frozen
class Unreachable:
    """An ICMP error."""

    sender: Address
    is_port: bool
    """Whether it says that nothing listens on the port."""
    original: Segment


@frozen
class RouterError:
    """The ICMP error of a router that has not forwarded a segment."""

    has_expired: bool
    """The TTL has run out. Otherwise the router has no route."""
    original: Segment


class EchoKind(Enum):
    REQUEST = auto()
    REPLY = auto()
    EXPIRED = auto()
    """A router reports that the TTL of the request has run out."""


@frozen
class Echo:
    """A ping, or an answer to it."""

    kind: EchoKind
    number: int
    """The identifier and the sequence number together."""
    source: Address


def echo_frame(path: Path, number: int, ttl: int) -> bytes:
    version = path.source.version
    protocol = ICMP if version == 4 else neighbors.IPPROTO_ICMPV6
    return _frame(path, protocol, _ECHO.pack(icmp.REQUEST[version], 0, 0, number), 2, ttl)


def tcp_frame(path: Path, source_port: int, port: int, sequence: int, flags: int, acknowledged: int = 0) -> bytes:
    return _frame(path, TCP, _tcp_header(source_port, port, sequence, flags, acknowledged), _TCP_CHECKSUM_AT)


def syn_segment(source: Address, target: Address, source_port: int, port: int, sequence: int) -> bytes:
    """A SYN for a raw socket, which adds the IP header."""
    return _with_checksum(source, target, TCP, _tcp_header(source_port, port, sequence, SYN), _TCP_CHECKSUM_AT)


def decode_syn_answer(segment: bytes) -> tuple[int, int, bool] | None:
    """The port that answers a SYN, the sequence number of that SYN, and whether it accepts. None for other segments."""
    if len(segment) < _TCP.size:
        return None
    port, _, _, acknowledged, _, flags, *_ = _TCP.unpack_from(segment)
    if flags & (SYN | RST | ACK) not in (SYN | ACK, RST | ACK):
        return None
    return port, (acknowledged - 1) % 2**32, bool(flags & SYN)


def _tcp_header(source_port: int, port: int, sequence: int, flags: int, acknowledged: int = 0) -> bytes:
    options = _MSS_OPTION if flags & SYN else b""
    length = (_TCP.size + len(options)) << 2
    return _TCP.pack(source_port, port, sequence, acknowledged, length, flags, 64240, 0, 0) + options


def udp_frame(path: Path, source_port: int, port: int, payload: bytes, ttl: int = _TTL) -> bytes:
    return _frame(path, UDP, _UDP.pack(source_port, port, _UDP.size + len(payload), 0) + payload, 6, ttl)


def empty_time_exceeded(version: int) -> bytes:
    """An ICMP error that quotes no packet, for a raw socket. For IPv6, the kernel adds the checksum."""
    if version == 6:
        return _ECHO.pack(_TIME_EXCEEDED[neighbors.IPPROTO_ICMPV6], 0, 0, 0)
    return _ECHO.pack(_TIME_EXCEEDED[ICMP], 0, checksum(_ECHO.pack(_TIME_EXCEEDED[ICMP], 0, 0, 0)), 0)


def _frame(path: Path, protocol: int, message: bytes, checksum_at: int, ttl: int = _TTL) -> bytes:
    source, target, length = path.source, path.target, len(message)
    if isinstance(source, IPv4Address) and isinstance(target, IPv4Address):
        kind = neighbors.ETHERTYPE_IPV4
        header = encode_ipv4_header(source, target, 0, length, ttl, 0, protocol)
    else:
        kind = neighbors.ETHERTYPE_IPV6
        header = _IPV6.pack(6 << 28, length, protocol, ttl, source.packed, target.packed)
    message = _with_checksum(source, target, protocol, message, checksum_at)
    return _ETHERNET.pack(path.target_mac, path.source_mac, kind) + header + message


def _with_checksum(source: Address, target: Address, protocol: int, message: bytes, checksum_at: int) -> bytes:
    if isinstance(source, IPv4Address) and isinstance(target, IPv4Address):
        pseudo = pseudo_header4(source, target, protocol, len(message))
    else:
        assert isinstance(source, IPv6Address)
        assert isinstance(target, IPv6Address)
        pseudo = pseudo_header6(source, target, protocol, len(message))
    covered = message if protocol == ICMP else pseudo + message
    total = checksum(covered) or (0xFFFF if protocol == UDP else 0)
    return message[:checksum_at] + total.to_bytes(2, "big") + message[checksum_at + 2 :]


def decode(frame: bytes) -> Segment | Unreachable | None:
    """None for other frames, and for damaged ones."""
    found = _packet(frame[_ETHERNET.size :]) if _is_ip(frame) else None
    if found is None:
        return None
    protocol, source, _, message = found
    if protocol not in _UNREACHABLE:
        return _segment(*found)
    inner = _packet(message[8:])
    original = None if inner is None else _segment(*inner)
    if original is None or message[0] != _UNREACHABLE[protocol]:
        return None
    return Unreachable(source, message[1] == _PORT_UNREACHABLE[protocol], original)


def decode_echo(frame: bytes) -> Echo | None:
    """None for other frames, and for damaged ones."""
    found = _packet(frame[_ETHERNET.size :]) if _is_ip(frame) else None
    if found is None:
        return None
    protocol, source, _, message = found
    if protocol not in _TIME_EXCEEDED or not message or message[0] != _TIME_EXCEEDED[protocol]:
        return _echo(*found)
    inner = _packet(message[8:])
    original = None if inner is None else _echo(*inner)
    if original is None or original.kind is not EchoKind.REQUEST:
        return None
    return Echo(EchoKind.EXPIRED, original.number, source)


def decode_router_error(frame: bytes) -> RouterError | None:
    """None for other frames, and for damaged ones."""
    found = _packet(frame[_ETHERNET.size :]) if _is_ip(frame) else None
    if found is None or found[0] not in _TIME_EXCEEDED:
        return None
    protocol, _, _, message = found
    inner = _packet(message[8:])
    original = None if inner is None else _segment(*inner)
    if original is None:
        return None
    has_expired = message[0] == _TIME_EXCEEDED[protocol]
    has_no_route = message[0] == _UNREACHABLE[protocol] and message[1] == _NO_ROUTE
    return RouterError(has_expired, original) if has_expired or has_no_route else None


def shows_routing(frame: bytes) -> bool:
    """Whether the frame has a UDP datagram, or an ICMP message about a packet that a router has tried to forward."""
    found = _packet(frame[_ETHERNET.size :]) if _is_ip(frame) else None
    if found is None:
        return False
    protocol, _, _, message = found
    return protocol == UDP or (protocol, *message[:2]) in _REDIRECTS or (protocol, *message[:2]) == _BEYOND_SCOPE


def ttl_of(frame: bytes) -> int:
    """The TTL or the hop limit in a frame that `decode` or `decode_echo` has accepted."""
    packet = frame[_ETHERNET.size :]
    return packet[8] if packet[0] >> 4 == 4 else packet[7]


def _echo(protocol: int, source: Address, _target: Address, message: bytes) -> Echo | None:
    if protocol not in (ICMP, neighbors.IPPROTO_ICMPV6) or len(message) < _ECHO.size:
        return None
    message_type, _, _, number = _ECHO.unpack_from(message)
    if message_type == icmp.REQUEST[source.version]:
        return Echo(EchoKind.REQUEST, number, source)
    if message_type == icmp.REPLY[source.version]:
        return Echo(EchoKind.REPLY, number, source)
    return None


def _is_ip(frame: bytes) -> bool:
    return int.from_bytes(frame[12:14], "big") in (neighbors.ETHERTYPE_IPV4, neighbors.ETHERTYPE_IPV6)


def _packet(data: bytes) -> tuple[int, Address, Address, bytes] | None:
    """The protocol, the source, the destination and the payload of an IP packet. An ICMP error has only its start."""
    if len(data) >= 20 and data[0] >> 4 == 4 and not int.from_bytes(data[6:8], "big") & 0x1FFF:
        payload = data[(data[0] & 15) * 4 : int.from_bytes(data[2:4], "big")]
        return data[9], IPv4Address(data[12:16]), IPv4Address(data[16:20]), payload
    if len(data) >= _IPV6.size and data[0] >> 4 == 6:
        _, length, protocol, _, source, target = _IPV6.unpack_from(data)
        return protocol, IPv6Address(source), IPv6Address(target), data[_IPV6.size : _IPV6.size + length]
    return None


def _segment(protocol: int, source: Address, target: Address, message: bytes) -> Segment | None:
    if protocol not in (TCP, UDP):
        return None
    try:
        source_port, target_port, *_ = _UDP.unpack_from(message)
    except struct_error:
        return None
    _, _, sequence, acknowledged, _, flags, *_ = _TCP.unpack_from(message.ljust(_TCP.size, b"\0"))
    is_tcp = protocol == TCP
    return Segment(
        protocol=protocol,
        source=source,
        target=target,
        source_port=source_port,
        target_port=target_port,
        flags=flags if is_tcp else 0,
        sequence=sequence if is_tcp else 0,
        acknowledged=acknowledged if is_tcp else 0,
        payload=b"" if is_tcp else message[_UDP.size :],
    )
