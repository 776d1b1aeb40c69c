"""Reports the networks and addresses of this machine that come and go: the routes without a gateway.

Other routes depend on them, and the kernel drops IPv4 routes with the last address of a device without a message.
"""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import NamedTuple

from pyvrrp.kernel import route_messages as rm
from pyvrrp.kernel.bpf import route_filter
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Monitor, attributes
from pyvrrp.kernel.rtnetlink import U32
from pyvrrp.model.routing import RouteType
from pyvrrp.net import AF_INET, Interface


class NetworkChange(NamedTuple):
    prefix: Interface
    is_added: bool
    is_local: bool
    """Whether the prefix is an address of this machine."""
    device: str | None
    """Only if an IPv4 address was removed from it."""


class NetworkMonitor:
    """Watches the network namespace in which it is created. The kernel drops messages about routes with gateways."""

    def __init__(self) -> None:
        self._monitor = Monitor(NETLINK_ROUTE, rm.RTMGRP_IPV4_ROUTE | rm.RTMGRP_IPV6_ROUTE)
        gateways = rm.RTA_GATEWAY, rm.RTA_VIA, rm.RTA_MULTIPATH, rm.RTA_NH_ID
        self._monitor.filter(route_filter((RouteType.UNICAST, RouteType.LOCAL), without=gateways))

    def fileno(self) -> int:
        return self._monitor.fileno()

    def close(self) -> None:
        self._monitor.close()

    def read(self) -> tuple[list[NetworkChange], bool]:
        """Some of the waiting changes, and whether others were lost."""
        messages, lost = self._monitor.read()
        return [_change(body, is_added=kind == rm.RTM_NEWROUTE) for kind, body in messages], lost


def _change(body: bytes, *, is_added: bool) -> NetworkChange:
    family, *_, kind, _ = rm.RTMSG.unpack_from(body)
    is_local, device = kind == RouteType.LOCAL, None
    if is_local and not is_added and family == AF_INET:
        with suppress(OSError, KeyError):  # the device has gone
            device = socket.if_indextoname(U32.unpack(attributes(body, rm.RTMSG.size)[rm.RTA_OIF])[0])
    return NetworkChange(rm.destination_of(body), is_added, is_local, device)
