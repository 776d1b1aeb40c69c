"""Calculates how long a health check needs to notice a failure."""

from __future__ import annotations

from pyvrrp.model.checkers import Checker, MiscCheck
from pyvrrp.time_units import Micros


def timeout_of(checker: Checker) -> Micros:
    return checker.timeout if isinstance(checker, MiscCheck) else checker.connect.connect_timeout


def failure_time(checker: Checker) -> Micros:
    """The longest time until a server that no longer answers counts as down. The shortest is delay_loop less."""
    timing, timeout = checker.timing, timeout_of(checker)
    return timing.delay_loop + timeout + timing.retry * (timing.delay_before_retry + timeout)
