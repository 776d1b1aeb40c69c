"""Delays a restart with `keep_state_on_restart` until the running drains have ended.

The next daemon could not continue them. No VIP moves for this, and a backup can still take over while it waits.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from pyvrrp.core.drain.machines import ANSWER_TIMEOUT
from pyvrrp.core.drain.messages import Role
from pyvrrp.core.notes import Kind, Level
from pyvrrp.extensions.failover.drain_timeout.groups import draining_groups
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.restart_obstacle import endangered_drains

if TYPE_CHECKING:
    from pyvrrp.extensions.running_daemon import Daemon
    from pyvrrp.observe.status import DrainSnapshot

_POLL_SECONDS: Final = 0.5
_WAITING: Final = "the restart waits until the drain has ended; a second SIGTERM stops at once"


async def wait_for_drains(daemon: Daemon) -> bool:
    """Return whether it had to wait. `drain_timeout` limits the wait for this director's own connections."""
    link, began = daemon.services.link, monotonic()
    timeouts = {group.name: group.timeout for group in draining_groups(daemon.running.config)}

    def is_awaited(drain: DrainSnapshot) -> bool:
        elapsed = monotonic() - began
        if drain.began is None:  # a stranger can request one drain after the other
            return elapsed < ANSWER_TIMEOUT
        return drain.role != Role.OLD or drain.name not in timeouts or elapsed < timeouts[drain.name]

    logged: set[str] = set()
    while link is not None and (names := {d.name for d in endangered_drains(link.drain_snapshots) if is_awaited(d)}):
        for name in sorted(names - logged):
            daemon.log(Level.NOTICE, f"({name}) {_WAITING}")
            daemon.history.note(Kind.CONNECTIONS, name, _WAITING)
        logged |= names
        daemon.service_manager.extend_timeout(ANSWER_TIMEOUT)
        await asyncio.sleep(_POLL_SECONDS)
    return bool(logged)
