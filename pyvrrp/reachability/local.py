"""Notices requests to a VIP that do not leave this machine, and so say nothing about the master.

A backup answers its own requests if it has the VIP on lo. Its IPVS table sends them directly to a real server.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import closing, suppress
from functools import partial
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.lvs.ipvs_clients import spell
from pyvrrp.kernel.lvs.ipvs_listing import parse_rows, read_connections
from pyvrrp.kernel.process.child import in_child
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.model.lvs import ServiceFlag, VirtualServer
from pyvrrp.net import Address

_DESTINATION_OFFSET: Final = {4: 30, 6: 38}
"""The offset in a frame, by IP version."""
_POLL_SECONDS: Final = 5.0
"""IPVS keeps a closed connection in its table for 10 s."""
_READ_TIMEOUT_SECONDS: Final = 20.0
_MAX_ROWS: Final = 20_000
_MAX_SECONDS: Final = 0.5
"""The limits for the connection table. Beyond them, the counters of the virtual servers decide."""
_UPDATE_SECONDS: Final = 2.2
"""The kernel updates those counters every two seconds."""
_BALANCED: Final = "the IPVS table of this machine has taken a connection"
_MAYBE_BALANCED: Final = "the IPVS table of this machine may have taken a connection, and is too large to list"


class _Scheduled(NamedTuple):
    """The connections to some VIPs that IPVS has scheduled here, without the copies from another director."""

    rows: set[tuple[str, ...]] | None
    """None if the table is too large."""
    total: int | None = None
    """Instead of the rows: the sum of the counters, including all firewall marks. None if it cannot be read."""


async def watch_check(
    check: Callable[[], Awaitable[str]], vips: Collection[Address], virtual_servers: Iterable[VirtualServer]
) -> tuple[str, str]:
    """Run a check. Return its result, and what has stayed on this machine; empty if nothing has. Raises OSError."""
    balancers = [
        virtual
        for virtual in virtual_servers
        if any(key.endpoint is None or key.endpoint.address in vips for key in virtual.services())
    ]
    read = partial(in_child, partial(_connections_to, vips), _READ_TIMEOUT_SECONDS)
    before, total = (await read(), _ipvs_connections()) if balancers else (_Scheduled(set()), 0)
    is_unlisted = any(virtual.flags & ServiceFlag.ONE_PACKET for virtual in balancers)  # `ops` adds no entry
    balanced, has_ended = "", False
    with closing(LocalRequests(vips)) as requests:
        run = asyncio.ensure_future(check())
        try:
            while not has_ended:
                await asyncio.wait([run], timeout=_POLL_SECONDS)
                has_ended = run.done()
                if balancers and not balanced and _ipvs_connections() != total:
                    balanced = _BALANCED if is_unlisted else await _compare(before, read)
        finally:
            run.cancel()
        return run.result(), requests.describe() or balanced


async def _compare(before: _Scheduled, read: Callable[[], Awaitable[_Scheduled]]) -> str:
    """Say whether IPVS has scheduled a connection since `before`; empty if it has not."""
    if before.rows is None:
        await asyncio.sleep(_UPDATE_SECONDS)
    now = await read()
    if before.rows is not None and now.rows is not None:
        return _BALANCED if now.rows - before.rows else ""
    return "" if now.total is not None and now.total == before.total else _MAYBE_BALANCED


class LocalRequests:
    """Watches lo from its creation until `close`. It only counts packets, and reads none."""

    def __init__(self, vips: Collection[Address]) -> None:
        """Raises OSError."""
        # If the filter is too long, each packet on lo counts.
        self._socket = PacketSocket(_filter(vips), device="lo", is_filter_optional=True)

    def describe(self) -> str:
        """Say what has stayed on this machine; empty if nothing has."""
        with suppress(OSError):  # there is no packet, or lo is down
            self._socket.receive_one()
            return "this machine has answered a request to the VIP itself"
        return ""

    def close(self) -> None:
        self._socket.close()


def _filter(vips: Iterable[Address]) -> list[bpf.Instruction]:
    """Keep the packets to these addresses. IPv4 comes first, because a load behind the end of a packet drops it."""
    program: list[bpf.Instruction] = []
    for vip in sorted(vips, key=lambda vip: vip.version):
        steps = [bpf.KEEP]
        for offset in range(0, len(vip.packed), 4):
            word = int.from_bytes(vip.packed[offset : offset + 4], "big")
            load = bpf.LOAD_WORD, 0, 0, _DESTINATION_OFFSET[vip.version] + offset
            steps = [load, (bpf.JUMP_EQUAL, 0, len(steps), word), *steps]
        program += steps
    return [*program, bpf.DROP]


def _ipvs_connections() -> int:
    """Count the connections that IPVS has scheduled. Only the rows of the CPUs are up to date, not their total."""
    try:
        with open("/proc/thread-self/net/ip_vs_stats_percpu") as table:
            rows = [line.split() for line in table]
    except FileNotFoundError:
        return 0
    return sum(int(row[1], 16) for row in rows[2:] if len(row) == 6 and row[0] != "~")


def _connections_to(vips: Collection[Address]) -> _Scheduled:
    lines, is_complete = read_connections(max_rows=_MAX_ROWS, max_seconds=_MAX_SECONDS, with_origin=True)
    if is_complete:
        spelled = set(map(spell, vips))
        rows = (row for row in parse_rows(lines) if row.vip in spelled and not row.is_copy)
        return _Scheduled({(row.protocol, row.client, row.client_port, row.vip, row.vip_port) for row in rows})
    with suppress(KernelError), closing(LinuxIpvs()) as ipvs:
        wanted = {key: entry for key, entry in ipvs.table().items() if not key.endpoint or key.endpoint.address in vips}
        return _Scheduled(None, sum(state.traffic.connections for state, _ in ipvs.dump(wanted).values()))
    return _Scheduled(None)
