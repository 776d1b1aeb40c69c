"""Reads how full the conntrack table and the neighbor tables are."""

from __future__ import annotations

import errno
import socket
from contextlib import ExitStack, closing, suppress
from functools import lru_cache
from struct import Struct
from typing import Final

from pyvrrp.core.kernel_tables import CONNTRACK, NEIGHBORS, KernelTable
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink, attributes
from pyvrrp.kernel.sysctl import conntrack_size
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import AF_INET, AF_INET6
from pyvrrp.time_units import MILLISECOND, SECOND, Micros

TABLE_IS_FULL: Final = errno.ENOSPC
"""The errno of `explain_drop`. The kernel returns EPERM, as for the firewall."""
_RTM_GETNEIGHTBL: Final = 66
_REQUEST: Final = Struct("=B3x")
_THRESH2, _THRESH3, _CONFIG, _STATS = 3, 4, 5, 7
_NUMBER: Final = Struct("=I")
_ENTRIES: Final = Struct("=4xI")
"""The beginning of struct ndt_config."""
_FORCED_RUNS, _OVERFLOWS = Struct("=72xQ"), Struct("=80xQ")
"""struct ndt_stats: how often the table had more than gc_thresh2 entries, and how often it has refused one."""
_RECENT: Final = 10 * SECOND
_SHARED_FOR: Final = 20 * MILLISECOND
"""Health checks share a reading for so long. Thousands can time out together."""
_PROBES: Final = 16
"""Whether the kernel can evict an entry for a new connection depends on its ports, so one probe says little."""


def read_tables() -> tuple[KernelTable, ...]:
    """The tables that this kernel has."""
    return tuple(filter(None, (read_conntrack(), *(_neighbor_tables.read(tuple(NEIGHBORS)) or ()))))


def read_conntrack() -> KernelTable | None:
    """None if the kernel has no such table, or if it has no limit."""
    entries, limit = conntrack_size()
    return KernelTable(CONNTRACK, entries, limit) if limit else None


def _describe_neighbors(version: int) -> dict[int, bytes]:
    """Empty if the table cannot be read. Unlike /proc, netlink has these numbers in each network namespace."""
    request = _REQUEST.pack(AF_INET if version == 4 else AF_INET6)
    try:
        with closing(Netlink(NETLINK_ROUTE)) as netlink:
            # The first message is about the table. The others, one for each device, are not read.
            bodies = next(netlink.dump_in_parts(_RTM_GETNEIGHTBL, request, "read the neighbor table"), [])
    except KernelError:
        return {}
    return attributes(bodies[0], _REQUEST.size) if bodies else {}


_descriptions: Final = network_lock.Readings(_describe_neighbors)


def read_neighbors(version: int) -> KernelTable | None:
    """None if it cannot be read. While the kernel's network lock is busy, this is the last reading."""
    if not (found := _descriptions.read(version)):
        return None
    (entries,), (limit,) = _ENTRIES.unpack_from(found[_CONFIG]), _NUMBER.unpack(found[_THRESH3])
    if _FORCED_RUNS.unpack_from(found[_STATS]) == (0,):
        # More entries can only be permanent ones, or those of a routing daemon. They do not count for the limit.
        entries = min(entries, *_NUMBER.unpack(found[_THRESH2]))
    return KernelTable(NEIGHBORS[version], entries, limit) if limit else None


def _read_neighbor_tables(versions: tuple[int, ...]) -> list[KernelTable | None]:
    return [read_neighbors(version) for version in versions]


_neighbor_tables: Final = network_lock.Readings(_read_neighbor_tables)
"""One thread reads them all, because its start costs more than a reading."""


@lru_cache(maxsize=2)
def _shared_reading(version: int, _period: int) -> KernelTable | None:
    return read_neighbors(version)


def count_conntrack_drops() -> int | None:
    """How many packets conntrack has dropped. None without the kernel option NF_CONNTRACK_PROCFS."""
    try:
        with open("/proc/thread-self/net/stat/nf_conntrack", "rb") as file:
            titles, *cpus = (line.split() for line in file.read().splitlines())
    except OSError:
        return None
    column = titles.index(b"drop")
    return sum(int(cpu[column], 16) for cpu in cpus)


def _count_overflows(version: int) -> int | None:
    """How many entries a neighbor table has refused. None if it cannot be read."""
    found = _descriptions.read(version)
    return _OVERFLOWS.unpack_from(found[_STATS])[0] if found else None


class _Drops:
    """Notices when the kernel's counter of the packets that a table has dropped changes."""

    def __init__(self) -> None:
        self._count = 0
        self._changed_at: Micros = -_RECENT

    def are_recent(self, count: int | None) -> bool | None:
        """None if the kernel has no counter. For the first call, all earlier drops are recent."""
        if count is None:
            return None
        if count != self._count:
            self._count, self._changed_at = count, monotonic()
        return monotonic() - self._changed_at < _RECENT


_drops: Final = {name: _Drops() for name in (CONNTRACK, *NEIGHBORS.values())}


def dropping_table(name: str) -> KernelTable | None:
    """The table with this name, if it can be the reason why a packet of the last seconds has not left."""
    version = 4 if name == NEIGHBORS[4] else 6
    table = read_conntrack() if name == CONNTRACK else _shared_reading(version, monotonic() // _SHARED_FOR)
    if table is None or not table.is_nearly_full:  # it gains and loses entries quickly
        return None
    has_dropped = _drops[name].are_recent(count_conntrack_drops() if name == CONNTRACK else _count_overflows(version))
    return table if has_dropped or (has_dropped is None and table.is_full) else None


def explain_drop(operation: str) -> KernelError | None:
    """After EPERM for a packet: return the error if the conntrack table can be the cause."""
    table = dropping_table(CONNTRACK)
    return None if table is None else KernelError(TABLE_IS_FULL, operation, KernelFault.OTHER, table.drop_reason)


def refuses_connections() -> bool:
    """Whether conntrack has no entries for new connections. A table that is full of unanswered ones still has.

    Sockets of this process send datagrams to themselves.
    """
    with ExitStack() as sockets, suppress(OSError):
        for _ in range(_PROBES):
            probe = sockets.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
            probe.bind(("127.0.0.1", 0))
            try:
                probe.sendto(b"", probe.getsockname())
            except PermissionError:
                return True
    return False
