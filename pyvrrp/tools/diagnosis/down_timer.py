"""Finds a master down interval that is very long, or too short for the gaps between the master's advertisements."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import pairwise
from math import ceil
from typing import TYPE_CHECKING, Final

from pyvrrp.core.vrrp.timing import master_down_interval
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.vrrp import DOWN_TIMER, VrrpInstance
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import edit, finding
from pyvrrp.units import MINUTE, SECOND, Micros, format_seconds

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import Transition

_USUAL_WAIT: Final[Micros] = 3 * SECOND
_LONGEST_TAKEOVER: Final[Micros] = 10 * SECOND
_MAX_ADVERTS: Final = 100
"""The highest value of `down_timer_adverts`."""
_MARGIN: Final = 1.25
"""The next gap may be longer than the earlier ones."""
_MAX_AGE: Final[Micros] = 30 * 24 * 60 * MINUTE


def slow_takeovers(case: Case) -> Iterator[ConfigProblem]:
    """Finds a `down_timer_adverts` that was probably chosen for a shorter `advert_int`."""
    reported = set()
    for instance in case.instances:
        count, interval = instance.down_timer_adverts, instance.advert_int
        if count <= DOWN_TIMER or (time := _takeover_time(instance, count)) <= _LONGEST_TAKEOVER:
            continue
        line = case.line(instance, word := "down_timer_adverts")
        if line is case.line(instance):
            line = case.line("global_defs", word := f"vrrp_{word}")
        if (place := case.span(line)) not in reported:
            reported.add(place)
            message = f"with {word} {count} and advert_int {format_seconds(interval)}, a takeover takes {_text(time)}"
            effect = f"if the master loses power, nobody has the VIPs of {instance.name} for this time"
            fix = f"if that is too long, write `{word} {max(DOWN_TIMER, _USUAL_WAIT // interval)}` on all directors"
            yield case.problem(line, message, effect, fix, Severity.NOTICE)


def short_gaps(case: Case) -> Iterator[ConfigProblem]:
    """Finds repeated takeovers of this director that a longer master down interval would have prevented."""
    if case.status is None:
        return
    instances, since = {instance.name: instance for instance in case.instances}, case.status.taken - _MAX_AGE
    groups: dict[str, list[Transition]] = {}
    for snapshot in case.snapshots:
        if snapshot.name in instances:
            groups.setdefault(snapshot.sync_group or snapshot.name, []).extend(snapshot.transitions)
    found: dict[Micros, tuple[list[Micros], list[VrrpInstance]]] = {}  # one notice for each advert_int
    for transitions in groups.values():
        all_gaps = list(_gaps(transition for transition in transitions if transition.at > since))
        for instance in (instances[name] for name in dict.fromkeys(transition.instance for transition in transitions)):
            if len(gaps := [gap for gap in all_gaps if _needed_adverts(instance, gap)]) > 1:
                longest, members = found.setdefault(instance.advert_int, (gaps, []))
                longest[:] = max(longest, gaps, key=max)
                members.append(instance)
    for gaps, members in found.values():
        yield _gap_notice(case, members, gaps)


def _gaps(transitions: Iterable[Transition]) -> Iterator[Micros]:
    """The length of each silence of a master that caused a takeover, and that ended with its next advertisement."""
    from pyvrrp.core.vrrp.snapshot import Cause  # `pyvrrp check` does not need this large module

    own = sorted((each for each in transitions if each.cause is not Cause.GROUP), key=lambda each: each.at)
    for takeover, end in pairwise(own):
        silence = re.match(r"the last one came ([\d.]+) s before, from (\S+)", takeover.detail)
        if silence is None or end.cause not in (Cause.PREEMPTED, Cause.LOST_TIE):
            continue
        # Another member of a sync group knows the master by another address.
        if end.detail.startswith(f"{silence[2]},") or end.instance != takeover.instance:
            yield round(float(silence[1]) * SECOND) + end.at - takeover.at


def _needed_adverts(instance: VrrpInstance, gap: Micros) -> int:
    """The `down_timer_adverts` that tolerates a gap. 0 if the present value does, or if the gap is too long."""
    count = min(_MAX_ADVERTS, ceil(max(_USUAL_WAIT, gap * _MARGIN) / instance.advert_int))
    present, needed = _takeover_time(instance, instance.down_timer_adverts), _takeover_time(instance, count)
    return count if present < gap < needed <= _LONGEST_TAKEOVER else 0


def _gap_notice(case: Case, instances: list[VrrpInstance], gaps: list[Micros]) -> ConfigProblem:
    first, names = instances[0], listing([instance.name for instance in instances], short=True)
    count = max(_needed_adverts(instance, max(gaps)) for instance in instances)
    message = f"this director took over {names} {len(gaps)} times during short gaps in the master's advertisements"
    message += f" ({', '.join(map(_text, gaps))})"
    effect = "each takeover can break connections. A paused virtual machine or packet loss causes such gaps"
    # With preemption, a master also returns after a crash or a fault.
    hint = "if the master's log shows no crash or fault at those times, " if first.preempt else ""
    hint += f"write `down_timer_adverts {count}` into the vrrp_instance on all directors, and reload the backup first"
    hint += f". A takeover after a power loss then takes {_text(_takeover_time(first, count))}"
    if first.strict_mode:
        hint += ". The line needs `strict_mode off`"
    place = case.place(first, "down_timer_adverts")
    return finding("short-gaps", message, effect, edit(place.file, place.line), Severity.NOTICE, hint)


def _takeover_time(instance: VrrpInstance, count: int) -> Micros:
    return master_down_interval(instance.version, instance.priority, instance.advert_int, count)


def _text(time: Micros) -> str:
    return f"{time / SECOND:.1f} s"
