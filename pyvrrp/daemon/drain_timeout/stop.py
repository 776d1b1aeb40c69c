"""Drains the connections of a master before the daemon stops.

1. Both directors prepare a drain for each group, while this one is still master. Without any, the stop goes on.
2. All instances give up mastership for good, also those without a drain. The others see the priority 0 of a stop.
3. The stop goes on when each drain has ended, or has no master that forwards its packets.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

from pyvrrp.core.drain.machines import ANSWER_TIMEOUT
from pyvrrp.core.drain.messages import Role
from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot
from pyvrrp.core.vrrp.timing import handover_time
from pyvrrp.daemon.drain_timeout.groups import MAX_SEPARATE, Group, draining_groups, merged
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.others import candidates, master_timeout, own_addresses
from pyvrrp.units import SECOND, Micros, format_seconds, seconds

if TYPE_CHECKING:
    from pyvrrp.daemon.commands.table import Daemon

_POLL_SECONDS: Final = 0.2
_PREPARATION: Final[Micros] = ANSWER_TIMEOUT + 2 * SECOND
"""The limit for the first step. A drain usually ends earlier, and names the cause."""
_HANDOVER: Final[Micros] = 5 * SECOND
"""The limit for the second step. A reload may be in progress."""
_SLACK: Final[Micros] = SECOND
"""How late the advertisement of a busy master may be."""


class StopDrain:
    def __init__(self, daemon: Daemon) -> None:
        self._daemon, self._running = daemon, daemon.running
        self._link = daemon.services.link
        self._states: dict[str, InstanceSnapshot] = {}

    async def prepare(self) -> list[Group]:
        """Return the groups that drain already, or whose drains are ready for the handover."""
        groups = draining_groups(self._running.config)
        self._daemon.service_manager.extend_timeout(_PREPARATION + _HANDOVER)
        self._use_states(self._running.workers.instances())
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

    async def _prepare(self, groups: Sequence[Group]) -> dict[str, Group]:
        """Return the groups whose drains are ready for the handover, by name."""
        if len(groups) > MAX_SEPARATE and (link := self._link) is not None:
            known = self._refusals()
            groups = merged(groups, lambda g: self._obstacle(g, known) or link.successor(g.instances[0].name))
        end, ready = monotonic() + _PREPARATION, dict[str, Group]()
        async with asyncio.TaskGroup() as tasks:
            pending = {tasks.create_task(self._offer(group, ready)): group for group in groups}
            while pending:
                refusals = self._refusals()
                for task, group in pending.items():
                    obstacle = self._obstacle(group, refusals)
                    if obstacle or monotonic() >= end:
                        task.cancel()
                        self._skip(group, obstacle or f"it was not ready within {format_seconds(_PREPARATION)} s")
                await asyncio.wait(pending, timeout=_POLL_SECONDS)
                pending = {task: group for task, group in pending.items() if not (task.done() or task.cancelling())}
                self._use_states(self._running.workers.instances())
        return ready

    async def _offer(self, group: Group, ready: dict[str, Group]) -> None:
        from pyvrrp.daemon.commands.failover_drain import connected_drains  # a stop without a drain must be quick

        try:
            drains = await connected_drains(self._daemon, group.instances)
            await drains.hand_over(group.instances, group.timeout, force=True)  # the VIPs move in any case
        except BadRequestError as error:
            self._skip(group, str(error))
        else:
            ready[group.name] = group

    def _obstacle(self, group: Group, refusals: dict[str, str]) -> str:
        """Say why a drain is not possible, as far as that is known without waiting."""
        if not self._is_master(group):
            return "this director is not the master"
        if self._running.test is not None:
            return "a failover test is running"
        if self._link is None or not self._link.directors:
            return "no other director is connected (keep_connections)"
        return next((refusals[instance.name] for instance in group.instances if instance.name in refusals), "")

    def _refusals(self) -> dict[str, str]:
        """By instance: why no other director would take over."""
        own = {name: own_addresses(state) for name, state in self._states.items()}
        found = candidates(own, () if self._link is None else self._link.other_directors)
        return {
            name: f"{address} would not take over: {there.problem}"
            for name, (address, there) in found.items()
            if there is not None and there.problem
        }

    async def _wait(self, groups: Sequence[Group]) -> None:
        began = monotonic()
        self._daemon.service_manager.extend_timeout(max(group.timeout for group in groups))
        while groups:
            await asyncio.sleep(_POLL_SECONDS)
            now = monotonic()  # before the states, which may be old when they arrive
            self._use_states(await self._running.workers.read_instances())
            running, remaining = self._own_drains(), []
            for group in (group for group in groups if group.name in running):
                if self._has_no_master(group, now):
                    self._log(group, "the stop waits no longer: no other director is master", Level.WARNING)
                elif now - began >= group.timeout + _SLACK:  # an earlier drain can have a longer duration
                    self._log(group, "the stop waits no longer: drain_timeout is over", Level.WARNING)
                else:
                    remaining.append(group)
            groups = remaining

    def _has_no_master(self, group: Group, now: Micros) -> bool:
        """An instance in FAULT receives no advertisements. Its drain ends when the other director is silent."""
        for instance in group.instances:
            state = self._states.get(instance.name)
            if state is None or state.state != "BACKUP":
                return False
            if state.master_priority == 0 or (state.cause is Cause.STOP_DRAIN and state.master_priority is None):
                limit = handover_time(instance.version, instance.advert_int)
            else:
                limit = max(instance.longest_takeover, master_timeout(state.master_advert_int))
            if now - max(state.since, state.last_advert or 0) < limit + _SLACK:
                return False
        return True

    def _own_drains(self) -> set[str]:
        """The names of the groups whose connections are draining here."""
        drains = () if self._link is None else self._link.drain_snapshots
        return {drain.name for drain in drains if drain.role == Role.OLD and drain.result is None}

    def _draining_backups(self, groups: Iterable[Group]) -> dict[str, Group]:
        """The groups that drain already, after `pyvrrp failover --drain` or a preemption."""
        running = self._own_drains()
        return {group.name: group for group in groups if group.name in running and not self._is_master(group)}

    def _use_states(self, states: Iterable[InstanceSnapshot]) -> None:
        self._states = {state.name: state for state in states}

    def _is_master(self, group: Group) -> bool:
        return any(state.is_master for state in group.states(self._states))

    def _skip(self, group: Group, reason: str) -> None:
        level = Level.WARNING if self._is_master(group) else Level.INFO
        self._log(group, f"stopping without a drain: {reason}", level)

    def _log(self, group: Group, text: str, level: Level = Level.INFO) -> None:
        self._daemon.log(level, f"({group.title}) {text}")
        self._daemon.history.note(Kind.CONNECTIONS, group.name, text)
