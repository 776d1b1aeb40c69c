"""Lists the kernel's routes and rules. A table can have a million routes of other programs, too many to read."""

from __future__ import annotations

import errno
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.devices.rtnetlink import U32
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink, attribute
from pyvrrp.kernel.routes.route_comparison import Slot, Stored, decode, destinations_with, slot_of
from pyvrrp.kernel.routes.route_messages import PROTOCOL_OFFSET, RTA_TABLE, RTM_GETROUTE, RTM_GETRULE, RTMSG
from pyvrrp.net import Address
from pyvrrp.net import family as family_of

_SMALL_TABLE_BYTES: Final = 128 << 10
"""About 2,000 IPv4 routes, or 1,000 for IPv6. Reading more would delay advertisements."""
_ANY_PROTOCOL: Final = 0


class SmallTables:
    """Reads whole tables, until it finds a large one. It has a socket of its own: only closing it cancels a dump."""

    def __init__(self) -> None:
        self._netlink: Netlink | None = Netlink(NETLINK_ROUTE, _SMALL_TABLE_BYTES)

    def close(self) -> None:
        if self._netlink is not None:
            self._netlink.close()
            self._netlink = None

    def read(self, family: int, table: int) -> list[bytes] | None:
        """The routes of all protocols. None if this machine has a large table."""
        try:
            return None if self._netlink is None else _dump_routes(self._netlink, family, table, _ANY_PROTOCOL)
        except KernelError as error:
            if error.errno != errno.EMSGSIZE:
                raise
            self.close()
            return None


class Listing:
    """The kernel's routes and rules by slot. Each table is read once."""

    def __init__(self, netlink: Netlink, small_tables: SmallTables | None = None) -> None:
        """Without `small_tables`, it has only the routes of the requested protocols."""
        self._netlink = netlink
        self._small_tables = small_tables
        self._read: set[tuple[object, ...]] = set()
        self._rules: defaultdict[Slot, list[bytes]] = defaultdict(list)
        self._routes: defaultdict[Slot, dict[Slot, list[bytes]]] = defaultdict(dict)
        """By the slot without its metric, and then by the slot."""

    def read_rules(self, family: int) -> None:
        if (family,) not in self._read:
            for body in _dump(self._netlink, RTM_GETRULE, RTMSG.pack(family, 0, 0, 0, 0, 0, 0, 0, 0)):
                self._rules[slot_of(body, is_rule=True)].append(body)
            self._read.add((family,))

    def read_routes(self, family: int, table: int, protocol: int) -> None:
        if (family, table, protocol) in self._read or self._read_small_table(family, table):
            return
        listed = _dump_routes(self._netlink, family, table, protocol)
        self._store(family, table, [body for body in listed if body[PROTOCOL_OFFSET] == protocol])
        self._read.add((family, table, protocol))

    def routes_to(self, address: Address, table: int) -> Iterator[Stored]:
        """Yield the routes that contain the address, the best one first. It does not read a large table for that."""
        self._read_small_table(family_of(address), table)
        for destination in destinations_with(address.packed, table):
            for slot in self._routes.get(destination, ()):
                yield from self.stored(slot, is_rule=False)

    def _read_small_table(self, family: int, table: int) -> bool:
        """Read the routes of all protocols. Returns False if there are too many."""
        if (family, table) not in self._read:
            if self._small_tables is None or (bodies := self._small_tables.read(family, table)) is None:
                return False
            self._store(family, table, bodies)
            self._read.add((family, table))
        return True

    def _store(self, family: int, table: int, bodies: list[bytes]) -> None:
        """Keep the routes of this table. Kernels before 4.20 list all tables and protocols."""
        for body in bodies:
            if (slot := slot_of(body, is_rule=False))[:2] == (family, table):
                self._routes[slot[:-1]].setdefault(slot, []).append(body)

    def is_complete(self, slot: Slot) -> bool:
        """Whether `stored` has the routes of all protocols."""
        return slot[:2] in self._read

    def stored(self, slot: Slot, *, is_rule: bool) -> list[Stored]:
        """The entries in this slot, in the kernel's order."""
        bodies = (self._rules if is_rule else self._routes[slot[:-1]]).get(slot, ())
        return [part for body in bodies for part in decode(body, is_rule=is_rule, is_listed=True)]

    def with_any_metric(self, slot: Slot) -> Iterator[Stored]:
        """The routes with the table and the destination of this slot."""
        for other in self._routes[slot[:-1]]:
            yield from self.stored(other, is_rule=False)


def _dump_routes(netlink: Netlink, family: int, table: int, protocol: int) -> list[bytes]:
    request = RTMSG.pack(family, 0, 0, 0, 0, protocol, 0, 0, 0) + attribute(RTA_TABLE, U32.pack(table))
    return _dump(netlink, RTM_GETROUTE, request)


def _dump(netlink: Netlink, kind: int, request: bytes) -> list[bytes]:
    try:
        return netlink.dump(kind, 0, request, "list routes and rules")
    except KernelError as error:
        if error.fault is KernelFault.ABSENT:  # the table does not exist
            return []
        raise
