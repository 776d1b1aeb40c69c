"""Gives up mastership of an instance or a sync group, until `resume`.

An instance stays MASTER while no other director is, so that a mistake, a crash or a dead peer never leaves the
addresses nowhere.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping
from enum import Enum
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot
from pyvrrp.core.vrrp.timing import handover_time
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import Failover
from pyvrrp.net import OWNER_PRIORITY
from pyvrrp.observe.control import BadRequestError
from pyvrrp.supervision.command_names import members_of
from pyvrrp.supervision.reload.overrides import held_instances, renamed_failovers, with_places
from pyvrrp.time_units import seconds

if TYPE_CHECKING:
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig


_POLL_SECONDS: Final = 0.05
"""Seconds between polls of the state."""
_SLACK_SECONDS: Final = 5.0
"""Extra seconds for a busy machine."""
_LATE_SECONDS: Final = 0.75
"""How long a director that is master again waits for a late successor.

The wait ends before `failover.last_resort` can begin another handover.
"""
_RESYNC_INTERVALS: Final = 8
"""How many advertisement intervals two masters need to accept each other's sequence numbers.

With `auth_hmac`, a director whose date was wrong must first raise its number.
"""


class Outcome(Enum):
    """How the command ended."""

    TAKEN_OVER = "taken over"
    """Another director is master."""
    RETURNED = "returned"
    """No other director took over, or it does not forward: this one is master again, and the command has no further
    effect."""
    NO_MASTER = "no master"
    """--force: no other director took over."""
    INACTIVE = "inactive"
    """The instance has a fault or has not started yet, and so it was not master."""


def saved(running: RunningConfig) -> dict[str, str]:
    """The instances for which the command is in effect, with their failover mode."""
    return held_instances(running.config, running.overrides.values.get("failover", {}))


async def save(running: RunningConfig, values: Mapping[str, str]) -> None:
    """Save the instances with their failover mode, and have the VRRP worker use them."""
    await running.override("failover", {**with_places(running.config, values)} or None)


async def end(running: RunningConfig, names: Collection[str]) -> None:
    """End the effect of the command for these instances."""
    await save(running, {name: how for name, how in saved(running).items() if name not in names})


async def resign_again(running: RunningConfig, names: Collection[str]) -> None:
    """Make these instances give up mastership, which they have taken although the command is in effect.

    The VRRP worker does that only when the setting changes. The saved setting stays, so a crash cannot lose it.
    """
    running.drain_flags.resigning.update(names)
    try:
        await running.reapply()
    finally:
        running.drain_flags.resigning.difference_update(names)
    await running.reapply()


async def run(running: RunningConfig, arguments: Mapping[str, JSON]) -> dict[str, JSON]:
    name, forced = str(arguments.get("name")), arguments.get("force") is True
    names = members_of(running.config, name)
    instances = [instance for instance in running.config.vrrp_instances if instance.name in names]
    before = await read_states(running, names)
    if running.test is not None:
        raise BadRequestError(f"the failover test of {running.test.name} is running: try again when it has ended")
    if not before:
        raise BadRequestError("the VRRP worker does not answer; nothing was changed")
    refuse_only_address(before)
    how, began = Failover.FORCED if forced else Failover.ON, monotonic()
    running.log(Level.INFO, f"pyvrrp failover: {name} gives up mastership until pyvrrp resume {name}")
    if not (forced or names.isdisjoint(saved(running))) and any(instance.is_master for instance in before):
        await resign_again(running, names)
    await save(running, saved(running) | dict.fromkeys(names, how.value))
    outcome, master = await wait_for_master(running, instances, forced=forced)
    if outcome is Outcome.RETURNED:
        master = await _wait_for_late_master(running, instances, before)
        if master:
            outcome = Outcome.TAKEN_OVER
    names = present_names(running, instances)
    if outcome is Outcome.RETURNED:
        running.log(Level.WARNING, f"pyvrrp failover: no other director took over {name}; it is not in effect")
        await end(running, names)
    refused = None
    if outcome in (Outcome.RETURNED, Outcome.NO_MASTER):  # another director may be master, but not for this one
        seen = await read_states(running, names)
        senders = (instance.refused_director for instance in seen if (instance.last_reject_at or 0) >= began)
        refused = next(filter(None, senders), None)
    result: dict[str, JSON] = {"outcome": outcome.value, "master": master, "refused": refused}
    if all(instance.state == "BACKUP" for instance in before):
        result["was_backup"] = True
    if outcome is Outcome.TAKEN_OVER and (remaining := await _remaining_masters(running, names)):
        result["remaining"] = [*remaining]
    return result


async def _remaining_masters(running: RunningConfig, moved: frozenset[str]) -> list[str]:
    """Returns the other instances and sync groups that are still master. Clients may need them with the moved ones."""
    others = frozenset(instance.name for instance in running.config.vrrp_instances) - moved
    states = await read_states(running, others) if others else []
    return sorted({instance.sync_group or instance.name for instance in states if instance.is_master})


def present_names(running: RunningConfig, instances: Iterable[VrrpInstance]) -> frozenset[str]:
    """The names that the instances have now: a reload may have changed them."""
    names: JSON = {instance.name: "" for instance in instances}
    return frozenset(renamed_failovers(names, Config(vrrp_instances=tuple(instances)), running.config))


def refuse_only_address(instances: Iterable[InstanceSnapshot]) -> None:
    """An address owner without another address could not advertise any more, and so not take the address back."""
    for instance in instances:
        own = {address.ip for address in instance.addresses}
        if instance.is_master and instance.priority == OWNER_PRIORITY and instance.master_address in own:
            raise BadRequestError(
                f"{instance.name} has priority 255 and advertises from its virtual address {instance.master_address},"
                f" which it would lose: add another address to {instance.interface}, or stop the daemon"
            )


async def wait_for_master(
    running: RunningConfig, instances: Collection[VrrpInstance], *, forced: bool
) -> tuple[Outcome, str | None]:
    """Wait until another director is master, or until none can be expected to become it."""
    limit = max(handover_time(instance.version, instance.advert_int) for instance in instances)
    # A backup that has missed the priority 0 waits for its whole down timer.
    limit += max(instance.longest_takeover for instance in instances)
    loop = asyncio.get_running_loop()
    end = loop.time() + seconds(limit) + (0 if forced else _SLACK_SECONDS)
    while True:
        seen = await read_states(running, present_names(running, instances))
        if any(instance.state not in ("MASTER", "BACKUP") for instance in seen):
            return Outcome.INACTIVE, None
        if any(instance.is_master for instance in seen):
            return Outcome.RETURNED, None
        if seen and all(follows_master(instance) for instance in seen):
            return Outcome.TAKEN_OVER, seen[0].master_address
        if loop.time() >= end:
            return Outcome.NO_MASTER if forced else Outcome.RETURNED, None
        await asyncio.sleep(_POLL_SECONDS)


async def _wait_for_late_master(
    running: RunningConfig, instances: Collection[VrrpInstance], before: Iterable[InstanceSnapshot]
) -> str | None:
    """Return the director to which this one yields after all; None if there is none.

    The advertisements of the new master may be on their way, or be refused as replays until it has
    raised its sequence number. Meanwhile, this director has the VIPs and the lowest priority.
    """
    loop = asyncio.get_running_loop()
    interval = seconds(max(instance.advert_int for instance in instances))
    usual_deadline = loop.time() + _LATE_SECONDS
    resync_deadline = usual_deadline + _RESYNC_INTERVALS * interval + _LATE_SECONDS
    replays_before = _count_replays(before)
    while True:
        seen = await read_states(running, present_names(running, instances))
        if seen and all(map(follows_master, seen)):
            return seen[0].master_address
        has_new_replays = _count_replays(seen) > replays_before
        deadline = resync_deadline if has_new_replays else usual_deadline
        if loop.time() >= deadline:
            return None
        await asyncio.sleep(_POLL_SECONDS)


def _count_replays(instances: Iterable[InstanceSnapshot]) -> int:
    """Return how many advertisements the instances have refused for their sequence numbers."""
    return sum(instance.stats.auth_ext_replay for instance in instances)


def follows_master(instance: InstanceSnapshot) -> bool:
    """Whether a BACKUP has received an advertisement of another director that is master."""
    heard = instance.last_advert is not None and instance.last_advert >= instance.since
    return instance.state == "BACKUP" and heard and bool(instance.master_priority)


async def read_states(running: RunningConfig, names: frozenset[str]) -> list[InstanceSnapshot]:
    """The present state of these instances. Empty while the VRRP worker does not answer."""
    return [instance for instance in await running.workers.read_instances() if instance.name in names]


async def resume(running: RunningConfig, arguments: Mapping[str, JSON]) -> JSON:
    """Whether `failover`, or a unit that did not work, was in effect."""
    name = str(arguments.get("name"))
    names = members_of(running.config, name)
    if running.test is not None and running.test.name == name:
        await running.test.end("pyvrrp resume was run")
        return True
    if names.isdisjoint(saved(running)):
        reasons = {instance.gives_way for instance in await read_states(running, names) if instance.state == "BACKUP"}
        if reasons <= {"", Cause.DHCP_CLIENT}:  # that ends by itself
            running.require_overrides()
            return False
        # Its unit did not work. The end of a failover ends this, too.
        await save(running, saved(running) | dict.fromkeys(names, Failover.ON.value))
    running.log(Level.INFO, f"pyvrrp resume: {name} takes part in elections again")
    await end(running, names)
    return True
