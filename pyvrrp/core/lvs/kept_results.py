"""Finds the health checks that only keep their last results, because this machine cannot make them."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final, NamedTuple

from pyvrrp.core.kept_results import KeptResult
from pyvrrp.core.lvs.check_schedule import CheckSchedule
from pyvrrp.model.checkers import BY_CLASS, Checker, MiscCheck
from pyvrrp.time_units import Micros

MAX_LISTED: Final = 100
"""A full table stops all checks at once, and they have the same cause."""


class _Attempts(NamedTuple):
    """The last attempts of a checker, none of which had a result."""

    first_at: Micros
    last_at: Micros
    cause: str


class KeptResults:
    def __init__(self) -> None:
        self._attempts: dict[CheckSchedule, _Attempts] = {}

    def not_started(self, schedule: CheckSchedule, at: Micros, cause: str) -> None:
        before = self._attempts.get(schedule)
        self._attempts[schedule] = _Attempts(at if before is None else before.first_at, at, cause)

    def forget(self, schedule: CheckSchedule) -> None:
        """The checker has a result, or was removed."""
        self._attempts.pop(schedule, None)

    def snapshot(self, is_expected: Callable[[CheckSchedule], bool]) -> tuple[KeptResult, ...]:
        """Those that have had no result for longer than their retries would take."""
        found = (
            _describe(schedule, attempts)
            for schedule, attempts in self._attempts.items()
            if attempts.last_at - attempts.first_at > schedule.timing.retry * schedule.timing.delay_before_retry
            and not is_expected(schedule)
        )
        return tuple(dict.fromkeys(islice(found, MAX_LISTED)))


def bound_device(checker: Checker) -> str | None:
    """The interface that a check needs."""
    return None if isinstance(checker, MiscCheck) else checker.connect.bind_if


def _describe(schedule: CheckSchedule, attempts: _Attempts) -> KeptResult:
    checker = schedule.checker
    bindto = None if isinstance(checker, MiscCheck) else checker.connect.bindto
    return KeptResult(
        kind=BY_CLASS[type(checker)].keyword,
        name=str(schedule.server),
        cause=attempts.cause,
        since=attempts.first_at,
        bindto=None if bindto is None else str(bindto.address),
    )
