"""Asks the kernel which gateways lead to other hosts, without sending packets."""

from __future__ import annotations

import sys
from contextlib import closing
from ipaddress import IPv4Network, IPv6Network, ip_address
from typing import Final

from pyvrrp.kernel.netlink import (
    NETLINK_ROUTE,
    Netlink,
    attribute,
    attributes,
)
from pyvrrp.kernel.route_messages import (
    RTA_DST,
    RTA_GATEWAY,
    RTA_OIF,
    RTA_PRIORITY,
    RTA_SRC,
    RTA_TABLE,
    RTM_GETROUTE,
    RTM_GETRULE,
    RTMSG,
)
from pyvrrp.model.routing import MAIN, RouteType
from pyvrrp.net import AF_INET, AF_INET6, Address, family

_LOOKUP_TABLE: Final = 0x1000
"""RTM_F_LOOKUP_TABLE. Without it, the kernel names the main table for each IPv4 route."""
_FIB_MATCH: Final = 0x2000
"""RTM_F_FIB_MATCH: the kernel answers with the entry of the routing table."""
_DOWN: Final = 0x11
"""RTNH_F_DEAD and RTNH_F_LINKDOWN."""


def find_route(address: Address) -> tuple[int, Address | None]:
    """Return the index of the device that leads to an address, and the gateway; None if it is on the link.

    Raises KernelError.
    """
    device, gateway, _ = look_up(address)
    return device, gateway


def look_up(address: Address, source: Address | None = None) -> tuple[int, Address | None, int]:
    """`find_route`, and the table that has the route. `source`: an address of this machine, for policy rules."""
    answer = _ask(address, source, _LOOKUP_TABLE if address.version == 4 else 0)
    found = attributes(answer, RTMSG.size)
    device, table = (int.from_bytes(found.get(kind, b""), sys.byteorder) for kind in (RTA_OIF, RTA_TABLE))
    packed = found.get(RTA_GATEWAY)
    return device, None if packed is None else ip_address(packed), table


def precedence(address: Address, source: Address) -> tuple[int, int]:
    """Return the prefix length and the metric of the route that `look_up` finds. Raises KernelError."""
    answer = _ask(address, source, _FIB_MATCH)
    return answer[1], int.from_bytes(attributes(answer, RTMSG.size).get(RTA_PRIORITY, b""), sys.byteorder)


def _ask(address: Address, source: Address | None, flags: int) -> bytes:
    length = address.max_prefixlen
    request = RTMSG.pack(family(address), length, 0 if source is None else length, 0, 0, 0, 0, 0, flags)
    request += attribute(RTA_DST, address.packed) + (b"" if source is None else attribute(RTA_SRC, source.packed))
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        return netlink.get(RTM_GETROUTE, 0, request, f"find the route to {address}")[0]


def routes_to(network: IPv4Network | IPv6Network) -> list[tuple[int, Address | None]]:
    """Return the metric and the gateway of each usable route to exactly this network in the main table.

    Raises KernelError.
    """
    request = RTMSG.pack(family(network.network_address), 0, 0, 0, 0, 0, 0, 0, 0)
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        bodies = netlink.dump(RTM_GETROUTE, 0, request, "list routes")
    routes = []
    for body in bodies:
        _, length, _, _, table, _, _, kind, flags = RTMSG.unpack_from(body)
        if (length, table, kind) != (network.prefixlen, MAIN, RouteType.UNICAST) or flags & _DOWN:
            continue
        found = attributes(body, RTMSG.size)
        if length == 0 or found.get(RTA_DST) == network.network_address.packed:
            metric, gateway = int.from_bytes(found.get(RTA_PRIORITY, b""), sys.byteorder), found.get(RTA_GATEWAY)
            routes.append((metric, None if gateway is None else ip_address(gateway)))
    return routes


def destinations() -> list[tuple[Address, int]]:
    """Return the destinations of all routes and rules that have one, with their prefix lengths. Raises KernelError."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        bodies = [
            body
            for kind in (RTM_GETROUTE, RTM_GETRULE)
            for version in (AF_INET, AF_INET6)
            for body in netlink.dump(kind, 0, RTMSG.pack(version, 0, 0, 0, 0, 0, 0, 0, 0), "list routes and rules")
        ]
    # A rule has the family, the prefix length and the destination at the same places as a route.
    found = ((body[0], body[1], attributes(body, RTMSG.size).get(RTA_DST)) for body in bodies)
    return [(ip_address(packed), length) for kind, length, packed in found if packed and kind in (AF_INET, AF_INET6)]
