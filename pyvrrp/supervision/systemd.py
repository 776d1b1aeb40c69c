"""Reports the state of the daemon to systemd (sd_notify(3)), if systemd has started it."""

from __future__ import annotations

import os
import socket
import time
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from pyvrrp.time_units import SECOND, Micros, seconds

if TYPE_CHECKING:
    import asyncio

    from pyvrrp.core.vrrp.snapshot import VrrpSnapshot


_KIND: Final = socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK


def take_socket() -> str | None:
    """Read the address for reports to systemd, and remove it from the environment, so that scripts cannot use it."""
    return os.environ.pop("NOTIFY_SOCKET", None)


def notify(address: str | None, *lines: str) -> None:
    """Send the lines (``READY=1`` …) as one message. Errors are ignored."""
    if not address:
        return
    target = "\0" + address[1:] if address.startswith("@") else address
    with suppress(OSError, MemoryError), socket.socket(socket.AF_UNIX, _KIND) as sender:
        sender.sendto("\n".join(lines).encode(), target)


def reloading() -> tuple[str, str]:
    """The lines that report a reload. The time distinguishes one reload from the next."""
    return "RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}"


# ---- Sends reports to systemd: end of the start, status line, watchdog messages, and requests for more time.

_EXTENSION: Final[Micros] = 30 * SECOND
"""Additional time that is requested at once for a long start."""
_START_MAX_SECONDS: Final = 600.0
"""Seconds after which no more time is requested for a start."""
_STATUS_INTERVAL_SECONDS: Final = 1.0
"""Seconds between status lines."""


def watchdog_interval(environment: Mapping[str, str] = os.environ) -> Micros | None:
    """The longest interval that systemd accepts between two WATCHDOG=1 messages; None if it expects none."""
    limit, pid = environment.get("WATCHDOG_USEC", ""), environment.get("WATCHDOG_PID")
    if not limit.isdecimal() or int(limit) == 0 or pid not in (None, str(os.getpid())):
        return None
    return int(limit)


class ServiceManager:
    """The connection to systemd. If systemd has not started the daemon, all methods do nothing."""

    def __init__(self, address: str | None) -> None:
        self.address = address
        self._line = ""
        """The last status line."""
        self._next_line: asyncio.TimerHandle | None = None

    def notify(self, *lines: str) -> None:
        notify(self.address, *lines)

    def extend_timeout(self, duration: Micros) -> None:
        """Request more time for the present start or stop: `duration` from now on, and some seconds."""
        self.notify(f"EXTEND_TIMEOUT_USEC={duration + _EXTENSION}")

    def starting(self, loop: asyncio.AbstractEventLoop, is_starting: Callable[[], bool]) -> None:
        """Request more time until the start is complete, within limits."""
        if self.address:
            self._extend_start(loop, is_starting, loop.time() + _START_MAX_SECONDS)

    def _extend_start(self, loop: asyncio.AbstractEventLoop, is_starting: Callable[[], bool], until: float) -> None:
        if is_starting() and loop.time() < until:
            self.extend_timeout(0)
            loop.call_later(seconds(_EXTENSION) / 2, self._extend_start, loop, is_starting, until)

    def started(self, loop: asyncio.AbstractEventLoop) -> None:
        """Report the end of the start, and begin to answer the watchdog."""
        self.notify("READY=1", f"MAINPID={os.getpid()}")
        if self.address and (interval := watchdog_interval()) is not None:
            self._feed_watchdog(loop, seconds(interval) / 2)

    def _feed_watchdog(self, loop: asyncio.AbstractEventLoop, interval: float) -> None:
        loop.call_later(interval, self._feed_watchdog, loop, interval)  # first: systemd kills a daemon that ever stops
        self.notify("WATCHDOG=1")

    def show_status(self, loop: asyncio.AbstractEventLoop, describe: Callable[[], str]) -> None:
        """Update the status line soon. `describe` returns it."""
        if self.address and self._next_line is None:
            self._next_line = loop.call_later(_STATUS_INTERVAL_SECONDS, self._send_line, describe)

    def _send_line(self, describe: Callable[[], str]) -> None:
        self._next_line = None
        line = describe()
        if line != self._line:
            self._line = line
            self.notify(f"STATUS={line}")


def status_line(vrrp: VrrpSnapshot | None, lvs: bytes | None) -> str:
    """``2 MASTER, 41/42 servers up``, from the snapshots of the workers."""
    parts = []
    if vrrp is not None:
        states = Counter(instance.state for instance in vrrp.instances)
        parts += [f"{number} {state}" for state, number in sorted(states.items(), reverse=True)]
    if lvs is not None:
        # Not decoded, because the snapshot can have 16 MB. Quotation marks within texts have a backslash before them.
        sorry = lvs.count(b'"sorry":true')
        servers, alive = lvs.count(b'"alive":') - sorry, lvs.count(b'"alive":true') - sorry
        is_balanced = b'"ipvs_problem":"' not in lvs and b'"ipvs_ready":false' not in lvs
        parts.append(f"{alive}/{servers} servers up{'' if is_balanced else ', but no load balancing'}")
    return ", ".join(parts) or "nothing to do: the configuration has neither instances nor virtual servers"
