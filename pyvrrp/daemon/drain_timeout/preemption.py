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
from pyvrrp.daemon.drain_timeout.groups import Group, draining_groups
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
        self._daemon, self._group = daemon, group
        self._due = monotonic() + max(instance.preempt_delay for instance in group.instances) - _LEAD_TIME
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

        group = self._group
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
            self._daemon.log(Level.WARNING, f"({self._group.name}) {text}")
            self._daemon.history.note(Kind.CONNECTIONS, self._group.name, text)


class FirstPreemption:
    def __init__(self, daemon: Daemon) -> None:
        self._daemon, self._running = daemon, daemon.running
        self._pending = set(self._running.drain_flags.awaiting)
        """The instances that have not been master yet."""
        self._attempts: dict[str, _Attempt] = {}
        """By the name of the group."""

    async def run(self) -> None:
        """Return when each instance has been master."""
        flags, workers = self._running.drain_flags, self._running.workers
        while self._pending and not flags.is_stopping:
            # While nothing is going to happen, the last snapshot is enough: `Services` refreshes it.
            states = await workers.read_instances() if self._attempts else workers.instances()
            if states and (awaiting := self._update(states)) != flags.awaiting:
                flags.awaiting = awaiting
                await self._running.change(lambda config: config)
            await asyncio.sleep(_POLL_SECONDS if self._attempts else _IDLE_SECONDS)

    def _update(self, all_states: Sequence[InstanceSnapshot]) -> set[str]:
        """Return the instances that must wait."""
        by_name = {state.name: state for state in all_states}
        failures = self._master_failures([state for state in all_states if _preempts(state)])
        former, self._attempts = self._attempts, {}
        pending, awaiting = set[str](), set[str]()
        for group in draining_groups(self._running.config):
            names = self._pending.intersection(instance.name for instance in group.instances)
            states = group.states(by_name)
            if not names or any(state.is_master for state in states):
                attempt = former.pop(group.name, None)
                if attempt is not None and any(state.cause is Cause.HIGHER for state in states):
                    attempt.log_preemption()
                continue
            pending |= names
            if states and all(map(_preempts, states)):
                attempt = former.pop(group.name) if group.name in former else _Attempt(self._daemon, group)
                self._attempts[group.name] = attempt
                if failure := next((failures[state.name] for state in states if state.name in failures), ""):
                    attempt.cancel(failure)  # its clients are better off with a new connection
                attempt.begin_if_due()
                if attempt.is_decided:
                    continue
            awaiting |= names
        for attempt in former.values():
            attempt.cancel("the backup does not preempt")
        self._pending = pending
        return awaiting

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
