"""Durations and points in time, as integer microseconds.

Integers keep sums of skew times exact. Convert to float seconds only for functions that need them, such as asyncio's.
"""

from __future__ import annotations

from typing import TypeAlias

Micros: TypeAlias = int
"""Microseconds: a duration, or a time of CLOCK_MONOTONIC."""
Instant: TypeAlias = Micros
"""A point in time, in snapshots. `pyvrrp show --json` adds the time of day to fields with this annotation."""

MILLISECOND: Micros = 1_000
CENTISECOND: Micros = 10_000
SECOND: Micros = 1_000_000
MINUTE: Micros = 60 * SECOND
HANDOVER_LIMIT: Micros = 5 * SECOND
"""How long a worker waits for its replacement to take over. After this timeout, it resumes its work."""


def seconds(duration: Micros) -> float:
    return duration / SECOND


def format_seconds(duration: Micros) -> str:
    """Write a duration as decimal seconds, without zeros at the end: ``3.609375``, ``1``, ``0.01``."""
    whole, fraction = divmod(abs(duration), SECOND)
    text = f"{whole}.{fraction:06d}".rstrip("0").rstrip(".")
    return f"-{text}" if duration < 0 else text


def rounded_seconds(duration: Micros) -> str:
    """Write a measured duration as seconds for people, with two digits after the point: ``3.61``; ``0.031``."""
    step = CENTISECOND if duration >= 10 * CENTISECOND else MILLISECOND
    return format_seconds((duration + step // 2) // step * step)


def format_age(duration: Micros) -> str:
    """Write a duration with at most two units: ``7s``, ``3m12s``, ``5h02m``, ``12d04h``."""
    total = max(0, duration) // SECOND
    minutes, second = divmod(total, 60)
    hours, minute = divmod(minutes, 60)
    days, hour = divmod(hours, 24)
    if days:
        return f"{days}d{hour:02d}h"
    if hours:
        return f"{hours}h{minute:02d}m"
    if minutes:
        return f"{minutes}m{second:02d}s"
    return f"{second}s"
