"""Removes the VIPs, routes and rules of a crashed VRRP worker before another director takes over."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, Final, Protocol

from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.runtime.takeover_time import has_decided, takeover_time
from pyvrrp.time_units import Micros, seconds

if TYPE_CHECKING:
    import asyncio

    from pyvrrp.core.vrrp.resources import Resource

_RETRY_SECONDS: Final = 1.0
"""Seconds until the next attempt, if the kernel has refused a removal."""
_REASON: Final = "no VRRP worker advertises it, and another director may take over"


class Cleanup(Protocol):
    """The part of `KernelCleanup` that is used here."""

    def remove_resources(self, resources: Iterable[Resource], reason: str) -> bool: ...


class OrphanedAddresses:
    """Addresses for which no worker advertises. Each is removed before another director can take over, unless
    `worker_ready` comes first."""

    def __init__(self, cleanup: Cleanup, removed: Callable[[Collection[str]], None] = lambda names: None) -> None:
        """`removed` gets the names of the instances that no longer have their addresses."""
        self._since: Micros | None = None
        """When the last worker that had advertised became silent (CLOCK_MONOTONIC)."""
        self._cleanup = cleanup
        self._removed = removed
        self._instances: list[VrrpInstance] = []
        """Instances whose addresses may still exist."""
        self._static: tuple[Resource, ...] = ()
        self._timer: asyncio.TimerHandle | None = None

    def prepare(self) -> None:
        """Import the modules that are needed after the death of a worker. Later their files may be missing."""
        import pyvrrp.core.vrrp.resources  # noqa: F401

    @property
    def takeover_times(self) -> dict[str, Micros]:
        """For each instance, the time at which another director can take over from the last worker."""
        return (
            {}
            if self._since is None
            else {instance.name: takeover_time(instance, self._since) for instance in self._instances}
        )

    def next_takeover(self, configs: Collection[Config], since: Micros, snapshot: bytes | None) -> Micros | None:
        """When another director can take over from a worker that is silent since this time. `snapshot`: its last one.
        If it is new and has not advertised yet, the time of the worker before counts."""
        if self._since is not None and not has_decided(snapshot):
            since = self._since
        instances = (instance for config in configs for instance in config.vrrp_instances)
        return min((takeover_time(instance, since) for instance in instances), default=None)

    def worker_died(
        self, loop: asyncio.AbstractEventLoop, since: Micros, configs: tuple[Config, ...], snapshot: bytes | None
    ) -> None:
        """Set the deadlines. `since`: when the worker stopped working. `configs`: the configurations that it used.
        `snapshot`: the last snapshot that it sent itself."""
        self._instances = [instance for config in configs for instance in config.vrrp_instances]
        self._static = tuple(resource for config in configs for resource in static_resources(config))
        if self._since is None or has_decided(snapshot):
            self._since = since
        self._arm(loop)

    def worker_ready(self) -> None:
        """Cancel the deadlines, because a new worker handles the addresses."""
        self._instances = []
        self._disarm()

    def _arm(self, loop: asyncio.AbstractEventLoop) -> None:
        self._disarm()
        if self._instances and self._since is not None:
            at = min(takeover_time(instance, self._since) for instance in self._instances)
            self._timer = loop.call_at(seconds(at), self._expire, loop, self._since)

    def _disarm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _expire(self, loop: asyncio.AbstractEventLoop, since: Micros) -> None:
        from pyvrrp.core.vrrp.resources import wanted_resources

        self._timer = loop.call_later(
            _RETRY_SECONDS, self._expire, loop, since
        )  # first: there may be no memory for the rest
        now = monotonic()
        due = [instance for instance in self._instances if takeover_time(instance, since) <= now]
        rest = [instance for instance in self._instances if takeover_time(instance, since) > now]
        kept = {*self._static, *(resource for instance in rest for resource in wanted_resources(instance))}
        gone = [resource for instance in due for resource in wanted_resources(instance) if resource not in kept]
        if self._cleanup.remove_resources(gone, _REASON):
            self._instances = rest
            self._arm(loop)
            self._removed([instance.name for instance in due])


def static_resources(config: Config) -> tuple[Resource, ...]:
    """The addresses, routes and rules that exist as long as the daemon runs."""
    return (*config.static_ipaddress, *config.static_routes, *config.static_rules)
