"""Parses durations such as ``1h30m``."""

from __future__ import annotations

import re
from typing import Final

from pyvrrp.time_units import MINUTE, SECOND, Micros

_UNITS: Final = {"us": 1, "ms": 1_000, "s": SECOND, "m": MINUTE, "h": 60 * MINUTE, "d": 24 * 60 * MINUTE}
_MAX_DURATION: Final = 36_525 * 24 * 60 * MINUTE
_PART: Final = re.compile(r"(\d+(?:\.\d+)?)(us|ms|s|m|h|d)?")


def parse_duration(text: str) -> Micros:
    """Read a duration: ``10``, ``10s``, ``1.5s``, ``200ms``, ``1h30m``. Raises ValueError, with a text for users."""
    total, at = 0.0, 0
    for part in _PART.finditer(text):
        if part.start() != at:
            break
        total += float(part[1]) * _UNITS[part[2] or "s"]
        at = part.end()
    if not text or at != len(text):
        raise ValueError(f"{text!r} is not a duration; examples: 10s, 1.5s, 200ms, 1h30m")
    if total > _MAX_DURATION:
        raise ValueError("a duration can be 100 years at most")
    return round(total)
