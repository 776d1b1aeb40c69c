"""Finds weights of trackers that are too small to cause a failover."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from pyvrrp.errors import ConfigProblem
from pyvrrp.model.tracked import Tracker
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import OWNER_PRIORITY
from pyvrrp.observe.others import candidates, own_addresses
from pyvrrp.observe.pool_tracker import means_cannot_serve
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.failover import always_wins, priority_range, tracked_weights
from pyvrrp.tools.diagnosis.configuration.scripts import scripts_that_give_up
from pyvrrp.tools.diagnosis.findings.finding import edit, finding

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot


def small_weights(case: Case) -> Iterator[ConfigProblem]:
    """Compares the weights with the priority of the other director. After a failure, `pyvrrp show` reports them."""
    if case.status is None or (case.plan is not None and case.plan.get("changes")):
        return
    snapshots = {snapshot.name: snapshot for snapshot in case.snapshots if not snapshot.failed_trackers}
    own = {name: own_addresses(snapshot) for name, snapshot in snapshots.items()}
    connected, failing = candidates(own, case.status.other_directors or ()), case.status.other_failures
    giving_up = scripts_that_give_up(case)
    for instance in case.instances:
        names = [name for name, weight in tracked_weights(instance) if weight and name not in giving_up]
        if not (names and instance.preempt) or instance.name not in snapshots or instance.name in failing:
            continue
        address, theirs = connected.get(instance.name, ("", None))
        if theirs is None:
            yield from _compare(case, instance, names, *_last_master(snapshots[instance.name]), is_reported=False)
        elif not theirs.problem:
            yield from _compare(case, instance, names, address, theirs.priority, is_reported=True)


def _last_master(snapshot: InstanceSnapshot) -> tuple[str, int]:
    """Returns the address and the priority of the last other master. The priority is 0 if there was none."""
    seen = snapshot.seen_priority
    return ("", 0) if seen is None else (seen.address, seen.last)


def _compare(
    case: Case, instance: VrrpInstance, names: list[str], other: str, theirs: int, *, is_reported: bool
) -> Iterator[ConfigProblem]:
    if theirs in (0, 1, OWNER_PRIORITY) or means_cannot_serve(theirs):  # such a priority is not its usual one
        return
    low, high = priority_range(instance)
    their_low = theirs - (high - low)
    if always_wins((low, high), theirs):
        effect = f"a failure lowers the priority from {high} to {low}"
        effect += f", and {other} {'has' if is_reported else 'had'} {theirs}"
        is_guess = not is_reported or _has_other_trackers(instance)
    elif always_wins((their_low, theirs), high):
        effect = f"if {other} has the same weights, a failure there lowers its priority from {theirs} to {their_low}"
        effect += f", and this director has {high}"
        is_guess = True
    else:
        return
    message = f"the weight of {listing(names)} is too small for a failover of {instance.name}"
    hint = f"write `weight -{abs(high - theirs) + 1}` on both directors"
    hint += ", or delete the weight so that a failure causes FAULT"
    place = case.place(instance, *(kind.value for kind, track in instance.tracked if track.name in names))
    yield finding("tracker-weight", message, effect, edit(place.file, place.line), hint=hint, is_guess=is_guess)


def _has_other_trackers(instance: VrrpInstance) -> bool:
    """Whether another tracker may cause the failover if the service fails."""
    others = (Tracker.SCRIPT, Tracker.PROCESS, Tracker.UNIT)
    return any(kind is Tracker.FILE or (kind in others and not track.weight) for kind, track in instance.tracked)
