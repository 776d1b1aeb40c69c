"""Raw sockets for VRRP. With IPv4, this module writes and reads the IP header; with IPv6, the kernel does.

keepalived lets the kernel verify the VRRP checksum of IPv6. This module does not, because damaged advertisements must
be counted and logged.
"""

from __future__ import annotations

import errno
import fcntl
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address
from struct import Struct
from typing import Final, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.errors import WireError
from pyvrrp.kernel.sockets import bpf
from pyvrrp.net import IPPROTO_VRRP, VRRP_GROUP4, VRRP_GROUP6, VRRP_TOS, VRRP_TTL, Address
from pyvrrp.time_units import Micros
from pyvrrp.wire.ip import decode_ipv4, encode_ipv4_header

QUEUE_PRIORITY: Final = 6
"""The SO_PRIORITY of advertisements: the first band of pfifo_fast, prio and fq. A higher one needs CAP_NET_ADMIN."""
_IP_PKTINFO: Final = 8
_IP_FREEBIND: Final = 15
_IP_MULTICAST_ALL: Final = 49
_IP_MREQN = Struct("=4s4si")
_PKTINFO4 = Struct("=i8x")
"""Index of the device, followed by addresses."""
_IPV6_MULTICAST_ALL: Final = 29
_IPV6_FREEBIND: Final = 78
_PKTINFO6 = Struct("@16si")
_HOP_LIMIT = Struct("@i")
Interpreted = tuple[Address, Address, int, bytes, int, int]
"""Source, destination, TTL or hop limit, payload, IP protocol and identification of a received packet."""
Datagram = tuple[Micros, str, Address, Address, int, bytes, int, int, int]
"""The arguments of `packets.Received`."""
Ancillary = list[tuple[int, int, bytes]]
"""Control messages of a datagram: level, type, data."""
ANCILLARY_BYTES: Final = socket.CMSG_SPACE(_PKTINFO6.size) + socket.CMSG_SPACE(_HOP_LIMIT.size)
"""Size of the control messages that `interpret` reads."""
Send = Callable[[bytes], object]
"""Sends one message. The argument is the identification of the packet."""
_SIOCGIFHWADDR: Final = 0x8927
_IFREQ_NAME = Struct("16s24x")
_IFREQ_HARDWARE = Struct("@16xH6s16x")
_ARPHRD_ETHER: Final = 1


class Outgoing(NamedTuple):
    """An advertisement for one destination."""

    interface: str
    source: Address
    destination: Address
    message: bytes
    identification: int
    ttl: int | None
    protocol: int


def mac_address(sock: socket.socket, device: str) -> bytes | None:
    """Return the present MAC address of a network device; None if it is no Ethernet device.

    Raises OSError if there is none.
    """
    answer = fcntl.ioctl(sock, _SIOCGIFHWADDR, _IFREQ_NAME.pack(device.encode()))
    kind, mac = _IFREQ_HARDWARE.unpack(answer)
    return mac if kind == _ARPHRD_ETHER else None


@contextmanager
def raw_socket(family: int, protocol: int, interface: str) -> Iterator[socket.socket]:
    """Open a raw socket; the body sets it up. It drops everything until it gets another filter.

    The filter is set first, because a raw socket receives from all devices as soon as it exists.
    """
    sock = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, protocol)
    try:
        bpf.attach(sock, bpf.DROP_ALL)
        if interface:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode() + b"\0")
        yield sock
    except BaseException:
        sock.close()
        raise


# ---- IPv4.


def listen4(interface: str, index: int, group: Address = VRRP_GROUP4, protocol: int = IPPROTO_VRRP) -> socket.socket:
    """Open a socket that sends on `interface` and receives packets to `group` there.

    `group` may be one of this machine's own addresses, or 0.0.0.0 for all of them. The socket drops everything until it
    gets another filter.
    """
    with raw_socket(socket.AF_INET, protocol, interface) as sock:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_HDRINCL, 1)
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, _IP_MREQN.pack(bytes(4), bytes(4), index))
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
        # The IP header has its own type of service. This one is for policy routing.
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, VRRP_TOS)
        sock.setsockopt(socket.IPPROTO_IP, _IP_MULTICAST_ALL, 0)
        if group.is_multicast:
            join4(sock, group, index)
        else:
            sock.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
        _bind(sock, (str(group), 0))
    return sock


def _bind(sock: socket.socket, address: tuple[str, int] | tuple[str, int, int, int]) -> None:
    """Receive only packets to this address, if the kernel can do that. The filter checks the destination too."""
    try:
        sock.bind(address)
    except OSError as error:
        # The address is missing or tentative. Raw sockets of older kernels ignore FREEBIND: IPv4 before Linux 5.17.
        if error.errno != errno.EADDRNOTAVAIL:
            raise


def join4(sock: socket.socket, group: Address, index: int) -> None:
    """Let the device receive packets to this group."""
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, _IP_MREQN.pack(group.packed, bytes(4), index))


def listen_everywhere4(protocol: int, *, multicast: bool) -> socket.socket:
    """Open a socket that receives on all interfaces: unicast, or multicast to groups that another socket has joined.

    It drops everything until it gets another filter.
    """
    with raw_socket(socket.AF_INET, protocol, "") as sock:
        sock.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
        sock.setsockopt(socket.IPPROTO_IP, _IP_MULTICAST_ALL, int(multicast))
    return sock


def device_index4(ancillary: Ancillary) -> int:
    """The index of the device on which a packet arrived; 0 if the kernel does not report it."""
    for level, kind, value in ancillary:
        if level == socket.IPPROTO_IP and kind == _IP_PKTINFO:
            return int(_PKTINFO4.unpack(value)[0])
    return 0


def make_sender4(
    sock: socket.socket,
    index: int,
    source: Address,
    destination: Address,
    message: bytes,
    ttl: int | None,
    protocol: int,
) -> Callable[[bytes], object]:
    """Return a function that sends the message. Its argument is the identification (two bytes). It raises OSError."""
    before, behind, flags, where = _constant_parts(
        source, destination, len(message), VRRP_TTL if ttl is None else ttl, protocol
    )
    behind += message
    send = sock.sendto
    return lambda identification: send(before + identification + behind, flags, where)


@lru_cache(maxsize=4096)
def _constant_parts(
    source: Address, destination: Address, length: int, ttl: int, protocol: int
) -> tuple[bytes, bytes, int, tuple[str, int]]:
    """Create the constant parts: the IP header before and behind the identification, flags, and the socket address.

    The kernel adds the checksum of the header (raw(7), IP_HDRINCL).
    """
    assert isinstance(source, IPv4Address)
    assert isinstance(destination, IPv4Address)
    header = encode_ipv4_header(source, destination, 0, length, ttl, protocol=protocol)
    # Multicast is sent on the link, whatever the routing table says.
    flags = socket.MSG_DONTROUTE if destination.is_multicast else 0
    return header[:4], header[6:], flags, (str(destination), 0)


def interpret4(data: bytes, ancillary: Ancillary, sender: str) -> Interpreted | None:
    """Decode a datagram; None if it is no IP datagram."""
    read = _read(data[:4], data[6:10], data[12:])
    return None if read is None else (*read, int.from_bytes(data[4:6], "big"))


@lru_cache(maxsize=2048)
def _read(before: bytes, between: bytes, behind: bytes) -> tuple[Address, Address, int, bytes, int] | None:
    """Decode a datagram without identification and checksum. Without them, all datagrams of a master are equal."""
    try:
        datagram = decode_ipv4(b"".join((before, bytes(2), between, bytes(2), behind)))
    except WireError:
        return None  # the kernel checks the header before
    return datagram.source, datagram.destination, datagram.ttl, datagram.payload, datagram.protocol


# ---- IPv6.


def listen6(interface: str, index: int, group: Address = VRRP_GROUP6, protocol: int = IPPROTO_VRRP) -> socket.socket:
    """Open a socket that sends on `interface` and receives packets to `group` there.

    `group` may be one of this machine's own addresses, or :: for all of them. The socket drops everything until it gets
    another filter. Multicast has a hop limit of 255, and unicast that of the system, as in keepalived.
    """
    with _receiver(protocol, interface, multicast_all=False) as sock:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, index)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, VRRP_TTL)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_TCLASS, VRRP_TOS)
        # A MASTER must be able to advertise from a source address that another program has just removed.
        sock.setsockopt(socket.IPPROTO_IPV6, _IPV6_FREEBIND, 1)
        if group.is_multicast:
            join6(sock, group, index)
        _bind(sock, (str(group), 0, 0, index))
    return sock


def join6(sock: socket.socket, group: Address, index: int) -> None:
    """Let the device receive packets to this group."""
    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, _PKTINFO6.pack(group.packed, index))


def listen_everywhere6(protocol: int, *, multicast: bool) -> socket.socket:
    """Open a socket that receives on all interfaces: unicast, or multicast to groups that another socket has joined.

    It drops everything until it gets another filter.
    """
    with _receiver(protocol, "", multicast_all=multicast) as sock:
        return sock


@contextmanager
def _receiver(protocol: int, interface: str, *, multicast_all: bool) -> Iterator[socket.socket]:
    with raw_socket(socket.AF_INET6, protocol, interface) as sock:
        try:
            sock.setsockopt(socket.IPPROTO_IPV6, _IPV6_MULTICAST_ALL, int(multicast_all))
        except OSError as error:
            # Before Linux 4.20, the socket gets the packets of all groups. Its filter drops those of other groups.
            if error.errno != errno.ENOPROTOOPT:
                raise
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVHOPLIMIT, 1)
        yield sock


def device_index6(ancillary: Ancillary) -> int:
    """The index of the device on which a packet arrived; 0 if the kernel does not report it."""
    for level, kind, value in ancillary:
        if level == socket.IPPROTO_IPV6 and kind == socket.IPV6_PKTINFO:
            return int(_PKTINFO6.unpack(value)[1])
    return 0


def make_sender6(
    sock: socket.socket,
    index: int,
    source: Address,
    destination: Address,
    message: bytes,
    ttl: int | None,
    protocol: int,
) -> Callable[[bytes], object]:
    """Return a function that sends the message. It ignores its argument, because IPv6 has no identification. It raises
    OSError."""
    information = _PKTINFO6.pack(source.packed, index)
    ancillary = [(socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, information)]
    if ttl is not None:
        ancillary.append((socket.IPPROTO_IPV6, socket.IPV6_HOPLIMIT, _HOP_LIMIT.pack(ttl)))
    where = str(destination), 0, 0, index
    return lambda identification: sock.sendmsg([message], ancillary, 0, where)


def interpret6(data: bytes, ancillary: Ancillary, sender: str) -> Interpreted | None:
    """Decode a datagram; None if control messages are missing."""
    destination = hop_limit = None
    for level, kind, value in ancillary:
        if level == socket.IPPROTO_IPV6 and kind == socket.IPV6_PKTINFO:
            destination = value[:16]
        elif level == socket.IPPROTO_IPV6 and kind == socket.IPV6_HOPLIMIT:
            hop_limit = value
    if destination is None or hop_limit is None:
        return None
    return _address6(sender), _address6(destination), _HOP_LIMIT.unpack(hop_limit)[0], data, IPPROTO_VRRP, 0


@lru_cache(maxsize=2048)
def _address6(address: str | bytes) -> IPv6Address:
    """An address from its text, perhaps with an interface, or from 16 bytes."""
    return IPv6Address(address.partition("%")[0] if isinstance(address, str) else address)


@frozen
class Family:
    """Functions that differ between IPv4 and IPv6."""

    listen: Callable[[str, int, Address, int], socket.socket]
    listen_everywhere: Callable[..., socket.socket]
    join: Callable[[socket.socket, Address, int], None]
    device_index: Callable[[Ancillary], int]
    make_sender: Callable[[socket.socket, int, Address, Address, bytes, int | None, int], Send]
    interpret: Callable[[bytes, Ancillary, str], Interpreted | None]


FAMILIES: Final = {
    4: Family(listen4, listen_everywhere4, join4, device_index4, make_sender4, interpret4),
    6: Family(listen6, listen_everywhere6, join6, device_index6, make_sender6, interpret6),
}
"""By IP version."""
