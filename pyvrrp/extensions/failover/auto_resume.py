"""Ends `pyvrrp failover` when the master fails a tracker, and this director would replace it after `pyvrrp resume`.

A director in maintenance has the lowest priority, so it replaces only a master that stops. This module leaves the
election alone: it runs `resume`, and the usual rules then move the VIPs. `--force` lasts until the command.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.extensions.failover import command as failover
from pyvrrp.extensions.failover.drain_timeout.groups import Group, all_groups
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.tracked import Tracker
from pyvrrp.model.tracked_pools import CANNOT_SERVE_PRIORITY, KEYWORD
from pyvrrp.model.vrrp import Failover, VrrpInstance
from pyvrrp.observe.others import Failures, find_other_failures, has_master
from pyvrrp.observe.pool_tracker import is_in_backoff, is_ready
from pyvrrp.observe.role_scripts import RoleScripts
from pyvrrp.time_units import SECOND, Instant, Micros

if TYPE_CHECKING:
    from pyvrrp.extensions.running_daemon import Daemon

_POLL_SECONDS: Final = 1.0
_DELAY: Final[Micros] = 4 * SECOND
"""How long the reason must last. A restart of the master's service must not end the maintenance."""


def find_reason(
    members: Sequence[InstanceSnapshot], failures: dict[str, Failures], roles: RoleScripts, now: Instant
) -> Failures | None:
    """Return what fails on the master, if this director would take over these instances and serve them better."""
    if not all(_could_win(member, failures.get(member.name), now) for member in members):
        return None
    for member in members:
        there = failures.get(member.name)
        if there is None or not there.fail_only_there(member) or roles.all_harmless(member, there.trackers):
            continue
        has_weight = any(tracker.weight or tracker.kind == Tracker.FILE for tracker in there.trackers)
        if _replaces_master_without_servers(member, there, now) or (has_weight and member.preempt):
            return there
    return None


def _could_win(member: InstanceSnapshot, there: Failures | None, now: Instant) -> bool:
    """Whether its usual priority is higher than that of the master, and nothing fails only here."""
    if member.state != "BACKUP" or not has_master(member, now):
        return False
    if member.track_virtual_servers is not None and not is_ready(member.track_virtual_servers):
        return False
    failing_there = set() if there is None else {tracker.title for tracker in there.trackers}
    is_as_healthy = all(tracker.title in failing_there for tracker in member.failed_trackers)
    return is_as_healthy and (member.resumed_priority or 0) > (member.master_priority or 0)


def _replaces_master_without_servers(member: InstanceSnapshot, there: Failures, now: Instant) -> bool:
    """Each director needs its hold time, because both may have lost the servers."""
    pools = member.track_virtual_servers
    if pools is None or is_in_backoff(pools, now) or now < (pools.since or 0) + pools.hold:
        return False
    is_lowered = (member.master_priority or 0) <= CANNOT_SERVE_PRIORITY
    return is_lowered and any(tracker.kind == KEYWORD for tracker in there.trackers)


def _can_lose_priority(instance: VrrpInstance) -> bool:
    return bool(instance.track_virtual_servers) or any(tracked.weight for _, tracked in instance.tracked)


class AutoResume:
    def __init__(self, daemon: Daemon, is_paused: Callable[[], bool]) -> None:
        """`is_paused`: whether the daemon stops, or its program is being replaced."""
        self._daemon, self._running, self._is_paused = daemon, daemon.running, is_paused
        self._since: dict[str, Instant] = {}
        """Since when each group has a reason."""

    async def run(self) -> None:
        """Return when no such instance is in maintenance."""
        while self._groups():
            await asyncio.sleep(_POLL_SECONDS)
            states = await self._running.workers.read_instances()
            for group, reason in self.review(states, monotonic()):
                await self._resume(group, reason)

    def review(self, states: Sequence[InstanceSnapshot], now: Instant) -> list[tuple[Group, Failures]]:
        """Return the groups whose maintenance must end now, each with its reason."""
        before, self._since = self._since, {}
        if self._running.test is not None or self._is_paused():
            return []
        link = self._daemon.services.link
        failures = find_other_failures(states, () if link is None else link.other_directors, now)
        closed = set() if link is None else {port.instance for port in link.missing_ports}
        by_name, roles, due = {state.name: state for state in states}, RoleScripts(states), []
        for group in self._groups():
            if closed.isdisjoint(group.names) and (reason := find_reason(group.states(by_name), failures, roles, now)):
                self._since[group.name] = before.get(group.name, now)
                if now - self._since[group.name] >= _DELAY:
                    due.append((group, reason))
        return due

    def _groups(self) -> list[Group]:
        saved = failover.saved(self._running)
        groups = (group for group in all_groups(self._running.config) if saved.get(group.names[0]) == Failover.ON.value)
        return [group for group in groups if any(map(_can_lose_priority, group.instances))]

    async def _resume(self, group: Group, reason: Failures) -> None:
        text = f"pyvrrp failover has ended, so that this director replaces the master {reason.address}: {reason.text}"
        self._daemon.log(Level.WARNING, f"({group.title}) {text}")
        self._daemon.history.note(Kind.TAKEOVER, group.name, text)
        await failover.end(self._running, group.names)
