"""Finds a master down interval that is very long, or too short for the gaps between the master's advertisements."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import pairwise
from math import ceil
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.vrrp import DOWN_TIMER, VrrpInstance
from pyvrrp.sentences import listing
from pyvrrp.site.down_timer import USUAL_WAIT, DownTimer, format_time, master_interval
from pyvrrp.time_units import MINUTE, Micros, format_seconds
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, with_command

if TYPE_CHECKING:
    from pyvrrp.config.language.source import Line
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Transition

_MAX_ADVERTS: Final = 100
"""The highest value of `down_timer_adverts`."""
_MARGIN: Final = 1.25
"""The next gap may be longer than the earlier ones."""
_MAX_AGE: Final[Micros] = 30 * 24 * 60 * MINUTE


# ---- The interval is too long.


def slow_takeovers(case: Case) -> Iterator[ConfigProblem]:
    """Finds a `down_timer_adverts` that was probably chosen for a shorter `advert_int`."""
    intervals = _master_intervals(case)
    notices = []
    for instance in case.instances:
        own = DownTimer.of(instance)
        present = own.following(intervals.get(instance.name))
        if _has_too_many_adverts(own) and present.wait <= own.wait:
            notices.append(_slow_notice(case, instance, present))
    yield from _once_per_line(notices)


def slower_masters(case: Case) -> Iterator[ConfigProblem]:
    """Finds a takeover that is slow because the master has a longer `advert_int` than this file."""
    intervals = _master_intervals(case)
    notices = []
    for instance in case.instances:
        own = DownTimer.of(instance)
        present = own.following(intervals.get(instance.name) or _heard_interval(case, instance))
        if _has_too_many_adverts(present) and present.wait > own.wait:
            notices.append(_slow_notice(case, instance, present))
    yield from map(with_command, _once_per_line(notices))


def _slow_notice(case: Case, instance: VrrpInstance, present: DownTimer) -> ConfigProblem:
    """Describe the slower of two timers: that of the file, and the `present` one, which follows the master."""
    own = DownTimer.of(instance)
    is_master_slower = present.wait > own.wait
    slower = present if is_master_slower else own
    keyword, line = _setting(case, instance)
    message = slower.describe(keyword, is_masters_interval=is_master_slower)
    if slower != present:
        message += f" once the master has this advert_int too (now {format_time(present.takeover_time)})"
    effect = f"if the master loses power, nobody has the VIPs of {instance.name} for this time"
    fix = f"if that is too long, write `{keyword} {slower.usual_adverts}` on all directors"
    if not own.is_slow:
        fix += f", or give the master `advert_int {format_seconds(own.advert_int)}`"
    return case.problem(line, message, effect, fix, Severity.NOTICE)


def _master_intervals(case: Case) -> dict[str, Micros | None]:
    return {snapshot.name: master_interval(snapshot) for snapshot in case.snapshots}


def _heard_interval(case: Case, instance: VrrpInstance) -> Micros | None:
    """The interval in the advertisements of the master. This needs no running daemon."""
    senders = case.host.heard.senders.get(instance.name, {}).values()
    return max((sender.interval for sender in senders if sender.refusal is None), default=None)


def _has_too_many_adverts(timer: DownTimer) -> bool:
    """With the number of the standard, only a long `advert_int` is slow, and that is no oversight."""
    return timer.is_slow and timer.down_timer_adverts > DOWN_TIMER


def _setting(case: Case, instance: VrrpInstance) -> tuple[str, Line]:
    """The keyword and the line from which an instance has its `down_timer_adverts`."""
    line = case.line(instance, "down_timer_adverts")
    if line is not case.line(instance):  # a missing keyword gives the first line of the block
        return "down_timer_adverts", line
    return "vrrp_down_timer_adverts", case.line("global_defs", "vrrp_down_timer_adverts")


def _once_per_line(notices: Iterable[ConfigProblem]) -> Iterator[ConfigProblem]:
    """Many instances can share the line in `global_defs`."""
    reported = set()
    for notice in notices:
        if notice.span not in reported:
            reported.add(notice.span)
            yield notice


# ---- The interval is too short.


class _NeedlessTakeovers(NamedTuple):
    """An instance, and the gaps that a higher `down_timer_adverts` would have tolerated."""

    instance: VrrpInstance
    timer: DownTimer
    gaps: list[Micros]


def short_gaps(case: Case) -> Iterator[ConfigProblem]:
    """Finds repeated takeovers of this director that a longer master down interval would have prevented."""
    if case.status is None:
        return
    # The advice depends on the interval, so each interval gets one notice.
    by_interval: dict[Micros, list[_NeedlessTakeovers]] = {}
    for found in _needless_takeovers(case, since=case.status.taken - _MAX_AGE):
        by_interval.setdefault(found.timer.advert_int, []).append(found)
    for affected in by_interval.values():
        yield _gap_notice(case, affected)


def _needless_takeovers(case: Case, since: Micros) -> Iterator[_NeedlessTakeovers]:
    instances = {instance.name: instance for instance in case.instances}
    # In a sync group, one member can notice the start of a gap, and another one its end.
    groups: dict[str, list[InstanceSnapshot]] = {}
    for snapshot in case.snapshots:
        if snapshot.name in instances:
            groups.setdefault(snapshot.sync_group or snapshot.name, []).append(snapshot)
    for members in groups.values():
        all_gaps = list(_gaps(members, since))
        for member in members:
            instance = instances[member.name]
            timer = DownTimer.of(instance).following(master_interval(member))
            gaps = [gap for gap in all_gaps if _needed_adverts(timer, gap)]
            if len(gaps) > 1:  # a single gap is no pattern
                yield _NeedlessTakeovers(instance, timer, gaps)


def _gaps(members: Iterable[InstanceSnapshot], since: Micros) -> Iterator[Micros]:
    """The length of each silence of a master that caused a takeover, and that ended with its next advertisement."""
    from pyvrrp.core.vrrp.snapshot import Cause  # `pyvrrp check` does not need this large module

    transitions: list[Transition] = []
    for member in members:
        recent = [each for each in member.transitions if each.at > since]
        transitions += [each for each in recent if each.cause is not Cause.GROUP]
    transitions.sort(key=lambda each: each.at)
    for takeover, end in pairwise(transitions):
        if takeover.silence is None or end.cause not in (Cause.PREEMPTED, Cause.LOST_TIE):
            continue
        # Another member of a sync group knows the master by another address.
        if end.peer == takeover.peer or end.instance != takeover.instance:
            yield takeover.silence + end.at - takeover.at


def _needed_adverts(timer: DownTimer, gap: Micros) -> int:
    """The `down_timer_adverts` that tolerates a gap. 0 if the present value does, or if the gap is too long."""
    wait = max(USUAL_WAIT, gap * _MARGIN)
    count = min(_MAX_ADVERTS, ceil(wait / timer.advert_int))
    longer = replace(timer, down_timer_adverts=count)
    helps = timer.takeover_time < gap < longer.takeover_time
    return count if helps and not longer.is_slow else 0


def _gap_notice(case: Case, affected: list[_NeedlessTakeovers]) -> ConfigProblem:
    first = affected[0]
    worst = max(affected, key=lambda each: max(each.gaps))
    count = max(_needed_adverts(each.timer, max(worst.gaps)) for each in affected)
    advised = replace(first.timer, down_timer_adverts=count)

    names = listing([each.instance.name for each in affected], short=True)
    lengths = ", ".join(map(format_time, worst.gaps))
    message = (
        f"this director took over {names} {len(worst.gaps)} times"
        f" during short gaps in the master's advertisements ({lengths})"
    )
    effect = "each takeover can break connections. A paused virtual machine or packet loss causes such gaps"
    hint = (
        f"write `down_timer_adverts {count}` into the vrrp_instance on all directors,"
        " and reload the backup first."
        f" A takeover after a power loss then takes {format_time(advised.takeover_time)}"
    )
    if first.instance.preempt:  # then a master also returns after a crash or a fault
        hint = f"if the master's log shows no crash or fault at those times, {hint}"
    if first.instance.strict_mode:
        hint += ". The line needs `strict_mode off`"
    place = case.place(first.instance, "down_timer_adverts")
    return finding("short-gaps", message, effect, edit(place.file, place.line), Severity.NOTICE, hint)
