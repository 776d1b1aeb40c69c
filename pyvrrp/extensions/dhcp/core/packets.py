"""Encodes and decodes the messages between a DHCP client and a server (RFC 2131 §2, RFC 2132)::

 0                   1                   2                   3
 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
| 1 to, 2 from  |  Hardware = 1 | HW Length = 6 |     Hops      |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|                  Number of the transaction                    |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
| Seconds since the client began|             Flags             |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
| Address that the client uses, the one that it gets, server, relay (4 each), MAC address (16)
| Name of the server (64), of a boot file (128), magic cookie (4), options ...
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from struct import Struct
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import WireError, WireReason
from pyvrrp.wire.checksum import checksum, pseudo_header4
from pyvrrp.wire.ip import decode_ipv4, encode_ipv4_header

CLIENT: Final = 68
"""UDP port of a client."""
SERVER: Final = 67
ANYBODY: Final = IPv4Address(0xFFFFFFFF)
NOBODY: Final = IPv4Address(0)
LONGEST: Final = 1500
"""Maximum length of a message in bytes."""

_UDP: Final = 17
_UDP_HEADER: Final = Struct("!HHHH")
_HEAD: Final = Struct("!BBBBIHH4s4s4s4s16s64s128sI")
_COOKIE: Final = 0x63825363
_TO_SERVER, _FROM_SERVER = 1, 2
_ETHERNET: Final = 1
_TO_ALL: Final = 0x8000
"""Flag: the answer must be a broadcast."""
_USUAL: Final = 3600
"""Seconds of a lease without this option, as in BusyBox."""
_SHORTEST: Final = 300
"""Some relays drop shorter messages, because those of BOOTP have this length."""
_SMALLEST_MTU: Final = 576
"""Servers send this value, or a smaller one, if nobody has configured the MTU."""
_LARGEST_MTU: Final = 9000


class Kind(IntEnum):
    DISCOVER = 1
    OFFER = 2
    REQUEST = 3
    ACK = 5
    NAK = 6


class Option(IntEnum):
    PAD = 0
    MASK = 1
    ROUTER = 3
    MTU = 26
    WANTED = 50
    LEASE_TIME = 51
    OVERLOAD = 52
    KIND = 53
    SERVER = 54
    NAMES = 55
    SIZE = 57
    RENEWAL = 58
    REBINDING = 59
    CLIENT = 61
    ROUTES = 121
    END = 255


_NAMES: Final = bytes((Option.MASK, Option.ROUTES, Option.ROUTER, Option.MTU, Option.LEASE_TIME, Option.RENEWAL,
                       Option.REBINDING))  # fmt: skip
"""The parameter request list. The classless routes are before the router (RFC 3442)."""


@frozen(kw_only=True)
class Lease:
    """An address that a server has leased to this client."""

    address: IPv4Interface
    server: IPv4Address
    """`NOBODY`: it does not name itself."""
    seconds: int
    renewal: int
    """Seconds until the client renews the lease with this server (T1)."""
    rebinding: int
    """Seconds until it rebinds with any server (T2)."""
    routes: tuple[tuple[IPv4Network, IPv4Address | None], ...] = ()
    """Destinations and routers; None: in the same network."""
    mtu: int | None = None

    @property
    def router(self) -> IPv4Address | None:
        """The router to the Internet."""
        return next((router for destination, router in self.routes if not destination.prefixlen), None)


@frozen(kw_only=True)
class Answer:
    """A message from a server."""

    kind: Kind
    number: int
    mac: bytes
    server: IPv4Address
    lease: Lease | None
    """None: the server refuses the address."""


def encode(
    kind: Kind,
    number: int,
    mac: bytes,
    *,
    seconds: int = 0,
    own: IPv4Address = NOBODY,
    wanted: IPv4Address | None = None,
    server: IPv4Address = NOBODY,
    identifier: bytes = b"",
    to_all: bool = False,
) -> bytes:
    """A message to a server. `own`: the address that the client uses. `seconds`: the time since it began to ask.
    `to_all`: the answer must be a broadcast."""
    blank = NOBODY.packed
    head = _HEAD.pack(
        _TO_SERVER, _ETHERNET, 6, 0, number, min(seconds, 0xFFFF), _TO_ALL if to_all else 0, own.packed, blank, blank,
        blank, mac, b"", b"", _COOKIE,
    )  # fmt: skip
    options = [
        (Option.KIND, bytes((kind,))),
        (Option.NAMES, _NAMES),
        (Option.SIZE, LONGEST.to_bytes(2, "big")),
        (Option.WANTED, b"" if wanted is None else wanted.packed),
        (Option.SERVER, b"" if server == NOBODY else server.packed),
        (Option.CLIENT, identifier),
    ]
    text = b"".join(bytes((code, len(value))) + value for code, value in options if value)
    return (head + text + bytes((Option.END,))).ljust(_SHORTEST, b"\0")


def usual_identifier(mac: bytes) -> bytes:
    """What most routers send as client identifier."""
    return bytes((_ETHERNET,)) + mac


def encode_packet(message: bytes, source: IPv4Address, server: IPv4Address = ANYBODY) -> bytes:
    """The IP packet with a message to a server. Until the client has an address, the kernel cannot make it."""
    length = _UDP_HEADER.size + len(message)
    pseudo = pseudo_header4(source, server, _UDP, length)
    total = checksum(pseudo + _UDP_HEADER.pack(CLIENT, SERVER, length, 0) + message)
    header = encode_ipv4_header(source, server, 0, length, ttl=64, tos=0, protocol=_UDP)
    return header + _UDP_HEADER.pack(CLIENT, SERVER, length, total or 0xFFFF) + message


def decode_packet(packet: bytes) -> bytes:
    """The message in an IP packet to a client. Raises WireError.

    The checksum of UDP is not checked: if the server is on the same machine, the network card would have computed it.
    """
    datagram = decode_ipv4(packet)
    if datagram.protocol != _UDP or len(datagram.payload) < _UDP_HEADER.size:
        raise WireError(WireReason.LENGTH, "no UDP packet")
    if _UDP_HEADER.unpack_from(datagram.payload)[1] != CLIENT:
        raise WireError(WireReason.LENGTH, "not for a DHCP client")
    return datagram.payload[_UDP_HEADER.size :]


def decode(message: bytes) -> Answer:
    """Decode a message from a server. Raises WireError."""
    if len(message) < _HEAD.size:
        raise WireError(WireReason.TOO_SHORT, f"DHCP message of {len(message)} bytes")
    try:
        fields = _HEAD.unpack_from(message)
        operation, hardware, length, _, number, _, _, _, address, _, _, mac, name, file, cookie = fields
        if (operation, hardware, length, cookie) != (_FROM_SERVER, _ETHERNET, 6, _COOKIE):
            raise ValueError("not from a DHCP server")
        options = dict[int, bytes]()
        _read_options(message[_HEAD.size :], options)
        overload = options.get(Option.OVERLOAD, b"\0")[0]
        for bit, field in ((1, file), (2, name)):
            if overload & bit:
                _read_options(field, options)
        kind, server = Kind(options[Option.KIND][0]), IPv4Address(options.get(Option.SERVER, NOBODY.packed))
        lease = _lease(IPv4Address(address), server, options) if kind in (Kind.OFFER, Kind.ACK) else None
        return Answer(kind=kind, number=number, mac=mac[:6], server=server, lease=lease)
    except KeyError as error:
        raise WireError(WireReason.LENGTH, f"DHCP: option {int(error.args[0])} is missing") from None
    except (IndexError, ValueError) as error:
        raise WireError(WireReason.LENGTH, f"DHCP: {error}") from None


def _read_options(text: bytes, found: dict[int, bytes]) -> None:
    """Add the options in `text` to `found`. The parts of a long one are joined (RFC 3396)."""
    at = 0
    while at < len(text) and (code := text[at]) != Option.END:
        if code == Option.PAD:
            at += 1
            continue
        end = at + 2 + text[at + 1]
        if end > len(text):
            raise ValueError(f"option {code} is incomplete")
        found[code] = found.get(code, b"") + text[at + 2 : end]
        at = end


def _lease(address: IPv4Address, server: IPv4Address, options: dict[int, bytes]) -> Lease:
    if not int(address) or address.is_multicast or address.is_loopback or address == ANYBODY:
        raise ValueError(f"{address} is no address for a client")
    mask = IPv4Address(options.get(Option.MASK, ANYBODY.packed))
    seconds = _number(options[Option.LEASE_TIME]) if Option.LEASE_TIME in options else _USUAL
    if not seconds:
        raise ValueError("the address is valid for 0 s")
    renewal = _number(options[Option.RENEWAL]) if Option.RENEWAL in options else seconds // 2
    rebinding = _number(options[Option.REBINDING]) if Option.REBINDING in options else seconds * 7 // 8
    if not 0 < renewal < rebinding < seconds:
        renewal, rebinding = seconds // 2, seconds * 7 // 8
    mtu = _number(options.get(Option.MTU, b""))
    return Lease(
        address=IPv4Interface(f"{address}/{mask}" if int(mask) else address),
        server=server,
        seconds=seconds,
        renewal=renewal,
        rebinding=rebinding,
        routes=tuple(_routes(options)),
        mtu=mtu if _SMALLEST_MTU < mtu <= _LARGEST_MTU else None,
    )


def _number(text: bytes) -> int:
    return int.from_bytes(text, "big")


def _routes(options: dict[int, bytes]) -> Iterator[tuple[IPv4Network, IPv4Address | None]]:
    """The classless routes (RFC 3442); without them, the default route to the first router."""
    if Option.ROUTES not in options:
        if Option.ROUTER in options:
            yield IPv4Network("0.0.0.0/0"), IPv4Address(options[Option.ROUTER][:4])
        return
    text, at = options[Option.ROUTES], 0
    while at < len(text):
        length = text[at]
        middle = at + 1 + (length + 7) // 8
        network = IPv4Network((text[at + 1 : middle].ljust(4, b"\0"), length), strict=False)
        router = IPv4Address(text[middle : middle + 4])
        yield network, router if int(router) else None
        at = middle + 4
