"""Describes differences between the wanted and the present IPVS table."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from operator import is_
from typing import Final

from pyvrrp.core.lvs.ipvs_table import Destination, DestinationState, Dump, Service, ServiceState, Table
from pyvrrp.core.lvs.snapshot import Difference
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceFlag, ServiceKey, VirtualServerGroup
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import AF_INET, AF_INET6, family

_METHODS: Final[Mapping[int, str]] = {**{method: method.name for method in Forwarding}, 1: "LOCAL", 4: "BYPASS"}
_FLAGS: Final[Mapping[ServiceFlag, str]] = {
    ServiceFlag.ONE_PACKET: "ops",
    ServiceFlag.SCHED_1: "flag-1",
    ServiceFlag.SCHED_2: "flag-2",
    ServiceFlag.SCHED_3: "flag-3",
}


def differences(wanted: Table, present: Table) -> Iterator[Difference]:
    """The differences in the wanted services. Other services in IPVS belong to other programs."""
    for key, (service, destinations) in wanted.items():
        name = service_name(key)
        held = present.get(key)
        if held is None:
            yield Difference(service=name, destination=None, wanted=service_text(service), present=None)
            continue
        there, others = held
        if there != service:
            want, have = service_text(service), service_text(there)
            yield Difference(service=name, destination=None, wanted=want, present=have)
        if destinations == others:
            continue
        for endpoint in dict.fromkeys([*destinations, *others]):
            ours, theirs = destinations.get(endpoint), others.get(endpoint)
            if ours != theirs:
                yield Difference(
                    service=name,
                    destination=str(endpoint),
                    wanted=None if ours is None else destination_text(ours),
                    present=None if theirs is None else destination_text(theirs),
                )


def drift_of(services: Iterable[ServiceKey], states: Dump, wanted: Table) -> Iterable[Difference]:
    """The differences in these services. `states` has those of them that are in the kernel."""
    wanted = {key: wanted[key] for key in services if key in wanted}  # a reload may just have added others
    if len(states) == len(wanted) and all(_is_in_sync(states[key], entry) for key, entry in wanted.items()):
        return ()
    present: Table = {
        key: (state.service, {endpoint: entry.destination for endpoint, entry in held.items()})
        for key, (state, held) in states.items()
    }
    return differences(wanted, present)


def _is_in_sync(
    present: tuple[ServiceState, Mapping[Endpoint, DestinationState]],
    wanted: tuple[Service, Mapping[Endpoint, Destination]],
) -> bool:
    """Whether a service has the wanted destinations, in the same order. `Ipvs.dump` returns these as the same objects,
    so this takes much less time than comparing them."""
    (state, held), (service, pool) = present, wanted
    same = map(is_, [entry.destination for entry in held.values()], pool.values())
    return len(held) == len(pool) and all(same) and state.service == service


def service_name(key: ServiceKey) -> str:
    """``TCP 192.0.2.10:80``, ``FWM 7``, ``FWM 7 inet6``."""
    if key.endpoint is None or key.protocol is None:
        return f"FWM {key.fwmark}{' inet6' if key.family == AF_INET6 else ''}"
    return f"{key.protocol.name} {key.endpoint}"


def group_service_names(group: VirtualServerGroup | None, services: Iterable[ServiceKey]) -> tuple[str, ...]:
    """The services of a group, for `show`."""
    if group is None:
        return ()
    if not group.mark:
        return tuple(service_name(key) for key in services)
    many = {
        key: sum(len(vip_range) for vip_range in group.ranges if family(vip_range.first) == key.family)
        for key in services
    }
    return tuple(f"{service_name(key)} for {number} addresses" for key, number in many.items())


def service_key(name: str) -> ServiceKey:
    """The service with this `service_name`."""
    kind, place, *inet6 = name.split()
    if kind == "FWM":
        return ServiceKey(AF_INET6 if inet6 else AF_INET, None, None, int(place))
    return ServiceKey.of(Endpoint.parse(place), Protocol[kind])


def service_text(service: Service) -> str:
    """Its settings: ``wlc``, ``sh flag-2 persistent 360 s mask 255.255.255.0``."""
    words = [service.scheduler, *(name for flag, name in _FLAGS.items() if service.flags & flag)]
    if service.flags & ServiceFlag.PERSISTENT:
        words.append(f"persistent {service.timeout} s")
        if service.netmask is not None:
            words.append(f"mask {service.netmask}")
        if service.persistence_engine is not None:
            words.append(f"engine {service.persistence_engine}")
    return " ".join(words)


def destination_text(destination: Destination) -> str:
    """Its settings: ``NAT weight 100``, ``TUN gue port 6080 weight 1 threshold 10 to 20``."""
    words = [_METHODS.get(destination.forwarding, f"method {destination.forwarding}")]
    if tunnel := destination.tunnel:
        words.append(tunnel.type.name.lower())
        if tunnel.port:
            words.append(f"port {tunnel.port}")
        if tunnel.checksum:
            words.append(tunnel.checksum.name.lower())
    words.append(f"weight {destination.weight}")
    if destination.upper_threshold or destination.lower_threshold:
        words.append(f"threshold {destination.lower_threshold} to {destination.upper_threshold}")
    return " ".join(words)
