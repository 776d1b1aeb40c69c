"""Polls the IPVS connection table in short steps, within limits on CPU time.

A poll misses rows if other rows expire meanwhile, or if Linux 7 resizes the table. So it takes two reliable polls to
end a connection that is not listed.
"""

from __future__ import annotations

import math
from enum import Enum, auto
from typing import Final

from pyvrrp.data_classes import mutable
from pyvrrp.extensions.connection_copies.ipvs_reports import ReportReader, StreamState, lifetime
from pyvrrp.extensions.connection_copies.moving import COPY_TIMEOUT_SECONDS
from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.kernel.lvs.ipvs_connections import ConnectionTable, Counters
from pyvrrp.kernel.lvs.ipvs_listing import ConnectionReader
from pyvrrp.wire import ipvs_connections as ipvs

_LARGE_ROWS: Final = 1000
_LARGE_CPU_SECONDS: Final = 0.2
"""A table is large if it has more rows, or if the kernel needs longer to list it. The limits are low, so that the first
poll after the start of the stream ends before rising traffic makes it slow."""
_LINGER_SECONDS: Final = 60.0
"""A table that has become small still counts as large for this time."""
_STEP_SECONDS, _SPRINT_STEP_SECONDS = 0.02, 0.25
_SPRINT_CPU_SECONDS: Final = 10.0
"""The first poll after the start of the stream takes long steps without pauses, up to this CPU time. Otherwise rising
traffic adds rows faster than the poll reads them."""
MIN_INTERVAL_SECONDS, _MAX_INTERVAL_SECONDS = 1.0, 20.0
_RESIZE_SECONDS: Final = 0.2
"""The pause before a poll is repeated, so that one resize does not disturb both."""
_CHEAP_CPU_SECONDS, _NEEDED_CPU_SECONDS = 0.5, 3.0
"""After this CPU time, a poll is abandoned or slows down. The first limit applies if the stream has a complete list."""
_QUICK_SECONDS: Final = 5.0
"""A longer poll is reliable only if no entry has expired meanwhile."""
ROUTINE_SHARE, _BACKGROUND_SHARE, _URGENT_SHARE = 0.02, 0.05, 0.5
"""Shares of one CPU: for repeated work, for a long poll, and for a long poll while connections are missing."""
_SMALL_TABLE_SHARE: Final = 0.1
"""The polls of a small table must notice soon that it grows."""
_FLUSH_GRACE_SECONDS: Final = 30.0
"""Seconds for which the other directors keep a connection that IPVS has dropped together with its real server."""


class Coverage(Enum):
    UNLISTED = auto()
    """No poll has reached the end of the table since connections were last missed."""
    LISTED = auto()
    """One poll has, but it may have missed rows."""
    COMPLETE = auto()


@mutable
class _Poll:
    buckets: int
    reader: ConnectionReader
    began_at: float
    services: ipvs.Services | None = None
    rows: int = 0
    cpu_seconds: float = 0.0
    listing_seconds: float = 0.0
    """The part of the CPU time that the kernel needed."""
    has_shrunk: bool = False
    has_unreported: bool = False


class Poller:
    def __init__(self, table: ConnectionTable, connections: OpenConnections, reports: ReportReader, now: float) -> None:
        self._table, self._connections, self._reports = table, connections, reports
        self.coverage = Coverage.UNLISTED
        self.incomplete_since = self.due_at = now
        self.counters = Counters()
        self.large_at: float | None = None
        """When the table was last large. It is None while the table counts as small."""
        self.is_late = False
        """Whether polls alone find a new connection late."""
        self._was_complete = False
        """Then the list has all the copies that a backup has kept from earlier."""
        self._poll: _Poll | None = None
        self._reliable_at: float | None = None
        """When the last reliable poll began."""
        self._cheap_rows = math.inf
        """The number of rows that the last abandoned poll has read."""
        self._scheduled = 0
        """The counter of new connections at the last poll of a small table."""

    @property
    def is_slow(self) -> bool:
        return self._poll is not None and self._poll.cpu_seconds > _NEEDED_CPU_SECONDS

    @property
    def _has_stream(self) -> bool:
        return self._reports.state in (StreamState.WORKING, StreamState.SILENT)

    def schedule(self, at: float) -> None:
        """End the present poll, and begin the next one at this time."""
        if self._poll is not None:
            self._poll.reader.close()
        self._poll, self.due_at = None, at

    def start_over(self, now: float) -> None:
        """Connections may have been missed, so a new poll must find them."""
        self._was_complete |= self.coverage is Coverage.COMPLETE
        self.coverage, self.incomplete_since, self._reliable_at = Coverage.UNLISTED, now, None
        self.schedule(now)

    def note_counters(self, now: float, counters: Counters) -> None:
        if self._poll is not None and counters.entries < self.counters.entries:
            self._poll.has_shrunk = True
        self.counters = counters
        if now > self.incomplete_since + lifetime(counters.timeout):
            self.coverage = Coverage.COMPLETE  # each older connection was seen, or has expired

    def step(self, now: float) -> None:
        """Raises OSError and KernelError."""
        if self.large_at is None:
            scheduled = self._table.scheduled()
            if now >= self.due_at or scheduled - self._scheduled > _LARGE_ROWS:  # a burst makes the table large
                self._scheduled, self.due_at = scheduled, now
        if now >= self.due_at:
            self._continue(now)

    def _continue(self, now: float) -> None:
        is_optional = self._has_stream and self.coverage is not Coverage.UNLISTED
        is_working = self._reports.state is StreamState.WORKING
        if self._poll is None:
            if is_optional and is_working and self.counters.entries > self._cheap_rows:
                self.schedule(now + MIN_INTERVAL_SECONDS)
                return
            self._poll = _Poll(self._table.buckets(), self._table.open(), now)
        poll = self._poll
        are_missing = self.counters.active > self._connections.established and (is_working or poll.has_unreported)
        is_urgent = are_missing or not self._has_stream
        sprint_limit = _SPRINT_CPU_SECONDS if is_urgent else _NEEDED_CPU_SECONDS
        is_sprint = self._has_stream and not is_optional and poll.cpu_seconds < sprint_limit
        cpu_seconds = self._read_rows(now, poll, _SPRINT_STEP_SECONDS if is_sprint else _STEP_SECONDS)
        if poll.rows > _LARGE_ROWS or poll.listing_seconds > _LARGE_CPU_SECONDS:
            was_small, self.large_at = self.large_at is None, now
            if was_small:  # the next step starts the stream
                self.schedule(now)
                return
        limit = _CHEAP_CPU_SECONDS if is_optional and self.coverage is Coverage.COMPLETE else _NEEDED_CPU_SECONDS
        if poll.reader.has_ended:
            is_resized = self._table.buckets() != poll.buckets
            self.schedule(now if is_resized else now + self._finish(now, poll))
            if poll.has_unreported and self.is_late and self._reports.state is StreamState.SILENT:
                self.start_over(now)  # the next poll shows whether the restart has helped
        elif poll.cpu_seconds > limit and not is_sprint:
            self.is_late = True
            if is_optional:
                self._cheap_rows = max(poll.rows, _LARGE_ROWS)
                self.schedule(now + poll.cpu_seconds / ROUTINE_SHARE)
            else:
                self.due_at = now + cpu_seconds / (_URGENT_SHARE if is_urgent else _BACKGROUND_SHARE)

    def _read_rows(self, now: float, poll: _Poll, step_seconds: float) -> float:
        """Apply the next rows of the table. Returns the CPU time."""
        began, connections = self._table.cpu_seconds(), self._connections
        lines = poll.reader.read(step_seconds)
        poll.listing_seconds += self._table.cpu_seconds() - began
        if lines:
            poll.services = poll.services or self._table.services()
            is_silent = self._reports.state is StreamState.SILENT
            for fields in map(bytes.split, lines):
                try:
                    minimum = max(COPY_TIMEOUT_SECONDS, poll.services.lasting(fields))
                    record, is_open, seconds = ipvs.read_row(fields, poll.services.methods, minimum)
                except ipvs.ROW_ERRORS:
                    continue
                if not is_open:
                    connections.end(record)
                    continue
                if is_silent and (fields[0], fields[7]) == (b"TCP", b"ESTABLISHED") and not connections.knows(record):
                    poll.has_unreported |= self._reports.note_unreported(now, seconds, self.counters.tcp_timeout)
                connections.add(record, now, now + lifetime(seconds))
        cpu_seconds = self._table.cpu_seconds() - began
        poll.rows += len(lines)
        poll.cpu_seconds += cpu_seconds
        return cpu_seconds

    def _finish(self, now: float, poll: _Poll) -> float:
        """Draw the conclusions from a whole poll. Returns the pause before the next one."""
        if self.coverage is Coverage.UNLISTED:
            self.coverage = Coverage.LISTED
        self.is_late = poll.cpu_seconds / ROUTINE_SHARE > _QUICK_SECONDS
        share = _SMALL_TABLE_SHARE if self.large_at is None else ROUTINE_SHARE
        pause = max(poll.cpu_seconds / share, MIN_INTERVAL_SECONDS)
        if self._has_stream:
            pause = min(pause, _CHEAP_CPU_SECONDS / ROUTINE_SHARE)
        else:
            pause = min(pause, max(_MAX_INTERVAL_SECONDS, poll.cpu_seconds / _URGENT_SHARE))
        if now - poll.began_at <= _QUICK_SECONDS or not poll.has_shrunk:
            if self._reliable_at is not None:
                self._end_unseen(now, self._reliable_at)
            elif not poll.has_shrunk and (self._was_complete or poll.cpu_seconds > _NEEDED_CPU_SECONDS / 2):
                self.coverage = Coverage.COMPLETE
            elif poll.cpu_seconds <= _NEEDED_CPU_SECONDS:
                pause = _RESIZE_SECONDS  # a second poll completes the list
            self._reliable_at = poll.began_at
        if self.large_at is not None and now - self.large_at > _LINGER_SECONDS:
            self.large_at, self._cheap_rows = None, math.inf
        return pause

    def _end_unseen(self, now: float, since: float) -> None:
        """Polls have listed all connections since this time, so the others have ended.

        With expire_nodest_conn, IPVS drops the connections of a removed real server. If only this director has lost
        the server, they continue on the backup, which needs its copies for that.
        """
        connections, self.coverage = self._connections, Coverage.COMPLETE
        if connections.overflow is not None and connections.overflow.seen_at < since:
            connections.overflow = None
        unseen = [entry for entry in connections if entry.seen_at < since]
        if unseen and self._table.expires_without_server():
            present = self._table.destinations()
            for entry in unseen:
                entry.expires_at = min(entry.expires_at, now + _FLUSH_GRACE_SECONDS)
            unseen = [entry for entry in unseen if entry.expires_at < now or ipvs.destination(entry.record) in present]
        connections.remove(unseen)
