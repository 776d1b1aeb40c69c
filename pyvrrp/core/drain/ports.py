"""Chooses the ports of a VIP whose open connections stay with the old master, and finds the routes that it loses."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from ipaddress import IPv4Network, IPv6Network
from typing import NamedTuple

from pyvrrp.model.config import Config
from pyvrrp.model.lvs import Protocol
from pyvrrp.model.routing import IPV6_METRIC, MAIN
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Interface


class Flow(NamedTuple):
    """The addresses and ports of the TCP packets that arrive for one connection."""

    client: Address
    client_port: int
    vip: Address
    port: int


class LostRoute(NamedTuple):
    """A route that a director has only as master."""

    destination: IPv4Network | IPv6Network
    metric: int | None
    """None for the network of a VIP."""


def balanced_ports(config: Config) -> dict[Address, set[int]]:
    """The TCP ports of virtual servers, by address. Port 0 stands for all."""
    found: dict[Address, set[int]] = {}
    for server in config.virtual_servers:
        for key in server.services():
            if key.endpoint is not None and key.protocol is Protocol.TCP:
                found.setdefault(key.endpoint.address, set()).add(key.endpoint.port)
    return found


def lost_routes(instances: Iterable[VrrpInstance], own: Iterable[Interface]) -> Iterator[LostRoute]:
    """The routes that a master loses with its VIPs. `own`: the machine's other addresses."""
    kept = {address.network for address in own}
    for instance in instances:
        for vip in instance.addresses:
            if vip.interface.network not in kept:
                yield LostRoute(vip.interface.network, None)
        for route in instance.virtual_routes:
            if route.table == MAIN:
                usual_metric = IPV6_METRIC if route.version == 6 else 0
                yield LostRoute(route.destination.network, route.metric or usual_metric)


def missing_route(
    destination: IPv4Network | IPv6Network, present: Iterable[tuple[int, Address | None]], lost: Collection[LostRoute]
) -> str:
    """Say what a backup needs to reach the destination of a lost route; empty if another route to it stays.

    `present` has the metric and the gateway of each route to the destination.
    """
    networks = [route.destination for route in lost if route.metric is None]
    if destination in networks:
        return "an own address in that network"
    for metric, gateway in present:
        loses_gateway = gateway is not None and any(gateway in network for network in networks)
        if LostRoute(destination, metric) not in lost and not loses_gateway:
            return ""
    return f"a static route to {destination} with a higher metric"


def local_ports(
    *, listening: Iterable[int], connected: Collection[int], translated: Iterable[int], balanced: Collection[int]
) -> tuple[int, ...]:
    """The ports of local programs.

    A port with `connected` sockets counts without a listening one: its program may be stopping softly, or may have
    opened a connection from the VIP. A listening socket does not count if NAT or IPVS has `translated` the connections
    to its port, as for a container, or if the port is `balanced` by a virtual server.
    """
    if 0 in balanced:
        return tuple(sorted(connected))
    return tuple(sorted(set(listening).difference(translated, balanced).union(connected)))


def required_ports(*, on_wildcard: Iterable[int], in_use: Collection[int], ephemeral: int) -> tuple[int, ...]:
    """The ports that listen on a wildcard address, and whose open connections show that they serve the VIP.

    The directors compare sockets that are bound to a VIP anyway. From `ephemeral` on, each has other numbers.
    """
    return tuple(sorted({port for port in on_wildcard if port in in_use and port < ephemeral}))
