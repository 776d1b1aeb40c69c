"""Other machines with the addresses of a MASTER: when this is logged."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pyvrrp.daemon.conflicts import RESOLVED_AFTER_SECONDS, Conflicts


def test_a_machine_that_comes_and_goes_is_logged_once(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, log, history = Mock(), Mock(), Mock()
    monkeypatch.setattr("pyvrrp.daemon.conflicts.time", clock)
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
