"""The exit statuses of ``pyvrrp status --exit-code`` and ``--takeover``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyvrrp.observe.control import (
    SilentError,
)
from pyvrrp.observe.status import Status

STATES: Final[Mapping[str, int]] = {"MASTER": 0, "BACKUP": 10, "FAULT": 11}
"""The worst state has the highest number."""
NOT_MASTER: Final = STATES["BACKUP"]
"""For states that an instance has only for a moment (INIT, STOP)."""
NO_INSTANCE: Final = 12
ALONE: Final = 13
"""An instance is MASTER here, and no other director is known that would take over from it."""


def exit_status_of(status: Status) -> int:
    """Return the exit status for the worst state of all instances in `status`.

    Raises SilentError if their states are unknown.
    """
    worst = max((STATES.get(instance.state, NOT_MASTER) for instance in status.instances), default=0)
    return worst or _no_instance(status)


def takeover_status_of(status: Status) -> int:
    """The exit status for whether another director would take over. Raises SilentError if this is unknown."""
    masters = {instance.name for instance in status.instances if instance.state == "MASTER"}
    followed = {name for name, successor in status.successors.items() if successor.address is not None}
    return ALONE if masters - followed else _no_instance(status)


def _no_instance(status: Status) -> int:
    """0 if there are instances. Raises SilentError if their states are unknown."""
    for worker in status.daemon.workers:
        if not status.instances and worker.role == "vrrp" and worker.problem is not None:
            raise SilentError(f"the states are unknown: the vrrp worker {worker.problem}")
    return 0 if status.instances else NO_INSTANCE
