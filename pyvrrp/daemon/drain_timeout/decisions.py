"""The decisions of `stop` and `preemption`, as functions of snapshots. They read no clock and change nothing."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

from pyvrrp.core.drain.machines import ANSWER_TIMEOUT
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot
from pyvrrp.core.vrrp.timing import handover_time
from pyvrrp.model.tracked_pools import CANNOT_SERVE_PRIORITY, KEYWORD
from pyvrrp.observe.others import Failures, OtherDirector, OtherInstance, Takeover, own_addresses
from pyvrrp.units import SECOND, Micros, format_seconds

if TYPE_CHECKING:
    from pyvrrp.daemon.drain_timeout.groups import Group
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance

States: TypeAlias = Mapping[str, InstanceSnapshot]
"""The instances of this director, by name."""

NOT_CONNECTED: Final = "no other director is connected (keep_connections)"
_PREPARATION: Final[Micros] = ANSWER_TIMEOUT + 2 * SECOND
"""How long a stop waits for a preparation without progress. A drain usually ends earlier, and names the cause."""
_SLACK: Final[Micros] = SECOND
"""How late the advertisement of a busy master may be."""
_RESTART_TIME: Final[Micros] = 15 * SECOND
"""A backup that has disconnected within this time may be restarting."""
_REPORT_DELAY: Final[Micros] = 3 * SECOND // 2
"""How old the status of a connected director may be. The supervisor reads it once a second."""
_SERVICE_START: Final[Micros] = 5 * SECOND
"""How long the trackers that failed on a backup may still fail after its takeover: a script may start the service."""


# The stop


def stop_obstacle(
    group: Group, states: States, takeovers: Mapping[str, Takeover], *, is_connected: bool, is_testing: bool
) -> str:
    """Say why a drain is not possible, as far as that is known without waiting; empty if it may be.

    A backup that takes over but cannot serve is no obstacle. It may start its service when it becomes master.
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


def awaits_backup(*, is_connected: bool, changed_at: Micros | None, began: Micros, now: Micros, limit: Micros) -> bool:
    """Whether the stop waits for a backup that is not ready, because it may have been restarted a moment ago.

    `changed_at`: when a director last connected or disconnected. `began`: when the stop began.
    """
    if changed_at is None or now - began >= limit:
        return False
    if is_connected:  # its status may be from before its restart
        return now - max(began, changed_at) < _REPORT_DELAY
    return began - changed_at < _RESTART_TIME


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


def is_time_over(group: Group, elapsed: Micros) -> bool:
    """A drain ends by itself, but one that began before the stop can have a longer duration."""
    return elapsed >= group.timeout + _SLACK


def may_recover_as_master(config: Config) -> set[str]:
    """Return the instances whose trackers may fail only on a backup. The directors usually have the same keywords.

    A notify script or a unit may start the service, and a tracked script may need the VIP.
    """
    from pyvrrp.observe.master_actions import master_actions  # a stop without a drain must be quick

    actions = master_actions(config, lambda path: None)  # a stop must not wait for the disk
    return {i.name for i in config.vrrp_instances if i.track_script or actions[i.name].may_start}


def find_outage(
    groups: Iterable[Group], states: States, others: Iterable[OtherDirector], *, impaired: Collection[str], now: Micros
) -> tuple[Group, str] | None:
    """Find a group whose new clients no other director serves, and say why. Then the daemon must stop at once.

    `impaired`: the instances for which something failed on the backup before the handover, and may recover.
    """
    backups = {name: state for name, state in states.items() if state.state == "BACKUP"}
    own = {name: own_addresses(state) for name, state in backups.items()}
    failures = {
        name: text
        for other in others
        for name, theirs in other.counterparts(own).items()
        if name not in impaired or now - backups[name].since >= _SERVICE_START
        if (text := _cannot_serve(other.address, theirs, backups[name]))
    }
    for group in groups:
        # An instance in FAULT receives no advertisements. Its drain ends when the other director is silent.
        if all(i.name in backups and _has_no_master(i, backups[i.name], now) for i in group.instances):
            return group, "no other director is master"
        for name in group.names:
            if name in failures:
                return group, failures[name]
    return None


def _has_no_master(instance: VrrpInstance, state: InstanceSnapshot, now: Micros) -> bool:
    """Whether the master has been silent for so long that any other backup would have taken over."""
    silence = instance.down_timer_adverts * state.master_advert_int
    if state.master_priority == 0 or (state.cause is Cause.STOP_DRAIN and state.master_priority is None):
        silence = _SLACK
    limit = silence + handover_time(instance.version, state.master_advert_int)
    return now - max(state.since, state.last_advert or 0) >= limit


def _cannot_serve(address: str, theirs: OtherInstance, ours: InstanceSnapshot) -> str:
    """Say why the director with this address is a master that cannot serve, although this one could."""
    trackers = theirs.failed_trackers or ()
    if theirs.priority > CANNOT_SERVE_PRIORITY:  # during the hold time, this director may lose its servers too
        trackers = tuple(tracker for tracker in trackers if tracker.kind != KEYWORD)
    failures = Failures(address, trackers)
    is_preferred = theirs.priority > (ours.resumed_priority or ours.effective_priority)
    if theirs.state != "MASTER" or is_preferred or not failures.fail_only_there(ours):
        return ""
    return f"{address} is master, but {failures.text}"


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
