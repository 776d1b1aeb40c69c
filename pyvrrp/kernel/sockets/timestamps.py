"""Reads when the kernel received a packet, because this process may handle it later."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterable
from struct import Struct
from typing import Final

from pyvrrp.kernel.timer import monotonic
from pyvrrp.time_units import Micros

_SO_TIMESTAMPNS: Final = 35
_TIMESPEC = Struct("@2L")
"""With this number of the option, the kernel writes two longs, whatever time_t the C library has. Without a sign, 32
bits last until 2106."""
ANCILLARY: Final = socket.CMSG_SPACE(_TIMESPEC.size)
"""Size of the control messages that `read_timestamp` reads."""


def enable_timestamps(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)


def read_timestamp(ancillary: Iterable[tuple[int, int, bytes]]) -> int:
    """The time of arrival in nanoseconds since 1970; the present time if the kernel did not report it."""
    for level, kind, data in ancillary:
        if level == socket.SOL_SOCKET and kind == _SO_TIMESTAMPNS:
            whole, fraction = _TIMESPEC.unpack(data)
            return int(whole * 1_000_000_000 + fraction)
    return time.time_ns()


class ArrivalClock:
    """Converts timestamps of the kernel, which use the wall clock, to CLOCK_MONOTONIC."""

    def __init__(self) -> None:
        self._emptied = self._earliest = self.now = monotonic()
        self._epoch = time.time_ns()

    def begin(self) -> None:
        """Call this before reading the sockets."""
        self._earliest, self.now, self._epoch = self._emptied, monotonic(), time.time_ns()

    def emptied(self) -> None:
        """Call this when all packets were read."""
        self._emptied = self.now

    def at(self, timestamp: int) -> Micros:
        """Convert a timestamp.

        The result is not earlier than the last time when the sockets were empty, even if the wall clock was set.
        """
        return min(self.now, max(self._earliest, self.now - (self._epoch - timestamp) // 1000))
