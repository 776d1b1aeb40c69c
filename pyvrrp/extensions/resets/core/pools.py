"""Finds the real server of a connection in the pools of the kernel. All addresses are packed."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from enum import Enum, auto
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.time_units import MINUTE, Micros
from pyvrrp.wire.ipvs_connections import Route

_ALL_PORTS, _FTP_PORT = 0, 21
"""The services of these ports also get connections to other ports."""
_MEMORY: Final[Micros] = MINUTE
"""How long a removed server without known connections is remembered. The kernel can report a connection late."""


class Server(NamedTuple):
    address: bytes
    port: int


class Service(NamedTuple):
    """It has a VIP and a TCP port, or a firewall mark."""

    vip: bytes = b""
    port: int = 0
    mark: int = 0

    def may_have(self, route: Route) -> bool:
        """The kernel's list of connections has no marks, so a route without one fits each of them."""
        if self.mark:
            return route.mark in (0, self.mark)
        return self.vip == route.vip and self.port in (route.port, _ALL_PORTS, _FTP_PORT)


Table: TypeAlias = Mapping[Service, Mapping[Server, bool]]
"""The real servers of each service, and whether they have a weight."""


class Standing(Enum):
    SERVING = auto()
    WEIGHTLESS = auto()
    """It has failed with `inhibit_on_failure`, or is drained."""
    REMOVED = auto()
    """It has left the table of this master, so IPVS forwards none of its packets."""
    UNKNOWN = auto()
    """This master has never had it. IPVS still forwards the packets of its copied connections."""


class Pools:
    def __init__(self) -> None:
        self._table: Table = {}
        self._places: dict[bytes, dict[tuple[Service, Server], Micros]] = {}
        """For each address, the places that it has or had in the table, and when it was last known to have them."""
        self.are_all_serving = True

    def update(self, at: Micros, table: Table, in_use: Container[bytes]) -> bool:
        """Take the kernel's table. Removed servers whose address is `in_use` stay known. Returns whether it changed."""
        has_changed, self._table = table != self._table, table
        if has_changed or not self.are_all_serving:
            for service, servers in table.items():
                for server in servers:
                    self._places.setdefault(server.address, {})[service, server] = at
            self._forget(at, in_use)
            self.are_all_serving = all(self._weight(*place) for places in self._places.values() for place in places)
        return has_changed

    def _forget(self, at: Micros, in_use: Container[bytes]) -> None:
        for address, places in list(self._places.items()):
            for place, seen_at in list(places.items()):
                if self.are_all_serving:  # it had its place until now
                    places[place] = at
                elif at - seen_at >= _MEMORY and address not in in_use:
                    del places[place]
            if not places:
                del self._places[address]

    def _weight(self, service: Service, server: Server) -> bool | None:
        return self._table.get(service, {}).get(server)

    def _places_of(self, route: Route) -> list[tuple[Service, Server]]:
        """With persistence or port 0, a connection can have another port than its server."""
        places = [place for place in self._places.get(route.server, ()) if place[0].may_have(route)]
        return [(service, server) for service, server in places if server.port == route.server_port] or places

    def standing(self, route: Route) -> Standing:
        """If the connections can belong to several pools, the best one counts."""
        weights = {self._weight(*place) for place in self._places_of(route)}
        if True in weights:
            return Standing.SERVING
        if False in weights:
            return Standing.WEIGHTLESS
        return Standing.REMOVED if weights else Standing.UNKNOWN

    def mark(self, route: Route) -> int:
        """Return the firewall mark of a pool that has its server, or 0."""
        return min((place[0].mark for place in self._places_of(route) if self._weight(*place) is not None), default=0)

    def alternatives(self, route: Route) -> Iterator[Server]:
        """Yield the servers that get the new connections of its clients."""
        services = [service for service, _ in self._places_of(route)]
        for service in services or [service for service in self._table if service.may_have(route)]:
            yield from (server for server, has_weight in self._table.get(service, {}).items() if has_weight)
