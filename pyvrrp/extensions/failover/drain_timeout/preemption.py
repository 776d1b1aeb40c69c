"""Prepares a drain for the first preemption after the start, as `pyvrrp resume --drain` does.

Until an instance has been master, it has `awaits_drain`. This module clears that flag when the drain is ready or not
possible. The VRRP worker has its own time limit, and does not wait for a master that is silent or lowers its priority.
That limit is longer while this module reports progress.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from pyvrrp.core.drain.messages import Role
from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot
from pyvrrp.extensions.failover.drain_timeout.decisions import (
    NOT_CONNECTED,
    is_preempting,
    master_failures,
    pending_groups,
)
from pyvrrp.extensions.failover.drain_timeout.groups import MAX_SEPARATE, Group, draining_groups, merged
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.control import BadRequestError
from pyvrrp.time_units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.core.drain.machines import NewMaster
    from pyvrrp.extensions.running_daemon import Daemon

_IDLE_SECONDS: Final = 1.0
_POLL_SECONDS: Final = 0.2
_LEAD_TIME: Final[Micros] = 5 * SECOND
"""The preparation begins this long before the end of preempt_delay."""
_SLOW: Final[Micros] = 2 * SECOND
"""Progress is reported from this long after the end of preempt_delay. Each report reloads the VRRP worker."""


class _Attempt:
    """The drain of a group that is going to preempt."""

    def __init__(self, daemon: Daemon, group: Group) -> None:
        self._daemon, self.group = daemon, group
        self._delay_end = monotonic() + group.preempt_delay
        self._task: asyncio.Task[None] | None = None
        self._drain: NewMaster | None = None
        self.is_decided = False
        """Whether the group may preempt."""
        self.problem = NOT_CONNECTED
        """Why a preemption would have no drain now."""

    def begin_if_due(self) -> None:
        link, is_due = self._daemon.services.link, monotonic() >= self._delay_end - _LEAD_TIME
        if link is None or not link.is_configured:
            self.is_decided = True
        elif self._task is None and not self.is_decided and link.directors and is_due:
            self.problem = "it was not ready in time"
            self._task = self._daemon.services.run_later(self._prepare())

    @property
    def needs_more_time(self) -> bool:
        """Whether the preparation is slow, but makes progress."""
        link = self._daemon.services.link
        if link is None or self._task is None or self.is_decided or monotonic() < self._delay_end + _SLOW:
            return False
        return link.drains.is_progressing(self.group.instances)

    async def _prepare(self) -> None:
        from pyvrrp.extensions.failover.drain_command import connected_drains  # a backup may never need it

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
            awaiting = self._update(states) if states else flags.awaiting
            slow = (attempt for attempt in set(self._attempts.values()) if attempt.needs_more_time)
            progressing = {name for attempt in slow for name in attempt.group.names}
            if (awaiting, progressing) != (flags.awaiting, flags.progressing):
                flags.awaiting, flags.progressing = awaiting, progressing
                await self._running.reapply()
            await asyncio.sleep(_POLL_SECONDS if self._attempts else _IDLE_SECONDS)

    def _update(self, all_states: Sequence[InstanceSnapshot]) -> set[str]:
        """Return the instances that must wait."""
        by_name = {state.name: state for state in all_states}
        groups, link = draining_groups(self._running.config), self._daemon.services.link
        pending = pending_groups(groups, by_name, self._pending)
        self._pending &= {name for group in pending for name in group.names}
        preempting = [group for group in pending if is_preempting(group, by_name)]
        backups = [state for group in preempting for state in group.states(by_name)]
        failures = master_failures(backups, () if link is None else link.other_directors)
        masters = {state.name: state.cause for state in all_states if state.is_master}
        self._end_attempts({name for group in preempting for name in group.names}, masters)

        def failure(group: Group) -> str:
            return next((failures[name] for name in group.names if name in failures), "")

        new = [group for group in preempting if not any(i.name in self._attempts for i in group.instances)]
        if len(groups) > MAX_SEPARATE:
            new = merged(new, lambda g: (failure(g), g.preempt_delay, g.states(by_name)[0].master_address))
        for group in new:
            self._attempts |= dict.fromkeys(group.names, _Attempt(self._daemon, group))
        for attempt in dict.fromkeys(self._attempts.values()):
            if reason := failure(attempt.group):
                attempt.cancel(reason)  # its clients are better off with a new connection
            attempt.begin_if_due()
        return self._pending - {name for name, attempt in self._attempts.items() if attempt.is_decided}

    def _end_attempts(self, preempting: set[str], masters: dict[str, Cause]) -> None:
        """End the attempts that no instance needs any more. `masters`: why each of them became master."""
        former = self._attempts
        self._attempts = {name: attempt for name, attempt in former.items() if name in preempting}
        for attempt in set(former.values()).difference(self._attempts.values()):
            names = set(attempt.group.names)
            if any(masters.get(name) is Cause.HIGHER for name in names):
                attempt.log_preemption()
            if names.isdisjoint(masters):
                attempt.cancel("the backup does not preempt")
