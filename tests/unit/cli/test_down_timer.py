"""The notices about `down_timer_adverts`."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.vrrp.snapshot import Cause, Transition, VrrpSnapshot
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.tools.diagnosis.down_timer import short_gaps
from pyvrrp.units import SECOND
from tests.topology.lab import instance
from tests.unit.cli.examined import case_of, examine
from tests.unit.observe.example_status import EXAMPLE_STATUS, MASTER, NOW

DAY = 86_400
LINE = "down_timer_adverts 15"


def test_check_names_the_time_and_a_better_value() -> None:
    [notice] = examine(instance(interval=1, more=LINE))
    assert (notice.severity, notice.span.line) == (Severity.NOTICE, 8)
    assert notice.message == "with down_timer_adverts 15 and advert_int 1, a takeover takes 15.6 s"
    assert "write `down_timer_adverts 3`" in notice.suggestion


def test_a_global_value_gets_one_notice() -> None:
    instances = (instance(f"V{n}", vrid=n, interval=1, vips=(f"192.0.2.{n}/24",)) for n in (1, 2))
    [notice] = examine(f"global_defs {{\n vrrp_{LINE}\n}}\n{''.join(instances)}")
    assert notice.span.line == 2
    assert "write `vrrp_down_timer_adverts 3`" in notice.suggestion


@pytest.mark.parametrize(("interval", "more"), [(0.2, LINE), (5, ""), (1, "down_timer_adverts 9")])
def test_check_accepts(interval: float, more: str) -> None:
    assert examine(instance(interval=interval, more=more)) == ()


def gap(seconds: float, days_ago: int, *, winner: str = "192.0.2.1") -> list[Transition]:
    """A takeover after 0.7 s, and its end."""
    at = NOW - days_ago * DAY * SECOND
    detail = "the last one came 0.7 s before, from 192.0.2.1 (priority 150)"
    up = Transition(instance="VI_1", at=at, old="BACKUP", new="MASTER", cause=Cause.MASTER_DOWN, priority=100)
    down = replace(up, at=at + round((seconds - 0.7) * SECOND), old="MASTER", new="BACKUP", cause=Cause.PREEMPTED)
    return [replace(up, detail=detail), replace(down, detail=f"{winner}, priority 150")]


def notices(transitions: list[Transition], more: str = "nopreempt", interval: float = 0.2) -> list[ConfigProblem]:
    vrrp = VrrpSnapshot(instances=(replace(MASTER, name="VI_1", transitions=tuple(transitions)),))
    case = replace(case_of(instance(interval=interval, more=more)), status=replace(EXAMPLE_STATUS, vrrp=vrrp))
    return list(short_gaps(case))


def test_doctor_names_the_gaps_the_line_and_the_order() -> None:
    [notice] = notices(gap(1.5, 2) + gap(2.1, 1))
    assert notice.severity is Severity.NOTICE
    assert notice.message.endswith("2 times during short gaps in the master's advertisements (1.5 s, 2.1 s)")
    assert notice.suggestion.startswith(f"write `{LINE}`")
    assert "reload the backup first. A takeover after a power loss then takes 3.1 s" in notice.suggestion


@pytest.mark.parametrize(("interval", "count"), [(0.2, 32), (1, 7)])
def test_the_value_covers_the_longest_gap_and_ends_both_notices(interval: float, count: int) -> None:
    history, line = gap(5, 2) + gap(4, 1), f"down_timer_adverts {count}"
    [notice] = notices(history, interval=interval)
    assert f"`{line}`" in notice.suggestion
    assert notices(history, line, interval) == []
    assert examine(instance(interval=interval, more=line)) == ()


@pytest.mark.parametrize(
    "earlier",
    [[], gap(40, 2), gap(1.5, 31), gap(1.5, 2, winner="192.0.2.11")],
    ids=["only one gap", "a reboot", "long ago", "a third director wins"],
)
def test_no_notice(earlier: list[Transition]) -> None:
    assert notices(earlier + gap(1.5, 1)) == []


@pytest.mark.parametrize(("more", "text"), [("", "shows no crash or fault"), ("strict_mode on", "`strict_mode off`")])
def test_the_conditions_of_the_advice(more: str, text: str) -> None:
    [notice] = notices(gap(1.5, 2) + gap(1.5, 1), more)
    assert text in notice.suggestion
