"""Tracks the open IPVS connections of a master, in short steps. The caller passes the time in.

A small table is polled each second (`ipvs_polls`). For a large table, the kernel's sync daemon also reports the changes
(`ipvs_reports`). Polls then find the connections from before its start, and continue for as long as they are cheap.
Without them, a connection ends when a report says so, or after its timeout.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Generator, Sequence
from typing import Final

from pyvrrp.errors import KernelError, reason_of
from pyvrrp.extensions.connection_copies.ipvs_polls import MIN_INTERVAL_SECONDS, ROUTINE_SHARE, Coverage, Poller
from pyvrrp.extensions.connection_copies.ipvs_reports import ReportReader, StreamState, lifetime
from pyvrrp.extensions.connection_copies.ipvs_stream import Stream
from pyvrrp.extensions.connection_copies.moving import MAX_IPVS_CONNECTIONS
from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.kernel.lvs.ipvs_connections import ConnectionTable
from pyvrrp.wire import ipvs_connections as ipvs

_READ_INTERVAL_SECONDS: Final = 0.5
"""Connections that begin and end between two reads of the stream are not sent."""
_WATCH_INTERVAL_SECONDS: Final = 0.2
"""Between the polls of a small table, a counter shows a burst of new connections."""
_EXPIRY_INTERVAL_SECONDS: Final = 10.0
_USUAL_START_SECONDS: Final = 10.0
_LAST_POLL_SECONDS: Final = 3.0
_OVERFLOW: Final = (
    f"only {MAX_IPVS_CONNECTIONS:,} IPVS connections are copied, and more were open; use lvs_sync_daemon for so many"
)
_MIXED: Final = "the IPVS sync daemon does not support real servers of another IP version"
_CATCHING_UP: Final = "older idle IPVS connections may be missing, because the kernel lists its large table slowly"
_SILENT: Final = "new IPVS connections may be missing, because the IPVS sync daemon has not reported the latest ones"


class IpvsTracker:
    def __init__(
        self, table: ConnectionTable, start_stream: Callable[[], Stream], now: float, copies: Sequence[bytes] | None
    ) -> None:
        """`copies` are the records from the former master, if this director has just taken over."""
        self.connections = OpenConnections()
        self.has_mixed_families = False
        """The kernel refuses a real server of another IP version while a sync daemon runs."""
        self._table = table
        self._reports = ReportReader(self.connections, start_stream)
        self._polls = Poller(table, self.connections, self._reports, now)
        self._error = ""
        self._count_at = self._expire_at = now
        self._takeover: Generator[bool, None, None] | None = None
        self._taken_over_at = now if copies else -math.inf
        """After a takeover, IPVS does not count the idle connections as active, even those that are no copies."""
        self.has_uncounted_connections = copies is not None
        """Whether such connections can still exist. Without copies, the first step finds out whether there are any."""
        self._copy_timeout = max(map(ipvs.timeout, copies or ()), default=0)
        if copies is not None:
            for record in copies:
                self.connections.add(record, now, now + lifetime(ipvs.timeout(record)))
            self.connections.take_changes()
            self._takeover = table.take_over(filter(self.connections.__contains__, copies))

    @property
    def is_complete(self) -> bool:
        """Whether all open connections are known, up to the limit."""
        return self._polls.coverage is Coverage.COMPLETE

    @property
    def is_taking_over(self) -> bool:
        """Whether it still updates the copies in the kernel."""
        return self._takeover is not None

    @property
    def warnings(self) -> list[str]:
        """The problems that need an operator."""
        texts = [self._error] if self._error else []
        if self.connections.overflow is not None:
            texts.append(_OVERFLOW)
        if self._reports.error and self._polls.is_late:
            texts.append(f"new IPVS connections are copied late, because the table is large: {self._reports.error}")
        return texts

    def remarks(self, now: float) -> list[str]:
        """Return why copies may be missing although no fault is known."""
        if self._reports.state is StreamState.SILENT and self._polls.is_late:
            return [_SILENT]
        return [] if self.is_complete or now < self._polls.incomplete_since + _USUAL_START_SECONDS else [_CATCHING_UP]

    async def run(self, clock: Callable[[], float], changed: Callable[[], None]) -> None:
        """Work until the task is cancelled. `changed` must take the changes of `connections`."""
        while True:
            due_at = self.step(clock())
            changed()
            await asyncio.sleep(due_at - clock())

    def step(self, now: float) -> float:
        """Do a small part of the work. Returns the time of the next step."""
        polls, reports, former_error = self._polls, self._reports, self._reports.error
        is_busy = reports.read(now, is_complete=self.is_complete)
        if self._takeover is not None:
            try:
                if next(self._takeover):
                    is_busy, self._taken_over_at = True, now
            except (StopIteration, OSError, KernelError):  # there is no IPVS; the backup has reported other causes
                self._takeover = None
        try:
            if polls.large_at is None:
                reports.stop()
            elif now >= self._count_at:
                self._count(now)
            if reports.has_gap:
                reports.has_gap = False
                polls.start_over(now)
            elif reports.error and not former_error:
                polls.due_at = now
            polls.step(now)
            self._error = ""
        except (OSError, KernelError) as error:
            self._error = f"the IPVS connections cannot be read: {reason_of(error)}"
            polls.schedule(now + MIN_INTERVAL_SECONDS)
        if now >= self._expire_at:
            self._expire(now)
        interval = _WATCH_INTERVAL_SECONDS if polls.large_at is None else _READ_INTERVAL_SECONDS
        return now if is_busy else min(polls.due_at, now + interval)

    async def flush(self, clock: Callable[[], float], changed: Callable[[], None]) -> None:
        """Find the newest connections before a handover. The stream holds its last reports back, so this also polls."""
        deadline = clock()
        if not self._polls.is_slow:  # a slow poll would not end in time
            self._polls.schedule(deadline)
            deadline += _LAST_POLL_SECONDS
        while True:
            due_at = self.step(now := clock())
            changed()
            if due_at > now or clock() >= deadline:
                return
            await asyncio.sleep(0)

    def close(self) -> None:
        self._polls.schedule(math.inf)
        self._reports.stop()
        if self._takeover is not None:
            self._takeover.close()

    def _count(self, now: float) -> None:
        """Read the counters of the real servers. They show expiries and new connections at any size of the table."""
        began = self._table.cpu_seconds()
        old, new = self._polls.counters, self._table.counters()
        self._count_at = now + max(MIN_INTERVAL_SECONDS, (self._table.cpu_seconds() - began) / ROUTINE_SHARE)
        self._polls.note_counters(now, new)
        if self.has_mixed_families:
            self._reports.stop(_MIXED)
        else:
            self._reports.supervise(now, has_new_connections=new.active > old.active or new.udp > old.udp)

    def _expire(self, now: float) -> None:
        connections, counters = self.connections, self._polls.counters
        self._expire_at = now + _EXPIRY_INTERVAL_SECONDS
        connections.remove(entry for entry in connections if entry.expires_at < now)
        if connections.overflow is not None and connections.overflow.expires_at < now:
            connections.overflow = None
        timeout = max(self._copy_timeout, counters.tcp_timeout)
        self.has_uncounted_connections = now < self._taken_over_at + lifetime(timeout)
        is_counted = counters.active and now > self._taken_over_at + lifetime(counters.timeout)
        if connections.overflow is not None and is_counted:
            connections.trim(counters.active)
