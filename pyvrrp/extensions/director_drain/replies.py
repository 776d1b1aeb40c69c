"""Finds the routes of the replies to clients, and those that this director would lack as a backup.

The functions raise KernelError. They take all packets at once, because the kernel answers many lookups in one call.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, TypeAlias

from pyvrrp.core.drain.routes import MasterRouting, RouteEntry
from pyvrrp.kernel.routes.route_lookups import Packet, find_entries, next_hops, routes_to
from pyvrrp.model.routing import MAIN
from pyvrrp.net import Address

if TYPE_CHECKING:
    from pyvrrp.extensions.director_drain.network import Network

Hop: TypeAlias = tuple[str, Address | None]
"""A device, and the gateway if there is one."""


def find_hops(network: Network, packets: Sequence[Packet]) -> list[Hop | None]:
    """Return the next hop of each packet; None if it has no route."""
    return [None if hop is None else (network.names.get(hop[0], ""), hop[1]) for hop in next_hops(packets)]


def find_missing_routes(routing: MasterRouting, packets: Sequence[Packet]) -> list[str]:
    """Say for each packet why this director could not send it as a backup. The text is empty if it could."""
    if not routing:
        return [""] * len(packets)

    @cache
    def route_cause(route: RouteEntry) -> str:
        is_lost = routing.has_route(route) and all(map(routing.has_route, routes_to(route.destination, route.table)))
        return routing.describe(route) if is_lost else ""

    def cause(packet: Packet, route: RouteEntry | None) -> str:
        if route is None:
            return "a backup has no route to the client"
        if packet.source is not None and routing.has_rule(route.table, packet.source, packet.destination):
            return f"only the master has the rule for table {route.table} (use static_rules and static_routes)"
        return route_cause(route)

    causes = list(map(cause, packets, find_entries(packets)))
    # A packet does not need its rule if the main table leads to the same gateway.
    plain = {index: Packet(packets[index].destination) for index, text in enumerate(causes) if text}
    routes = zip(plain, find_entries(list(plain.values())), strict=True)
    in_main = [index for index, route in routes if route and route.table == MAIN and not route_cause(route)]
    hops, main_hops = next_hops([packets[index] for index in in_main]), next_hops([plain[index] for index in in_main])
    for index, hop, main_hop in zip(in_main, hops, main_hops, strict=True):
        if hop == main_hop:
            causes[index] = ""
    return causes
