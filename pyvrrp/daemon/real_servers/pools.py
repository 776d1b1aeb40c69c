"""Says how a pool fares without one of its real servers."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import TYPE_CHECKING

from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.schedulers import WITHOUT_FALLBACK
from pyvrrp.observe.control import HEALTH

if TYPE_CHECKING:
    from pyvrrp.daemon.reload.running_config import RunningConfig
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.observe.codec import JSON


async def read_health(running: RunningConfig) -> dict[str, set[str]] | None:
    """The real servers that are up, by `health_name`. It is None if the worker does not answer."""
    text = await running.workers.read_snapshot("checkers", HEALTH)
    if text is None:
        return None
    up: dict[str, set[str]] = {}
    for name, servers, health in json.loads(text)["virtual_servers"]:
        found = (server for server, is_up in zip(servers.split(), health.split(), strict=True) if is_up == "1")
        up.setdefault(name, set()).update(found)  # a firewall mark has the same name for IPv4 and IPv6
    return up


def health_name(virtual: VirtualServer) -> str:
    key = virtual.key
    return f"{'FWM' if key.protocol is None else key.protocol.name} {key.endpoint or key}"


async def without_server(running: RunningConfig, virtuals: Iterable[VirtualServer]) -> list[JSON]:
    """The names of those virtual servers in which no real server takes new connections."""
    up = await read_health(running) or {}

    def takes(virtual: VirtualServer, server: RealServer) -> bool:
        known = up.get(health_name(virtual))
        is_used = known is None or str(server.endpoint) in known or (virtual.fail_open and not known)
        return bool(server.weight) and not server.drained and is_used

    alone = (virtual for virtual in virtuals if not any(takes(virtual, server) for server in virtual.real_servers))
    return [str(virtual.key.endpoint or virtual.key) for virtual in alone]


def scheduler_warnings(servers: Iterable[tuple[VirtualServer, Endpoint, int]]) -> list[JSON]:
    """Describe the harm of weight 0 that no fallback flag prevents. Each server comes with its former weight."""
    warnings: list[str] = []
    for virtual, server, weight in servers:
        if len(virtual.real_servers) < 2:  # `without_server` reports it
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
