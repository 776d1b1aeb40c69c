"""What systemd does with the service of the daemon after a stop."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from typing import Final

RELEASE: Final = "--release"
"""The option with which systemd runs the program after each stop (ExecStopPost=)."""
_TIMEOUT_SECONDS: Final = 5.0
"""Seconds for the answer of systemctl."""


def unit_name() -> str | None:
    """The systemd service that this process belongs to."""
    with open("/proc/self/cgroup") as file:
        names = [name for line in file for name in line.strip().split("/")]
    return next((name for name in reversed(names) if name.endswith(".service")), None)


def is_restart(unit: str | None) -> bool:
    """Whether systemd stops the service in order to start it again."""
    if unit is None:
        return False
    jobs = (line.split() for line in _systemctl("list-jobs", "--no-legend", "--plain").splitlines())
    restarted = {job[1] for job in jobs if job[2:3] == ["restart"]}
    if not restarted or unit in restarted:
        return bool(restarted)
    # A unit that was renamed while it ran still has the control group of its former name, which is now an alias.
    return _systemctl("show", "--property=Id", "--value", unit).strip() in restarted


def is_watched(unit: str | None) -> bool:
    """Whether systemd has everything removed if it does not start the daemon again."""
    return RELEASE in _systemctl("show", "--property=ExecStopPost", str(unit))


def _systemctl(*arguments: str) -> str:
    with suppress(OSError, subprocess.TimeoutExpired):
        command = ["systemctl", *arguments]
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=_TIMEOUT_SECONDS
        )
        return done.stdout
    return ""
