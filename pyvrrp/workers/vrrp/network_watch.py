"""Finds the routes that a change of this machine's networks may have dropped, moved or made possible."""

from __future__ import annotations

import asyncio
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.kernel.routes.networks import NetworkChange, NetworkMonitor
from pyvrrp.model.routing import Route
from pyvrrp.net import Address, Interface

_THROTTLE: Final = Throttle(factor=20, minimum=0.1, maximum=5.0)
"""How long changes are collected before the next comparison."""


class Gateways:
    """Routes by their gateways."""

    def __init__(self, routes: Iterable[Route]) -> None:
        self._routes: defaultdict[tuple[int, int], set[Route]] = defaultdict(set)
        for route in routes:
            for hop in route.nexthops or (route,):
                if hop.via is not None:
                    self._routes[hop.via.version, int(hop.via)].add(route)
        self._sorted = sorted(self._routes)

    def within(self, prefixes: Iterable[Interface]) -> set[Route]:
        """The routes with a gateway in one of these networks."""
        found: set[Route] = set()
        for network in {prefix.network for prefix in prefixes} if self._sorted else ():
            start = bisect_left(self._sorted, (network.version, int(network.network_address)))
            end = bisect_right(self._sorted, (network.version, int(network.broadcast_address)))
            found.update(*(self._routes[gateway] for gateway in self._sorted[start:end]))
        return found


class NetworkWatch:
    def __init__(
        self, compare: Callable[[Collection[Route], Collection[Route]], None], is_busy: Callable[[], bool]
    ) -> None:
        """`compare` gets the affected routes, and those of them whose network has come. It waits while `is_busy`."""
        self._compare = compare
        self._is_busy = is_busy
        self._affected: set[Route] = set()
        self._reachable: set[Route] = set()
        self._lost_sources: set[Address] = set()
        """The kernel would refuse the routes with these. It keeps those of IPv6, without their source address."""
        self._timer: asyncio.TimerHandle | None = None
        self._pause = _THROTTLE.minimum
        self._monitor = NetworkMonitor()
        self.configure(())
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._monitor.fileno(), self._read)

    def configure(self, routes: Sequence[Route]) -> None:
        self._routes = routes
        self._gateways = Gateways(routes)
        self._monitor.look_for(hop.via for route in routes for hop in route.nexthops or (route,) if hop.via is not None)
        self._by_source: dict[Address, set[Route]] = {}
        self._by_device: dict[str | None, set[Route]] = {}
        for route in routes:
            if route.src is not None:
                self._by_source.setdefault(route.src, set()).add(route)
            for device in route.devices if route.version == 4 else ():
                self._by_device.setdefault(device, set()).add(route)
        self._lost_sources.intersection_update(self._by_source)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._loop.remove_reader(self._monitor.fileno())
        self._monitor.close()

    def _read(self) -> None:
        changes, lost = self._monitor.read()
        self._note(changes)
        if lost:
            self._reachable.update(self._routes)
            self._lost_sources.clear()
        if self._timer is None and (self._affected or self._reachable):
            self._timer = self._loop.call_later(self._pause, self._report)

    def _note(self, changes: Sequence[NetworkChange]) -> None:
        self._reachable |= self._gateways.within(change.prefix for change in changes if change.is_added)
        self._affected |= self._gateways.within(change.prefix for change in changes if not change.is_added)
        for device in {change.device for change in changes}:
            self._affected.update(self._by_device.get(device, ()))
        for change in changes:
            if change.is_local and (source := change.prefix.ip) in self._by_source:
                if change.is_added:
                    self._lost_sources.discard(source)
                    self._reachable |= self._by_source[source]
                else:
                    self._lost_sources.add(source)

    def _report(self) -> None:
        if self._is_busy():
            self._timer = self._loop.call_later(_THROTTLE.minimum, self._report)
            return
        timer, reachable = CpuTimer(), self._reachable
        affected = {route for route in self._affected | reachable if route.src not in self._lost_sources}
        self._timer, self._affected, self._reachable = None, set(), set()
        self._compare(affected, reachable)
        self._pause = _THROTTLE.pause(timer.seconds())
