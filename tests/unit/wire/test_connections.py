"""The records and frames of copied connections."""

from __future__ import annotations

import pytest

from pyvrrp.errors import WireError
from pyvrrp.wire.connections import (
    Connection,
    FourTuple,
    Kind,
    decode,
    encode,
    frames,
    key,
    message,
    read_message,
    records,
)

IPV4 = Connection(
    protocol=6,
    zone=0,
    zone_use=0,
    there=FourTuple(bytes((10, 0, 0, 1)), bytes((192, 0, 2, 1)), 40000, 443),
    back=FourTuple(bytes((192, 0, 2, 1)), bytes((198, 51, 100, 1)), 443, 40001),
    state=3,
    tags=(0, 0),
    mark=0xFFFFFFFF,
)
IPV6 = Connection(
    protocol=132,
    zone=9,
    zone_use=2,
    there=FourTuple(bytes(range(16)), bytes(16), 1, 2),
    back=FourTuple(bytes(16), bytes(range(16)), 2, 1),
    state=4,
    tags=(1, 0xFFFFFFFE),
    mark=0,
)


def test_a_frame_has_both_versions_of_ip() -> None:
    (frame,) = frames(Kind.ENDED, [encode(IPV4), encode(IPV6)])
    kind, found = records(frame)
    assert (kind, [decode(record) for record in found]) == (Kind.ENDED, [IPV4, IPV6])


def test_many_records_have_several_frames() -> None:
    sent = list(frames(Kind.PRESENT, [encode(IPV6)] * 1200))
    assert len(sent) == 3
    assert max(map(len, sent)) < 50_000, "older releases refuse longer frames"
    assert sum(len(records(frame)[1]) for frame in sent) == 1200


def test_the_key_does_not_change_with_the_connection() -> None:
    for connection in (IPV4, IPV6):
        assert key(encode(connection)) == key(encode(connection._replace(back=connection.there, state=5, mark=1)))
        assert key(encode(connection)) != key(
            encode(connection._replace(there=connection.there._replace(source_port=9)))
        )
        assert key(encode(connection)) != key(encode(connection._replace(zone=connection.zone + 1)))


@pytest.mark.parametrize(
    "damaged", [b"", b"\x09", b"\x02\x05", b"\x02" + encode(IPV4)[:-1], b"\x02" + encode(IPV6)[:50]]
)
def test_a_damaged_frame_is_refused(damaged: bytes) -> None:
    with pytest.raises(WireError):
        records(damaged)


@pytest.mark.parametrize("text", ["", "two words", '{"é": "\\n"}'])
def test_a_message_has_a_topic_and_a_text(text: str) -> None:
    assert read_message(message("topic", text)) == ("topic", text)


def test_a_frame_can_have_all_attributes_of_the_kernel() -> None:
    labelled, helped = IPV4._replace(more=b"\x14\0\x16\0" + bytes(16)), IPV6._replace(more=b"\x08\0\x05\0" + bytes(4))
    sent = [encode(connection) for connection in (labelled, IPV4, helped)]
    (frame,) = frames(Kind.PRESENT, sent)
    assert [decode(record) for record in records(frame)[1]] == [labelled, IPV4, helped]
    assert key(encode(labelled)) == key(encode(IPV4))


@pytest.mark.parametrize("damaged", [b"\x05\0", b"\x05\0\x03\x04\0\0", b"\x05\0\xff" + encode(IPV4)])
def test_a_damaged_record_with_a_length_is_refused(damaged: bytes) -> None:
    with pytest.raises(WireError):
        records(damaged)
