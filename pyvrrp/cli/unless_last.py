"""The errors of `drain --unless-last`, for the command line and for `pyvrrp.api`."""

from __future__ import annotations

from typing import Final

from pyvrrp.cli.new_program import check_version
from pyvrrp.observe.control import RefusedError
from pyvrrp.observe.status import Status
from pyvrrp.time_units import Micros, format_age

UNLESS_LAST: Final = "unless-last"
"""The argument of the command `drain`. Send it only if it is true: earlier releases refuse it."""


def refused_drain(server: str, reason: str, waited: Micros | None) -> RefusedError:
    after = f" after {format_age(waited)}" if waited else ""
    error = RefusedError(f"cannot drain {server}{after}: {reason}. Nothing was changed")
    error.advice = "pyvrrp show has the state of all servers. Repair or undrain another one, and try again"
    return error


def check_unless_last(status: Status) -> None:
    """Raise RefusedError if the running daemon is too old for the option."""
    check_version(status, (0, 11), "drain with --unless-last")
