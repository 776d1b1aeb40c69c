"""Which packets are accepted, and to which session they belong."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.bfd.messages import SendFailed, TimePassed
from pyvrrp.core.bfd.sessions import minimum_ttl
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.wire.bfd import SessionState
from tests.unit.core.bfd.helpers.link import A, B, Link, connected, packet, pair, session

C = ip_address("192.0.2.3")
A6, B6 = ip_address("2001:db8::1"), ip_address("2001:db8::2")


def changed(payload: bytes, at: int, value: int) -> bytes:
    return payload[:at] + bytes((value,)) + payload[at + 1 :]


REFUSED = {
    "too short": lambda a: (packet(a)[:23], {}),
    "wrong length": lambda a: (changed(packet(a), 3, 25), {}),
    "unknown version": lambda a: (changed(packet(a), 0, 0x40), {}),
    "invalid detection multiplier": lambda a: (changed(packet(a), 2, 0), {}),
    "multipoint bit set": lambda a: (changed(packet(a), 1, 0xC1), {}),
    "missing discriminator": lambda a: (packet(a, your_discriminator=0), {}),
    "no session": lambda a: (packet(a, your_discriminator=4711), {}),
    "wrong source address": lambda a: (packet(a, SessionState.DOWN), {"source": C}),
    "TTL too low": lambda a: (packet(a, SessionState.DOWN), {"ttl": 254}),
    "authentication is not supported": lambda a: (
        changed(changed(packet(a, SessionState.DOWN), 1, 0x44), 3, 26) + b"\1\2",
        {},
    ),
}


@pytest.mark.parametrize("reason", REFUSED)
def test_refused_packets_are_counted_and_have_no_effect(reason) -> None:
    link, a, b = connected()
    b.running = False
    since, before = link.now, a.view()
    payload, how = REFUSED[reason](a)
    for _ in range(3):
        assert [type(action).__name__ for action in a.receive(payload, **how)] in (["Log"], [])
    after = a.view()
    counted = dict(after.refused) | dict(a.machine.summary().refused)
    assert counted == {reason: 3}
    assert len(a.texts(since)) == 1, "logged once"
    assert reason in a.texts(since)[0]
    assert replace(after, refused=(), last_reject=None, last_reject_at=None) == before
    link.run(SECOND)
    assert a.view().since == before.last_packet + 150 * MILLISECOND, "its detection time has not changed"


def test_forged_senders_do_not_flood_the_log() -> None:
    _, a, _ = connected()
    for number in range(1000):
        a.receive(packet(a, your_discriminator=1), source=ip_address(0x0A000000 + number))
    assert len([text for text in a.texts() if "Discarding" in text]) == 64


def test_sessions_are_independent() -> None:
    link = Link()
    a = link.host(A, session("B"), session("C", C), seed=1)
    b, c = link.host(B, session(neighbor=A), seed=2), link.host(C, session(neighbor=A), seed=3)
    for host in (a, b, c):
        host.start()
    link.run(3 * SECOND)
    assert a.view("B").state == a.view("C").state == "Up"
    c.running = False
    link.run(SECOND)
    assert (a.view("B").state, a.view("C").state) == ("Up", "Down")


def test_a_multihop_session_refuses_single_hop_packets() -> None:
    _, a, b = connected(session(multihop=True), session(neighbor=A, multihop=True))
    b.running = False
    a.receive(packet(a), multihop=False)
    assert dict(a.machine.summary().refused) == {"no session": 1}
    a.receive(packet(a), ttl=3, multihop=True)
    assert a.view().refused == ()


@pytest.mark.parametrize(
    ("settings", "least"),
    [
        ({}, 255),
        ({"max_hops": 0}, 255),
        ({"max_hops": 2}, 253),
        ({"max_hops": 255}, 0),
        ({"max_hops": -1}, 0),
        ({"ttl": 64}, 64),
        ({"ttl": 3, "max_hops": 5}, 0),
        ({"multihop": True}, 0),
        ({"multihop": True, "max_hops": 5}, 250),
        ({"neighbor": B6}, 64),
        ({"neighbor": B6, "ttl": 255}, 255),
    ],
)
def test_the_lowest_ttl(settings, least) -> None:
    assert minimum_ttl(session(**settings)) == least


def test_a_send_error_is_logged_once() -> None:
    _, a, _ = pair()
    a.start()
    failed = SendFailed(a.link.now, "S", "send BFD packets to 192.0.2.2: Network is unreachable")
    assert len(a.do(failed)) == 1
    assert a.do(failed) == a.do(replace(failed, session="gone")) == []


def test_only_sessions_that_are_due_are_handled() -> None:
    link = Link()
    addresses = [ip_address(int(B) + number) for number in range(100)]
    a = link.host(A, *(session(f"S{number}", address) for number, address in enumerate(addresses)))
    a.start()
    link.run(10 * SECOND)
    sent = [packet for _, packet in a.sent()]
    assert 1000 <= len(sent) <= 1400
    assert len({packet.my_discriminator for packet in sent}) == 100
    assert a.do(TimePassed(link.now)) == []


def test_repeated_packets_with_a_low_ttl_do_not_keep_a_session_up() -> None:
    link, a, b = connected()
    b.running = False
    a.receive(repeated := packet(a))
    for _ in range(4):
        link.run(50 * MILLISECOND)
        a.receive(repeated, ttl=254)
    assert a.view().state == "Down"


def test_a_passive_session_answers_the_same_packet_after_a_timeout() -> None:
    """Otherwise the neighbor keeps using the session until its own detection time ends."""
    link, a, b = connected(session(passive=True))
    b.running = False
    a.receive(repeated := packet(a))
    link.run(SECOND)
    a.receive(repeated)
    assert [sent.state for _, sent in a.sent(link.now)] == [SessionState.DOWN]
