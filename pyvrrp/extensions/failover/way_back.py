"""Takes the VIPs back after a handover, whatever the priorities and `nopreempt` say."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot
from pyvrrp.core.vrrp.timing import LOWEST_PRIORITY, handover_time
from pyvrrp.extensions.failover import command as failover
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import Failover
from pyvrrp.net import OWNER_PRIORITY
from pyvrrp.observe.others import describe_failures, fault
from pyvrrp.supervision.reload.overrides import apply_failover, renamed_failovers
from pyvrrp.time_units import seconds

if TYPE_CHECKING:
    from pyvrrp.extensions.running_daemon import Daemon
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig

RETURN_SECONDS: Final = 30.0
"""How long this director tries to take the addresses back."""
_MAX_SETTLE_SECONDS: Final = 30.0
_POLL_SECONDS: Final = 0.05


class Result(NamedTuple):
    is_back: bool = False
    problem: str = ""
    """Why this director has given up; empty if it is as healthy as before."""


class WayBack:
    """It works only while `RunningConfig.test` uses `apply`."""

    def __init__(self, running: RunningConfig, instances: Sequence[VrrpInstance]) -> None:
        self._running, self._instances = running, instances
        self.priority = 0
        """The value for `VrrpInstance.takes_back`; 0 until the way back begins."""

    def apply(self, config: Config) -> Config:
        """Keep the instances backup until the way back begins. A reload may have renamed or regrouped them."""
        before: JSON = {instance.name: Failover.ON.value for instance in self._instances}
        held = apply_failover(
            config, {**renamed_failovers(before, Config(vrrp_instances=tuple(self._instances)), config)}
        )
        if not self.priority:
            return held
        instances = (
            instance if instance.failover is other.failover else replace(instance, takes_back=self.priority)
            for instance, other in zip(config.vrrp_instances, held.vrrp_instances, strict=True)
        )
        return replace(config, vrrp_instances=tuple(instances))

    async def preempt(self, before: Sequence[InstanceSnapshot], *, has_heard_master: bool) -> Result:
        """Preempt the other director. Returns as soon as this one has a problem that it had not `before`.

        It advertises 255 until the other one has yielded, if that one's priority is not lower. It also does so if none
        was heard: one may have taken over whose advertisements do not arrive here.
        """
        running, loop = self._running, asyncio.get_running_loop()
        self.priority = LOWEST_PRIORITY if has_heard_master else OWNER_PRIORITY
        await running.reapply()
        end, since = loop.time() + RETURN_SECONDS, None
        while (now := loop.time()) < end or since is not None:
            states = await failover.read_states(running, failover.present_names(running, self._instances))
            if problem := new_problem(before, states):
                return Result(problem=problem)
            if states and all(state.is_master for state in states):
                since = since or now
                if now - since >= self._settle_seconds():
                    return Result(is_back=True)
            else:
                since = None
                if not any(instance.takes_back for instance in running.config.vrrp_instances):
                    break  # a reload has removed them
            if self.priority != OWNER_PRIORITY and any(map(cannot_preempt, states)):
                self.priority = OWNER_PRIORITY
                await running.reapply()
            await asyncio.sleep(_POLL_SECONDS)
        return Result()

    def _settle_seconds(self) -> float:
        """How long the instances must be master before they get their usual priority again."""
        settle = max(handover_time(instance.version, instance.advert_int) for instance in self._instances)
        if self.priority != OWNER_PRIORITY:
            return seconds(settle)
        # An advertisement can be lost. And a script with a weight may depend on which director is master.
        settle = max(instance.longest_takeover for instance in self._instances)
        weighted = {track.name for instance in self._instances for _, track in instance.tracked if track.weight}
        scripts = (script for script in self._running.config.vrrp_scripts if script.name in weighted)
        change = max((script.interval * (max(script.rise, script.fall) + 1) for script in scripts), default=0)
        return min(seconds(settle + change), _MAX_SETTLE_SECONDS)


class _Undo:
    """The `RunningTest` that holds other commands back while a plain failover is undone."""

    def __init__(self, name: str, way_back: WayBack) -> None:
        self.name, self._way_back, self.has_ended = name, way_back, asyncio.Event()

    def apply(self, config: Config) -> Config:
        return self._way_back.apply(config)

    async def end(self, reason: str) -> None:
        await self.has_ended.wait()


class Failure(NamedTuple):
    """A new master that serves no client."""

    text: str
    """``does not forward IPv4``."""
    is_back: bool
    """Whether this director is master again."""


async def take_back(
    daemon: Daemon, name: str, instances: Sequence[VrrpInstance], before: Sequence[InstanceSnapshot], failure: str
) -> Failure:
    """End `pyvrrp failover` because of this failure of the new master, and take the VIPs back."""
    running = daemon.running
    text = f"pyvrrp failover has ended, and this director takes the VIPs back: the new master {failure}"
    daemon.log(Level.WARNING, f"({name}) {text}")
    daemon.history.note(Kind.TAKEOVER, name, text)
    while running.test is not None:
        await running.test.end(f"{name} must take its addresses back")
    way_back = WayBack(running, instances)
    running.test = undo = _Undo(name, way_back)
    try:
        await failover.end(running, failover.present_names(running, instances))
        result = await way_back.preempt(before, has_heard_master=True)
    finally:
        running.test = None
        undo.has_ended.set()
    await running.reapply()
    return Failure(failure, result.is_back)


def cannot_preempt(state: InstanceSnapshot) -> bool:
    return state.state == "BACKUP" and (state.master_priority or 0) >= state.effective_priority


def new_problem(before: Sequence[InstanceSnapshot], now: Sequence[InstanceSnapshot]) -> str:
    """Say why the instances are less healthy than before the handover; empty if they are not.

    A reload may have renamed them, so they are compared as a whole.
    """
    known = {(tracker.title, tracker.failure) for state in before for tracker in state.failed_trackers}
    failed = {
        tracker.title: tracker
        for state in now
        for tracker in state.failed_trackers
        if (tracker.title, tracker.failure) not in known
    }
    if failed:
        return describe_failures(list(failed.values()), "here")
    for state in now:
        if state.state == "FAULT":
            return f"this director has a fault ({fault(state, trackers=True)})"
        if state.gives_way not in ("", Cause.FAILOVER):
            return f"{state.gives_way} here"
    # While the test sets the priority, it does not show the weights.
    has_weights = all(not state.gives_way and state.effective_priority != OWNER_PRIORITY for state in now)
    if has_weights and len(now) == len(before) and _weights(now) < _weights(before):
        return "a tracker has lowered the priority of this director"
    return ""


def _weights(states: Sequence[InstanceSnapshot]) -> int:
    """Add up what the trackers add to the configured priorities."""
    return sum(weight for state in states for _, weight in state.priority_sum[1:])
