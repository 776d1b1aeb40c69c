"""The IPVS table as a value, and the operations that turn one table into another.

`plan(wanted, present)` is used for everything: the start, a server that goes down, a reload, the correction of changes
by other programs, and the stop.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import fields, replace
from ipaddress import IPv4Address
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.core.lvs.ipvs_settings import SetTimeouts, StartSync, StopSync
from pyvrrp.core.lvs.snapshot import Traffic
from pyvrrp.data_classes import frozen
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceFlag, ServiceKey, VirtualServer
from pyvrrp.model.real_server import Forwarding, Tunnel
from pyvrrp.model.schedulers import FALLBACK, forced_flags
from pyvrrp.net import AF_INET
from pyvrrp.time_units import Instant


@frozen(kw_only=True)
class Service:
    """A virtual service in IPVS."""

    key: ServiceKey
    scheduler: str
    flags: int = 0
    """ServiceFlag bits (without the kernel's own HASHED)."""
    timeout: int = 0
    """Persistence, seconds."""
    netmask: IPv4Address | int | None = None
    persistence_engine: str | None = None


@frozen(kw_only=True)
class Destination:
    """A real server of a service in IPVS. The endpoint identifies it."""

    endpoint: Endpoint
    forwarding: int
    """A `Forwarding`. Entries of other programs can have other numbers (1 local, 4 bypass)."""
    weight: int
    upper_threshold: int = 0
    lower_threshold: int = 0
    tunnel: Tunnel | None = None
    """None: ipip, if it is a tunnel."""


ALL_ONES: Final = IPv4Address("255.255.255.255")

Table: TypeAlias = Mapping[ServiceKey, tuple[Service, Mapping[Endpoint, Destination]]]


@frozen
class AddService:
    service: Service


@frozen
class SetService:
    service: Service


@frozen
class RemoveService:
    key: ServiceKey


@frozen
class AddDestination:
    key: ServiceKey
    destination: Destination


@frozen
class SetDestination:
    key: ServiceKey
    destination: Destination


@frozen
class RemoveDestination:
    key: ServiceKey
    endpoint: Endpoint


@frozen
class Flush:
    """Empty the whole table."""


Operation: TypeAlias = (
    AddService
    | SetService
    | RemoveService
    | AddDestination
    | SetDestination
    | RemoveDestination
    | Flush
    | SetTimeouts
    | StartSync
    | StopSync
)


def subject(operation: Operation) -> ServiceKey | None:
    """The service that an operation changes."""
    match operation:
        case AddService(service) | SetService(service):
            return service.key
        case Flush() | SetTimeouts() | StartSync() | StopSync():
            return None
        case _:
            return operation.key


def services_of(config: VirtualServer) -> dict[ServiceKey, Service]:
    """The services that a virtual server needs: one, or one for each address and mark of its group.

    A netmask of a single client is always None, and options of persistence are left out without persistence. So a
    service that was read from the kernel is equal to the one that was sent.
    """
    persistent = config.persistence_timeout > 0
    flags = config.flags | ServiceFlag.PERSISTENT if persistent else config.flags & ~ServiceFlag.PERSISTENT
    flags |= forced_flags(config.scheduler, config)
    mask = config.persistence_netmask
    return {
        key: Service(
            key=key,
            scheduler=config.scheduler,
            flags=flags,
            timeout=config.persistence_timeout,
            # A group can have both families, but the mask belongs to one of them.
            netmask=mask if persistent and mask not in (ALL_ONES, 128) and _is_mask_of(mask, key.family) else None,
            persistence_engine=config.persistence_engine if persistent else None,
        )
        for key in config.services()
    }


def _is_mask_of(mask: IPv4Address | int | None, family: int) -> bool:
    return isinstance(mask, IPv4Address) == (family == AF_INET)


def destination_in_service(destination: Destination, key: ServiceKey) -> Destination:
    """The destination as it is in a service. Only NAT can change the port, and a firewall mark has none."""
    port = 0 if key.endpoint is None else key.endpoint.port
    if destination.forwarding == Forwarding.NAT or destination.endpoint.port == port:
        return destination
    return replace(destination, endpoint=Endpoint(destination.endpoint.address, port))


def plan(wanted: Table, present: Table, ours: Collection[ServiceKey]) -> list[Operation]:
    """The operations that turn `present` into `wanted`, in this order.

    `ours` are the services of this configuration and earlier ones: those that are not wanted are removed. Services of
    other programs stay. In a wanted service, destinations that are not wanted are removed, whoever added them.

    A service that stays is changed in place, and gets its new destinations before it loses old ones. So its pool is
    never empty in between. It gets the fallback flag before a weight becomes 0, and loses it after the weight is back.
    """
    operations: list[Operation] = []
    for key, (service, destinations) in wanted.items():
        if key not in present:
            operations.append(AddService(service))
            operations += [AddDestination(key, new) for new in destinations.values()]
            continue
        old_service, old = present[key]
        changes = _plan_destinations(key, destinations, old)
        if service == old_service:
            operations += changes
        elif old_service.flags & ~service.flags & FALLBACK:
            operations += [*changes, SetService(service)]
        else:
            operations += [SetService(service), *changes]
    operations += [RemoveService(key) for key in present if key in ours and key not in wanted]
    return operations


def _plan_destinations(
    key: ServiceKey, wanted: Mapping[Endpoint, Destination], old: Mapping[Endpoint, Destination]
) -> list[Operation]:
    if wanted == old:  # true for most services; comparing the endpoints would need a hash for each
        return []
    operations: list[Operation] = [AddDestination(key, new) for endpoint, new in wanted.items() if endpoint not in old]
    for endpoint, new in wanted.items():
        if endpoint not in old or old[endpoint] == new:
            continue
        if _raises_threshold(old[endpoint], new):
            # Newer kernels, such as 7.2, let a full server refuse clients until it is below the new lower threshold.
            # Removing the limit for a moment makes all kernels forget that the server was full.
            operations.append(SetDestination(key, replace(new, upper_threshold=0, lower_threshold=0)))
        operations.append(SetDestination(key, new))
    operations += [RemoveDestination(key, endpoint) for endpoint in old if endpoint not in wanted]
    return operations


def _raises_threshold(old: Destination, new: Destination) -> bool:
    is_accepted = new.lower_threshold <= new.upper_threshold  # otherwise the server would stay without a limit
    return is_accepted and 0 < old.upper_threshold < new.upper_threshold


@frozen(kw_only=True)
class ServiceState:
    """A service in the kernel, with its counters."""

    service: Service
    traffic: Traffic
    unanswered: Instant | None = None
    """Since when clients get no answer; None if they do, or if nobody knows it."""
    silent_servers: tuple[Endpoint, ...] = ()
    """The destinations behind NAT that get TCP connections and send nothing back."""
    half_open_since: Instant | None = None
    """Since when a few handshakes stay unfinished, although no probe of the destinations has failed."""
    no_server_answers: bool = False
    """It fails open, and neither the health checks nor its clients get an answer."""
    is_probing: bool = False
    """The worker still finds out whether the destinations answer."""


class DestinationState(NamedTuple):
    """A destination in the kernel, with its counters: numbers of connections, and then those of `Traffic`."""

    destination: Destination
    active_connections: int = 0
    inactive_connections: int = 0
    connections: int = 0
    in_packets: int = 0
    out_packets: int = 0
    in_bytes: int = 0
    out_bytes: int = 0

    @property
    def traffic(self) -> Traffic:
        return Traffic(*self[3:])

    @property
    def is_at_threshold(self) -> bool:
        """Only its upper threshold keeps new clients away. IPVS does not tell whether it is still on its way down to
        the lower one."""
        connections = self.active_connections + self.inactive_connections
        return 0 < self.destination.upper_threshold <= connections and self.destination.weight > 0


Dump: TypeAlias = Mapping[ServiceKey, tuple[ServiceState, Mapping[Endpoint, DestinationState]]]


def has_full_service(kernel: Dump) -> bool:
    """Whether a service refuses new clients, because all its destinations with a weight are at their threshold."""
    for _, destinations in kernel.values():
        in_use = (state for state in destinations.values() if state.destination.weight)
        first = next(in_use, None)
        if first is not None and first.is_at_threshold and all(state.is_at_threshold for state in in_use):
            return True
    return False


def total(several: Iterable[Traffic]) -> Traffic:
    """The sum of counters. `several` must not be empty."""
    first, *others = several
    if not others:
        return first
    return Traffic(
        **{field.name: sum(getattr(traffic, field.name) for traffic in (first, *others)) for field in fields(first)}
    )


def combined_state(several: Sequence[DestinationState]) -> DestinationState:
    """Combine the states of one server in several services: the settings of the first, and the sums of the counters."""
    return DestinationState(several[0].destination, *map(sum, zip(*(state[1:] for state in several), strict=True)))
