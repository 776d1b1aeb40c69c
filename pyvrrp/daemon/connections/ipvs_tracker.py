"""Tracks the open IPVS connections of a master, in short steps.

A small table is polled each second. For a large table, the kernel's sync daemon also reports the changes (the stream).
Polls then find the connections from before its start, and continue for as long as they are cheap.

A poll of a large table misses rows when other rows expire meanwhile. So it takes two reliable polls to end a connection
that is not listed. Without such polls, a connection ends when the stream says so, or after its timeout.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from time import monotonic, process_time
from typing import Final

from pyvrrp.daemon.connections.moving import COPY_TIMEOUT_SECONDS, MAX_IPVS_CONNECTIONS
from pyvrrp.daemon.connections.open_connections import OpenConnections
from pyvrrp.errors import KernelError, WireError, reason_of
from pyvrrp.kernel import ipvs_connections
from pyvrrp.kernel.ipvs_connections import Counters
from pyvrrp.kernel.ipvs_listing import ConnectionReader
from pyvrrp.kernel.ipvs_stream import REFRESH_SECONDS, ForgedReportError, Stream
from pyvrrp.kernel.saved_settings import SavedSettings
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.wire import ipvs_connections as ipvs

_LARGE_ROWS: Final = 1000
_LARGE_CPU_SECONDS: Final = 0.2
"""A table is large if it has more rows, or if the kernel needs longer to list it. The limits are low, so that the first
poll after the start of the stream ends before rising traffic makes it slow."""
_LINGER_SECONDS: Final = 60.0
"""The stream stops when the table has been small for this time."""
_STEP_SECONDS: Final = 0.02
_STEP_DATAGRAMS: Final = 100
_SPRINT_STEP_SECONDS: Final = 0.25
_SPRINT_CPU_SECONDS: Final = 10.0
"""The first poll after the start of the stream takes long steps without pauses, up to this CPU time. Otherwise rising
traffic adds rows faster than the poll reads them."""
_READ_INTERVAL_SECONDS: Final = 0.5
"""Connections that begin and end between two reads of the stream are not sent."""
_WATCH_INTERVAL_SECONDS: Final = 0.2
"""Between the polls of a small table, a counter shows a burst of new connections."""
_POLL_MIN_SECONDS: Final = 1.0
_POLL_MAX_SECONDS: Final = 20.0
_CHEAP_CPU_SECONDS: Final = 0.5
_NEEDED_CPU_SECONDS: Final = 3.0
"""After this CPU time, a poll is abandoned or slows down. The first limit applies if the stream has a complete list."""
_QUICK_SECONDS: Final = 5.0
"""A longer poll is reliable only if no entry has expired meanwhile."""
_ROUTINE_SHARE, _BACKGROUND_SHARE, _URGENT_SHARE = 0.02, 0.05, 0.5
"""Shares of one CPU: for repeated work, for a long poll, and for a long poll while connections are missing."""
_SMALL_TABLE_SHARE: Final = 0.1
"""The polls of a small table must notice soon that it grows."""
_SILENCE_SECONDS: Final = 5.0
"""The stream has failed if it does not report a new connection in this time."""
_RETRY_MAX_SECONDS: Final = 300.0
_EXPIRY_INTERVAL_SECONDS: Final = 10.0
_EXPIRE_NODEST: Final = "net/ipv4/vs/expire_nodest_conn"
_FLUSH_GRACE_SECONDS: Final = 30.0
"""Seconds for which the other directors keep a connection that IPVS has dropped together with its real server."""
_LAST_POLL_SECONDS: Final = 3.0
_OVERFLOW: Final = (
    f"only {MAX_IPVS_CONNECTIONS:,} IPVS connections are copied, and more were open; use lvs_sync_daemon for so many"
)
_SILENT: Final = "the IPVS sync daemon reports nothing; the firewall must accept packets on lo"
_MIXED: Final = "the IPVS sync daemon does not support real servers of another IP version"


@dataclass(slots=True)
class _Poll:
    reader: ConnectionReader
    began_at: float
    services: ipvs.Services | None = None
    rows: int = 0
    cpu_seconds: float = 0.0
    listing_seconds: float = 0.0
    """The part of the CPU time that the kernel needed."""
    has_shrunk: bool = False

    @property
    def is_large(self) -> bool:
        return self.rows > _LARGE_ROWS or self.listing_seconds > _LARGE_CPU_SECONDS


class IpvsTracker:
    def __init__(self, saved: SavedSettings, copies: Sequence[bytes] | None = None) -> None:
        """`copies` are the records from the former master, if this director has just taken over."""
        now = monotonic()
        self.connections = OpenConnections()
        self.has_mixed_families = False
        """The kernel refuses a real server of another IP version while a sync daemon runs."""
        self.has_polled = False
        """Whether a poll has reached the end of the table since connections were last missed."""
        self._saved = saved
        self._incomplete_since: float | None = now
        self._is_continuous = False
        """Whether the list was complete once. Then it has all the copies that a backup has kept from earlier."""
        self._error = ""
        self._poll: _Poll | None = None
        self._poll_at = self._count_at = self._expire_at = self._retry_at = now
        self._reliable_at: float | None = None
        """When the last reliable poll began."""
        self._large_at: float | None = None
        """When the table was last large. It is None while the table counts as small."""
        self._cheap_rows = math.inf
        """The number of rows that the last abandoned poll has read."""
        self._is_late = False
        """Whether polls alone find a new connection late."""
        self._counters = Counters()
        self._scheduled = 0
        """The counter of new connections at the last poll of a small table."""
        self._stream: Stream | None = None
        self._stream_error = ""
        self._backoff = 0.0
        self._has_heard = False
        """Whether the stream has reported something since the counters were last read."""
        self._report_due = math.inf
        self._takeover: Generator[bool, None, None] | None = None
        self._taken_over_at = now if copies else -math.inf
        """After a takeover, IPVS does not count the idle connections as active."""
        if copies is not None:
            for record in copies:
                self.connections.add(record, now, now + _lifetime(ipvs.timeout(record)))
            self.connections.take_changes()
            self._takeover = ipvs_connections.take_over(filter(self.connections.__contains__, copies))

    @property
    def is_complete(self) -> bool:
        """Whether all open connections are known, up to the limit."""
        return self._incomplete_since is None

    @property
    def warnings(self) -> list[str]:
        """The problems that need an operator."""
        texts = [self._error] if self._error else []
        if self.connections.overflow is not None:
            texts.append(_OVERFLOW)
        if self._stream_error and self._is_late:
            texts.append(f"new IPVS connections are copied late, because the table is large: {self._stream_error}")
        return texts

    @property
    def is_catching_up(self) -> bool:
        """Whether the list has been incomplete for longer than at a usual start."""
        return self._incomplete_since is not None and monotonic() - self._incomplete_since > 2 * _QUICK_SECONDS

    async def run(self, changed: Callable[[], None]) -> None:
        """Work until the task is cancelled. `changed` must take the changes of `connections`."""
        while True:
            pause = self.step()
            changed()
            await asyncio.sleep(pause)

    def step(self) -> float:
        """Do a small part of the work. Returns the seconds until the next step."""
        is_busy = self._read_stream()
        if self._takeover is not None:
            with suppress(OSError, KernelError):  # there is no IPVS; the backup has reported other causes
                is_busy |= next(self._takeover, False)
        try:
            if self._large_at is None:
                self._watch_for_burst()
            elif monotonic() >= self._count_at:
                self._count()
                self._manage_stream()
            if monotonic() >= self._poll_at:
                self._continue_poll()
            self._error = ""
        except (OSError, KernelError) as error:
            self._error = f"the IPVS connections cannot be read: {reason_of(error)}"
            self._close_poll(_POLL_MIN_SECONDS)
        if monotonic() >= self._expire_at:
            self._expire()
        longest = _WATCH_INTERVAL_SECONDS if self._large_at is None else _READ_INTERVAL_SECONDS
        return 0.0 if is_busy else min(max(self._poll_at - monotonic(), 0.0), longest)

    async def flush(self, changed: Callable[[], None]) -> None:
        """Find the newest connections before a handover. The stream holds its last reports back, so this also polls."""
        deadline = monotonic() + _LAST_POLL_SECONDS
        if self._poll is None or self._poll.cpu_seconds <= _NEEDED_CPU_SECONDS:
            self._close_poll()
        else:  # it would not end in time
            deadline = 0.0
        while True:
            pause = self.step()
            changed()
            if pause or monotonic() >= deadline:
                return
            await asyncio.sleep(0)

    def close(self) -> None:
        self._close_poll()
        self._close_stream()
        if self._takeover is not None:
            self._takeover.close()

    def _start_over(self) -> None:
        """Connections may have been missed, so a new poll must find them."""
        self._is_continuous |= self.is_complete
        self._incomplete_since, self._reliable_at, self.has_polled = monotonic(), None, False
        self._close_poll()

    def _expire(self) -> None:
        now, connections = monotonic(), self.connections
        self._expire_at = now + _EXPIRY_INTERVAL_SECONDS
        connections.remove(entry for entry in connections if entry.expires_at < now)
        if connections.overflow is not None and connections.overflow.expires_at < now:
            connections.overflow = None
        is_counted = self._counters.active and now > self._taken_over_at + _lifetime(self._counters.timeout)
        if connections.overflow is not None and is_counted:
            connections.trim(self._counters.active)
        if self._incomplete_since is not None and now > self._incomplete_since + _lifetime(self._counters.timeout):
            self._incomplete_since, self.has_polled = None, True  # each older connection was seen, or has expired

    def _watch_for_burst(self) -> None:
        scheduled, now = ipvs_connections.scheduled(), monotonic()
        if now >= self._poll_at or scheduled - self._scheduled > _LARGE_ROWS:
            self._scheduled, self._poll_at = scheduled, now

    def _count(self) -> None:
        """Read the counters of the real servers. They show expiries and new connections at any size of the table."""
        began = process_time()
        before, self._counters = self._counters, ipvs_connections.counters()
        self._count_at = monotonic() + max(_POLL_MIN_SECONDS, (process_time() - began) / _ROUTINE_SHARE)
        if self._poll is not None and self._counters.entries < before.entries:
            self._poll.has_shrunk = True
        if not self._has_heard and (self._counters.active > before.active or self._counters.udp > before.udp):
            self._report_due = min(self._report_due, monotonic() + _SILENCE_SECONDS)
        self._has_heard = False

    # The stream

    def _manage_stream(self) -> None:
        """Start the stream, or check that it still works."""
        try:
            if self.has_mixed_families:
                self._close_stream(_MIXED)
            elif self._stream is not None:
                self._stream.check_owner()
                if monotonic() >= self._report_due:
                    self._close_stream(_SILENT)
            elif monotonic() >= self._retry_at:
                self._stream = Stream(self._saved)
                self._has_heard, self._report_due, self._stream_error = True, math.inf, ""
                self._start_over()
        except KernelError as error:
            self._close_stream(str(error))

    def _read_stream(self) -> bool:
        """Apply the next reports. Returns whether more are waiting."""
        if self._stream is None:
            return False
        try:
            if self._stream.is_full():
                self._start_over()
            datagrams = self._stream.read(_STEP_DATAGRAMS)
            reports = [report for data in datagrams for report in ipvs.read_reports(data, COPY_TIMEOUT_SECONDS)]
        except (KernelError, WireError, ForgedReportError) as error:
            self._close_stream(str(error))
            if isinstance(error, ForgedReportError):
                self._retry_at = math.inf  # the sender gets no second guess
            return False
        now, is_incomplete = monotonic(), not self.is_complete
        for record, is_open, seconds in reports:
            if is_open:
                self.connections.add(record, now, now + _lifetime(seconds))
            else:
                self.connections.end(record, even_if_unknown=is_incomplete)
        if datagrams:
            self._has_heard, self._report_due, self._backoff = True, math.inf, 0.0
        return len(datagrams) == _STEP_DATAGRAMS

    def _close_stream(self, error: str = "") -> None:
        """The first retry after an error comes at once, because a new daemon binds to another address."""
        self._stream_error = error
        if error:
            self._retry_at = max(self._retry_at, monotonic() + self._backoff)
            self._backoff = min(max(2 * self._backoff, _POLL_MAX_SECONDS), _RETRY_MAX_SECONDS)
        if self._stream is not None:
            self._stream.close()
            self._stream, self._poll_at = None, monotonic()

    # Polls

    def _continue_poll(self) -> None:
        is_optional = self._stream is not None and self.has_polled
        if self._poll is None:
            if is_optional and self._counters.entries > self._cheap_rows:
                self._close_poll(_POLL_MIN_SECONDS)
                return
            self._poll = _Poll(ConnectionReader(max_rows=math.inf, max_seconds=math.inf), monotonic())
        poll = self._poll
        is_urgent = self._stream is None or self._counters.active > self.connections.established
        sprint_limit = _SPRINT_CPU_SECONDS if is_urgent else _NEEDED_CPU_SECONDS
        is_sprint = self._stream is not None and not self.has_polled and poll.cpu_seconds < sprint_limit
        cpu_seconds = self._read_rows(poll, _SPRINT_STEP_SECONDS if is_sprint else _STEP_SECONDS)
        if poll.is_large:
            was_small, self._large_at = self._large_at is None, monotonic()
            if was_small:
                self._count_at = 0.0  # the next step starts the stream
                self._close_poll()
                return
        limit = _CHEAP_CPU_SECONDS if is_optional and self.is_complete else _NEEDED_CPU_SECONDS
        if poll.reader.has_ended:
            self._finish_poll(poll)
        elif poll.cpu_seconds > limit and not is_sprint:
            self._is_late = True
            if is_optional:
                self._cheap_rows = max(poll.rows, _LARGE_ROWS)
                self._close_poll(poll.cpu_seconds / _ROUTINE_SHARE)
            else:
                share = _URGENT_SHARE if is_urgent else _BACKGROUND_SHARE
                self._poll_at = monotonic() + cpu_seconds / share - cpu_seconds

    def _read_rows(self, poll: _Poll, step_seconds: float) -> float:
        """Apply the next rows of the table. Returns the CPU time."""
        began = process_time()
        lines = poll.reader.read(step_seconds)
        poll.listing_seconds += process_time() - began
        if lines:
            services = poll.services = poll.services or ipvs_connections.services()
            now = monotonic()
            for fields in map(bytes.split, lines):
                minimum = max(COPY_TIMEOUT_SECONDS, services.lasting(fields))
                record, is_open, seconds = ipvs.read_row(fields, services.methods, minimum)
                if is_open:
                    self.connections.add(record, now, now + _lifetime(seconds))
                else:
                    self.connections.end(record)
        cpu_seconds = process_time() - began
        poll.rows += len(lines)
        poll.cpu_seconds += cpu_seconds
        return cpu_seconds

    def _finish_poll(self, poll: _Poll) -> None:
        now = monotonic()
        self.has_polled = True
        pause = max(poll.cpu_seconds / _ROUTINE_SHARE, _POLL_MIN_SECONDS)
        self._is_late = pause > _QUICK_SECONDS
        if self._large_at is None:
            pause = max(poll.cpu_seconds / _SMALL_TABLE_SHARE, _POLL_MIN_SECONDS)
        if self._stream is None:
            pause = min(pause, max(_POLL_MAX_SECONDS, poll.cpu_seconds / _URGENT_SHARE))
        else:
            pause = min(pause, _CHEAP_CPU_SECONDS / _ROUTINE_SHARE)
        if poll.rows <= _LARGE_ROWS:
            self._end_unseen(poll.began_at)
        elif now - poll.began_at <= _QUICK_SECONDS or not poll.has_shrunk:
            if self._reliable_at is not None:
                self._end_unseen(self._reliable_at)
            elif not poll.has_shrunk and (self._is_continuous or poll.cpu_seconds > _NEEDED_CPU_SECONDS / 2):
                self._incomplete_since = None
            elif poll.cpu_seconds <= _NEEDED_CPU_SECONDS:
                pause = 0.0  # a second poll completes the list
            self._reliable_at = poll.began_at
        if self._large_at is not None and now - self._large_at > _LINGER_SECONDS:
            self._large_at, self._cheap_rows = None, math.inf
            self._close_stream()
        self._close_poll(pause)

    def _end_unseen(self, since: float) -> None:
        """Polls have listed all connections since this time, so the others have ended.

        A master that stops removes its real servers, and with expire_nodest_conn, IPVS then drops their connections.
        They continue on the backup, which needs its copies for that.
        """
        connections = self.connections
        self._incomplete_since = None
        if connections.overflow is not None and connections.overflow.seen_at < since:
            connections.overflow = None
        unseen = [entry for entry in connections if entry.seen_at < since]
        if unseen and LinuxSysctls().read(_EXPIRE_NODEST) not in (None, "0"):
            servers, oldest = ipvs_connections.services().methods, since - _FLUSH_GRACE_SECONDS
            unseen = [entry for entry in unseen if entry.seen_at < oldest or ipvs.real_address(entry.record) in servers]
        connections.remove(unseen)

    def _close_poll(self, pause: float = 0.0) -> None:
        if self._poll is not None:
            self._poll.reader.close()
        self._poll, self._poll_at = None, monotonic() + pause


def _lifetime(timeout: int) -> float:
    """Return for how long an entry can exist without a new report. A kernel timer can be late by an eighth."""
    return timeout * 9 / 8 + REFRESH_SECONDS + _SILENCE_SECONDS
