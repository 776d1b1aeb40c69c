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
    jobs = _systemctl("list-jobs", "--no-legend", "--plain", unit) if unit is not None else ""
    return any(line.split()[1:3] == [unit, "restart"] for line in jobs.splitlines())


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
