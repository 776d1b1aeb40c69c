"""Chooses the ports of a VIP whose open connections stay with the old master, and finds the routes that it loses."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from pyvrrp.model.config import Config
from pyvrrp.model.lvs import Protocol
from pyvrrp.model.routing import MAIN
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Interface


class Flow(NamedTuple):
    """The addresses and ports of the TCP packets that arrive for one connection."""

    client: Address
    client_port: int
    vip: Address
    port: int


def balanced_ports(config: Config) -> dict[Address, set[int]]:
    """The TCP ports of virtual servers, by address. Port 0 stands for all."""
    found: dict[Address, set[int]] = {}
    for server in config.virtual_servers:
        for key in server.services():
            if key.endpoint is not None and key.protocol is Protocol.TCP:
                found.setdefault(key.endpoint.address, set()).add(key.endpoint.port)
    return found


def lost_routes(instances: Iterable[VrrpInstance], own: Iterable[Interface]) -> Iterator[Interface]:
    """The destinations of the routes that a master loses with its VIPs. `own`: the machine's other addresses."""
    kept = {address.network for address in own}
    for instance in instances:
        yield from (vip.interface for vip in instance.addresses if vip.interface.network not in kept)
        yield from (route.destination for route in instance.virtual_routes if route.table == MAIN)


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
