"""Other machines with the addresses of a MASTER: when the daemon searches for them, and when it logs them."""

from __future__ import annotations

from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from pyvrrp.extensions.split_brain.conflicts import FIRST_SCAN_SECONDS, RESOLVED_AFTER_SECONDS, Conflicts
from pyvrrp.extensions.split_brain.neighborhood import Pacing
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.time_units import SECOND


def test_a_machine_that_comes_and_goes_is_logged_once(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, log, history = Mock(), Mock(), Mock()
    monkeypatch.setattr("pyvrrp.extensions.split_brain.conflicts.time", clock)
    conflicts = Conflicts(Mock(), history, log, Mock())

    def lines(now: float, found: dict[str, str], masters: str = "V") -> list[str]:
        log.reset_mock()
        clock.monotonic.return_value = now
        conflicts._note(found, masters)
        assert {conflict.text for conflict in conflicts.reports.get("conflicts", ())} == set(found.values())  # type: ignore[attr-defined]
        return [call.args[1] for call in log.call_args_list]

    other = {"V": "another machine"}
    assert lines(0, other) == ["(V) another machine"]
    for now in range(10, 100, 20):
        assert lines(now, {}) == lines(now + 10, other) == []
    assert lines(101 + RESOLVED_AFTER_SECONDS, {}) == ["(V) no other machine has the virtual addresses any more"]
    assert lines(110 + RESOLVED_AFTER_SECONDS, other) == ["(V) another machine"]
    assert lines(120 + RESOLVED_AFTER_SECONDS, {}, masters="") == [], "the other machine has the addresses now"
    assert lines(130 + RESOLVED_AFTER_SECONDS, other) == ["(V) another machine"]
    assert history.note.call_count == 4


def test_daemons_that_take_over_together_do_not_search_together(monkeypatch: pytest.MonkeyPatch) -> None:
    starts: list[float] = []
    monkeypatch.setattr(Conflicts, "_schedule_scan", lambda _, seconds: starts.append(seconds))
    for _ in range(250):
        Conflicts(Mock(), Mock(), Mock(), Mock()).status_changed()
    assert FIRST_SCAN_SECONDS <= min(starts) < max(starts) <= 25
    running = [sum(start <= other < start + 2.5 for other in starts) for start in starts]
    assert max(running) < 100, "a search takes 2.5 s, so 42 run together on average"


def test_searches_without_enough_time_reach_all_addresses_and_keep_the_conflict() -> None:
    places = [("eth0", ip_address(f"192.0.2.{number}")) for number in range(7)]
    pacing, searches = Pacing(ArpLimits(intervals=[SECOND, 0])), []
    for _ in range(4):
        questions = pacing.in_order(places)
        asked, unasked = questions[:3], questions[3:]
        answers = [place for place in asked if place == places[4]]
        pacing.prepare_next(questions, Mock(answers=answers, unasked=unasked))
        searches.append([places.index(place) for place in asked])
    assert searches == [[0, 1, 2], [3, 4, 5], [4, 6, 0], [4, 1, 2]]
