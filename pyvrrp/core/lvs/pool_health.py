"""Determines whether this director can serve the clients of its virtual servers, for `track_virtual_servers`.

Only the checks of this worker count: not the state in which a checker begins, nor the results of an earlier worker.
Draining, the sorry server and `fail_open` have no influence.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from pyvrrp.core.lvs.messages import Action, ReportPools
from pyvrrp.core.lvs.real_server import RealServerState
from pyvrrp.core.lvs.tracked_checks import TrackedBfdCheck
from pyvrrp.core.lvs.virtual_server import VirtualServerState
from pyvrrp.data_classes import mutable
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.model.tracked_pools import Health, PoolResult, TrackedPools
from pyvrrp.sentences import listing


def health_of(virtual: VirtualServerState) -> Health:
    """The health of any virtual server by its checks, without regard to forwarding."""
    return _Weights(virtual).health


def _weigh(server: RealServerState) -> tuple[int, int]:
    """The least and the greatest weight that the server can have when all its checks have a result."""
    if any(checker.has_result and not checker.up for checker in server.checkers):
        return 0, 0
    if not all(tracked.up for tracked in server.tracked_checks):
        return 0, 0
    sessions = (tracked.session_up for tracked in server.tracked_checks if isinstance(tracked, TrackedBfdCheck))
    if all(checker.has_result for checker in server.checkers) and all(sessions):
        return server.weight, server.weight
    return 0, max(server.weight, server.config.weight)


class _Weights:
    """The sums of `_weigh` for one virtual server. They are kept up to date, because pools can be large."""

    __slots__ = ("_greatest", "_least", "_servers", "virtual")

    def __init__(self, virtual: VirtualServerState) -> None:
        self.virtual = virtual
        self._servers: dict[Endpoint, tuple[int, int]] = {}
        self._least = self._greatest = 0
        for endpoint in virtual.servers:
            self.update(endpoint)

    def update(self, endpoint: Endpoint) -> None:
        old_least, old_greatest = self._servers.get(endpoint, (0, 0))
        least, greatest = self._servers[endpoint] = _weigh(self.virtual.servers[endpoint])
        self._least += least - old_least
        self._greatest += greatest - old_greatest

    @property
    def health(self) -> Health:
        virtual = self.virtual
        has_quorum = virtual.quorum_up or virtual.has_drained  # draining all servers ends the quorum
        needed = max(1, virtual.quorum + (-virtual.hysteresis if has_quorum else virtual.hysteresis))
        if self._least >= needed:
            return Health.SERVING
        return Health.LOST if self._greatest < needed else Health.UNKNOWN


@mutable
class _Group:
    """The virtual servers of one `TrackedPools`."""

    instances: tuple[str, ...]
    keys: list[ServiceKey]
    counts: dict[Health, int]

    @property
    def health(self) -> Health:
        return next((health for health in (Health.SERVING, Health.UNKNOWN) if self.counts[health]), Health.LOST)


class PoolHealth:
    """The health of all tracked virtual servers. It follows from their state, so a reload makes a new one."""

    def __init__(
        self, tracked: Iterable[TrackedPools], virtuals: Iterable[VirtualServerState], sysctls: Mapping[ServiceKey, str]
    ) -> None:
        """`sysctls`: as in `ForwardingChanged`."""
        self._sysctls = sysctls
        self._weights: dict[ServiceKey, _Weights] = {}
        self._health: dict[ServiceKey, Health] = {}
        self._groups: list[_Group] = []
        self._groups_of: dict[ServiceKey, list[_Group]] = {}
        by_name: defaultdict[str, list[_Group]] = defaultdict(list)
        for pools in tracked:
            self._groups.append(_Group(pools.instances, [], dict.fromkeys(Health, 0)))
            for name in pools.virtual_servers:
                by_name[name].append(self._groups[-1])
        for virtual in virtuals:
            if groups := by_name.get(virtual.name):
                key = virtual.key
                self._weights[key], self._groups_of[key] = _Weights(virtual), groups
                self._health[key] = Health.LOST if key in sysctls else self._weights[key].health
                for group in groups:
                    group.keys.append(key)
                    group.counts[self._health[key]] += 1

    def report_all(self) -> ReportPools:
        return ReportPools(tuple(map(self._result, self._groups)))

    def server_changed(self, key: ServiceKey, endpoint: Endpoint) -> list[Action]:
        """Handle a new result or weight of a real server. Returns a report if the health of an instance changes."""
        if key not in self._weights or key in self._sysctls:
            return []
        self._weights[key].update(endpoint)
        old, new = self._health[key], self._weights[key].health
        self._health[key] = new
        results = []
        for group in self._groups_of[key]:
            before = group.health
            group.counts[old] -= 1
            group.counts[new] += 1
            if group.health is not before:
                results.append(self._result(group))
        return [ReportPools(tuple(results))] if results else []

    def _result(self, group: _Group) -> PoolResult:
        if group.health is not Health.LOST:
            return PoolResult(group.instances, group.health)
        lost: defaultdict[str, list[object]] = defaultdict(list)
        for key in group.keys:
            lost[f"{self._sysctls[key]} is 0" if key in self._sysctls else "no quorum"].append(key.endpoint or key)
        detail = "; ".join(f"{reason} for {listing(names, short=True)}" for reason, names in lost.items())
        return PoolResult(group.instances, Health.LOST, detail or "no real servers")
