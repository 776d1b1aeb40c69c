"""A vrrp_script's counter and its clock."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.kept_results import KeptResult
from pyvrrp.core.notes import Level, Log
from pyvrrp.core.tracking.script import KILL_DELAY, EndScript, RunScript, ScriptMachine
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.time_units import SECOND


def machine(**changes: object) -> ScriptMachine:
    return ScriptMachine(VrrpScript(name="chk", script=Command(("/bin/chk",)), **changes))  # type: ignore[arg-type]


def play(script: ScriptMachine, results: str) -> str:
    """Results as + and -; what it was after each: U up, D down."""
    script.start(0)
    states = ""
    for n, result in enumerate(results):
        at = n * SECOND + SECOND // 2
        script.finished(at, 0 if result == "+" else 1)
        states += "U" if script.is_up else "D"
        script.due((n + 1) * SECOND)
    return states


@pytest.mark.parametrize(
    ("rise", "fall", "results", "states"),
    [
        (1, 1, "+-+-", "UDUD"),
        (1, 1, "-+", "DU"),
        (2, 3, "+", "U"),
        (2, 3, "+--+---", "UUUUUUD"),
        (2, 3, "-+-++", "DDDDU"),
        (3, 2, "-++-+++", "DDDDDDU"),
        (1, 3, "+---+", "UUUDU"),
    ],
)
def test_rise_and_fall(rise: int, fall: int, results: str, states: str) -> None:
    assert play(machine(rise=rise, fall=fall), results) == states


@pytest.mark.parametrize("init_fail", [False, True])
def test_unknown_until_the_first_result_which_counts_at_once(init_fail: bool) -> None:
    assert machine(init_fail=init_fail).is_up is None
    assert play(machine(init_fail=init_fail, rise=2), "+-++") == "UDDU"


def test_it_runs_at_once_and_every_interval() -> None:
    script = machine(interval=2 * SECOND)
    assert script.start(5) == [RunScript(script.config)]
    script.finished(6, 0)
    assert script.deadline() == 5 + 2 * SECOND
    assert script.due(5 + 2 * SECOND) == [RunScript(script.config)]


def test_a_script_does_not_run_twice_at_the_same_time() -> None:
    script = machine(timeout=10 * SECOND)
    script.start(0)
    actions = script.due(SECOND)
    assert [type(action) for action in actions] == [Log]
    assert script.running


def test_a_script_that_times_out_is_ended_and_is_a_failure() -> None:
    script = machine(interval=60 * SECOND, timeout=3 * SECOND)
    script.start(0)
    assert script.deadline() == 3 * SECOND
    assert script.due(3 * SECOND) == [EndScript("chk", kill=False)]
    assert script.due(3 * SECOND + KILL_DELAY) == [EndScript("chk", kill=True)]
    reported = script.finished(6 * SECOND, -9)
    assert script.is_up is False
    assert [action.text for action in reported if isinstance(action, Log)] == [
        "Script `chk` ended by signal 9",
        "VRRP_Script(chk) timed_out",
        "Script `chk`: timed out after 3 s, ended after 6 s",
    ]


def test_a_success_after_the_timeout_is_a_failure() -> None:
    script = machine(interval=60 * SECOND, timeout=SECOND)
    script.start(0)
    script.due(SECOND)
    script.finished(SECOND + 1, 0)
    assert script.is_up is False


def test_changes_are_logged_once() -> None:
    script = machine()
    script.start(0)
    assert len(script.finished(1, 0)) == 2
    script.due(SECOND)
    assert script.finished(SECOND + 1, 0) == []


def test_a_script_that_cannot_be_started_has_failed() -> None:
    script = machine()
    script.start(0)
    reported = script.not_started(1, "Permission denied")
    assert isinstance(reported[0], Log)
    assert "Permission denied" in reported[0].text
    assert script.is_up is False


@pytest.mark.parametrize("fall", [1, 3])
def test_a_result_that_is_kept_for_longer_than_fall_is_reported(fall: int) -> None:
    script = ScriptMachine(replace(machine().config, fall=fall))
    script.assume(True)
    for second in range(1, fall + 2):
        assert script.kept_result is None
        script.postponed(second * SECOND, f"cause {second}")
    assert script.kept_result == KeptResult(kind="vrrp_script", name="chk", cause=f"cause {fall + 1}", since=SECOND)
    reloaded = ScriptMachine(script.config)
    reloaded.adopt(script)
    assert reloaded.kept_result == script.kept_result
    script.finished(9 * SECOND, 0)
    script.postponed(10 * SECOND, "another peak")
    assert script.kept_result is None


def test_without_room_for_a_process_the_last_result_stays() -> None:
    script = machine()
    script.start(0)
    script.finished(1, 0)
    script.due(SECOND)
    reason = "cannot run /bin/check: Too many open files"
    said = script.postponed(SECOND, reason)
    assert said == [Log(Level.WARNING, f"Script `chk`: {reason}. Its last result counts until it can run again")]
    assert (script.is_up, script.running) == (True, False)
    assert RunScript(script.config) in script.due(2 * SECOND), "it is tried again"
    assert script.postponed(2 * SECOND, reason) == []
    script.due(3 * SECOND)
    script.finished(3 * SECOND, 1)
    assert script.is_up is False


def test_a_script_that_cannot_be_started_is_logged_once_until_it_starts() -> None:
    script = machine(fall=3)
    script.start(0)
    script.finished(1, 0)

    def errors(second: int, reason: str) -> list[str]:
        script.due(second * SECOND)
        said = script.not_started(second * SECOND, reason)
        return [action.text for action in said if isinstance(action, Log) and action.level is Level.ERROR]

    assert errors(1, "No such file") == ["Script `chk`: No such file"]
    assert errors(2, "No such file") == errors(3, "No such file") == []
    assert errors(4, "Permission denied") == ["Script `chk`: Permission denied"]
    reloaded = machine(fall=4)
    reloaded.adopt(script)
    script = reloaded
    assert errors(5, "Permission denied") == []
    script.due(6 * SECOND)
    script.finished(6 * SECOND + 1, 0)
    assert errors(7, "Permission denied") == ["Script `chk`: Permission denied"]


def test_a_skipped_run_is_logged_only_before_the_first_result() -> None:
    """Input: script-slower-than-its-interval.conf."""
    script = machine(timeout=5 * SECOND)
    said = script.start(0)
    for second in range(1, 60):
        if second % 3 == 0:
            said += script.finished(second * SECOND - 1, 0)
        said += script.due(second * SECOND)
    skips = [action.text for action in said if isinstance(action, Log) and "skipping" in action.text]
    assert skips == ["Track script chk is already running, expect idle - skipping run"]


def test_a_reload_keeps_the_result_and_the_next_start() -> None:
    old = machine(rise=2, fall=2)
    old.start(0)
    old.finished(1, 0)
    new = machine(rise=5, fall=5)
    new.adopt(old)
    assert new.is_up
    assert new.deadline() == old.deadline()
    new.due(SECOND)
    new.finished(SECOND + 1, 1)
    assert new.is_up


@pytest.mark.parametrize("first", [0, 1])
def test_a_reload_keeps_the_runs_that_count_for_rise_and_fall(first: int) -> None:
    old, new = machine(rise=3, fall=3), machine(rise=3, fall=3)
    for status in (first, 1 - first, 1 - first):
        old.finished(1, status)
    new.adopt(old)
    assert new.is_up is (first == 0)
    new.finished(2, 1 - first)
    assert new.is_up is (first == 1)


def test_another_interval_counts_from_the_last_run() -> None:
    old, new = machine(interval=3600 * SECOND), machine(interval=5 * SECOND)
    old.start(0)
    old.finished(1, 0)
    new.adopt(old)
    assert new.deadline() == 5 * SECOND
