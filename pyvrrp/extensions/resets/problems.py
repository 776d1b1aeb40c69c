"""Keeps the last error of each operation that the kernel has refused, for the log and for `pyvrrp show`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.extensions.link.supervisor_reports import SupervisorReports
from pyvrrp.time_units import MINUTE, Micros

NEWS_TIME: Final[Micros] = 10 * MINUTE
_KEYWORD: Final = "reset_broken_connections"


class Problems:
    def __init__(self, supervisor: SupervisorReports) -> None:
        self._supervisor = supervisor
        self._errors: dict[str, str] = {}
        self._is_fresh = False
        self._failed_at: Micros = 0

    def __contains__(self, operation: str) -> bool:
        return operation in self._errors

    @contextmanager
    def attempt(self, operation: str, subject: str = _KEYWORD) -> Iterator[None]:
        try:
            yield
        except KernelError as error:
            self.fail(operation, error, subject)
        else:
            self._errors.pop(operation, None)

    def fail(self, operation: str, error: KernelError, subject: str = _KEYWORD) -> None:
        """Log an error, unless the last attempt has failed too."""
        if operation not in self._errors:
            self._supervisor.event(Level.WARNING, f"{subject} {error}")
        self._errors[operation], self._is_fresh = str(error), True

    def describe(self, at: Micros) -> str:
        """Old errors are dropped, because some operations are tried again only at the next takeover."""
        if self._is_fresh:
            self._failed_at, self._is_fresh = at, False
        elif at - self._failed_at >= NEWS_TIME:
            self._errors.clear()
        return "; ".join(self._errors.values())
