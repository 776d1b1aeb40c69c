"""The decisions of `stop` and `preemption`, as functions of snapshots. They read no clock and change nothing."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

from pyvrrp.core.drain.machines import ANSWER_TIMEOUT
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot
from pyvrrp.core.vrrp.timing import handover_time
from pyvrrp.observe.others import OtherDirector, Takeover, master_timeout, own_addresses
from pyvrrp.units import SECOND, Micros, format_seconds

if TYPE_CHECKING:
    from pyvrrp.daemon.drain_timeout.groups import Group

States: TypeAlias = Mapping[str, InstanceSnapshot]
"""The instances of this director, by name."""

NOT_CONNECTED: Final = "no other director is connected (keep_connections)"
_PREPARATION: Final[Micros] = ANSWER_TIMEOUT + 2 * SECOND
"""How long a stop waits for a preparation without progress. A drain usually ends earlier, and names the cause."""
_SLACK: Final[Micros] = SECOND
"""How late the advertisement of a busy master may be."""


# The stop


def stop_obstacle(
    group: Group, states: States, takeovers: Mapping[str, Takeover], *, is_connected: bool, is_testing: bool
) -> str:
    """Say why a drain is not possible, as far as that is known without waiting; empty if it may be.

    A backup that takes over but cannot serve is no obstacle. It gets the VIPs anyway, and it can forward packets.
    """
    if not group.is_master(states):
        return "this director is not the master"
    if is_testing:
        return "a failover test is running"
    if not is_connected:
        return NOT_CONNECTED
    for instance in group.instances:
        if (takeover := takeovers.get(instance.name)) is not None and takeover.problem:
            return f"{takeover.director} would not take over: {takeover.problem}"
    return ""


def longest_preparation(group: Group) -> Micros:
    """How long a stop waits for a preparation that makes progress."""
    return max(_PREPARATION, group.timeout // 2)


def preparation_timeout(group: Group, elapsed: Micros, *, is_progressing: bool) -> str:
    """Say why the stop waits no longer for the preparation; empty if it does."""
    if elapsed >= (limit := longest_preparation(group)):
        advice = ". The preparation may take half of drain_timeout: increase it" if is_progressing else ""
        return f"it was not ready within {format_seconds(limit)} s{advice}"
    if elapsed >= _PREPARATION and not is_progressing:
        return f"it was not ready within {elapsed // SECOND} s, and makes no progress"
    return ""


def reason_to_stop(group: Group, states: States, *, began: Micros, now: Micros) -> str:
    """Say why the stop waits no longer for a running drain; empty if it does."""
    if _has_no_master(group, states, now):
        return "no other director is master"
    if now - began >= group.timeout + _SLACK:  # an earlier drain can have a longer duration
        return "drain_timeout is over"
    return ""


def _has_no_master(group: Group, states: States, now: Micros) -> bool:
    """An instance in FAULT receives no advertisements. Its drain ends when the other director is silent."""
    for instance in group.instances:
        state = states.get(instance.name)
        if state is None or state.state != "BACKUP":
            return False
        if state.master_priority == 0 or (state.cause is Cause.STOP_DRAIN and state.master_priority is None):
            limit = handover_time(instance.version, instance.advert_int)
        else:
            limit = max(instance.longest_takeover, master_timeout(state.master_advert_int))
        if now - max(state.since, state.last_advert or 0) < limit + _SLACK:
            return False
    return True


# The first preemption


def pending_groups(groups: Iterable[Group], states: States, pending: Collection[str]) -> list[Group]:
    """The groups that have not been master since the start. `pending`: such instances before these states."""
    return [group for group in groups if any(name in pending for name in group.names) and not group.is_master(states)]


def is_preempting(group: Group, states: States) -> bool:
    """Whether all its instances are going to preempt their master."""
    members = group.states(states)
    return bool(members) and all(map(_preempts, members))


def _preempts(state: InstanceSnapshot) -> bool:
    priority = state.master_priority
    return state.state == "BACKUP" and state.preempt and priority is not None and priority < state.effective_priority


def master_failures(states: Sequence[InstanceSnapshot], others: Iterable[OtherDirector]) -> dict[str, str]:
    """Say what fails on the master of each of these backups, and not here. Such a master is not drained."""
    found = {
        state.name: f"the priority of {seen.address} fell from {seen.highest} to {seen.last}"
        for state in states
        if (seen := state.seen_priority) is not None and 0 < seen.last < seen.highest
    }
    for other in others if states else ():
        theirs = other.counterparts({state.name: own_addresses(state) for state in states})
        for state in states:
            there = theirs.get(state.name)
            failures = there.failures(other.address) if there is not None and there.state == "MASTER" else None
            if failures is not None and failures.fail_only_there(state):
                found[state.name] = f"{other.address} was master, and {failures.text}"
    return found
