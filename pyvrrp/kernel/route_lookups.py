"""Asks the kernel which gateways lead to other hosts, without sending packets."""

from __future__ import annotations

import sys
from contextlib import closing
from ipaddress import IPv4Address, IPv6Address, ip_address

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
    RTM_GETROUTE,
    RTM_GETRULE,
    RTMSG,
)
from pyvrrp.net import AF_INET, AF_INET6, Address, family


def find_route(address: Address) -> tuple[int, Address | None]:
    """The index of the device that leads to an address, and the gateway; None if it is on the link. KernelError."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        header = RTMSG.pack(family(address), address.max_prefixlen, 0, 0, 0, 0, 0, 0, 0)
        destination = attribute(RTA_DST, address.packed)
        (answer, *_) = netlink.get(RTM_GETROUTE, 0, header + destination, f"find the route to {address}")
    found = attributes(answer, RTMSG.size)
    packed, device = found.get(RTA_GATEWAY), int.from_bytes(found.get(RTA_OIF, b""), sys.byteorder)
    return device, None if packed is None else IPv4Address(packed) if len(packed) == 4 else IPv6Address(packed)


def destinations() -> list[tuple[Address, int]]:
    """Address and prefix length of the destinations of all routes and rules that have one. KernelError."""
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
