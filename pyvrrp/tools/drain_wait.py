"""Follows a drain of `pyvrrp failover --drain` or `pyvrrp resume --drain` in the status of the daemon."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Final

from pyvrrp.observe.control import COMMAND_TIMEOUT_SECONDS, DAEMON, NoDaemonError, RefusedError, read_status
from pyvrrp.observe.status import DrainSnapshot

_POLL_SECONDS: Final = 0.5


def follow_drain(path: str, drain_id: str) -> Iterator[DrainSnapshot]:
    """Yield its state twice a second. The last one has a result. Raises ControlError."""
    while True:
        try:
            drains = read_status(path, COMMAND_TIMEOUT_SECONDS, part=DAEMON).drains
        except NoDaemonError:
            drains = ()
        drain = next((drain for drain in drains if drain.id == drain_id), None)
        if drain is None:
            raise RefusedError("the drain has ended early, because the daemon was stopped or restarted")
        yield drain
        if drain.result is not None:
            return
        time.sleep(_POLL_SECONDS)
