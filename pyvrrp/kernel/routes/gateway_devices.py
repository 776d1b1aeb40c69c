"""Chooses the device when a route without `dev` is repaired.

The kernel accepts any direct route that contains the gateway, also `default dev ppp0`. While the gateway's network is
away, that would send private traffic to the provider. So a repair names the device. It may use only:

- a device with an own network or a peer address that contains the gateway,
- the device of a host route to the gateway,
- the device on which the route was last.

A route that could not be added yet has no last device. It may use any direct route to its gateway, such as that of a
VPN, except a default route or one of its halves.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import Final, TypeAlias, TypeVar

from pyvrrp.errors import KernelError
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import Netlink, attribute, attributes
from pyvrrp.kernel.routes import route_messages as rm
from pyvrrp.kernel.routes.route_comparison import Stored, decode
from pyvrrp.kernel.routes.route_listing import Listing
from pyvrrp.model.routing import MAIN, Nexthop, Route, RouteType, Rule
from pyvrrp.net import AF_INET, AF_INET6, Address, family

Devices: TypeAlias = Mapping[Address, str]
"""The name of a device for each gateway. A PPP or VPN device returns with its name, but with another index."""

_Hop = TypeVar("_Hop", Route, Nexthop)

_LOOKUP_FLAGS: Final = {4: 0x3000, 6: 0x2000}
"""RTM_F_FIB_MATCH: the answer is the entry of the routing table. IPv4 needs RTM_F_LOOKUP_TABLE to name that table."""
_SCOPE_LINK: Final = 253
_HALF_OF_DEFAULT: Final = 1
"""The prefix length of the two routes with which a VPN overrides the default route."""
_NETWORK_PROTOCOLS: Final = (2, 9)
"""RTPROT_KERNEL and RTPROT_RA: the route is from an address, or from the prefix in a router advertisement."""


def gateways_without_device(entry: Route | Rule) -> tuple[Address, ...]:
    """Return the gateways for which the kernel would choose a device."""
    hops: Iterable[Route | Nexthop] = (entry.nexthops or (entry,)) if isinstance(entry, Route) else ()
    gateways = (hop.via for hop in hops if hop.dev is None and hop.via is not None and not hop.onlink)
    return tuple(gateway for gateway in gateways if gateway.version == 4 or not gateway.is_link_local)


def with_devices(route: Route, devices: Devices) -> Route:
    """Return the route with a `dev` for each of these gateways."""

    def complete(hop: _Hop) -> _Hop:
        return hop if hop.dev or hop.via is None else replace(hop, dev=devices.get(hop.via))

    return replace(complete(route), nexthops=tuple(complete(hop) for hop in route.nexthops))


class GatewayDevices:
    """Finds the devices of gateways. It keeps the kernel's answers, so each batch of routes needs a new object."""

    def __init__(self, netlink: Netlink, listing: Listing) -> None:
        self._netlink = netlink
        self._listing = listing
        self._name = cache(_device_name)
        self._networks: dict[int, set[tuple[bytes, int]]] = {}
        self._choices: dict[tuple[Address, int, str | None], str | None] = {}

    def in_use(self, gateways: Iterable[Address], stored: Iterable[Stored]) -> Devices:
        """Return the devices that these routes of the kernel use for the gateways."""
        # In an IPv4 route, an IPv6 gateway comes after the number of its address family.
        names = {hop.gateway[-16:]: self._name(hop.device) for part in stored for hop in part.hops}
        return {gateway: name for gateway in gateways if (name := names.get(gateway.packed))}

    def for_repair(self, route: Route, table: int, last_used: Devices) -> Devices:
        """Return the devices on which the route may be added. Raises KernelError if a gateway has none."""
        found = {}
        for gateway in gateways_without_device(route):
            if (key := (gateway, table, last_used.get(gateway))) not in self._choices:
                self._choices[key] = self._choose(*key)
            if (name := self._choices[key]) is None:
                raise kernel_error(errno.ENETUNREACH, f"add {route.text}", f"no interface has the network of {gateway}")
            found[gateway] = name
        return found

    def _choose(self, gateway: Address, table: int, last_used: str | None) -> str | None:
        for route in filter(_is_direct, self._routes_to(gateway, table)):
            device, length, protocol = route.hops[0].device, route.body[1], route.body[rm.PROTOCOL_OFFSET]
            if (
                length == gateway.max_prefixlen
                or (length and protocol in _NETWORK_PROTOCOLS)
                or (length > _HALF_OF_DEFAULT if last_used is None else self._name(device) == last_used)
                or self._has_network(device, gateway)
            ):
                return self._name(device)
        # The kernel refuses this device if it does not lead to the gateway.
        return last_used if last_used and self._netlink.device_index(last_used) else None

    def _routes_to(self, gateway: Address, table: int) -> Iterator[Stored]:
        """Yield the routes that contain the gateway, in the order in which the kernel tries them for this table."""
        if table != MAIN:
            yield from self._listing.routes_to(gateway, table)
        head = rm.RTMSG.pack(family(gateway), gateway.max_prefixlen, 0, 0, 0, 0, 0, 0, _LOOKUP_FLAGS[gateway.version])
        try:
            [answer] = self._netlink.get(rm.RTM_GETROUTE, 0, head + attribute(rm.RTA_DST, gateway.packed))
        except KernelError as error:
            if error.errno == errno.ENETUNREACH:
                return
        else:
            yield from decode(answer, is_rule=False)
            _, length, _, _, used_table, *_ = rm.RTMSG.unpack_from(answer)
            if used_table == MAIN and length == 0:
                return
        yield from self._listing.routes_to(gateway, MAIN)  # a policy rule or a longer prefix may hide the network

    def _has_network(self, device: int, gateway: Address) -> bool:
        """Whether the network or the peer of one of the device's addresses contains the gateway."""
        if device not in self._networks:
            self._networks[device] = {
                (attributes(body, rt.IFADDRMSG.size).get(rt.IFA_ADDRESS, b""), body[1])
                for body in rt.dump_address_bodies(self._netlink, device)
                if body[0] in (AF_INET, AF_INET6) and rt.IFADDRMSG.unpack_from(body)[-1] == device
            }
        number, bits = int(gateway), gateway.max_prefixlen
        return any(
            8 * len(address) == bits and (int.from_bytes(address) ^ number) >> (bits - length) == 0
            for address, length in self._networks[device]
        )


def _is_direct(route: Stored) -> bool:
    """Whether the kernel accepts this route as the way to a gateway."""
    address_family, *_, scope, kind, _ = rm.RTMSG.unpack_from(route.body)
    if address_family == AF_INET and scope < _SCOPE_LINK:
        return False
    return kind in (RouteType.UNICAST, RouteType.LOCAL) and not route.hops[0].gateway


def _device_name(index: int) -> str | None:
    with suppress(OSError):  # the device has gone
        return socket.if_indextoname(index)
    return None
