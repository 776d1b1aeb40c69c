"""Reads the state of the pools, and says how a pool fares without one of its real servers."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import field
from typing import TYPE_CHECKING

from pyvrrp.core.lvs.drain_orders import Drains, Pool, Protection
from pyvrrp.core.lvs.serving import DOUBTED, UNCHECKED, UNMARKED, UNPROVEN, health_name, parse_pool_report
from pyvrrp.data_classes import mutable
from pyvrrp.extensions.real_servers.drains import saved
from pyvrrp.extensions.real_servers.ftp_sessions import transfer_warnings
from pyvrrp.extensions.real_servers.lookup import find
from pyvrrp.model.checkers import FileCheck, MiscCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.schedulers import WITHOUT_FALLBACK
from pyvrrp.observe.control import HEALTH
from pyvrrp.supervision.reload.overrides import names_of

if TYPE_CHECKING:
    from pyvrrp.model.lvs import ServiceKey, VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig


@mutable
class Health:
    """What the checkers worker has reported, by `health_name`. Without a report, the health of each pool is unknown."""

    up: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    weightless: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    """The servers to which a check has given the weight 0."""
    unproven: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    """See `Pool.unproven`."""
    unchecked: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    """The servers that are down only because they have not passed their first checks yet."""
    doubted: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    """See `Pool.doubted`."""
    suspended: frozenset[str] = frozenset()
    """The pools whose checks `ha_suspend` has stopped, by their names in the log."""
    runs_checks: bool = True
    lacks_ipvs: bool = False
    """Whether this director cannot balance any pool."""

    def pools(self, virtuals: Iterable[VirtualServer]) -> list[Pool]:
        return [self.pool(virtual) for virtual in virtuals]

    def pool(self, virtual: VirtualServer) -> Pool:
        name = health_name(virtual)
        servers = {str(endpoint): real for endpoint, real in virtual.real_servers.places()}
        weighted = {server for server, real in servers.items() if real.weight or self._checks_set_weight(real)}
        up = self.up.get(name) if self.runs_checks else servers
        is_suspended = str(virtual.key) in self.suspended
        return Pool(
            name=str(virtual.key),
            aliases=names_of(virtual),
            servers=tuple(servers),
            weighted=frozenset(weighted).difference(self.weightless.get(name, ())),
            up=None if up is None else frozenset(up).intersection(servers),
            fail_open=virtual.fail_open,
            sorry_server=None if virtual.sorry_server is None else str(virtual.sorry_server.endpoint),
            unproven=frozenset(() if is_suspended else self.unproven.get(name, ())),
            is_suspended=is_suspended,
            doubted=frozenset(self.doubted.get(name, ())),
        )

    def _checks_set_weight(self, real: RealServer) -> bool:
        """Whether the server can have a weight although the configuration gives it none."""
        has_script = any(isinstance(checker, MiscCheck) and checker.dynamic for checker in real.checkers)
        has_file = any(isinstance(check, FileCheck) for check in real.tracked_checks)
        return self.runs_checks and (has_script or has_file)


async def read_health(running: RunningConfig) -> Health:
    """Ask the checkers worker. A reload or another command can run meanwhile, so read everything else afterwards."""
    if not running.workers.runs_checks:
        return Health(runs_checks=False)
    text = await running.workers.read_snapshot("checkers", HEALTH)
    if text is None:
        return Health()
    report = json.loads(text)
    health = Health(suspended=frozenset(report.get("suspended", ())), lacks_ipvs=bool(report.get("ipvs_problem")))
    marked = {
        UNPROVEN: health.unproven,
        UNCHECKED: health.unchecked,
        DOUBTED: health.doubted,
        UNMARKED: health.weightless,
    }
    # A firewall mark has the same name for IPv4 and IPv6.
    for name, results, remarks in map(parse_pool_report, report["virtual_servers"]):
        health.up[name].update(server for server, is_up in results.items() if is_up)
        for mark, server in remarks:
            marked[mark][name].add(server)
    return health


def why_last(
    running: RunningConfig,
    health: Health,
    server: str,
    virtual_name: str | None,
    judged: Collection[ServiceKey] | None,
    protection: Protection,
) -> str | None:
    """Say why a pool of this director needs the server. `judged` has the pools that count; None means all."""
    found = list(find(running.config, server, virtual_name))
    virtuals = {virtual.key: virtual for virtual, _ in found if judged is None or virtual.key in judged}
    pools = health.pools(virtuals.values())
    return Drains(saved(running), pools).why_last({str(real.endpoint) for _, real in found}, pools, protection)


def unserved_pools(health: Health, virtuals: Iterable[VirtualServer]) -> list[JSON]:
    """The names of those virtual servers in which no real server takes new connections."""
    return [str(virtual.key.endpoint or virtual.key) for virtual in virtuals if not serving_members(health, virtual)]


def serving_members(health: Health, virtual: VirtualServer) -> set[str]:
    """The real servers that take new connections."""
    members = health.pool(virtual).members()
    for endpoint, real in virtual.real_servers.places():
        if real.drained:
            members.drain(str(endpoint))
    return members.serving


def why_scheduler_refuses(servers: Iterable[tuple[VirtualServer, RealServer]]) -> str | None:
    """Say which pool would refuse clients after a drain of these servers, although it has another server."""
    for virtual, real in servers:
        if virtual.scheduler in WITHOUT_FALLBACK and len(virtual.real_servers) > 1 and real.weight and not real.drained:
            name = virtual.key.endpoint or virtual.key
            return f"{name} uses lb_algo {virtual.scheduler}, which refuses the clients of a drained server"
    return None


def scheduler_warnings(servers: Iterable[tuple[VirtualServer, Endpoint, int]]) -> list[JSON]:
    """Describe the harm of weight 0 that no fallback flag prevents. Each server comes with its former weight."""
    warnings: list[str] = []
    for virtual, server, weight in servers:
        warnings += transfer_warnings(virtual)
        if len(virtual.real_servers) < 2:  # `unserved_pools` reports it
            continue
        name, scheduler = virtual.key.endpoint or virtual.key, virtual.scheduler
        if scheduler in WITHOUT_FALLBACK:
            warnings.append(
                f"{name} uses lb_algo {scheduler}, which has no fallback flag: new connections that it assigns to"
                f" {server} are refused. To avoid that, use another scheduler, or remove the server from the pool"
            )
        elif scheduler == "sh" and weight > 1:  # sh gives a server one slot for each unit of weight, and at least one
            warnings.append(
                f"{name} uses lb_algo sh, and {server} had weight {weight}: weight 0 changes the hash table, which can"
                " also move clients of other servers. Open connections stay. To avoid that, use weight 1 or lb_algo mh"
            )
    return [*dict.fromkeys(warnings)]


def sorry_server_warnings(servers: Iterable[tuple[VirtualServer, RealServer]]) -> list[JSON]:
    """Name the drained servers that are also the sorry server of their pool. A drain does not stop that use."""
    return [
        f"{real.endpoint} is also the sorry server of {virtual.key.endpoint or virtual.key}: although it is drained,"
        " it gets all new connections while that pool has no quorum. Keep it running until another server is up"
        for virtual, real in servers
        if virtual.sorry_server is not None and virtual.sorry_server.endpoint == real.endpoint
    ]
