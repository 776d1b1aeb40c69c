"""The decisions of `stop` and `preemption`, as functions of snapshots. They read no clock and change nothing."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from pyvrrp.core.drain.machines import ANSWER_TIMEOUT
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot
from pyvrrp.core.vrrp.timing import handover_time
from pyvrrp.model.tracked import Tracker
from pyvrrp.model.tracked_pools import CANNOT_SERVE_PRIORITY, KEYWORD
from pyvrrp.model.vrrp import DOWN_TIMER
from pyvrrp.observe.others import (
    Failures,
    OtherDirector,
    OtherInstance,
    Outlook,
    Takeover,
    closed_port_failures,
    own_addresses,
)
from pyvrrp.time_units import SECOND, Micros, format_seconds

if TYPE_CHECKING:
    from pyvrrp.extensions.failover.drain_timeout.groups import Group
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.others import ClosedPort

States: TypeAlias = Mapping[str, InstanceSnapshot]
"""The instances of this director, by name."""

NOT_CONNECTED: Final = "no other director is connected (keep_connections)"
_PREPARATION: Final[Micros] = ANSWER_TIMEOUT + 2 * SECOND
"""How long a stop waits for a preparation without progress. A drain usually ends earlier, and names the cause."""
_SLACK: Final[Micros] = SECOND
"""How late the advertisement of a busy master may be."""
_REPORT_DELAY: Final[Micros] = 3 * SECOND // 2
"""How old the status of a connected director may be. The supervisor reads it once a second."""
_SERVICE_START: Final[Micros] = 5 * SECOND
"""How long a new master may take to start or restart its service."""
_MAX_RECOVERY: Final[Micros] = 12 * SECOND
"""This long after its latest takeover, a master gets no more time to recover."""


class MasterFailure(NamedTuple):
    """Why another director cannot serve an instance of which it is master."""

    text: str
    deadline: Micros
    """When its time to recover ends."""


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


def awaits_status(*, changed_at: Micros | None, began: Micros, now: Micros) -> bool:
    """Whether the stop waits for a backup that is not ready, because its status may be from before its restart.

    `changed_at`: when a director last connected or disconnected. `began`: when the stop began.
    """
    return changed_at is not None and now - max(began, changed_at) < _REPORT_DELAY


def own_failure(states: States, takeovers: Mapping[str, Takeover], missing: Iterable[ClosedPort]) -> str:
    """Say what fails on this master while its successor could serve; empty if nothing does.

    For example, the shutdown of this machine may have stopped the service already.
    `missing`: the ports that another director serves and this one does not.
    """
    successors = {}
    for name, takeover in takeovers.items():
        if takeover.outlook is Outlook.SERVED:
            successors[name] = takeover.director
    # `ClosedPort.master` is the director that serves the port, even if that one is a backup.
    open_on_successor = [port for port in missing if port.master == successors.get(port.instance)]
    closed_ports = closed_port_failures(open_on_successor)
    for name in successors:
        failures = states[name].failed_trackers or closed_ports.get(name)
        if failures:
            return f"{failures[0].title} {failures[0].failure} here"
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


def is_time_over(group: Group, elapsed: Micros) -> bool:
    """A drain ends by itself, but one that began before the stop can have a longer duration."""
    return elapsed >= group.timeout + _SLACK


def recovery_times(config: Config) -> dict[str, Micros]:
    """Return how long the trackers of each instance may fail on a new master, which usually has the same keywords.

    A notify script or a unit may start or restart a service, which other instances may track too. A tracked script may
    need the VIP. Without any of these, an instance gets no time.
    """
    from pyvrrp.site.master_actions import master_actions  # a stop without a drain must be quick

    actions = master_actions(config, lambda path: None)  # a stop must not wait for the disk
    may_start = any(action.may_start for action in actions.values())
    delays = {(Tracker.SCRIPT, script.name): script.interval * script.rise for script in config.vrrp_scripts}
    delays |= {(Tracker.PROCESS, process.name): process.fork_delay for process in config.track_processes}
    return {
        i.name: _SERVICE_START + max((delays.get((kind, tracked.name), 0) for kind, tracked in i.tracked), default=0)
        for i in config.vrrp_instances
        if i.track_script or may_start
    }


def update_failures(
    known: Mapping[str, MasterFailure],
    states: States,
    others: Iterable[OtherDirector],
    *,
    recovery: Mapping[str, Micros],
    now: Micros,
) -> dict[str, MasterFailure]:
    """Return the present failures by instance. Those that are `known` keep their deadline."""
    own = {name: own_addresses(state) for name, state in states.items() if state.state == "BACKUP"}
    failures = {}
    for other in others:
        takeover = max((theirs.since for theirs in other.instances if theirs.state == "MASTER"), default=0)
        for name, theirs in other.counterparts(own).items():
            if text := _cannot_serve(other.address, theirs, states[name]):
                deadline = known[name].deadline if name in known else now + recovery.get(name, 0)
                failures[name] = MasterFailure(text, min(deadline, takeover + _MAX_RECOVERY))
    return failures


def find_outage(
    groups: Iterable[Group], states: States, failures: Mapping[str, MasterFailure], *, now: Micros
) -> tuple[Group, str] | None:
    """Find a group whose new clients no other director serves, and say why. Then the daemon must stop at once."""
    backups = {name: state for name, state in states.items() if state.state == "BACKUP"}
    for group in groups:
        # An instance in FAULT receives no advertisements. Its drain ends when the other director is silent.
        if all(i.name in backups and _has_no_master(i, backups[i.name], now) for i in group.instances):
            return group, "no other director is master"
        for name in group.names:
            if name in failures and now >= failures[name].deadline:
                return group, failures[name].text
    return None


def _has_no_master(instance: VrrpInstance, state: InstanceSnapshot, now: Micros) -> bool:
    """Whether the master has been silent for so long that any other backup would have taken over."""
    silence = instance.down_timer_adverts * state.master_advert_int
    if _expects_quick_takeover(instance, state):
        silence = _SLACK
    limit = silence + handover_time(instance.version, state.master_advert_int)
    return now - max(state.since, state.last_advert or 0) >= limit


def _expects_quick_takeover(instance: VrrpInstance, state: InstanceSnapshot) -> bool:
    """Whether the other backups should have received priority 0, which ends their wait."""
    if state.master_priority == 0:  # this director has received it from the new master
        return True
    has_sent_priority_zero = state.cause is Cause.STOP_DRAIN and state.master_priority is None
    # A longer down timer is meant for a network that loses packets. If it has lost the priority 0,
    # the backups wait for their whole timer, and the drain must not end before that.
    tolerates_loss = instance.down_timer_adverts > DOWN_TIMER
    return has_sent_priority_zero and not tolerates_loss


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
