"""Passes the health of the pools from the checkers worker to the VRRP worker, for `track_virtual_servers`."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pyvrrp.core.notes import Level
from pyvrrp.model.tracked_pools import KEYWORD, Health, PoolResult, TrackedPools
from pyvrrp.runtime.log import Log
from pyvrrp.runtime.messages import NotePools


class PoolRelay:
    def __init__(self, send: Callable[[NotePools], None], log: Log, *, runs_checks: bool) -> None:
        """`send` sends a report to the VRRP worker."""
        self._send, self._log, self._runs_checks = send, log, runs_checks
        self._results: dict[tuple[str, ...], PoolResult] = {}
        """The last results, by their instances."""

    def forward(self, report: NotePools) -> None:
        self._results.update((result.instances, result) for result in report.results)
        self._send(report)

    def resend(self, tracked: Iterable[TrackedPools]) -> None:
        """Send all results again, because a new or reloaded VRRP worker may have missed some."""
        groups = (pools.instances for pools in tracked)
        self._results = {names: self._results.get(names) or PoolResult(names, Health.UNKNOWN) for names in groups}
        if self._results and self._runs_checks:
            self._send(NotePools(tuple(self._results.values())))
        elif self._results:
            self._log(Level.WARNING, f"{KEYWORD} has no effect: the daemon runs no health checks with --vrrp")

    def reset(self, tracked: Iterable[TrackedPools]) -> None:
        """Report that all results are unknown, because the checkers worker has ended."""
        self._results.clear()
        self.resend(tracked)
