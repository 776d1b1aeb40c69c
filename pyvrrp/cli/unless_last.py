"""The errors of `drain --unless-last`, for the command line and for `pyvrrp.api`."""

from __future__ import annotations

from typing import Final

from pyvrrp.observe.control import RefusedError, earlier_release
from pyvrrp.units import Micros, format_age

UNLESS_LAST: Final = "unless-last"
"""The argument of the command `drain`. Send it only if it is true: earlier releases refuse it."""


def refused_drain(server: str, reason: str, waited: Micros | None) -> RefusedError:
    after = f" after {format_age(waited)}" if waited else ""
    error = RefusedError(f"cannot drain {server}{after}: {reason}. Nothing was changed")
    error.advice = "pyvrrp show has the state of all servers. Repair or undrain another one, and try again"
    return error


def explain_old_daemon(error: RefusedError) -> RefusedError:
    """Return a clearer error if the daemon has refused the argument because it does not know it."""
    if f"has no argument {UNLESS_LAST!r}" not in str(error):
        return error
    return earlier_release("which has no --unless-last. Nothing was changed")
