"""Turns instances and their ports (`ports`) into the VIPs that `pyvrrp.reachability` tests."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from math import gcd
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import ServiceFlag, VirtualServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.reachability.answers import Port, Vip, VipPort
from pyvrrp.site import ports

if TYPE_CHECKING:
    from pyvrrp.core.lvs.ipvs_table import Destination, Table

_MAX_CONNECTIONS: Final = 32
"""The limit for `Port.connections`. A firewall may take more for an attack."""
_THRESHOLD_DIVISOR: Final = 20
"""`Port.connections` is at most this part of a uthreshold. IPVS counts ended connections too, so the rounds add up."""
_AMPLE_CAPACITY: Final = _MAX_CONNECTIONS * _THRESHOLD_DIVISOR
"""This capacity does not restrict a test. A real server without uthreshold has it."""
_SPREADING_SCHEDULERS: Final = ("rr", "wrr", "lc", "wlc", "sed", "nq")
"""They choose another real server if one has reached its uthreshold."""
_LIMITED_BY_THRESHOLD: Final = "more connections could fill a real server up to its uthreshold"
_LIMITED_BY_MAXIMUM: Final = f"it opens at most {_MAX_CONNECTIONS} connections at a time"


class _Pool(NamedTuple):
    """What a test must know about a virtual server."""

    nat_servers: frozenset[Address]
    tunnel_servers: frozenset[Address]
    ops_servers: frozenset[Address]
    needed_connections: int
    """With this many connections, each real server gets one."""
    allowed_connections: int
    """This many connections leave enough room for clients."""


def place_of(port: ports.Port) -> VipPort:
    """Convert a port that `ports.find_ports` has found."""
    return port.address, Port(port.number, port.protocol)


def has_thresholds(config: Config) -> bool:
    """Whether a real server has a uthreshold. Otherwise `VipMaker` has no use for an IPVS table."""
    for pool in config.virtual_servers:
        for _, real in pool.real_servers.places():
            if real.upper_threshold:
                return True
    return False


def _smallest_capacity(pool: VirtualServer) -> int:
    """Return how many connections the smallest real server accepts."""
    capacity = _AMPLE_CAPACITY
    for _, real in pool.real_servers.places():
        if real.weight and real.upper_threshold:
            capacity = min(capacity, real.upper_threshold)
    return capacity


def _capacity_without_largest(servers: Iterable[Destination]) -> int:
    """Return how many connections the working servers accept if the largest one fails."""
    capacities = [real.upper_threshold or _AMPLE_CAPACITY for real in servers if real.weight]
    return sum(capacities) - max(capacities, default=0)


def _capacity(pool: VirtualServer, table: Table) -> int:
    """Return how many connections the pool accepts before it may refuse a client."""
    smallest = _smallest_capacity(pool)
    if pool.persistence_timeout or pool.scheduler not in _SPREADING_SCHEDULERS:
        return smallest  # a client is bound to one real server, even if that one is full
    capacities = []
    for key in pool.services():
        if key in table:
            _, servers = table[key]
            capacities.append(_capacity_without_largest(servers.values()))
    if not capacities:
        return smallest  # it may be the only real server that works
    return max(smallest, min(capacities))


def _needed_connections(pool: VirtualServer) -> int:
    weights = [real.weight for _, real in pool.real_servers.places() if real.weight]
    if len(weights) < 2:
        return 0  # the first answer has already come from the only real server
    weighted_round = sum(weights) // gcd(*weights)
    return max(2 * len(weights), weighted_round)


def _summarize(pool: VirtualServer, table: Table) -> _Pool:
    return _Pool(
        nat_servers=pool.servers_with(Forwarding.NAT),
        tunnel_servers=pool.servers_with(Forwarding.TUN),
        ops_servers=pool.untranslated_with_ops() if pool.flags & ServiceFlag.ONE_PACKET else frozenset(),
        needed_connections=_needed_connections(pool),
        allowed_connections=min(_capacity(pool, table) // _THRESHOLD_DIVISOR, _MAX_CONNECTIONS),
    )


def _port_of(pools: Sequence[_Pool]) -> Port:
    """Return a port without a number that can lead to any of these pools."""
    needed = max((pool.needed_connections for pool in pools), default=0)
    allowed = min((pool.allowed_connections for pool in pools), default=_MAX_CONNECTIONS)
    if needed <= allowed:
        why_partial = ""
    elif allowed < _MAX_CONNECTIONS:
        why_partial = _LIMITED_BY_THRESHOLD
    else:
        why_partial = _LIMITED_BY_MAXIMUM
    return Port(
        0,
        nat_servers=frozenset(address for pool in pools for address in pool.nat_servers),
        tunnel_servers=frozenset(address for pool in pools for address in pool.tunnel_servers),
        ops_servers=frozenset(address for pool in pools for address in pool.ops_servers),
        connections=min(needed, allowed),
        why_partial=why_partial,
    )


class VipMaker:
    def __init__(self, config: Config, table: Table | None = None) -> None:
        """`table`: the IPVS table, which shows the real servers that work."""
        self.virtual = config.vips
        """The VIPs of all instances, for the parameter `virtual` of `ask`."""
        self._arp_limits = ArpLimits.of(config)
        self._balanced: dict[tuple[Address, int, str], Port] = {}
        """The virtual servers on VIPs."""
        marked = []
        for server in config.virtual_servers:
            pool = _summarize(server, table or {})
            port = replace(_port_of([pool]), is_virtual_server=True)
            for key in server.services():
                if key.endpoint is None or key.protocol is None:
                    marked.append(pool)
                elif key.endpoint.address in self.virtual:
                    self._balanced[key.endpoint.address, key.endpoint.port, key.protocol.name.lower()] = port
        self._other = replace(_port_of(marked), may_be_marked=bool(marked))
        """A firewall mark can lead any other port to a virtual server."""

    def _with_servers(self, address: Address, port: Port) -> Port:
        """Add to a port whether it is a virtual server."""
        for_all_ports = self._balanced.get((address, 0, port.protocol), self._other)
        found = self._balanced.get((address, port.number, port.protocol), for_all_ports)
        return replace(found, number=port.number, protocol=port.protocol)

    def vips(self, instance: VrrpInstance, wanted: Iterable[VipPort], *, is_here: bool) -> list[Vip]:
        """Return all VIPs of the instance, with the ports that are `wanted` on each. `is_here`: it is MASTER."""
        by_address: dict[Address, set[Port]] = {}
        for address, port in wanted:
            by_address.setdefault(address, set()).add(self._with_servers(address, port))
        return [
            Vip(
                address=vip.interface,
                device=vip.dev,
                interface=instance.interface or vip.dev,
                is_here=is_here,
                ports=tuple(sorted(by_address.get(vip.address, ()))),
                arp_limits=self._arp_limits,
            )
            for vip in {vip.address: vip for vip in instance.addresses}.values()
        ]
