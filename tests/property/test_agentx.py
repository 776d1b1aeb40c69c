"""AgentX messages: encoding, decoding, and damaged input."""

from __future__ import annotations

import contextlib

from hypothesis import given, settings
from hypothesis import strategies as st

from pyvrrp.errors import WireError
from pyvrrp.exporters.snmp.agentx import Kind, Message, SearchRange, Type, Value, VarBind, decode, encode
from tests.profiles import examples

u32 = st.integers(0, 2**32 - 1)
oids = st.one_of(
    st.lists(u32, max_size=8).map(tuple),
    st.lists(u32, max_size=8).map(lambda rest: (1, 3, 6, 1, 4, *rest)),
)
values = st.one_of(
    st.builds(Value, st.just(Type.INTEGER), st.integers(-(2**31), 2**31 - 1)),
    st.builds(Value, st.sampled_from((Type.COUNTER32, Type.GAUGE32, Type.TIME_TICKS)), u32),
    st.builds(Value, st.just(Type.COUNTER64), st.integers(0, 2**64 - 1)),
    st.builds(Value, st.sampled_from((Type.OCTET_STRING, Type.OPAQUE)), st.binary(max_size=9)),
    st.builds(Value, st.just(Type.OBJECT_IDENTIFIER), oids),
    st.builds(Value, st.sampled_from((Type.NULL, Type.NO_SUCH_OBJECT, Type.END_OF_MIB_VIEW))),
)
varbinds = st.lists(st.builds(VarBind, oids, values), max_size=4).map(tuple)
ranges = st.lists(st.builds(SearchRange, oids, st.booleans(), oids), max_size=4).map(tuple)
messages = st.one_of(
    st.builds(
        Message, kind=st.sampled_from((Kind.TEST_SET, Kind.NOTIFY, Kind.RESPONSE)), varbinds=varbinds, session=u32
    ),
    st.builds(Message, kind=st.sampled_from((Kind.GET, Kind.GET_NEXT, Kind.GET_BULK)), ranges=ranges, packet=u32),
    st.builds(Message, kind=st.just(Kind.OPEN), subtree=oids, description=st.binary(max_size=9)),
)


@settings(max_examples=examples(200))
@given(messages)
def test_round_trip(message: Message) -> None:
    assert decode(encode(message)) == message


@settings(max_examples=examples(300))
@given(messages, st.data())
def test_damaged_messages_are_read_or_refused(message: Message, data: st.DataObject) -> None:
    damaged = bytearray(encode(message))
    for _ in range(data.draw(st.integers(1, 3))):
        damaged[data.draw(st.integers(0, len(damaged) - 1))] = data.draw(st.integers(0, 255))
    cut = bytes(damaged[: data.draw(st.integers(0, len(damaged)))])
    for candidate in (bytes(damaged), cut):
        with contextlib.suppress(WireError):
            decode(candidate)
