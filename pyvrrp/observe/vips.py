"""Turns instances and their ports (`ports`) into the VIPs that `pyvrrp.checkers.ask` tests."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from math import gcd
from typing import TYPE_CHECKING, Final

from pyvrrp.checkers.ask.answers import Place, Port, Vip
from pyvrrp.model.config import Config
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe import ports

if TYPE_CHECKING:
    from pyvrrp.core.lvs.ipvs_table import Table
    from pyvrrp.model.lvs import VirtualServer

_MAX_CONNECTIONS: Final = 32
"""The limit for `Port.connections`. A firewall may take more for an attack."""
_THRESHOLD_DIVISOR: Final = 20
"""`Port.connections` is at most this part of a uthreshold. IPVS counts ended connections too, so the rounds add up."""
_SPREADING_SCHEDULERS: Final = ("rr", "wrr", "lc", "wlc", "sed", "nq")
"""They choose another real server if one has reached its uthreshold."""
_THRESHOLD: Final = "more connections could fill a real server up to its uthreshold"


def place_of(port: ports.Port) -> Place:
    """Convert a port that `ports.find_ports` has found."""
    return port.address, Port(port.number, port.protocol)


def _connection_limit(pool: VirtualServer, table: Table) -> int:
    """The pool must keep room for clients, even if its largest working server fails. If a client is bound to one real
    server, or if the IPVS table is unknown, the lowest uthreshold decides."""
    ample = _MAX_CONNECTIONS * _THRESHOLD_DIVISOR
    sizes = sorted(real.upper_threshold or ample for _, real in pool.real_servers.places() if real.weight) or [ample]
    present = (table[key][1].values() for key in pool.services() if key in table)
    rooms = (sum(sorted(real.upper_threshold or ample for real in servers if real.weight)[:-1]) for servers in present)
    spreads = pool.scheduler in _SPREADING_SCHEDULERS and not pool.persistence_timeout
    return min(ample, max(sizes[0], min(rooms, default=0) if spreads else 0)) // _THRESHOLD_DIVISOR


def _port_of(pool: VirtualServer, limit: int) -> Port:
    """Return what all ports of a virtual server have in common."""
    servers = [(endpoint.address, real) for endpoint, real in pool.real_servers.places()]
    weights = [real.weight for _, real in servers if real.weight]
    connections = max(2 * len(weights), sum(weights) // gcd(*weights)) if weights[1:] else 0
    why = _THRESHOLD if limit < _MAX_CONNECTIONS else f"it opens at most {limit} connections at a time"
    return Port(
        0,
        is_virtual_server=True,
        nat_servers=frozenset(address for address, real in servers if real.forwarding is Forwarding.NAT),
        tunnel_servers=frozenset(address for address, real in servers if real.forwarding is Forwarding.TUN),
        connections=min(connections, limit),
        why_partial=why if limit < connections else "",
    )


class VipMaker:
    def __init__(self, config: Config, table: Table | None = None) -> None:
        self.virtual = config.vips
        """The VIPs of all instances, for the parameter `virtual` of `ask`."""
        self._balanced: dict[tuple[Address, int, str], Port] = {}
        """The virtual servers on VIPs."""
        marked, limit = [], _MAX_CONNECTIONS
        for server in config.virtual_servers:
            port = _port_of(server, pool_limit := _connection_limit(server, table or {}))
            for key in server.services():
                if key.endpoint is None or key.protocol is None:
                    marked.append(port)
                    limit = min(limit, pool_limit)
                elif key.endpoint.address in self.virtual:
                    self._balanced[key.endpoint.address, key.endpoint.port, key.protocol.name.lower()] = port
        reasons = (_THRESHOLD if limit < port.connections else port.why_partial for port in marked)
        self._other = Port(
            0,
            nat_servers=frozenset(address for port in marked for address in port.nat_servers),
            tunnel_servers=frozenset(address for port in marked for address in port.tunnel_servers),
            connections=min(limit, max((port.connections for port in marked), default=0)),
            may_be_marked=bool(marked),
            why_partial=max(reasons, default=""),
        )
        """A firewall mark can lead any other port to a virtual server."""

    def with_servers(self, address: Address, port: Port) -> Port:
        """Add to a port whether it is a virtual server."""
        for_all_ports = self._balanced.get((address, 0, port.protocol), self._other)
        found = self._balanced.get((address, port.number, port.protocol), for_all_ports)
        return replace(found, number=port.number, protocol=port.protocol)

    def vips(self, instance: VrrpInstance, wanted: Iterable[Place], *, is_here: bool) -> list[Vip]:
        """Return all VIPs of the instance, with the ports that are `wanted` on each. `is_here`: it is MASTER."""
        by_address: dict[Address, set[Port]] = {}
        for address, port in wanted:
            by_address.setdefault(address, set()).add(self.with_servers(address, port))
        return [
            Vip(
                address=vip.interface,
                device=vip.dev,
                interface=instance.interface or vip.dev,
                is_here=is_here,
                ports=tuple(sorted(by_address.get(vip.address, ()))),
            )
            for vip in {vip.address: vip for vip in instance.addresses}.values()
        ]
