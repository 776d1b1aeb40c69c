"""Notices requests to a VIP that do not leave this machine, and so say nothing about the master.

A backup answers its own requests if it has the VIP on lo. Its IPVS table sends them directly to a real server.
"""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel import bpf
from pyvrrp.net import Address

_ETH_P_ALL: Final = 3
_DESTINATION_OFFSET: Final = {4: 16, 6: 24}
"""The offset in the IP header, by IP version."""


class LocalRequests:
    """Watches from its creation until `close`. It only counts packets, and reads none."""

    def __init__(self, vips: Collection[Address], *, is_balanced: bool) -> None:
        """`is_balanced`: a virtual server may have one of the VIPs. Raises OSError."""
        self._connections = _ipvs_connections() if is_balanced else None
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
        try:
            with suppress(KernelError):  # the filter is too long: then each packet on lo counts
                bpf.attach(self._socket, _filter(vips))
            self._socket.bind(("lo", _ETH_P_ALL))
        except OSError:
            self._socket.close()
            raise

    def describe(self) -> str:
        """Say what has stayed on this machine; empty if nothing has."""
        with suppress(OSError):  # there is no packet, or lo is down
            self._socket.recv(1)
            return "this machine has answered a request to the VIP itself"
        if self._connections is not None and _ipvs_connections() != self._connections:
            return "the IPVS table of this machine has taken a connection"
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
