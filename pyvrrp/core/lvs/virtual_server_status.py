"""Describes a virtual server for `pyvrrp show`, the metrics, other directors, and the worker that replaces this one.

The parameter `kernel` is the IPVS table with its counters, or None if it cannot be read. `wanted` has the entries that
the services should have. Other virtual servers may use the same services.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from pyvrrp.core.lvs.drift import drift_of, group_service_names
from pyvrrp.core.lvs.ipvs_table import (
    DestinationState,
    Dump,
    Table,
    combined_state,
    destination_in_service,
    has_full_service,
    total,
)
from pyvrrp.core.lvs.real_server import server_snapshot
from pyvrrp.core.lvs.snapshot import PoolMetrics, RealServerSnapshot, VirtualServerSnapshot, column
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import Instant

if TYPE_CHECKING:
    from pyvrrp.core.lvs.virtual_server import VirtualServerState

_NOT_IN_KERNEL: Final = (None, 0, 0, 0, 0, 0, 0, 0)
"""As a `DestinationState`: the server is not in the kernel's table."""


def take_snapshot(virtual: VirtualServerState, kernel: Dump | None, wanted: Table) -> VirtualServerSnapshot:
    return take_summary(virtual, kernel, wanted, tuple(server_snapshots(virtual, kernel)))


def take_summary(
    virtual: VirtualServerState,
    kernel: Dump | None,
    wanted: Table,
    real_servers: tuple[RealServerSnapshot, ...] = (),
) -> VirtualServerSnapshot:
    """The snapshot, by default without the real servers."""
    states = _own_services(virtual, kernel)
    table_read = kernel is not None
    return VirtualServerSnapshot(
        name=virtual.name,
        address=_address(virtual),
        protocol=_protocol(virtual),
        scheduler=virtual.config.scheduler,
        persistence_timeout=virtual.config.persistence_timeout,
        quorum=virtual.quorum,
        quorum_up=virtual.quorum_up,
        failing_open=virtual.fail_open.is_active,
        slow_start=virtual.config.slow_start,
        slow_start_paused_until=None if virtual.slow_start is None else virtual.slow_start.paused_until,
        at_uthreshold=has_full_service(states),
        in_kernel=len(states) == len(virtual.services) if table_read else None,
        traffic=total(state.traffic for state, _ in states.values()) if states else None,
        services=group_service_names(virtual.config.group, virtual.services),
        drift=tuple(drift_of(virtual.services, states, wanted)) if table_read else (),
        unanswered=_earliest(state.unanswered for state, _ in states.values()),
        half_open_since=_earliest(state.half_open_since for state, _ in states.values()),
        no_server_answers=_no_server_answers(virtual, states),
        is_probing=any(state.is_probing for state, _ in states.values()),
        silent_servers=_silent_servers(states),
        real_servers=real_servers,
    )


def server_snapshots(virtual: VirtualServerState, kernel: Dump | None) -> Iterator[RealServerSnapshot]:
    """One after the other, the sorry server last. The caller may yield between two of them."""
    states = _own_services(virtual, kernel)
    destinations = _destinations(virtual, states)
    at_threshold = _at_threshold(virtual, states)
    table_read = kernel is not None
    for endpoint, server in list(virtual.servers.items()):
        snapshot = server.snapshot(endpoint in virtual.pool, destinations.get(endpoint), table_read)
        if virtual.slow_start is not None:
            snapshot = virtual.slow_start.describe(endpoint, snapshot)
        if virtual.withholding is not None:
            snapshot = virtual.withholding.describe(endpoint, snapshot)
        if at_threshold and endpoint in at_threshold:
            snapshot = replace(snapshot, at_uthreshold=True)
        yield replace(snapshot, failing_open=True) if virtual.fail_open.uses(endpoint) else snapshot
    if (sorry := virtual.config.sorry_server) is not None:
        yield server_snapshot(
            sorry.endpoint,
            forwarding=sorry.forwarding.name,
            alive=True,
            since=virtual.since,
            in_pool=virtual.sorry_in_use or (sorry.inhibit and sorry.endpoint in virtual.pool),
            weight=1,
            kernel=destinations.get(sorry.endpoint),
            table_read=table_read,
            sorry=True,
        )


def health_report(virtual: VirtualServerState) -> tuple[str, str, str]:
    """Its name, the addresses of its real servers, and 1 for each that is up, otherwise 0."""
    ups = column([int(server.alive) for server in virtual.servers.values()])
    return f"{_protocol(virtual)} {_address(virtual)}", " ".join(map(str, virtual.servers)), ups


def pool_metrics(virtual: VirtualServerState, kernel: Dump | None, wanted: Table) -> PoolMetrics:
    states = _own_services(virtual, kernel)
    destinations = _destinations(virtual, states)
    servers = virtual.servers.values()
    present = [destinations.get(endpoint, _NOT_IN_KERNEL) for endpoint in virtual.servers]
    counters = tuple(zip(*present, strict=True)) or ((),) * len(_NOT_IN_KERNEL)
    _, active, inactive, connections, _, _, in_bytes, out_bytes = counters
    weights = [server.shown_weight for server in servers]
    withheld = virtual.withheld
    return PoolMetrics(
        name=virtual.name,
        virtual_server=_address(virtual),
        protocol=_protocol(virtual),
        quorum_up=int(virtual.quorum_up),
        differences=0 if kernel is None else len([*drift_of(virtual.services, states, wanted)]),
        sorry_server_used=int(virtual.sorry_in_use),
        failing_open=int(virtual.fail_open.is_active),
        real_server=" ".join(map(str, virtual.servers)),
        up=column([int(server.alive) for server in servers]),
        weight=column(weights),
        drained=column([int(server.config.drained) for server in servers]) if 0 in weights else "",
        withheld=column([int(endpoint in withheld) for endpoint in virtual.servers]) if withheld else "",
        active_connections=column(active),
        inactive_connections=column(inactive),
        connections=column(connections),
        in_bytes=column(in_bytes),
        out_bytes=column(out_bytes),
        check_duration=column([server.check_duration for server in servers]),
        unanswered=int(any(service_state.unanswered is not None for service_state, _ in states.values())),
        half_open=int(any(service_state.half_open_since is not None for service_state, _ in states.values())),
        no_server_answers=int(_no_server_answers(virtual, states)),
        at_uthreshold=int(has_full_service(states)),
        silent_servers=_silent_servers(states),
    )


def _earliest(times: Iterable[Instant | None]) -> Instant | None:
    return min((time for time in times if time is not None), default=None)


def _no_server_answers(virtual: VirtualServerState, states: Dump) -> bool:
    return virtual.fail_open.is_active and any(state.no_server_answers for state, _ in states.values())


def _silent_servers(states: Dump) -> tuple[str, ...]:
    return tuple(dict.fromkeys(str(server) for state, _ in states.values() for server in state.silent_servers))


def _address(virtual: VirtualServerState) -> str:
    return virtual.name if virtual.key.endpoint is None else str(virtual.key.endpoint)


def _protocol(virtual: VirtualServerState) -> str:
    return "FWM" if virtual.key.protocol is None else virtual.key.protocol.name


def _own_services(virtual: VirtualServerState, kernel: Dump | None) -> Dump:
    """Its services in the kernel, with their destinations and counters."""
    return {} if kernel is None else {key: kernel[key] for key in virtual.services if key in kernel}


def _destinations(virtual: VirtualServerState, states: Dump) -> Mapping[Endpoint, DestinationState]:
    """The kernel's entry for each server. Those in several services of a group are added up."""
    if virtual.config.group is None:
        return next((held for _, held in states.values()), {})
    return {endpoint: combined_state(several) for endpoint, several in _in_services(virtual, states).items()}


def _at_threshold(virtual: VirtualServerState, states: Dump) -> set[Endpoint]:
    """The servers that have reached `uthreshold`. IPVS counts for each service of a group separately."""
    if not virtual.has_thresholds:
        return set()
    entries = _in_services(virtual, states).items()
    return {endpoint for endpoint, several in entries if any(state.is_at_threshold for state in several)}


def _in_services(virtual: VirtualServerState, states: Dump) -> dict[Endpoint, list[DestinationState]]:
    """The kernel's entries for each server."""
    found: dict[Endpoint, list[DestinationState]] = {}
    for endpoint in virtual.endpoints():
        destination = virtual.pool.get(endpoint)
        for key, (_, held) in states.items():
            at = endpoint if destination is None else destination_in_service(destination, key).endpoint
            if state := held.get(at):
                found.setdefault(endpoint, []).append(state)
    return found
