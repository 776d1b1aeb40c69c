"""Drains the connections of a master before the daemon stops.

1. Both directors prepare a drain for each group, while this one is still master. Without any, the stop goes on.
   Before that, it waits for directors that restart, and for an earlier drain that the handover would break.
2. All instances give up mastership for good, also those without a drain. The others see the priority 0 of a stop.
3. The stop goes on when each drain has ended, or as soon as no other director serves the new clients of any instance.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

from pyvrrp.core.drain.machines import NewMaster, connect_timeout
from pyvrrp.core.drain.messages import Role
from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.extensions.failover.drain_timeout.decisions import (
    MasterFailure,
    awaits_status,
    find_outage,
    is_time_over,
    longest_preparation,
    own_failure,
    preparation_timeout,
    recovery_times,
    stop_obstacle,
    update_failures,
)
from pyvrrp.extensions.failover.drain_timeout.groups import MAX_SEPARATE, Group, all_groups, draining_groups, merged
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.vrrp import Failover
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.others import Takeover, own_addresses, predict_takeovers
from pyvrrp.time_units import SECOND, Micros, format_seconds, seconds

if TYPE_CHECKING:
    from pyvrrp.extensions.running_daemon import Daemon

_POLL_SECONDS: Final = 0.2
_HANDOVER: Final[Micros] = 5 * SECOND
"""The limit for the second step. A reload may be in progress."""


class StopDrain:
    def __init__(self, daemon: Daemon) -> None:
        self._daemon, self._running = daemon, daemon.running
        self._link = daemon.services.link
        self._states: dict[str, InstanceSnapshot] = {}
        self._was_progressing: dict[str, bool] = {}
        """Whether the preparation of each group made progress at the last poll."""
        self._began = monotonic()
        instances = self._running.config.vrrp_instances
        self._connect_timeout = connect_timeout(instances)
        self._forced = {instance.name for instance in instances if instance.failover is Failover.FORCED}
        """The instances that would not become master after a restart either."""

    async def prepare(self) -> list[Group]:
        """Return the groups that drain already, or whose drains are ready for the handover."""
        groups = draining_groups(self._running.config)
        longest = max(map(longest_preparation, groups), default=0)
        self._daemon.service_manager.extend_timeout(self._connect_timeout)
        await self._wait_for_backup(groups)
        await self._wait_for_former_masters(groups)
        self._daemon.service_manager.extend_timeout(longest + _HANDOVER)
        earlier = self._draining_backups(groups)
        ready = await self._prepare([group for group in groups if group.name not in earlier])
        return list((self._draining_backups(groups) | ready).values())

    async def run(self, draining: Sequence[Group]) -> None:
        """Hand over, and return when the daemon can stop. The stop ends the remaining drains."""
        for group in draining:
            limit = f"up to {format_seconds(group.timeout)} s"
            self._log(group, f"draining for {limit} before the stop; a second SIGTERM stops at once")
        try:
            async with asyncio.timeout(seconds(_HANDOVER)):
                await self._running.reapply()
        except TimeoutError:
            for group in draining:
                self._skip(group, "the VRRP worker does not answer, or a reload is in progress")
        else:
            await self._wait(draining)

    async def _wait_for_backup(self, groups: Sequence[Group]) -> None:
        """In a rolling restart, the backup has just started, and connects a moment later."""
        while True:
            self._use_states(self._running.workers.instances())
            masters = [name for group in groups if group.is_master(self._states) for name in group.names]
            takeovers = self._takeovers()
            is_ready = self._is_connected and not any(takeovers[name].problem for name in takeovers.keys() & masters)
            if not masters or not self._awaits_backup(is_ready=is_ready):
                return
            await asyncio.sleep(_POLL_SECONDS)

    async def _wait_for_former_masters(self, groups: Sequence[Group]) -> None:
        """Stay master while this director forwards packets for an earlier drain.

        A third director could not continue that drain.
        """
        link = self._link
        if link is None:
            return
        began = monotonic()
        logged: set[str] = set()
        while earlier := self._drains_broken_by_handover(groups):
            failure = own_failure(self._states, self._takeovers(), link.missing_ports)
            for group, drain in earlier:
                if failure:  # new clients come first
                    link.drains.abort(drain, f"the stop waits no longer: {failure}")
                elif monotonic() - began >= group.timeout:
                    link.drains.abort(drain, "the stop waits no longer: drain_timeout is over")
                elif drain.id not in logged:
                    logged.add(drain.id)
                    self._log_wait(group, drain)
            self._daemon.service_manager.extend_timeout(self._connect_timeout)
            await asyncio.sleep(_POLL_SECONDS)
            # A director may have begun to restart meanwhile, and gets its whole time to connect.
            self._began = monotonic()
            await self._wait_for_backup(groups)

    def _drains_broken_by_handover(self, groups: Sequence[Group]) -> list[tuple[Group, NewMaster]]:
        """Return the drains of former masters for which the stop waits, each with its group."""
        link = self._link
        if link is None or not link.drain_snapshots:
            return []
        takeovers = self._takeovers()
        found: list[tuple[Group, NewMaster]] = []
        for group in groups:
            if not self._obstacle(group, takeovers):  # otherwise it stops at once, without a drain
                drains = link.drains.broken_by_handover(group.instances)
                found += [(group, drain) for drain in drains]
        return found

    def _log_wait(self, group: Group, drain: NewMaster) -> None:
        wait = f"up to {format_seconds(group.timeout)} s until the drain of {drain.peer} has ended"
        self._log(group, f"the stop waits for {wait}; a second SIGTERM stops at once")

    @property
    def _is_connected(self) -> bool:
        return bool(self._link and self._link.directors)

    def _awaits_backup(self, *, is_ready: bool = False) -> bool:
        """Whether the stop still waits for a backup. `is_ready`: a connected one would take over."""
        link = self._link
        now = monotonic()
        if link is None or now - self._began >= self._connect_timeout:
            return False
        if link.expects_director(self._began):
            return True  # a director that restarts can win the election against a ready one
        if is_ready or not self._is_connected:
            return False
        return awaits_status(changed_at=link.directors_changed_at, began=self._began, now=now)

    async def _prepare(self, groups: Sequence[Group]) -> dict[str, Group]:
        """Return the groups whose drains are ready for the handover, by name."""
        if len(groups) > MAX_SEPARATE and (link := self._link) is not None:
            known = self._takeovers()
            groups = merged(groups, lambda g: self._obstacle(g, known) or link.successor(g.instances[0].name))
        began, ready = monotonic(), dict[str, Group]()
        async with asyncio.TaskGroup() as tasks:
            pending = {tasks.create_task(self._offer(group, ready)): group for group in groups}
            while pending:
                takeovers = self._takeovers()
                for task, group in pending.items():
                    if reason := self._obstacle(group, takeovers) or self._timeout(group, monotonic() - began):
                        task.cancel()
                        self._skip(group, reason)
                await asyncio.wait(pending, timeout=_POLL_SECONDS)
                pending = {task: group for task, group in pending.items() if not (task.done() or task.cancelling())}
                self._use_states(self._running.workers.instances())
        return ready

    async def _offer(self, group: Group, ready: dict[str, Group]) -> None:
        from pyvrrp.extensions.failover.drain_command import connected_drains  # a stop without a drain must be quick

        try:
            drains = await connected_drains(self._daemon, group.instances)
            # If the successor has prepared a drain, its preemption would interrupt a new one.
            if not drains.is_prepared(group.instances, group.timeout):
                # The VIPs move in any case, so the drain keeps those connections that it can.
                await drains.hand_over(group.instances, group.timeout, force=True)
        except BadRequestError as error:
            self._skip(group, str(error))
        else:
            ready[group.name] = group

    def _obstacle(self, group: Group, takeovers: dict[str, Takeover]) -> str:
        is_connected, is_testing = self._is_connected or self._awaits_backup(), self._running.test is not None
        return stop_obstacle(group, self._states, takeovers, is_connected=is_connected, is_testing=is_testing)

    def _takeovers(self) -> dict[str, Takeover]:
        own = {name: own_addresses(state) for name, state in self._states.items() if state.is_master}
        return predict_takeovers(own, () if self._link is None else self._link.other_directors)

    def _timeout(self, group: Group, elapsed: Micros) -> str:
        """The last poll counts too: a drain that is ready reports no progress, and `_offer` returns a moment later."""
        before = self._was_progressing.get(group.name, False)
        now = self._link is not None and self._link.drains.is_progressing(group.instances)
        self._was_progressing[group.name] = now
        return preparation_timeout(group, elapsed, is_progressing=before or now)

    async def _wait(self, groups: Sequence[Group]) -> None:
        began, failures = monotonic(), dict[str, MasterFailure]()
        recovery = recovery_times(self._running.config)
        self._daemon.service_manager.extend_timeout(max(group.timeout for group in groups))
        while groups:
            await asyncio.sleep(_POLL_SECONDS)
            now = monotonic()  # before the states, which may be old when they arrive
            self._use_states(await self._running.workers.read_instances())
            running, remaining = self._own_drains(), []
            for group in (group for group in groups if group.name in running):
                if is_time_over(group, now - began):
                    self._log(group, "the stop waits no longer: drain_timeout is over", Level.WARNING)
                else:
                    remaining.append(group)
            groups = remaining
            watched = (g for g in all_groups(self._running.config) if g.name in running or self._may_return(g))
            others = () if self._link is None else self._link.other_directors
            failures = update_failures(failures, self._states, others, recovery=recovery, now=now)
            if groups and (outage := find_outage(watched, self._states, failures, now=now)):
                group, reason = outage
                self._log(group, f"the stop waits no longer: {reason}", Level.WARNING)
                return

    def _may_return(self, group: Group) -> bool:
        return self._forced.isdisjoint(group.names)

    def _own_drains(self) -> set[str]:
        """The names of the groups whose connections are draining here."""
        drains = () if self._link is None else self._link.drain_snapshots
        return {drain.name for drain in drains if drain.role == Role.OLD and drain.result is None}

    def _draining_backups(self, groups: Iterable[Group]) -> dict[str, Group]:
        """The groups that drain already, after `pyvrrp failover --drain` or a preemption."""
        running = self._own_drains()
        return {group.name: group for group in groups if group.name in running and not group.is_master(self._states)}

    def _use_states(self, states: Iterable[InstanceSnapshot]) -> None:
        self._states = {state.name: state for state in states}

    def _skip(self, group: Group, reason: str) -> None:
        level = Level.WARNING if group.is_master(self._states) else Level.INFO
        self._log(group, f"stopping without a drain: {reason}", level)

    def _log(self, group: Group, text: str, level: Level = Level.INFO) -> None:
        self._daemon.log(level, f"({group.title}) {text}")
        self._daemon.history.note(Kind.CONNECTIONS, group.name, text)
