"""BFD: encoding and decoding, and sessions that receive random packets."""

from __future__ import annotations

import itertools

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyvrrp.core.bfd.messages import ReportSession, SendPacket
from pyvrrp.errors import WireError
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.wire.bfd import ControlPacket, SessionState, decode, encode
from tests.profiles import examples
from tests.unit.core.bfd.helpers.link import A, connected, pair, session

u32 = st.integers(0, 2**32 - 1)
intervals = st.sampled_from((0, 1, 10 * MILLISECOND, 300 * MILLISECOND, SECOND, 2**32 - 1))
packets = st.builds(
    ControlPacket,
    state=st.sampled_from(SessionState),
    diagnostic=st.integers(0, 31),
    poll=st.booleans(),
    final=st.booleans(),
    demand=st.booleans(),
    multiplier=st.integers(1, 255),
    my_discriminator=st.integers(1, 2**32 - 1),
    your_discriminator=u32,
    desired_min_tx=intervals,
    required_min_rx=intervals,
)
steps = st.one_of(
    st.tuples(st.just("receive"), packets, st.booleans()),
    st.tuples(st.just("wait"), st.sampled_from((1, 20 * MILLISECOND, 400 * MILLISECOND, 4 * SECOND))),
    st.tuples(st.just("reload"), st.sampled_from((50, 400)), st.sampled_from((1, 3))),
    st.tuples(
        st.just("restart"),
    ),
    st.tuples(st.just("noise"), st.binary(max_size=40)),
)


@given(packets.filter(lambda packet: packet.your_discriminator or packet.state <= SessionState.DOWN))
def test_round_trip(packet) -> None:
    assert decode(encode(packet)) == packet


@given(st.binary(max_size=60))
def test_any_bytes(data) -> None:
    try:
        packet = decode(data)
    except WireError:
        return
    assert packet.multiplier
    assert packet.my_discriminator


@pytest.mark.slow
@settings(max_examples=examples(150))
@given(st.lists(steps, max_size=30))
def test_any_packets_in_any_order(plan) -> None:
    """Each transition is in the table, no deadline is in the past, and the reports have the present state. With a
    working neighbor the session comes up at the end."""
    link, a, b = pair()
    a.start()
    for what, *rest in plan:
        if what == "receive":
            packet, fits = rest
            if fits:
                fields = {name: getattr(packet, name) for name in ControlPacket.__slots__}
                packet = ControlPacket(**fields | {"your_discriminator": a.view().discriminator})
            a.receive(encode(packet))
        elif what == "wait":
            link.run(rest[0])
        elif what == "noise":
            a.receive(rest[0])
        elif what == "reload":
            interval, multiplier = rest
            a.reload(session(min_tx=interval * MILLISECOND, min_rx=interval * MILLISECOND, multiplier=multiplier))
        else:
            a.replace(a.die(), seed=link.now)
        check(a)
    b.start()
    link.run(8 * SECOND)
    assert a.view().state == b.view().state == "Up"


@settings(max_examples=examples(60))
@given(
    st.integers(2, 6),
    st.sampled_from((10, 50, 300)),
    st.sampled_from((10, 50, 300)),
    st.lists(st.booleans(), min_size=1, max_size=40),
    st.integers(0, 2 * SECOND),
)
def test_lost_packets_and_interruptions(multiplier, ours, theirs, losses, pause) -> None:
    """Fewer lost packets in a row than the multiplier change nothing. An interruption is detected in time."""
    link, a, b = connected(
        session(min_tx=ours * MILLISECOND, min_rx=ours * MILLISECOND, multiplier=multiplier),
        session(neighbor=A, min_tx=theirs * MILLISECOND, min_rx=theirs * MILLISECOND, multiplier=multiplier),
    )
    in_a_row = {}
    plan = itertools.cycle(losses)

    def lose(packet) -> bool:
        before = in_a_row.get(packet.my_discriminator, 0)
        lost = next(plan) and before < multiplier - 2
        in_a_row[packet.my_discriminator] = before + 1 if lost else 0
        return lost

    link.lose = lose
    since = link.now
    link.run(5 * SECOND + pause)
    assert a.states(since) == b.states(since) == []
    link.up = False
    cut, detection = link.now, a.view().detection_time
    assert detection == multiplier * max(ours, theirs) * MILLISECOND
    link.run(detection + MILLISECOND)
    assert a.reports(cut) == b.reports(cut) == [False]
    assert a.view().since >= a.view().last_packet + detection


def check(host) -> None:
    view = host.view()
    due = host.machine.deadline()
    assert due is None or due >= host.link.now
    reports = [action.up for _, action in host.actions if isinstance(action, ReportSession)]
    assert not reports or view.up is reports[-1]
    assert view.state != "Up" or view.up is True
    for _, action in host.actions[-3:]:
        if isinstance(action, SendPacket):
            sent = decode(action.message)
            assert sent.my_discriminator == view.discriminator
            assert not (sent.poll and sent.final)
            assert not sent.demand
