"""Reports the networks and addresses of this machine that come and go: the routes without a gateway.

Other routes depend on them, and the kernel drops IPv4 routes with the last address of a device without a message.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from pyvrrp.kernel.devices.rtnetlink import U32
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Monitor, attributes
from pyvrrp.kernel.routes import route_messages as rm
from pyvrrp.kernel.sockets import bpf
from pyvrrp.model.routing import RouteType
from pyvrrp.net import AF_INET, Address, Interface

_GATEWAY_ATTRIBUTES: Final = rm.RTA_GATEWAY, rm.RTA_VIA, rm.RTA_MULTIPATH, rm.RTA_NH_ID
_FEW_RANGES: Final = 32
"""A filter with so many address ranges fits into 10 KB, the lowest default of net.core.optmem_max."""


class RouteMonitor(Monitor):
    """Receives messages about routes. The size of its filter depends on the configuration."""

    def fit_filter(self, program: Callable[[int], Sequence[bpf.Instruction]]) -> None:
        """Set a filter that the kernel has room for. `program` gets the maximum number of address ranges."""
        bpf.attach_what_fits(self._socket, program(bpf.MAX_RANGES), lambda: program(_FEW_RANGES))


class NetworkChange(NamedTuple):
    prefix: Interface
    is_added: bool
    is_local: bool
    """Whether the prefix is an address of this machine."""
    device: str | None
    """Only if an IPv4 address was removed from it."""


class NetworkMonitor:
    """Watches the network namespace in which it is created."""

    def __init__(self) -> None:
        self._monitor = RouteMonitor(NETLINK_ROUTE, rm.RTMGRP_IPV4_ROUTE | rm.RTMGRP_IPV6_ROUTE)
        self.look_for(())

    def look_for(self, gateways: Iterable[Address]) -> None:
        """Watch the addresses of this machine and the networks of these gateways. The kernel drops other messages."""
        packed = {gateway.packed for gateway in gateways}
        self._monitor.fit_filter(partial(bpf.network_filter, packed, _GATEWAY_ATTRIBUTES))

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
