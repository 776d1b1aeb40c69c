"""Hands the VIPs over again after a director in maintenance (`pyvrrp failover`) has taken them as a last resort.

A backup with nopreempt would leave them there. It cannot act on priority 1, which weights can cause too. So the master
decides, from the status that the other directors report through `keep_connections`.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.core.drain.messages import Role
from pyvrrp.core.notes import Kind, Level
from pyvrrp.extensions.failover import command as failover
from pyvrrp.extensions.failover.drain_timeout.decisions import States, longest_preparation
from pyvrrp.extensions.failover.drain_timeout.groups import MAX_SEPARATE, Group, all_groups, merged
from pyvrrp.extensions.failover.gateway_probe import GatewayProbe
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.vrrp import Failover
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.others import OtherDirector, OtherInstance, Outlook, candidates, own_addresses, predict_takeovers
from pyvrrp.time_units import MINUTE, SECOND, Instant, Micros, seconds

if TYPE_CHECKING:
    from pyvrrp.core.drain.machines import OldMaster
    from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess
    from pyvrrp.extensions.running_daemon import Daemon

_POLL_SECONDS: Final = 0.25
_DELAY: Final[Micros] = 4 * SECOND
"""How long a backup must have been ready. After its start, it needs this time to report closed ports."""
_SHORT_DELAY: Final[Micros] = SECOND
"""The same if a tracker fails on this director."""
_FLAP_TIME: Final[Micros] = 10 * SECOND
_MAX_FLAPS: Final = 3
_BACKOFF: Final[Micros] = 2 * MINUTE
"""The delay after `_MAX_FLAPS` handovers in a row that lasted less than `_FLAP_TIME`. A fault can move with the VIP."""
_CLOCK_ERROR: Final[Micros] = SECOND


class Backup(NamedTuple):
    address: str
    since: Instant
    """When it entered the state BACKUP."""

    def is_same(self, other: Backup | None) -> bool:
        return other is not None and self.address == other.address and abs(self.since - other.since) < _CLOCK_ERROR


def ready_backups(groups: Sequence[Group], states: States, others: Sequence[OtherDirector]) -> dict[str, Backup]:
    """By group that is MASTER here: the director that would take over all its instances, serve them, and keep them."""
    own = {state.name: own_addresses(state) for group in groups for state in group.states(states) if state.is_master}
    takeovers = predict_takeovers(own, others)
    ready = {
        name: Backup(address, theirs.since)
        for name, (address, theirs) in candidates(own, others).items()
        if theirs is not None and takeovers[name].outlook is Outlook.SERVED and _is_usual_backup(theirs)
    }
    return {group.name: ready[group.names[0]] for group in groups if all(name in ready for name in group.names)}


def _is_usual_backup(theirs: OtherInstance) -> bool:
    return theirs.state == "BACKUP" and not theirs.is_last_resort


class Schedule:
    """Decides when one group hands over."""

    def __init__(self) -> None:
        self._ready_since: Instant | None = None
        self._failed: Backup | None = None
        """The backup that did not take over. Each attempt is an outage, so it gets no other until it returns again."""
        self._handed_over_at: Instant | None = None
        self._flaps = 0

    def is_due(self, now: Instant, backup: Backup | None, *, master_since: Instant, is_failing: bool) -> bool:
        if backup is None or backup.is_same(self._failed):
            self._ready_since = None
            return False
        if self._handed_over_at is not None:
            self._flaps = self._flaps + 1 if master_since - self._handed_over_at < _FLAP_TIME else 0
            self._handed_over_at = None
        if self._ready_since is None:
            self._ready_since = now
        delay = _SHORT_DELAY if is_failing else _DELAY
        return now - self._ready_since >= (_BACKOFF if self._flaps >= _MAX_FLAPS else delay)

    def handed_over(self, now: Instant, backup: Backup, *, has_failed: bool) -> None:
        self._handed_over_at, self._ready_since, self._failed = now, None, backup if has_failed else None


class LastResort:
    def __init__(self, daemon: Daemon, link: ConnectionsProcess, is_paused: Callable[[], bool]) -> None:
        """`is_paused`: whether the program is being replaced."""
        self._daemon, self._running, self._link, self._is_paused = daemon, daemon.running, link, is_paused
        self._schedules = defaultdict[str, Schedule](Schedule)

    async def run(self) -> None:
        """Return when no instance is in maintenance."""
        while groups := self._groups():
            states, backups, now = self._states(), self._backups(groups), monotonic()
            due = [
                group
                for group in groups
                if self._schedules[group.name].is_due(
                    now,
                    backups.get(group.name),
                    master_since=max((state.since for state in group.states(states)), default=now),
                    is_failing=any(state.failed_trackers for state in group.states(states)),
                )
            ]
            if due:
                await self._hand_over(due, backups)
            await asyncio.sleep(_POLL_SECONDS)

    def _groups(self) -> list[Group]:
        return [group for group in all_groups(self._running.config) if group.instances[0].failover is Failover.ON]

    def _states(self) -> States:
        return {state.name: state for state in self._running.workers.instances()}

    def _backups(self, groups: Sequence[Group]) -> dict[str, Backup]:
        if self._running.test is not None or self._is_paused():
            return {}
        return ready_backups(groups, self._states(), self._link.other_directors)

    async def _hand_over(self, groups: Sequence[Group], backups: dict[str, Backup]) -> None:
        draining = [group for group in groups if group.timeout]
        if len(draining) > MAX_SEPARATE:
            draining = merged(draining, lambda group: backups[group.name].address)
        drains: list[OldMaster] = []
        try:
            await asyncio.gather(*(self._prepare(group, drains) for group in draining))
            backups = self._backups(self._groups())  # `resume` may have run meanwhile, or the backup may have failed
            if all(group.name in backups for group in groups):
                await self._resign(groups, backups)
        finally:
            for drain in drains:
                if drain.moved_at is None:
                    self._link.drains.abort(drain, "the VIPs have not moved")

    async def _prepare(self, group: Group, prepared: list[OldMaster]) -> None:
        from pyvrrp.extensions.failover.drain_command import connected_drains  # it would slow each plain failover down

        try:
            async with asyncio.timeout(seconds(longest_preparation(group))):
                drains = await connected_drains(self._daemon, group.instances)
                # A backup that is going to preempt may have requested a drain.
                while drains.is_progressing(group.instances):  # noqa: ASYNC110 - a drain has no event for this
                    await asyncio.sleep(_POLL_SECONDS)
                unmoved = (drain for drain in drains.snapshots if drain.result is None and drain.began is None)
                if not any((drain.name, drain.role) == (group.name, Role.OLD) for drain in unmoved):
                    prepared.append(await drains.hand_over(group.instances, group.timeout, force=True))
        except (BadRequestError, TimeoutError) as error:
            self._log(group, Level.WARNING, f"a drain is not possible: {str(error) or 'it was not ready in time'}")

    async def _resign(self, groups: Sequence[Group], backups: dict[str, Backup]) -> None:
        for group in groups:
            cause = "because pyvrrp failover is still in effect"
            self._log(group, Level.NOTICE, f"handing over to {backups[group.name].address} again, {cause}")
        instances, began = [instance for group in groups for instance in group.instances], monotonic()
        probes = [await GatewayProbe.prepare(self._daemon, group.name, group.instances) for group in groups]
        await failover.resign_again(self._running, [instance.name for instance in instances])
        await failover.wait_for_master(self._running, instances, forced=False)
        states = {state.name: state for state in await self._running.workers.read_instances()}
        for group in groups:
            backup, has_failed = backups[group.name], group.is_master(states)
            self._schedules[group.name].handed_over(began, backup, has_failed=has_failed)
            if has_failed:
                advice = "Check it with pyvrrp doctor, and then run pyvrrp failover here again"
                self._log(group, Level.WARNING, f"{backup.address} did not take over. {advice}")
        moved = (probe for group, probe in zip(groups, probes, strict=True) if not group.is_master(states))
        await asyncio.gather(*(probe.run() for probe in moved if probe is not None))

    def _log(self, group: Group, level: Level, text: str) -> None:
        self._daemon.log(level, f"({group.title}) {text}")
        self._daemon.history.note(Kind.TAKEOVER, group.name, text)
