"""Applies the reports of the kernel's sync daemon (the stream), and keeps that daemon running.

Silence does not prove a failure: IPVS also counts connections that it never reports, such as half-open ones. So a
silent stream is restarted, but never left stopped. Only a poll can prove that reports are lost.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from pyvrrp.errors import KernelError, WireError
from pyvrrp.extensions.connection_copies.ipvs_stream import ForgedReportError, Stream
from pyvrrp.extensions.connection_copies.moving import COPY_TIMEOUT_SECONDS
from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.kernel.lvs.ipvs import REFRESH_SECONDS
from pyvrrp.wire import ipvs_connections as ipvs

_STEP_DATAGRAMS: Final = 100
_REPORT_SECONDS: Final = 5.0
"""A working stream reports a new connection within this time."""
_MIN_REPORTED_TIMEOUT: Final = 10
_RETRY_SECONDS, _RESTART_SECONDS, _MAX_BACKOFF_SECONDS = 20.0, 60.0, 300.0
"""The first backoff after an error, the first one after silence, and the limit for both."""
_BLOCKED: Final = "the IPVS sync daemon reports nothing; the firewall must accept packets on lo"


class StreamState(Enum):
    STOPPED = auto()
    """The table is small, or the sync daemon cannot run."""
    WORKING = auto()
    SILENT = auto()
    """The counters have risen, and no report has followed."""
    BLOCKED = auto()
    """It is silent although a poll has found a connection that it must report."""


class _Backoff:
    """Only time resets it, not a report: each restart loses the reports that the kernel holds back."""

    def __init__(self, first: float) -> None:
        self._first = self._seconds = first
        self.until = -math.inf

    def begin(self, now: float) -> None:
        is_recent = now < self.until + _MAX_BACKOFF_SECONDS
        self._seconds = min(2 * self._seconds, _MAX_BACKOFF_SECONDS) if is_recent else self._first
        self.until = now + self._seconds


class ReportReader:
    def __init__(self, connections: OpenConnections, start_stream: Callable[[], Stream]) -> None:
        self.state = StreamState.STOPPED
        self.error = ""
        self.has_gap = False
        """Whether reports may have been lost. The caller resets it when it starts a poll."""
        self._connections = connections
        self._start_stream = start_stream
        self._stream: Stream | None = None
        self._started_at = -math.inf
        self._retry, self._restart = _Backoff(_RETRY_SECONDS), _Backoff(_RESTART_SECONDS)
        self._has_heard = False
        """Whether a report has arrived since the last `supervise`."""
        self._silent_at = self._blocked_at = math.inf
        """When these states begin, unless a report arrives."""

    def read(self, now: float, *, is_complete: bool) -> bool:
        """Apply the next reports. Returns whether more are waiting. `is_complete`: all open connections are known."""
        if self._stream is None:
            return False
        try:
            self.has_gap |= self._stream.is_full()
            datagrams = self._stream.read(_STEP_DATAGRAMS)
            reports = [report for data in datagrams for report in ipvs.read_reports(data, COPY_TIMEOUT_SECONDS)]
        except (KernelError, WireError, ForgedReportError) as error:
            self.stop(str(error))
            self._retry.begin(now)
            if isinstance(error, ForgedReportError):
                self._retry.until = math.inf  # the sender gets no second guess
            return False
        if datagrams:
            self.has_gap |= self._blocked_at < math.inf
            self._expect_reports()
        connections, is_incomplete = self._connections, self.has_gap or not is_complete
        for record, is_open, seconds in reports:
            if is_open:
                connections.add(record, now, now + lifetime(seconds))
            else:
                connections.end(record, even_if_unknown=is_incomplete)
        return len(datagrams) == _STEP_DATAGRAMS

    def supervise(self, now: float, *, has_new_connections: bool) -> None:
        """Start the stream, or check that it still works."""
        if has_new_connections and not self._has_heard:
            self._silent_at = min(self._silent_at, now + _REPORT_SECONDS)
        self._has_heard = False
        try:
            if self._stream is None:
                if now >= self._retry.until:
                    self._start(now)
                    self._expect_reports()
            elif not self._stream.can_send():
                self._start(now)
            elif self.state is StreamState.SILENT and now >= self._blocked_at:
                self.state, self.error = StreamState.BLOCKED, _BLOCKED
            elif now >= self._silent_at:
                if self.state is StreamState.WORKING:
                    self.state = StreamState.SILENT
                if now >= self._restart.until:
                    self._restart.begin(now)
                    self._start(now)
        except KernelError as error:
            self.stop(str(error))
            self._retry.begin(now)

    def note_unreported(self, now: float, seconds_left: int, timeout: int) -> bool:
        """A poll has found an unknown, established TCP connection. Returns whether the kernel reports such a one."""
        is_reportable = seconds_left > _MIN_REPORTED_TIMEOUT
        if is_reportable and timeout - seconds_left + 1 < now - self._started_at:  # it had a packet since the start
            self._blocked_at = min(self._blocked_at, now + _REPORT_SECONDS)
        return is_reportable

    def stop(self, error: str = "") -> None:
        self.state, self.error = StreamState.STOPPED, error
        self._close()

    def _start(self, now: float) -> None:
        self._close()
        self._stream, self._started_at, self._silent_at = self._start_stream(), now, math.inf
        if self.state is not StreamState.BLOCKED:  # then polls find all connections, and must not be interrupted
            self.has_gap, self._blocked_at = True, math.inf

    def _close(self) -> None:
        if self._stream is not None:
            self._stream.close()
            self._stream = None

    def _expect_reports(self) -> None:
        self.state, self.error, self._has_heard = StreamState.WORKING, "", True
        self._silent_at = self._blocked_at = math.inf


def lifetime(timeout: int) -> float:
    """Return for how long an entry can exist without a new report. A kernel timer can be late by an eighth."""
    return timeout * 9 / 8 + REFRESH_SECONDS + _REPORT_SECONDS
