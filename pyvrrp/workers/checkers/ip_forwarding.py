"""Finds kernel settings that drop the answers of real servers behind NAT."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice, takewhile
from typing import Final

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.virtual_server import VirtualServerState
from pyvrrp.errors import KernelError
from pyvrrp.kernel.devices.forwarding import disabled_sysctl
from pyvrrp.kernel.routes.route_lookups import find_route
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.lvs import ServiceKey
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
        yield from _nat_servers_of(virtual)


def _nat_servers_of(virtual: VirtualServerState) -> Iterator[Address]:
    servers = islice(virtual.servers.values(), _MAX_SERVERS)
    return (server.endpoint.address for server in servers if server.config.forwarding is Forwarding.NAT)


def disabled_forwarding(servers: Iterable[Address]) -> tuple[str, ...]:
    """The names of the sysctls that are 0, but must be 1 for these real servers."""
    lookup = _Lookup()
    found = set(map(lookup.disabled, takewhile(lambda _: len(lookup.asked) < _MAX_LOOKUPS, servers)))
    return tuple(sorted(filter(None, found)))


def unforwarded_pools(balancer: Balancer) -> dict[ServiceKey, str]:
    """The virtual servers with NAT whose answers are not forwarded, each with the sysctl that is 0."""
    found: dict[ServiceKey, str] = {}
    lookup = _Lookup()
    for virtual in balancer.virtual_servers():
        if sysctl := next(filter(None, map(lookup.disabled, _nat_servers_of(virtual))), None):
            found[virtual.key] = sysctl
    return found


class _Lookup:
    """Finds the sysctl that keeps the answers of a real server from being forwarded, with one lookup for a subnet."""

    def __init__(self) -> None:
        self.asked: set[Address] = set()
        self._subnets: dict[tuple[int, int], str | None] = {}

    def disabled(self, address: Address) -> str | None:
        subnet = address.version, int(address) >> _HOST_BITS[address.version]
        if subnet not in self._subnets and address not in self.asked:
            self.asked.add(address)
            with suppress(KernelError, OSError):  # without a route, the health checks fail
                if (index := find_route(address)[0]) != _LOOPBACK:
                    device = socket.if_indextoname(index)
                    self._subnets[subnet] = disabled_sysctl(address.version, device, LinuxSysctls().read)
        return self._subnets.get(subnet)
