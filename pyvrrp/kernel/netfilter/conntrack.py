"""The connections that the firewall of the kernel knows (nf_conntrack): read them, and add those of another machine."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing
from errno import EAGAIN, ENOENT
from functools import cache
from itertools import chain
from math import inf
from struct import Struct
from typing import Final

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.netlink import NLM_F_CREATE, NLM_F_EXCL, Message, Netlink, attribute, attributes
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.net import AF_INET, AF_INET6
from pyvrrp.wire.connections import Connection, FourTuple

_NETLINK_NETFILTER: Final = 12
_MAX_TABLE_BYTES: Final = 4 << 30
"""A dump may have this size, which is about 20 million connections. Only the wanted ones stay in memory."""
_NEW, _GET, _DELETE = 0x100, 0x101, 0x102
_HEADER: Final = Struct("=BBH")
"""Address family, version, and a number that connections do not use."""
_LENGTH, _ATTRIBUTE, _U16, _U32 = Struct("=H"), Struct("=HH"), Struct("!H"), Struct("!I")
_NESTED: Final = 0x8000

# The attributes of a connection (CTA_*), of a direction, of its protocol, and of NAT.
_THERE, _BACK, _STATUS, _DETAILS, _SOURCE_NAT, _TIMEOUT, _MARK = 1, 2, 3, 4, 6, 7, 8
_SENT, _RECEIVED, _USERS, _ID, _DESTINATION_NAT, _EXPECTED_BY, _ZONE = 9, 10, 11, 12, 13, 14, 18
_SECURITY, _TIMES, _STATUS_MASK = 19, 20, 26
_OWN: Final = frozenset(
    {_THERE, _BACK, _STATUS, _DETAILS, _SOURCE_NAT, _TIMEOUT, _MARK, _SENT, _RECEIVED, _USERS, _ID, _DESTINATION_NAT}
    | {_ZONE, _SECURITY, _TIMES}
)
"""Attributes that have a field in `Connection`, or that only this machine's kernel uses. All others are copied."""
_NO_PROXY: Final = 24, b"".join(attribute(kind, bytes(4)) for kind in (1, 2, 3))
"""The attribute for SYNPROXY that each copy has in the kernel, even if it means nothing."""
_RESTLESS: Final = {_TIMEOUT: 4, _SENT: 4, _RECEIVED: 4, _USERS: 4, _DETAILS: 16}
"""Attributes that change with packets, and how many of their first bytes do not. Those of `_DETAILS` are the state."""
_ADDRESSES, _PROTOCOL, _WAY_ZONE = 1, 2, 3
_NUMBER, _SOURCE_PORT, _DESTINATION_PORT = 1, 2, 3
_NAT_PORTS: Final = 3
_OF_TCP, _OF_SCTP, _STATE = 1, 3, 1
_FLAGS_THERE, _FLAGS_BACK = 4, 5
_TAG_THERE, _TAG_BACK = 2, 3

_FLOWS: Final = {AF_INET: Struct("!12x4s4x4s8xB7xH6xH2x"), AF_INET6: Struct("!12x16s4x16s8xB7xH6xH2x")}
"""The attribute of a direction has the source, the destination, the protocol and both ports. A zone may follow."""
_TCP_STATE: Final = re.compile(
    re.escape(_LENGTH.pack(_NESTED | _DETAILS))
    + b".."
    + re.escape(_LENGTH.pack(_NESTED | _OF_TCP) + _ATTRIBUTE.pack(5, _STATE))
    + b"(.)",
    re.DOTALL,
)
"""The headers of the three nested attributes around the state of a TCP connection, and that state."""

_ASSURED: Final = 0x4
_HAS_SOURCE_NAT, _HAS_DESTINATION_NAT = 0x10, 0x20
_ESTABLISHED_STATUS: Final = 0x2 | _ASSURED | 0x8
"""There were packets in both directions; assured; confirmed."""
TCP: Final = 6
_UDP, _GRE, _SCTP, _UDP_LITE = 17, 47, 132, 136
_WITH_PORTS: Final = frozenset({TCP, _UDP, _GRE, _SCTP, _UDP_LITE})
"""The protocols with connections that can continue. The key of GRE counts as a port."""
OPEN: Final = 3
"""The state of a TCP connection that neither side has closed."""
_TCP_OPEN: Final = frozenset({OPEN, 4, 5})
"""The states of TCP connections that carry data: established, and closed by one side only."""
_SCTP_ESTABLISHED: Final = 4
_REPLACEABLE: Final = frozenset({KernelFault.ABSENT, KernelFault.DENIED})
_ADD: Final = "add a connection to the firewall"
_FIXED_TIMEOUT: Final = 0x400
"""Packets do not change the time until a connection ends."""
_ANY_SEQUENCE: Final = b"".join(attribute(kind, b"\x08\x08") for kind in (_FLAGS_THERE, _FLAGS_BACK))
"""Flags and masks: accept all sequence numbers, because this machine has not seen the earlier ones."""


class Conntrack:
    """The table of connections. Methods raise KernelError if the kernel does not support it."""

    def __init__(self) -> None:
        self._netlink: Netlink | None = None

    def close(self) -> None:
        if self._netlink is not None:
            self._netlink.close()

    def _socket(self) -> Netlink:
        if self._netlink is None:
            self._netlink = Netlink(_NETLINK_NETFILTER, _MAX_TABLE_BYTES)
        return self._netlink

    def _transact(self, messages: Sequence[Message], operation: str) -> list[tuple[int, KernelError]]:
        return self._socket().transact(messages, operation) if messages else []

    def read(self) -> list[bytes]:
        """Return the connections with packets in both directions, in the kernel's format: see `name` and `parse`.

        TCP connections that have ended are left out.
        """
        return list(chain(*_dump(self._socket(), 0, _ASSURED, _ASSURED, _may_be_open)))

    def read_in_parts(self) -> Iterator[list[bytes]]:
        """Yield the result of `read` in small parts. The caller can do other work between them, also in this table."""
        if LinuxSysctls().read("net/netfilter/nf_conntrack_count") == "0":  # a dump would still walk all buckets
            return
        with closing(Netlink(_NETLINK_NETFILTER, _MAX_TABLE_BYTES)) as netlink:
            yield from _dump(netlink, 0, _ASSURED, _ASSURED, _may_be_open)

    def read_translated(
        self, addresses: Collection[bytes], *, with_ipvs: bool = False, with_marked: bool = False
    ) -> list[Connection]:
        """Return the open TCP connections in which NAT changes the packets to one of these addresses.

        `with_ipvs` adds those that IPVS changes, and `with_marked` those that only have a mark. The kernel has no
        filter for either kind, so it lists the whole table then. Only the wanted connections need memory.
        """
        families = {AF_INET if len(address) == 4 else AF_INET6 for address in addresses}
        family = families.pop() if len(families) == 1 else 0
        is_filtered: bool | None = None

        def keep(body: bytes) -> bool:
            nonlocal is_filtered
            if is_filtered is None:
                is_filtered = bool(_status(body) & _HAS_DESTINATION_NAT)
            return _is_wanted(body, addresses, with_marked=with_marked)

        def dump(status: int, mask: int) -> list[bytes]:
            return list(chain(*_dump(self._socket(), family, status, mask, keep)))

        if with_ipvs or with_marked:
            bodies = dump(_ASSURED, _ASSURED)
        else:  # a filter cannot ask for one of two bits
            mask = _ASSURED | _HAS_DESTINATION_NAT
            bodies = dump(mask, mask)
            if is_filtered is not False:
                bodies += dump(_ASSURED | _HAS_SOURCE_NAT, mask | _HAS_SOURCE_NAT)
        return list(filter(None, map(parse, {name(body): body for body in bodies}.values())))

    def add(self, connections: Sequence[Connection], seconds: int) -> list[tuple[int, KernelError]]:
        """Add connections that end after this many seconds without packets. Returns the indexes of refused ones."""
        return self._try_again(
            connections, seconds, self._transact([_addition(connection, seconds) for connection in connections], _ADD)
        )

    def _try_again(
        self, connections: Sequence[Connection], seconds: int, refused: list[tuple[int, KernelError]]
    ) -> list[tuple[int, KernelError]]:
        """Add connections again whose helper the kernel has just loaded, or that came before the one that expected
        them. If that one has ended, they are added without it."""
        for change in (lambda connection: connection, _alone):
            again = [index for index, error in refused if error.errno in (EAGAIN, ENOENT)]
            found = self._transact([_addition(change(connections[index]), seconds) for index in again], _ADD)
            refused = [refusal for refusal in refused if refusal[0] not in again] + [
                (again[index], error) for index, error in found
            ]
        return refused

    def replace(self, connections: Sequence[Connection], seconds: int) -> list[tuple[int, KernelError]]:
        """Like `add`, but remove others that have the same addresses and ports in one direction."""
        messages: list[Message] = []
        for connection in connections:
            messages += [(_DELETE, 0, _identity(connection, kind)) for kind in (_THERE, _BACK)]
            messages.append(_addition(connection, seconds))
        refused = self._transact(messages, _ADD)
        return self._try_again(
            connections, seconds, [(index // 3, error) for index, error in refused if index % 3 == 2]
        )

    def keep(self, connections: Sequence[Connection], seconds: int) -> list[int]:
        """Let connections end after this many idle seconds. Returns the indexes of missing ones, and of those
        with a fixed time, which must be replaced."""
        time = attribute(_TIMEOUT, _U32.pack(seconds))
        refused = self._transact(
            [(_NEW, 0, _identity(connection) + time) for connection in connections], "keep a connection"
        )
        return [index for index, error in refused if error.fault in _REPLACEABLE]

    def accept_any_sequence(self) -> None:
        """Let all TCP connections continue, although another machine has forwarded some of their packets."""
        found = [
            connection
            for connection in map(parse, self.read())
            if connection is not None and connection.protocol == TCP
        ]
        flags = _nested(_DETAILS, _nested(_OF_TCP, _ANY_SEQUENCE))
        self._transact([(_NEW, 0, _identity(connection) + flags) for connection in found], "change a connection")

    def remove(self, connections: Sequence[Connection]) -> None:
        """Remove connections, if they exist."""
        self._transact([(_DELETE, 0, _identity(connection)) for connection in connections], "remove a connection")


def _dump(
    netlink: Netlink, family: int, status: int, mask: int, keep: Callable[[bytes], bool]
) -> Iterator[list[bytes]]:
    """List the connections whose bits in `mask` equal `status`. Kernels before 5.19 ignore this filter."""
    request = _HEADER.pack(family, 0, 0) + attribute(_STATUS, _U32.pack(status))
    request += attribute(_STATUS_MASK, _U32.pack(mask))
    for bodies in netlink.dump_in_parts(_GET, request, "read the connections of the firewall"):
        yield list(filter(keep, bodies))


# ---- Decodes and encodes the netlink messages about connections.


def name(body: bytes) -> bytes:
    """What identifies a connection, in the kernel's format."""
    back = _HEADER.size + _LENGTH.unpack_from(body, _HEADER.size)[0]
    # Behind the addresses is the zone, or else the status. Each has eight bytes.
    return body[: back + _LENGTH.unpack_from(body, back)[0] + 8]


def _may_be_open(body: bytes) -> bool:
    """Return False for a TCP connection that has ended, as most of a busy server have. This is faster than `parse`."""
    if (flow := _FLOWS.get(body[0])) is None:
        return False
    state = _TCP_STATE.search(body, _HEADER.size + 2 * flow.size)  # a client could put the pattern into its address
    return state is None or state[1][0] in _TCP_OPEN


def _is_wanted(body: bytes, addresses: Collection[bytes], *, with_marked: bool) -> bool:
    """Decide for `read_translated` without decoding the whole connection."""
    if not _may_be_open(body):
        return False
    protocol, there, back = directions(body)
    if protocol != TCP or (there.destination not in addresses and back.destination not in addresses):
        return False
    if back != (there.destination, there.source, there.destination_port, there.source_port):
        return True
    return with_marked and any(attributes(body, _HEADER.size).get(_MARK, b""))


def lasting(body: bytes) -> Struct:
    """A function that extracts the parts of a connection that packets do not change, behind its `name`."""
    start, end = len(name(body)), len(body)
    parts, kept, offset = [f"{start}x"], 0, start
    while offset + 4 <= end:
        length, kind = _ATTRIBUTE.unpack_from(body, offset)
        size = min(max(4, (length + 3) & ~3), end - offset)
        fixed = min(size, _RESTLESS.get(kind & ~_NESTED, size))
        kept += fixed
        if fixed < size:
            parts.append(f"{kept}s{size - fixed}x")
            kept = 0
        offset += size
    return _struct("".join(parts) + f"{kept}s")


@cache
def _struct(form: str) -> Struct:
    """Return the Struct that all connections with the same attributes share."""
    return Struct(form)


def parse(body: bytes) -> Connection | None:
    """Decode a connection. None if it is not established, or cannot continue on another machine."""
    found = attributes(body, _HEADER.size)
    protocol, there, back = directions(body)
    if protocol not in _WITH_PORTS or not _U32.unpack(found[_STATUS])[0] & _ASSURED:
        return None
    details = {kind: attributes(part) for kind, part in attributes(found.get(_DETAILS, b"")).items()}
    state, tags = 0, (0, 0)
    if protocol == TCP:
        state = details[_OF_TCP][_STATE][0] if _OF_TCP in details else OPEN
        if state not in _TCP_OPEN:
            return None
    elif protocol == _SCTP:
        if _OF_SCTP not in details or details[_OF_SCTP][_STATE][0] != _SCTP_ESTABLISHED:
            return None
        state = _SCTP_ESTABLISHED
        tags = _number(details[_OF_SCTP][_TAG_THERE]), _number(details[_OF_SCTP][_TAG_BACK])
    zone_use, zone = _zone(found, _FLOWS[body[0]].size - _ATTRIBUTE.size)
    return Connection(
        protocol=protocol,
        zone=zone,
        zone_use=zone_use,
        there=there,
        back=back,
        state=state,
        tags=tags,
        mark=_number(found.get(_MARK, bytes(4))),
        more=b"".join(attribute(*pair) for pair in found.items() if pair[0] not in _OWN and pair != _NO_PROXY),
    )


def remaining(body: bytes) -> float:
    """Seconds until a connection ends without packets. Infinite if its packets bypass the firewall (flowtable)."""
    found = attributes(body, _HEADER.size)
    return _number(found[_TIMEOUT]) if _TIMEOUT in found else inf


def is_fixed(body: bytes) -> bool:
    """Whether packets do not change the time until the connection ends, as in copies of GRE connections."""
    return bool(_status(body) & _FIXED_TIMEOUT)


def _status(body: bytes) -> int:
    return _number(attributes(body, _HEADER.size)[_STATUS])


def _number(value: bytes) -> int:
    number: int = _U32.unpack(value)[0]
    return number


def directions(body: bytes) -> tuple[int, FourTuple, FourTuple]:
    """Return the protocol and both directions. The ports mean nothing if the protocol has none."""
    unpack = _FLOWS[body[0]].unpack_from
    source, destination, protocol, source_port, destination_port = unpack(body, _HEADER.size)
    there = FourTuple(source, destination, source_port, destination_port)
    offset = _HEADER.size + _LENGTH.unpack_from(body, _HEADER.size)[0]
    source, destination, _, source_port, destination_port = unpack(body, offset)
    return protocol, there, FourTuple(source, destination, source_port, destination_port)


def _zone(found: dict[int, bytes], offset: int) -> tuple[int, int]:
    """Return the directions that have a zone, and that zone. In a direction, it follows the ports at `offset`."""
    if _ZONE in found:
        return _THERE | _BACK, _U16.unpack(found[_ZONE])[0]
    for direction in (_THERE, _BACK):
        if zone := attributes(found[direction], offset).get(_WAY_ZONE):
            return direction, _U16.unpack(zone)[0]
    return 0, 0


def _nested(kind: int, *parts: bytes) -> bytes:
    return attribute(_NESTED | kind, b"".join(parts))


def _flow(kind: int, connection: Connection, flow: FourTuple) -> bytes:
    """The attribute of a direction."""
    first = 1 if len(flow.source) == 4 else 3
    zone = (attribute(_WAY_ZONE, _U16.pack(connection.zone)),) if connection.zone_use == kind else ()
    return _nested(
        kind,
        _nested(_ADDRESSES, attribute(first, flow.source), attribute(first + 1, flow.destination)),
        _nested(
            _PROTOCOL,
            attribute(_NUMBER, bytes((connection.protocol,))),
            attribute(_SOURCE_PORT, _U16.pack(flow.source_port)),
            attribute(_DESTINATION_PORT, _U16.pack(flow.destination_port)),
        ),
        *zone,
    )


def _identity(connection: Connection, kind: int = _THERE) -> bytes:
    """What identifies a connection: its address family, its zone and one direction."""
    header = _HEADER.pack(AF_INET if len(connection.there.source) == 4 else AF_INET6, 0, 0)
    zone = attribute(_ZONE, _U16.pack(connection.zone)) if connection.zone_use == 3 else b""
    return header + zone + _flow(kind, connection, connection.there if kind == _THERE else connection.back)


def _addition(connection: Connection, seconds: int) -> Message:
    """The message that adds a connection. The kernel wants its addresses without NAT, and what NAT does beside them."""
    there, back = connection.there, connection.back
    plain = FourTuple(there.destination, there.source, there.destination_port, there.source_port)
    status = _ESTABLISHED_STATUS
    if connection.protocol == _GRE:  # the kernel would end a copy with its first packet
        status |= _FIXED_TIMEOUT
    numbers = ((_TIMEOUT, seconds), (_MARK, connection.mark), (_STATUS, status))
    parts = [
        _identity(connection),
        _flow(_BACK, connection, plain),
        *(attribute(kind, _U32.pack(number)) for kind, number in numbers),
    ]
    parts += [attribute(kind, value) for kind, value in attributes(connection.more).items() if kind not in _OWN]
    if connection.protocol == TCP:
        parts.append(_nested(_DETAILS, _nested(_OF_TCP, attribute(_STATE, bytes((connection.state,))), _ANY_SEQUENCE)))
    elif connection.protocol == _SCTP:
        tags = (
            attribute(kind, _U32.pack(tag)) for kind, tag in zip((_TAG_THERE, _TAG_BACK), connection.tags, strict=True)
        )
        parts.append(_nested(_DETAILS, _nested(_OF_SCTP, attribute(_STATE, bytes((connection.state,))), *tags)))
    if (back.destination, back.destination_port) != (there.source, there.source_port):
        parts.append(_translation(_SOURCE_NAT, back.destination, back.destination_port))
    if (back.source, back.source_port) != (there.destination, there.destination_port):
        parts.append(_translation(_DESTINATION_NAT, back.source, back.source_port))
    return _NEW, NLM_F_CREATE | NLM_F_EXCL, b"".join(parts)


def _alone(connection: Connection) -> Connection:
    """The same connection, but no other one has expected it."""
    more = {kind: value for kind, value in attributes(connection.more).items() if kind != _EXPECTED_BY}
    return connection._replace(more=b"".join(attribute(kind, value) for kind, value in more.items()))


def _translation(kind: int, address: bytes, port: int) -> bytes:
    """The attribute for NAT to one address and port."""
    low, high = (1, 2) if len(address) == 4 else (4, 5)
    ports = _nested(_NAT_PORTS, attribute(1, _U16.pack(port)), attribute(2, _U16.pack(port)))
    return _nested(kind, attribute(low, address), attribute(high, address), ports)
