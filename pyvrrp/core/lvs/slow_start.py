"""`slow_start`: a real server that begins to take connections rises to its weight in ten steps.

IPVS has only whole numbers, so it gets all weights of the pool in tenths. Everything else uses the configured weights.

A server is warm if it has taken connections for `slow_start`, or did at the start. Otherwise it is cold. A slow start
moves clients to the other servers, so it must not overload them:

- There are slow starts only while the warm servers alone have the quorum.
- If a server with its whole weight fails during a slow start, all slow starts end, and none begins for `slow_start`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import field, replace
from typing import Final, NamedTuple

from pyvrrp.core.lvs.real_server import RealServerState, display_name
from pyvrrp.core.lvs.snapshot import RealServerSnapshot
from pyvrrp.core.notes import Kind, Level, Log, Note
from pyvrrp.data_classes import mutable
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import SLOW_START_STEPS, ServiceKey
from pyvrrp.model.real_server import WEIGHT_MAX
from pyvrrp.time_units import Micros, format_seconds

_PERCENT_PER_STEP: Final = 100 // SLOW_START_STEPS
_TOO_FEW_WARM: Final = "the warm servers alone do not have the quorum"
_RECENT_FAILURE: Final = "a server has failed during a recent slow start"


class Changes(NamedTuple):
    servers: list[Endpoint]
    """Those whose weight in IPVS may have changed."""
    logs: list[Log]


@mutable(eq=False)
class SlowStart:
    """The state of one virtual server."""

    key: ServiceKey
    duration: Micros
    serving: dict[Endpoint, int] = field(default_factory=dict)
    """The servers that take connections, with their weights."""
    warm_at: dict[Endpoint, Micros] = field(default_factory=dict)
    """The cold ones among them, and when each will be warm."""
    steps: dict[Endpoint, int] = field(default_factory=dict)
    """The cold servers that are in a slow start, and how many tenths of its weight each has."""
    warm_weight: int = 0
    """The total weight of the warm servers. Kept up to date, because pools can be large."""
    paused_until: Micros | None = None
    """No slow start begins before this time."""

    def weight_in_ipvs(self, endpoint: Endpoint, weight: int) -> int:
        return min(WEIGHT_MAX, weight * self.steps.get(endpoint, SLOW_START_STEPS))

    def assume_warm(self, weights: Mapping[Endpoint, int]) -> None:
        """Begin with these servers, which take connections already."""
        self.serving = dict(weights)
        self.warm_weight = sum(weights.values())

    def adopt(self, servers: Mapping[Endpoint, RealServerSnapshot], paused_until: Micros | None) -> None:
        """Take over the state from an earlier worker process. `servers`: those that took connections there."""
        self.paused_until = paused_until
        for endpoint, server in servers.items():
            self.serving[endpoint] = server.weight
            if server.warm_at is None:
                self.warm_weight += server.weight
                continue
            self.warm_at[endpoint] = server.warm_at
            if server.slow_start_percent is not None:
                self.steps[endpoint] = server.slow_start_percent // _PERCENT_PER_STEP

    def describe(self, endpoint: Endpoint, snapshot: RealServerSnapshot) -> RealServerSnapshot:
        """Add the state of a cold server to its snapshot."""
        if endpoint not in self.warm_at:
            return snapshot
        percent = self.steps[endpoint] * _PERCENT_PER_STEP if endpoint in self.steps else None
        return replace(snapshot, warm_at=self.warm_at[endpoint], slow_start_percent=percent)

    def configure(self, duration: Micros, at: Micros) -> None:
        """Another duration can shorten what has begun, but does not extend it."""
        self.duration = duration
        self.warm_at = {endpoint: min(end, at + duration) for endpoint, end in self.warm_at.items()}
        if self.paused_until is not None:
            self.paused_until = min(self.paused_until, at + duration)

    def follow(
        self,
        changed: Iterable[Endpoint],
        servers: Mapping[Endpoint, RealServerState],
        at: Micros,
        *,
        quorum: int,
        in_use: bool,
    ) -> Changes:
        """Act on changes of some servers. `in_use` is false while the sorry server replaces the whole pool."""
        changes = Changes([], [])
        had_clients = bool(self.serving)
        begun: dict[Endpoint, int] = {}
        failed: Endpoint | None = None
        for endpoint in changed:
            server = servers.get(endpoint)
            if server is not None and server.takes_connections and in_use:
                if endpoint in self.serving:
                    self._set_weight(endpoint, server.weight)
                else:
                    begun[endpoint] = server.weight
            elif endpoint in self.serving:
                if server is not None and not server.alive and endpoint not in self.steps:
                    failed = endpoint
                self._forget(endpoint)

        has_enough_warm = self.warm_weight >= max(1, quorum)
        if self.steps and failed is not None:
            self.paused_until = at + self.duration
            self._end_all(f"{failed} has failed", changes)
        elif not has_enough_warm:
            self._end_all(_TOO_FEW_WARM, changes)

        for endpoint, weight in begun.items():
            self.serving[endpoint] = weight
            self.warm_at[endpoint] = at + self.duration
            if has_enough_warm and self.paused_until is None:
                self.steps[endpoint] = 1
                changes.logs.append(self._log(endpoint, f"slow start of {format_seconds(self.duration)} s begins"))
            elif had_clients:
                why = _RECENT_FAILURE if has_enough_warm else _TOO_FEW_WARM
                changes.logs.append(self._log(endpoint, "no slow start", why))
        return changes

    @property
    def needs_timer(self) -> bool:
        return bool(self.warm_at) or self.paused_until is not None

    def advance(self, at: Micros) -> Changes:
        """Raise the weights to what they should be at this time."""
        changes = Changes([], [])
        if self.paused_until is not None and self.paused_until <= at:
            self.paused_until = None
        for endpoint, end in list(self.warm_at.items()):
            if end <= at:
                del self.warm_at[endpoint]
                self.warm_weight += self.serving[endpoint]
                if endpoint in self.steps:
                    self._end(endpoint, "", changes)
            elif endpoint in self.steps:
                elapsed = self.duration - (end - at)
                step = 1 + (SLOW_START_STEPS - 1) * elapsed // self.duration
                if step > self.steps[endpoint]:
                    self.steps[endpoint] = step
                    changes.servers.append(endpoint)
        return changes

    def end(self) -> list[Log]:
        """A reload has removed the keyword."""
        changes = Changes([], [])
        self._end_all("the configuration no longer has slow_start", changes)
        return changes.logs

    def _set_weight(self, endpoint: Endpoint, weight: int) -> None:
        if endpoint not in self.warm_at:
            self.warm_weight += weight - self.serving[endpoint]
        self.serving[endpoint] = weight

    def _forget(self, endpoint: Endpoint) -> None:
        self._set_weight(endpoint, 0)
        del self.serving[endpoint]
        self.warm_at.pop(endpoint, None)
        self.steps.pop(endpoint, None)

    def _end_all(self, why: str, changes: Changes) -> None:
        for endpoint in list(self.steps):
            self._end(endpoint, why, changes)

    def _end(self, endpoint: Endpoint, why: str, changes: Changes) -> None:
        del self.steps[endpoint]
        changes.servers.append(endpoint)
        changes.logs.append(self._log(endpoint, "slow start ends early" if why else "slow start ends", why))

    def _log(self, endpoint: Endpoint, what: str, why: str = "") -> Log:
        pool = str(self.key.endpoint or self.key)
        names = (pool, str(self.key))
        note = Note(kind=Kind.SERVER, subject=str(endpoint), text=f"{what} in the pool of {pool}", why=why, names=names)
        text = f"Service {display_name(endpoint, self.key)} of VS {self.key}: {what}"
        return Log(Level.NOTICE, f"{text}, because {why}" if why else text, note)
