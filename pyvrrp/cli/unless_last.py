"""The errors of `drain --unless-last`, for the command line and for `pyvrrp.api`."""

from __future__ import annotations

from typing import Final

from pyvrrp.observe.control import RefusedError
from pyvrrp.time_units import Micros, format_age

UNLESS_LAST: Final = "unless-last"
"""The argument of the command `drain`."""


def refused_drain(server: str, reason: str, waited: Micros | None) -> RefusedError:
    after = f" after {format_age(waited)}" if waited else ""
    error = RefusedError(f"cannot drain {server}{after}: {reason}. Nothing was changed")
    error.advice = "pyvrrp show has the state of all servers. Repair or undrain another one, and try again"
    return error
