"""Prepares a drain for the first preemption after the start, as `pyvrrp resume --drain` does.

Until an instance has been master, it has `awaits_drain`. This module clears that flag when the drain is ready or not
possible. The VRRP worker has its own time limit, and does not wait for a master that is silent or lowers its priority.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from pyvrrp.core.drain.messages import Role
from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot
from pyvrrp.daemon.drain_timeout.groups import MAX_SEPARATE, Group, draining_groups, merged
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.others import own_addresses
from pyvrrp.units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.core.drain.machines import NewMaster
    from pyvrrp.daemon.commands.table import Daemon

_IDLE_SECONDS: Final = 1.0
_POLL_SECONDS: Final = 0.2
_LEAD_TIME: Final[Micros] = 5 * SECOND
"""The preparation begins this long before the end of preempt_delay."""


class _Attempt:
    """The drain of a group that is going to preempt."""

    def __init__(self, daemon: Daemon, group: Group) -> None:
        self._daemon, self.group = daemon, group
        self._due = monotonic() + _delay(group) - _LEAD_TIME
        self._task: asyncio.Task[None] | None = None
        self._drain: NewMaster | None = None
        self.is_decided = False
        """Whether the group may preempt."""
        self.problem = "no other director is connected (keep_connections)"
        """Why a preemption would have no drain now."""

    def begin_if_due(self) -> None:
        link = self._daemon.services.link
        if link is None or not link.is_configured:
            self.is_decided = True
        elif self._task is None and not self.is_decided and link.directors and monotonic() >= self._due:
            self.problem = "it was not ready in time"
            self._task = self._daemon.services.run_later(self._prepare())

    async def _prepare(self) -> None:
        from pyvrrp.daemon.commands.failover_drain import connected_drains  # a backup may never need it

        group = self.group
        try:
            drains = await connected_drains(self._daemon, group.instances)
            # `pyvrrp resume --drain` may have prepared one.
            if not any((d.name, d.role, d.result) == (group.name, Role.NEW, None) for d in drains.snapshots):
                self._drain = await drains.take_over(group.instances, group.timeout, force=True)
            self.problem = ""
        except BadRequestError as error:
            self.problem = str(error)
        self.is_decided = True

    def cancel(self, reason: str) -> None:
        self.is_decided, self.problem = True, reason
        if self._task is not None:
            self._task.cancel()
        link = self._daemon.services.link
        if link is not None and self._drain is not None and self._drain.moved_at is None:
            link.drains.abort(self._drain, reason)

    def log_preemption(self) -> None:
        """A drain that has begun logs itself."""
        drain = self._drain
        if problem := self.problem or (drain is not None and drain.moved_at is None and drain.reason):
            text = f"preempted without a drain: {problem}"
            self._daemon.log(Level.WARNING, f"({self.group.title}) {text}")
            self._daemon.history.note(Kind.CONNECTIONS, self.group.name, text)


class FirstPreemption:
    def __init__(self, daemon: Daemon) -> None:
        self._daemon, self._running = daemon, daemon.running
        self._pending = set(self._running.drain_flags.awaiting)
        """The instances that have not been master yet."""
        self._attempts: dict[str, _Attempt] = {}
        """By instance."""

    async def run(self) -> None:
        """Return when each instance has been master."""
        flags, workers = self._running.drain_flags, self._running.workers
        while self._pending and not flags.is_stopping:
            # While nothing is going to happen, the last snapshot is enough: `Services` refreshes it.
            states = await workers.read_instances() if self._attempts else workers.instances()
            if states and (awaiting := self._update(states)) != flags.awaiting:
                flags.awaiting = awaiting
                await self._running.reapply()
            await asyncio.sleep(_POLL_SECONDS if self._attempts else _IDLE_SECONDS)

    def _update(self, all_states: Sequence[InstanceSnapshot]) -> set[str]:
        """Return the instances that must wait."""
        by_name = {state.name: state for state in all_states}
        failures = self._master_failures([state for state in all_states if _preempts(state)])
        groups = draining_groups(self._running.config)
        pending, preempting = set[str](), list[Group]()
        for group in groups:
            names = self._pending.intersection(instance.name for instance in group.instances)
            states = group.states(by_name)
            if names and not any(state.is_master for state in states):
                pending |= names
                preempting += [group] if states and all(map(_preempts, states)) else []
        self._pending = pending
        masters = {state.name: state.cause for state in all_states if state.is_master}
        self._end_attempts({instance.name for group in preempting for instance in group.instances}, masters)

        def failure(group: Group) -> str:
            return next((failures[instance.name] for instance in group.instances if instance.name in failures), "")

        new = [group for group in preempting if not any(i.name in self._attempts for i in group.instances)]
        if len(groups) > MAX_SEPARATE:
            new = merged(new, lambda g: (failure(g), _delay(g), g.states(by_name)[0].master_address))
        for group in new:
            self._attempts |= dict.fromkeys((i.name for i in group.instances), _Attempt(self._daemon, group))
        for attempt in dict.fromkeys(self._attempts.values()):
            if reason := failure(attempt.group):
                attempt.cancel(reason)  # its clients are better off with a new connection
            attempt.begin_if_due()
        return pending - {name for name, attempt in self._attempts.items() if attempt.is_decided}

    def _end_attempts(self, preempting: set[str], masters: dict[str, Cause]) -> None:
        """End the attempts that no instance needs any more. `masters`: why each of them became master."""
        former = self._attempts
        self._attempts = {name: attempt for name, attempt in former.items() if name in preempting}
        for attempt in set(former.values()).difference(self._attempts.values()):
            names = {instance.name for instance in attempt.group.instances}
            if any(masters.get(name) is Cause.HIGHER for name in names):
                attempt.log_preemption()
            if names.isdisjoint(masters):
                attempt.cancel("the backup does not preempt")

    def _master_failures(self, states: Sequence[InstanceSnapshot]) -> dict[str, str]:
        """By instance: what fails on its master, and not here."""
        found = {
            state.name: f"the priority of {seen.address} fell from {seen.highest} to {seen.last}"
            for state in states
            if (seen := state.seen_priority) is not None and 0 < seen.last < seen.highest
        }
        link = self._daemon.services.link
        for other in link.other_directors if link is not None and states else ():
            theirs = other.counterparts({state.name: own_addresses(state) for state in states})
            for state in states:
                there = theirs.get(state.name)
                failures = there.failures(other.address) if there is not None and there.state == "MASTER" else None
                if failures is not None and failures.fail_only_there(state):
                    found[state.name] = f"{other.address} was master, and {failures.text}"
        return found


def _preempts(state: InstanceSnapshot) -> bool:
    priority = state.master_priority
    return state.state == "BACKUP" and state.preempt and priority is not None and priority < state.effective_priority


def _delay(group: Group) -> Micros:
    return max(instance.preempt_delay for instance in group.instances)
