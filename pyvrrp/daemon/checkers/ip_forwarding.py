"""Finds kernel settings that drop the answers of real servers behind NAT."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Final

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.errors import KernelError
from pyvrrp.kernel.route_lookups import find_route
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address

_LOOPBACK: Final = 1
"""Index of the device lo. Answers of a real server on this machine are not forwarded."""
_HOST_BITS: Final = {4: 8, 6: 64}
"""Servers whose addresses differ only in these bits count as one subnet."""
_MAX_LOOKUPS: Final = 64
_MAX_POOLS: Final = 256
_MAX_SERVERS: Final = 16
"""Of each pool. Health checks wait meanwhile; `pyvrrp doctor` examines all servers."""


def nat_servers(balancer: Balancer) -> Iterator[Address]:
    """The addresses of the first real servers of each pool, if they use NAT."""
    for virtual in islice(balancer.virtual_servers(), _MAX_POOLS):
        for server in islice(virtual.servers.values(), _MAX_SERVERS):
            if server.config.forwarding is Forwarding.NAT:
                yield server.config.endpoint.address


def disabled_forwarding(servers: Iterable[Address]) -> tuple[str, ...]:
    """The names of the sysctls that are 0, but must be 1 for these real servers."""
    found: set[str | None] = set()
    subnets: set[tuple[int, int]] = set()
    asked: set[Address] = set()
    for address in servers:
        subnet = address.version, int(address) >> _HOST_BITS[address.version]
        if subnet in subnets or address in asked:
            continue
        if len(asked) == _MAX_LOOKUPS:
            break
        asked.add(address)
        with suppress(KernelError, OSError):  # without a route, the health checks fail
            if (index := find_route(address)[0]) != _LOOPBACK:
                subnets.add(subnet)
                found.add(_disabled(address.version, socket.if_indextoname(index)))
    return tuple(sorted(filter(None, found)))


def _disabled(version: int, device: str) -> str | None:
    """The sysctl that keeps the kernel from forwarding packets that arrive on the device."""
    read = LinuxSysctls().read
    if version == 6:
        is_on = read("net/ipv6/conf/all/forwarding") != "0" or read(f"net/ipv6/conf/{device}/force_forwarding") == "1"
        return None if is_on else "net.ipv6.conf.all.forwarding"
    if read(f"net/ipv4/conf/{device}/forwarding") != "0":
        return None
    if read("net/ipv4/ip_forward") == "0":
        return "net.ipv4.ip_forward"
    return f"net.ipv4.conf.{device.replace('.', '/')}.forwarding"
