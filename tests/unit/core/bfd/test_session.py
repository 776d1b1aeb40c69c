"""BFD sessions between two hosts (RFC 5880)."""

from __future__ import annotations

import itertools
from dataclasses import replace

from pyvrrp.core.bfd.messages import StopRequested
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.wire.bfd import Diagnostic, SessionState
from tests.unit.core.bfd.helpers.link import A, B, connected, packet, pair, session


def test_a_session_comes_up_and_speeds_up() -> None:
    link, a, b = pair()
    a.start()
    link.run(5 * SECOND)
    slow = [at for at, _ in a.sent()]
    assert a.view().state == "Down"
    assert all(750 * MILLISECOND <= later - at <= SECOND for at, later in itertools.pairwise(slow))
    b.start()
    link.run(3 * SECOND)
    for host in (a, b):
        view = host.view()
        assert (view.state, view.up, view.interval, view.detection_time) == ("Up", True, 50_000, 150_000)
        assert host.reports()[-1] is True
    since = link.now
    link.run(SECOND)
    gaps = [later - at for (at, _), (later, _) in itertools.pairwise(a.sent(since))]
    assert all(37 * MILLISECOND <= gap <= 50 * MILLISECOND for gap in gaps)
    assert len(set(gaps)) > 5, "with jitter"
    assert not any(packet.poll for _, packet in a.sent(since)), "the poll sequence has ended"


def test_with_multiplier_1_packets_are_sent_earlier() -> None:
    link, a, _ = connected(session(multiplier=1))
    since = link.now
    link.run(SECOND)
    gaps = [later - at for (at, _), (later, _) in itertools.pairwise(a.sent(since))]
    assert all(37 * MILLISECOND <= gap <= 45 * MILLISECOND for gap in gaps)


def test_intervals_are_negotiated() -> None:
    link, a, b = connected(
        session(min_tx=20 * MILLISECOND, min_rx=300 * MILLISECOND, multiplier=4),
        session(neighbor=A, min_tx=100 * MILLISECOND, min_rx=70 * MILLISECOND, multiplier=2),
    )
    assert (a.view().interval, b.view().interval) == (70_000, 300_000)
    assert (a.view().detection_time, b.view().detection_time) == (600_000, 280_000)
    link.run(10 * SECOND)
    assert a.states()[-1] == b.states()[-1] == "Up"


def test_a_session_is_down_after_the_detection_time() -> None:
    link, a, _ = connected()
    link.up = False
    last = a.view().last_packet
    link.run(SECOND)
    view = a.view()
    assert (view.state, view.up, view.diagnostic) == ("Down", False, "Control Detection Time Expired")
    assert last + 150_000 <= view.since <= last + 150_000 + 100
    assert view.reason == "no packet from 192.0.2.2 for 0.15 s"
    assert "(S) Expired after 150 ms (0 usec overdue)" in a.texts()
    expected = "(S) Entering Down state (Local diagnostic - Control Detection Time Expired, Remote diagnostic - "
    assert expected + "No Diagnostic)" in a.texts()
    link.up = True
    link.run(3 * SECOND)
    assert a.view().state == "Up"


def test_the_end_is_sent_for_a_detection_time() -> None:
    """RFC 5880 §6.8.16: the first packets can get lost."""
    link, a, b = connected()
    since, lost = link.now, []
    link.lose = lambda packet: packet.state is SessionState.ADMIN_DOWN and len(lost) < 2 and not lost.append(packet)
    b.do(StopRequested(link.now))
    link.run(3 * SECOND)
    assert a.view().reason == "192.0.2.2 has switched BFD off (AdminDown)"
    times = [at - since for at, packet in b.sent(since) if packet.state is SessionState.ADMIN_DOWN]
    assert times == [0, 50 * MILLISECOND, 100 * MILLISECOND, 150 * MILLISECOND]
    assert (b.machine.deadline(), b.machine.ended) == (None, frozenset())


def test_a_session_that_returns_at_once_ends_the_goodbye() -> None:
    link, _, b = connected()
    sessions = tuple(b.configs.values())
    b.reload()
    assert b.machine.ended == {"S"}
    b.reload(*sessions)
    since = link.now
    link.run(SECOND)
    assert b.machine.ended == frozenset()
    assert SessionState.ADMIN_DOWN not in {packet.state for _, packet in b.sent(since + 1)}


def test_a_neighbor_in_admin_down_is_not_reported_as_down() -> None:
    """The session is down, but instances and servers that track it do not change, as in keepalived."""
    link, a, b = connected()
    since = link.now
    b.stop()
    link.run(10 * MILLISECOND)
    assert a.states(since) == ["Down"]
    assert a.view().reason == "192.0.2.2 has switched BFD off (AdminDown)"
    last = b.sent(since)[-1][1]
    assert (last.state, last.diagnostic) == (SessionState.ADMIN_DOWN, Diagnostic.ADMIN_DOWN)
    link.run(3 * SECOND)
    assert a.view().remote.discriminator == 0, "forgotten after the detection time"
    a.replace(a.die())
    link.run(10 * SECOND)
    assert (a.view().up, a.view().disabled, a.reports(since)) == (True, True, [])
    b.replace(None)
    link.run(3 * SECOND)
    assert (a.view().state, a.view().disabled) == ("Up", False)
    b.running = False
    link.run(SECOND)
    assert a.reports(since) == [False]


def test_a_passive_session_waits_for_the_neighbor() -> None:
    link, a, b = pair(session(passive=True))
    a.start()
    link.run(5 * SECOND)
    assert a.sent() == []
    b.start()
    link.run(3 * SECOND)
    assert a.view().state == b.view().state == "Up"


def test_two_passive_sessions_stay_down() -> None:
    link, a, b = pair(session(passive=True), session(neighbor=A, passive=True))
    a.start()
    b.start()
    link.run(10 * SECOND)
    assert a.sent() == b.sent() == []
    assert (a.view().up, a.view().reason) == (False, "not up yet")


def test_a_poll_is_answered_at_once() -> None:
    link, a, _ = connected()
    since = link.now
    a.receive(packet(a, poll=True))
    (answer,) = [packet for _, packet in a.sent(since)]
    assert (answer.final, answer.poll) == (True, False)


def test_a_neighbor_can_disable_periodic_packets() -> None:
    link, a, b = connected()
    b.running = False
    since = link.now
    a.receive(packet(a, required_min_rx=0))
    link.run(140 * MILLISECOND)
    assert a.sent(since) == []
    a.receive(packet(a, required_min_rx=0, poll=True))
    assert len(a.sent(since)) == 1, "except the answer to its poll"


def test_demand_mode_is_refused() -> None:
    """The session does not change, and packets are still sent."""
    link, a, b = connected()
    b.running = False
    since = link.now
    for _ in range(5):
        a.receive(packet(a, demand=True))
        link.run(100 * MILLISECOND)
    assert len(a.sent(since)) >= 10
    assert not any(packet.demand for _, packet in a.sent())
    assert [text for text in a.texts(since) if "demand" in text] == [
        "(S) 192.0.2.2 requests demand mode, which is not supported: periodic packets continue"
    ]


def test_a_reload_changes_intervals_without_a_flap() -> None:
    link, a, b = connected()
    since = link.now
    slower = session(min_tx=400 * MILLISECOND, min_rx=400 * MILLISECOND)
    a.reload(slower)
    assert a.sent(since)[0][1].poll
    assert a.view().interval == 50_000, "until the neighbor has confirmed"
    link.run(3 * SECOND)
    assert (a.view().interval, b.view().detection_time) == (400_000, 1_200_000)
    a.reload(session())
    assert a.view().detection_time == 1_200_000, "until the neighbor has confirmed"
    link.run(3 * SECOND)
    assert (a.view().interval, a.view().detection_time) == (50_000, 150_000)
    assert a.states(since) == b.states(since) == []


def test_a_reload_that_changes_nothing_sends_nothing() -> None:
    link, a, _ = connected()
    since = link.now
    a.reload(session())
    assert a.sent(since) == []


def test_a_reload_keeps_renamed_sessions_and_ends_removed_ones() -> None:
    link, a, b = connected()
    since = link.now
    a.reload(session("T"))
    link.run(SECOND)
    assert (a.view("T").state, b.states(since)) == ("Up", [])
    a.configs = {"T": session("T")}
    a.reload()
    assert a.sent(since)[-1][1].state is SessionState.ADMIN_DOWN


def test_a_new_worker_continues_the_sessions() -> None:
    link, a, b = connected()
    since = link.now
    snapshot = a.die()
    link.run(50 * MILLISECOND)
    a.replace(snapshot)
    link.run(5 * SECOND)
    assert a.view().discriminator == snapshot.sessions[0].discriminator
    assert a.states(since) == b.states(since) == []
    assert a.reports(since) == []


def test_a_late_new_worker_does_not_report_a_failure() -> None:
    """The neighbor's session is down because it missed our packets. This is not reported as a failure."""
    link, a, b = connected()
    since = link.now
    snapshot = a.die()
    link.run(400 * MILLISECOND)
    assert b.states(since) == ["Down"]
    a.replace(snapshot)
    link.run(5 * SECOND)
    assert a.states(since)[-1] == b.states(since)[-1] == "Up"
    assert a.reports(since) == [], "instances that track it see no change"


def test_a_new_worker_reports_a_failed_neighbor() -> None:
    link, a, b = connected()
    since = link.now
    snapshot = a.die()
    b.running = False
    a.replace(snapshot)
    link.run(200 * MILLISECOND)
    assert a.reports(since) == [False]


def test_a_new_session_gets_time_to_come_up() -> None:
    link, a, _ = pair()
    a.start()
    assert a.view().up is None
    link.run(2_900 * MILLISECOND)
    assert a.reports() == []
    link.run(200 * MILLISECOND)
    assert a.reports() == [False]


def test_lost_packets_within_the_detection_time_change_nothing() -> None:
    link, a, b = connected()
    lost = itertools.cycle([True, False, False, False])
    link.lose = lambda packet: next(lost)
    since = link.now
    link.run(60 * SECOND)
    assert a.states(since) == b.states(since) == []


def test_a_neighbor_that_restarts_with_another_discriminator() -> None:
    link, a, b = connected()
    b.replace(None, seed=99)
    since = link.now
    link.run(3 * SECOND)
    assert a.states(since)[0] == "Down"
    assert a.view().state == b.view().state == "Up"
    assert a.view().remote.discriminator == b.view().discriminator


def test_the_snapshot_has_the_last_packet_of_the_neighbor() -> None:
    _, a, b = connected()
    view = a.view()
    assert (view.neighbor, view.source, view.multihop) == (str(B), None, False)
    assert replace(view.remote, diagnostic="") == replace(
        view.remote, diagnostic="", state="Up", discriminator=b.view().discriminator, min_tx=50_000, min_rx=50_000
    )
