"""The notices about `down_timer_adverts`."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.vrrp.snapshot import Cause, Transition, VrrpSnapshot
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.time_units import SECOND
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.down_timer import short_gaps, slow_takeovers, slower_masters
from pyvrrp.tools.diagnosis.facts import Heard, Host, Sender
from tests.topology.helpers.lab import instance
from tests.unit.observe.helpers.example_status import BACKUP, EXAMPLE_STATUS, MASTER, NOW
from tests.unit.tools.diagnosis.helpers.examined import case_of, examine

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
    up = Transition(instance="VI_1", at=at, old="BACKUP", new="MASTER", cause=Cause.MASTER_DOWN, priority=100)
    down = replace(up, at=at + round((seconds - 0.7) * SECOND), old="MASTER", new="BACKUP", cause=Cause.PREEMPTED)
    return [replace(up, peer="192.0.2.1", silence=700_000), replace(down, peer=winner)]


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


def backup(text: str, master_interval: float, *transitions: Transition) -> Case:
    interval = round(master_interval * SECOND)
    snapshot = replace(BACKUP, name="VI_1", master_advert_int=interval, transitions=transitions)
    return replace(case_of(text), status=replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(instances=(snapshot,))))


@pytest.mark.parametrize(
    ("own", "masters", "ending"),
    [
        (0.2, 1, "the master's advert_int 1, a takeover takes 15.6 s"),
        (1, 2, "the master's advert_int 2, a takeover takes 31.2 s"),
        (1, 1, "advert_int 1, a takeover takes 15.6 s"),
        (1, 0.2, "advert_int 1, a takeover takes 15.6 s once the master has this advert_int too (now 3.1 s)"),
        (0.2, 0.5, None),
    ],
)
def test_doctor_uses_the_interval_of_the_master(own: float, masters: float, ending: str | None) -> None:
    case = backup(instance(interval=own, more=LINE), masters)
    found = [(each.severity, each.message) for each in (*slow_takeovers(case), *slower_masters(case))]
    assert found == ([(Severity.NOTICE, f"with {LINE} and {ending}")] if ending else [])


@pytest.mark.parametrize(("version", "refusal", "count"), [(3, None, 1), (3, "wrong TTL", 0), (2, None, 0)])
def test_doctor_hears_the_interval_without_a_daemon(version: int, refusal: str | None, count: int) -> None:
    sender = Sender(bytes(6), adverts=2, refusal=refusal, interval=3 * SECOND)
    host = Host(heard=Heard(senders={"VI_1": {ip_address("192.0.2.1"): sender}}))
    text = instance(version=version, interval=1, more="down_timer_adverts 5")
    assert len(examine(text, host, [slower_masters])) == count


def test_the_advice_for_gaps_counts_intervals_of_the_master() -> None:
    [notice] = short_gaps(backup(instance(interval=0.2), 1, *gap(5, 2), *gap(4, 1)))
    assert "`down_timer_adverts 7`" in notice.suggestion
