"""AgentX messages: the examples' bytes, either byte order, and what is refused."""

from __future__ import annotations

from struct import pack

import pytest

from pyvrrp.errors import WireError, WireReason
from pyvrrp.exporters.snmp.agentx import (
    Kind,
    Message,
    SearchRange,
    Type,
    Value,
    VarBind,
    decode,
    encode,
    payload_length,
)

PING = Message(kind=Kind.PING, session=1, transaction=2, packet=3)


def message(order: str, kind: int, payload: bytes) -> bytes:
    """A message of session 7, as a master agent of that byte order sends it."""
    return pack(f"{order}BBBBIIII", 1, kind, 0x10 if order == "!" else 0, 0, 7, 8, 9, len(payload)) + payload


def test_a_ping_is_a_header() -> None:
    assert encode(PING) == bytes.fromhex("010d1000 00000001 00000002 00000003 00000000")
    assert decode(encode(PING)) == PING


def test_an_internet_identifier_is_sent_without_its_beginning() -> None:
    """RFC 2741 §5.1: 1.3.6.1.2.1.1 has the prefix 2 and two numbers."""
    sent = encode(Message(kind=Kind.REGISTER, subtree=(1, 3, 6, 1, 2, 1, 1)))
    assert sent[20:] == bytes.fromhex("007f0000 02020000 00000001 00000001")


@pytest.mark.parametrize("order", ["!", "<"])
def test_either_byte_order_is_read(order: str) -> None:
    start = pack(f"{order}BBBB2I", 2, 4, 1, 0, 1, 9586)
    read = decode(message(order, Kind.GET_NEXT, start + bytes(4)))
    assert (read.session, read.transaction, read.packet) == (7, 8, 9)
    assert read.ranges == (SearchRange((1, 3, 6, 1, 4, 1, 9586), True),)


def test_negative_integers() -> None:
    varbind = VarBind((1, 2), Value(Type.INTEGER, -1))
    assert decode(encode(Message(kind=Kind.RESPONSE, varbinds=(varbind,)))).varbinds == (varbind,)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"", WireReason.TOO_SHORT),
        (b"\2" + encode(PING)[1:], WireReason.VERSION),
        (message("!", 99, b""), WireReason.TYPE),
        (message("!", Kind.PING, b"abc"), WireReason.LENGTH),
        (encode(PING) + bytes(4), WireReason.LENGTH),
        (message("!", Kind.PING, bytes(4)), WireReason.LENGTH),
        (message("!", Kind.GET, b"\xff\0\0\0"), WireReason.LENGTH),
        (message("!", Kind.GET, b"\x05\0\0\0"), WireReason.TOO_SHORT),
        (message("!", Kind.NOTIFY, b"\0\x63\0\0" + bytes(4)), WireReason.TYPE),
        (message("!", Kind.NOTIFY, b"\0\4\0\0" + bytes(4) + b"\xff\xff\xff\xff"), WireReason.TOO_SHORT),
    ],
)
def test_what_is_refused(data: bytes, reason: WireReason) -> None:
    with pytest.raises(WireError) as refused:
        decode(data)
    assert refused.value.reason is reason


def test_an_enormous_payload_is_refused_before_it_is_read() -> None:
    with pytest.raises(WireError):
        payload_length(pack("!BBBBIIII", 1, Kind.GET, 0x10, 0, 0, 0, 0, 1 << 30))
