"""Encodes and decodes AgentX messages (RFC 2741), which an SNMP master agent and its subagents exchange.

`encode` uses network byte order. `decode` accepts both byte orders, because the master agent may use that of its
machine. A message with inconsistent lengths is refused (WireError).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field
from enum import IntEnum
from struct import Struct
from typing import Final, TypeAlias

from pyvrrp.data_classes import frozen
from pyvrrp.errors import WireError, WireReason

Oid: TypeAlias = tuple[int, ...]

HEADER_LENGTH: Final = 20
"""Length of the header of each message in bytes."""
PAYLOAD_LIMIT: Final = 1 << 20
"""Maximum length of a payload in bytes. It limits the memory for wrong messages; master agents send much less."""
OID_LIMIT: Final = 128
"""Maximum length of an object identifier (RFC 2741 §5.1)."""
_VERSION: Final = 1
_CONTEXT: Final = 0x08
_NETWORK_BYTE_ORDER: Final = 0x10
_INTERNET: Final = (1, 3, 6, 1)
"""Prefix that is left out of encoded object identifiers."""


class Kind(IntEnum):
    """Message types (RFC 2741 §6.1)."""

    OPEN = 1
    CLOSE = 2
    REGISTER = 3
    UNREGISTER = 4
    GET = 5
    GET_NEXT = 6
    GET_BULK = 7
    TEST_SET = 8
    COMMIT_SET = 9
    UNDO_SET = 10
    CLEANUP_SET = 11
    NOTIFY = 12
    PING = 13
    RESPONSE = 18


class Type(IntEnum):
    """Types of values (RFC 2741 §5.4)."""

    INTEGER = 2
    OCTET_STRING = 4
    NULL = 5
    OBJECT_IDENTIFIER = 6
    IP_ADDRESS = 64
    COUNTER32 = 65
    GAUGE32 = 66
    TIME_TICKS = 67
    OPAQUE = 68
    COUNTER64 = 70
    NO_SUCH_OBJECT = 128
    NO_SUCH_INSTANCE = 129
    END_OF_MIB_VIEW = 130


class Error(IntEnum):
    """Results in a response (RFC 2741 §6.2.16, RFC 3416 §3)."""

    NONE = 0
    GENERAL = 5
    WRONG_TYPE = 7
    WRONG_VALUE = 10
    COMMIT_FAILED = 14
    NOT_WRITABLE = 17
    NOT_OPEN = 257
    UNSUPPORTED_CONTEXT = 262
    PARSE = 266


_NUMBERS: Final = frozenset({Type.INTEGER, Type.COUNTER32, Type.GAUGE32, Type.TIME_TICKS})
_STRINGS: Final = frozenset({Type.OCTET_STRING, Type.IP_ADDRESS, Type.OPAQUE})


@frozen
class Value:
    """A typed value: an int, bytes or an object identifier; None for types without a value."""

    type: Type
    data: int | bytes | Oid | None = None


@frozen
class VarBind:
    """An object identifier and its value."""

    name: Oid
    value: Value


@frozen
class SearchRange:
    """The range for a search: from `start` up to, but not including, `end`."""

    start: Oid
    include: bool
    """Whether `start` itself belongs to the range."""
    end: Oid = ()
    """Empty for no limit."""


@frozen(kw_only=True)
class Message:
    """A message. Most fields are used only by the kinds of messages that are named below."""

    kind: Kind
    session: int = 0
    transaction: int = 0
    packet: int = 0
    context: bytes | None = None
    """SNMP context of the objects; None for the default context."""
    timeout: int = 0
    """OPEN, REGISTER: seconds that the master agent waits for an answer; 0 for its default."""
    priority: int = 127
    """REGISTER, UNREGISTER."""
    subtree: Oid = ()
    """REGISTER, UNREGISTER. In OPEN it is the identifier of the subagent."""
    description: bytes = b""
    """OPEN."""
    reason: int = 0
    """CLOSE."""
    non_repeaters: int = 0
    """GET_BULK."""
    max_repetitions: int = 0
    """GET_BULK."""
    ranges: tuple[SearchRange, ...] = field(default=())
    """GET, GET_NEXT, GET_BULK."""
    uptime: int = 0
    """RESPONSE: hundredths of a second since the master agent started."""
    error: int = 0
    """RESPONSE."""
    index: int = 0
    """RESPONSE: number of the variable that the error is about, from 1."""
    varbinds: tuple[VarBind, ...] = field(default=())
    """TEST_SET, NOTIFY, RESPONSE."""


# Encoding

_BYTES4: Final = Struct("!BBBB")
_LONG: Final = Struct("!I")
_LONG64: Final = Struct("!Q")
_SHORTS: Final = Struct("!HH")
_HEADER: Final = Struct("!BBBBIIII")


def encode(message: Message) -> bytes:
    payload = b"" if message.context is None else _octets(message.context)
    payload += _ENCODERS[message.kind](message) if message.kind in _ENCODERS else b""
    flags = _NETWORK_BYTE_ORDER | (0 if message.context is None else _CONTEXT)
    ids = (message.session, message.transaction, message.packet)
    return _HEADER.pack(_VERSION, message.kind, flags, 0, *ids, len(payload)) + payload


def _octets(data: bytes) -> bytes:
    return _LONG.pack(len(data)) + data + bytes(-len(data) % 4)


def _oid(oid: Oid, include: bool = False) -> bytes:
    prefix = 0
    if len(oid) > 4 and oid[:4] == _INTERNET and 0 < oid[4] < 256:
        prefix, oid = oid[4], oid[5:]
    return _BYTES4.pack(len(oid), prefix, include, 0) + b"".join(map(_LONG.pack, oid))


def _varbinds(varbinds: tuple[VarBind, ...]) -> bytes:
    return b"".join(
        _SHORTS.pack(varbind.value.type, 0) + _oid(varbind.name) + _data(varbind.value) for varbind in varbinds
    )


def _data(value: Value) -> bytes:
    match value.data:
        case int(number):
            if value.type is Type.COUNTER64:
                return _LONG64.pack(number & 0xFFFFFFFFFFFFFFFF)
            return _LONG.pack(number & 0xFFFFFFFF)
        case bytes(data):
            return _octets(data)
        case tuple(oid):
            return _oid(oid)
        case None:
            return b""


def _ranges(ranges: tuple[SearchRange, ...]) -> bytes:
    return b"".join(_oid(search.start, search.include) + _oid(search.end) for search in ranges)


def _region(message: Message) -> bytes:
    return _BYTES4.pack(message.timeout, message.priority, 0, 0) + _oid(message.subtree)


_ENCODERS: Final[dict[Kind, Callable[[Message], bytes]]] = {
    Kind.OPEN: lambda m: _BYTES4.pack(m.timeout, 0, 0, 0) + _oid(m.subtree) + _octets(m.description),
    Kind.CLOSE: lambda m: _BYTES4.pack(m.reason, 0, 0, 0),
    Kind.REGISTER: _region,
    Kind.UNREGISTER: _region,
    Kind.GET: lambda m: _ranges(m.ranges),
    Kind.GET_NEXT: lambda m: _ranges(m.ranges),
    Kind.GET_BULK: lambda m: _SHORTS.pack(m.non_repeaters, m.max_repetitions) + _ranges(m.ranges),
    Kind.TEST_SET: lambda m: _varbinds(m.varbinds),
    Kind.NOTIFY: lambda m: _varbinds(m.varbinds),
    Kind.RESPONSE: lambda m: _LONG.pack(m.uptime) + _SHORTS.pack(m.error, m.index) + _varbinds(m.varbinds),
}


# Decoding


def payload_length(header: bytes) -> int:
    """The length of the payload after this header. Raises WireError for an invalid header."""
    return _Reader(header).header()[-1]


def decode(data: bytes) -> Message:
    """Decode a complete message. Raises WireError."""
    reader = _Reader(data)
    kind, flags, session, transaction, packet, length = reader.header()
    if length != len(data) - HEADER_LENGTH:
        raise _malformed(f"{len(data) - HEADER_LENGTH} bytes of payload instead of {length}")
    message: dict[str, object] = {"kind": kind, "session": session, "transaction": transaction, "packet": packet}
    if flags & _CONTEXT:
        message["context"] = reader.octets()
    if (read := _READERS.get(kind)) is not None:
        message |= read(reader)
    if reader.rest:
        raise _malformed(f"{reader.rest} bytes too many")
    return Message(**message)  # type: ignore[arg-type]  # each reader returns fields of Message


def _malformed(problem: str) -> WireError:
    return WireError(WireReason.LENGTH, problem)


class _Reader:
    """Reads the parts of a message one after another."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0
        big = len(data) > 2 and data[2] & _NETWORK_BYTE_ORDER
        self._order = "!" if big else "<"

    @property
    def rest(self) -> int:
        """Number of bytes that were not read yet."""
        return len(self._data) - self._at

    def header(self) -> tuple[Kind, int, int, int, int, int]:
        """Kind, flags, session, transaction, packet and length of the payload."""
        version, kind, flags, _, session, transaction, packet, length = self.numbers("BBBBIIII")
        if version != _VERSION:
            raise WireError(WireReason.VERSION, f"AgentX version {version}")
        if kind not in Kind._value2member_map_:
            raise WireError(WireReason.TYPE, f"message of type {kind}")
        if length % 4 or length > PAYLOAD_LIMIT:
            raise _malformed(f"a payload of {length} bytes")
        return Kind(kind), flags, session, transaction, packet, length

    def take(self, length: int) -> bytes:
        """Read this number of bytes. Raises WireError if there are fewer."""
        if length > self.rest:
            raise WireError(WireReason.TOO_SHORT, f"{self.rest} bytes instead of {length}")
        self._at += length
        return self._data[self._at - length : self._at]

    def numbers(self, form: str) -> tuple[int, ...]:
        layout = Struct(self._order + form)
        return layout.unpack(self.take(layout.size))

    def octets(self) -> bytes:
        (length,) = self.numbers("I")
        data = self.take(length)
        self.take(-length % 4)
        return data

    def oid(self) -> tuple[Oid, bool]:
        """Read an object identifier and its flag `include`."""
        count, prefix, include, _ = self.numbers("BBBB")
        if count > OID_LIMIT:
            raise _malformed(f"an object identifier of {count} numbers")
        numbers = self.numbers(f"{count}I")
        return (*_INTERNET, prefix, *numbers) if prefix else numbers, bool(include)

    def value(self, kind: int) -> Value:
        if kind not in Type._value2member_map_:
            raise WireError(WireReason.TYPE, f"value of type {kind}")
        type_ = Type(kind)
        if type_ in _NUMBERS:
            return Value(type_, self.numbers("i" if type_ is Type.INTEGER else "I")[0])
        if type_ is Type.COUNTER64:
            return Value(type_, self.numbers("Q")[0])
        if type_ in _STRINGS:
            return Value(type_, self.octets())
        return Value(type_, self.oid()[0] if type_ is Type.OBJECT_IDENTIFIER else None)

    def varbinds(self) -> tuple[VarBind, ...]:
        """Read all remaining variable bindings."""
        found = []
        while self.rest:
            kind, _ = self.numbers("HH")
            name, _ = self.oid()
            found.append(VarBind(name, self.value(kind)))
        return tuple(found)

    def ranges(self) -> tuple[SearchRange, ...]:
        """Read all remaining search ranges."""
        found = []
        while self.rest:
            start, include = self.oid()
            found.append(SearchRange(start, include, self.oid()[0]))
        return tuple(found)


def _read_open(reader: _Reader) -> dict[str, object]:
    timeout, *_ = reader.numbers("BBBB")
    return {"timeout": timeout, "subtree": reader.oid()[0], "description": reader.octets()}


def _read_region(reader: _Reader) -> dict[str, object]:
    timeout, priority, range_, _ = reader.numbers("BBBB")
    if range_:
        raise WireError(WireReason.TYPE, "a range of subtrees")
    return {"timeout": timeout, "priority": priority, "subtree": reader.oid()[0]}


def _read_bulk(reader: _Reader) -> dict[str, object]:
    non_repeaters, max_repetitions = reader.numbers("HH")
    return {"non_repeaters": non_repeaters, "max_repetitions": max_repetitions, "ranges": reader.ranges()}


def _read_response(reader: _Reader) -> dict[str, object]:
    uptime, error, index = reader.numbers("IHH")
    return {"uptime": uptime, "error": error, "index": index, "varbinds": reader.varbinds()}


_READERS: Final[dict[Kind, Callable[[_Reader], dict[str, object]]]] = {
    Kind.OPEN: _read_open,
    Kind.CLOSE: lambda reader: {"reason": reader.numbers("BBBB")[0]},
    Kind.REGISTER: _read_region,
    Kind.UNREGISTER: _read_region,
    Kind.GET: lambda reader: {"ranges": reader.ranges()},
    Kind.GET_NEXT: lambda reader: {"ranges": reader.ranges()},
    Kind.GET_BULK: _read_bulk,
    Kind.TEST_SET: lambda reader: {"varbinds": reader.varbinds()},
    Kind.NOTIFY: lambda reader: {"varbinds": reader.varbinds()},
    Kind.RESPONSE: _read_response,
}
