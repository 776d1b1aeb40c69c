"""Asks the kernel which gateways lead to other hosts, without sending packets."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from functools import cache, lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import islice
from socket import IPPROTO_TCP, if_indextoname
from typing import Final, NamedTuple

from pyvrrp.core.drain.routes import RouteEntry
from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import (
    NETLINK_ROUTE,
    Netlink,
    attribute,
    attributes,
)
from pyvrrp.kernel.routes.route_messages import (
    PROTOCOL_OFFSET,
    RTA_DST,
    RTA_GATEWAY,
    RTA_OIF,
    RTA_PRIORITY,
    RTA_SRC,
    RTA_TABLE,
    RTA_VIA,
    RTM_GETROUTE,
    RTM_GETRULE,
    RTMSG,
)
from pyvrrp.model.routing import RouteType
from pyvrrp.net import AF_INET, AF_INET6, Address, family

_LOOKUP_TABLE: Final = 0x1000
"""RTM_F_LOOKUP_TABLE. Without it, the kernel names the main table for each IPv4 route."""
_FIB_MATCH: Final = 0x2000
"""RTM_F_FIB_MATCH: the kernel answers with the entry of the routing table."""
_DOWN: Final = 0x11
"""RTNH_F_DEAD and RTNH_F_LINKDOWN."""
_RTA_IIF, _RTA_MARK, _RTA_IP_PROTO, _RTA_SPORT = 3, 16, 27, 28
_RTPROT_KERNEL, _RTPROT_RA = 2, 9
_TYPE_OFFSET: Final = 7
_FRA_FWMASK: Final = 16
_AT_ONCE: Final = 1000
"""The number of lookups whose requests and answers are in memory at the same time."""
_MAX_LISTED: Final = 10_000
"""With more routes, as on a BGP router, lookups replace the listing."""
_UNROUTED: Final = {AF_INET: ("198.18.0.1", "240.0.0.1"), AF_INET6: ("2001:2::1", "4000::1")}
"""Addresses that the Internet does not use, so a lookup finds the default route."""


class Packet(NamedTuple):
    """What policy rules can match."""

    destination: Address
    source: Address | None = None
    tcp_source_port: int = 0
    mark: int = 0
    input_device: int = 0
    """0 for a packet of this machine."""
    output_device: int = 0
    """0 for any device."""


def find_route(address: Address) -> tuple[int, Address | None]:
    """Return the index of the device that leads to an address, and the gateway; None if it is on the link.

    Raises KernelError.
    """
    device, gateway, _ = look_up(address)
    return device, gateway


def look_up(address: Address, source: Address | None = None) -> tuple[int, Address | None, int]:
    """`find_route`, and the table that has the route. `source`: an address of this machine, for policy rules."""
    found = attributes(_ask(Packet(address, source), 0), RTMSG.size)
    device, gateway = _hop(found)
    if gateway == address:  # the route `ADDRESS via ADDRESS` passes no router
        gateway = None
    return device, gateway, int.from_bytes(found.get(RTA_TABLE, b""), sys.byteorder)


class Gateway(NamedTuple):
    address: Address
    device: str


def default_gateway(source: Address) -> Gateway | None:
    """Return the gateway of packets from this address of this machine to other networks; None if there is none."""
    try:
        device, address, _ = look_up(ip_address(_UNROUTED[family(source)][0]), source)
        return None if address is None else Gateway(address, if_indextoname(device))
    except (KernelError, OSError):  # there is no route, or the device has gone
        return None


def default_gateways_on(device: int, own_addresses: Sequence[Address]) -> tuple[Address, ...]:
    """Return the default gateway of each IP version on a device, even if another device has a better route.

    `own_addresses` are those of the device. The first one of each version is the source, for policy rules.
    """
    sources = {family(address): address for address in reversed(own_addresses) if not address.is_link_local}
    packets = [
        Packet(ip_address(unrouted[0]), sources.get(version), output_device=device)
        for version, unrouted in _UNROUTED.items()
    ]
    packets += [packet._replace(source=None) for packet in packets if packet.source is not None]
    found: dict[int, Address] = {}
    with suppress(KernelError):
        for index, gateway in filter(None, next_hops(packets)):
            if index == device and gateway is not None:
                found.setdefault(gateway.version, gateway)
    return tuple(found.values())


def next_hops(packets: Sequence[Packet]) -> list[tuple[int, Address | None] | None]:
    """Return the device and the gateway for each packet; None if it has no route. Raises KernelError."""
    return [None if answer is None else _hop(attributes(answer, RTMSG.size)) for answer in _ask_each(packets, 0)]


def next_neighbors(packets: Sequence[Packet]) -> list[tuple[int, Address] | None]:
    """Return the device and the neighbor that get each packet; None if it has no route. Raises KernelError.

    Unlike `next_hops`, it knows the IPv6 routers of IPv4 routes, as with BGP unnumbered.
    """

    def decode(found: dict[int, bytes], destination: Address) -> tuple[int, Address]:
        device, gateway = _hop(found)
        return device, ip_address(found[RTA_VIA][2:]) if RTA_VIA in found else gateway or destination

    return [
        None if answer is None else decode(attributes(answer, RTMSG.size), packet.destination)
        for packet, answer in zip(packets, _ask_each(packets, 0), strict=True)
    ]


def _hop(found: dict[int, bytes]) -> tuple[int, Address | None]:
    return _decode_hop(found.get(RTA_OIF, b""), found.get(RTA_GATEWAY))


@lru_cache(maxsize=256)
def _decode_hop(device: bytes, gateway: bytes | None) -> tuple[int, Address | None]:
    return int.from_bytes(device, sys.byteorder), None if gateway is None else ip_address(gateway)


def precedence(address: Address, source: Address) -> tuple[int, int]:
    """Return the prefix length and the metric of the route that `look_up` finds. Raises KernelError."""
    entry = find_entry(Packet(address, source))
    return entry.destination.prefixlen, entry.metric


def find_entry(packet: Packet) -> RouteEntry:
    """Return the route that the kernel uses for a packet. Raises KernelError."""
    return _entry(_ask(packet, _FIB_MATCH))


def find_entries(packets: Sequence[Packet]) -> list[RouteEntry | None]:
    """Return the route that the kernel uses for each packet; None if there is none. Raises KernelError."""
    decode = cache(_entry)
    return [None if answer is None else decode(answer) for answer in _ask_each(packets, _FIB_MATCH)]


def _entry(body: bytes) -> RouteEntry:
    found = attributes(body, RTMSG.size)
    table, metric = (int.from_bytes(found.get(kind, b""), sys.byteorder) for kind in (RTA_TABLE, RTA_PRIORITY))
    first, gateway = found.get(RTA_DST, bytes(4 if body[0] == AF_INET else 16)), found.get(RTA_GATEWAY)
    destination = ip_network((first, body[1]), strict=False)
    return RouteEntry(table, destination, metric, None if gateway is None else ip_address(gateway))


def _ask(packet: Packet, flags: int) -> bytes:
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        return netlink.get(RTM_GETROUTE, 0, _request(packet, flags), f"find the route to {packet.destination}")[0]


def _ask_each(packets: Sequence[Packet], flags: int) -> Iterator[bytes | None]:
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        for start in range(0, len(packets), _AT_ONCE):
            requests = [_request(packet, flags) for packet in packets[start : start + _AT_ONCE]]
            yield from netlink.get_each(RTM_GETROUTE, requests, "find routes", may_fail=True)


def _request(packet: Packet, flags: int) -> bytes:
    destination = packet.destination.packed
    return _request_start(len(destination), flags, packet[1:]) + destination


@lru_cache(maxsize=256)
def _request_start(size: int, flags: int, selectors: tuple[Address | None, int, int, int, int]) -> bytes:
    """Encode a request without the last `size` bytes, which are the destination. Many lookups differ only in those."""
    source, port, mark, input_device, output_device = selectors
    version, flags = (AF_INET, flags | _LOOKUP_TABLE) if size == 4 else (AF_INET6, flags)
    request = RTMSG.pack(version, 8 * size, 0 if source is None else 8 * size, 0, 0, 0, 0, 0, flags)
    if source is not None:
        request += attribute(RTA_SRC, source.packed)
    if port:
        request += attribute(_RTA_IP_PROTO, bytes([IPPROTO_TCP])) + attribute(_RTA_SPORT, port.to_bytes(2, "big"))
    for kind, number in ((_RTA_MARK, mark), (_RTA_IIF, input_device), (RTA_OIF, output_device)):
        request += attribute(kind, number.to_bytes(4, sys.byteorder)) if number else b""
    return request + attribute(RTA_DST, bytes(size))[:-size]


def has_mark_rules() -> bool:
    """Whether a policy rule matches firewall marks. Raises KernelError if the kernel has no policy routing."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        bodies = netlink.dump(RTM_GETRULE, 0, bytes(RTMSG.size), "list rules")
    return any(_FRA_FWMASK in attributes(body, RTMSG.size) for body in bodies)


def routes_to(network: IPv4Network | IPv6Network, table: int) -> list[RouteEntry]:
    """Return the usable routes to exactly this network. Raises KernelError."""
    packed, length = network.network_address.packed, network.prefixlen
    bodies = _routes(family(network.network_address), RouteType.UNICAST)
    usable = (body for body in bodies if body[1] == length and (not length or packed in body) and _is_up(body))
    return [entry for entry in map(_entry, usable) if (entry.table, entry.destination) == (table, network)]


def has_local_ranges() -> bool:
    """Whether someone has added IPv4 routes of the type `local`. Raises KernelError."""
    return any(body[PROTOCOL_OFFSET] != _RTPROT_KERNEL for body in _routes(AF_INET, RouteType.LOCAL))


class RouteSummary(NamedTuple):
    """What the routes of one address family have, in any table. Of very many, it may miss those of other tables."""

    has_default: bool
    has_gateway: bool
    advertised_devices: frozenset[int]
    """The devices with a default route from a router advertisement."""


def summarize_routes(address_family: int) -> RouteSummary:
    """List the first routes, and ask the kernel for the default routes among the rest. Raises KernelError."""
    bodies = list(islice(_routes(address_family, RouteType.UNICAST), _MAX_LISTED))
    if len(bodies) >= _MAX_LISTED:
        for address in _UNROUTED[address_family]:
            with suppress(KernelError):  # there is no route
                bodies.append(_ask(Packet(ip_address(address)), _FIB_MATCH))
        if address_family == AF_INET6:
            bodies += _routes(address_family, RouteType.UNICAST, _RTPROT_RA)
    defaults = [body for body in bodies if not body[1] and _is_up(body)]
    advertised = (attributes(body, RTMSG.size) for body in defaults if body[PROTOCOL_OFFSET] == _RTPROT_RA)
    return RouteSummary(
        has_default=bool(defaults),
        has_gateway=any(RTA_GATEWAY in attributes(body, RTMSG.size) for body in bodies),
        advertised_devices=frozenset(_hop(found)[0] for found in advertised),
    )


def _is_up(body: bytes) -> bool:
    return not RTMSG.unpack_from(body)[-1] & _DOWN


def _routes(address_family: int, kind: RouteType, protocol: int = 0) -> Iterator[bytes]:
    """Yield the routes of this type, and of this protocol unless it is 0. Kernels before 4.20 ignore the filter."""
    for body in _dump(RTM_GETROUTE, RTMSG.pack(address_family, 0, 0, 0, 0, protocol, 0, kind, 0)):
        if body[0] == address_family and body[_TYPE_OFFSET] == kind and protocol in (0, body[PROTOCOL_OFFSET]):
            yield body


def _dump(message: int, request: bytes) -> Iterator[bytes]:
    """The kernel lists only as much as the caller reads."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        for bodies in netlink.dump_in_parts(message, request, "list routes and rules"):
            yield from bodies


def destinations() -> list[tuple[Address, int]] | None:
    """Return the destinations of all routes and rules, with their prefix lengths. None if there are too many.

    Raises KernelError.
    """
    listed = (
        body
        for message in (RTM_GETROUTE, RTM_GETRULE)
        for version in (AF_INET, AF_INET6)
        for body in _dump(message, RTMSG.pack(version, 0, 0, 0, 0, 0, 0, 0, 0))
    )
    if len(bodies := list(islice(listed, _MAX_LISTED))) == _MAX_LISTED:
        return None
    # A rule has the family, the prefix length and the destination at the same places as a route.
    found = ((body[0], body[1], attributes(body, RTMSG.size).get(RTA_DST)) for body in bodies)
    return [(ip_address(packed), length) for kind, length, packed in found if packed and kind in (AF_INET, AF_INET6)]
