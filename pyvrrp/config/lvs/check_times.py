"""Calculates how long a health check needs to notice a failure, and explains what nb_get_retry changes about that."""

from __future__ import annotations

from dataclasses import replace

from pyvrrp.model.checkers import Checker, MiscCheck, UdpCheck
from pyvrrp.time_units import Micros, format_seconds


def timeout_of(checker: Checker) -> Micros:
    return checker.timeout if isinstance(checker, MiscCheck) else checker.connect.connect_timeout


def failure_time(checker: Checker, attempt: Micros | None = None) -> Micros:
    """The longest time from the failure of a server until it counts as down. The shortest is delay_loop less.

    `attempt` is the duration of each failed attempt. By default, the server does not answer, and each one times out.
    """
    timing, attempt = checker.timing, timeout_of(checker) if attempt is None else attempt
    return timing.delay_loop + attempt + timing.retry * (timing.delay_before_retry + attempt)


def compare_retries(checker: Checker, keepalived_retry: int) -> tuple[str, str]:
    """Return the effect and the fix for an nb_get_retry that pyvrrp uses and keepalived ignores."""
    # For such a UDP_CHECK, no answer is a success. It fails only by an ICMP error, which comes at once.
    needs_error = isinstance(checker, UdpCheck) and checker.require_reply is None

    def duration(retry: int) -> str:
        changed = replace(checker, timing=replace(checker.timing, retry=retry))
        longest = failure_time(changed, 0 if needs_error else None)
        return f"{format_seconds(longest - checker.timing.delay_loop)} to {format_seconds(longest)} s"

    retry = checker.timing.retry
    server = "a server with a closed port" if needs_error else "a server that does not answer"
    times = f"after {duration(retry)} (keepalived: {duration(keepalived_retry)})"
    fix = f"write `retry {keepalived_retry}` to keep keepalived's time, or `retry {retry}` to keep pyvrrp's"
    return f"read as `retry`, so {server} counts as down {times}", fix
