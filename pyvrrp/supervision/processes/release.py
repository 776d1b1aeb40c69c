"""Cleans up after a daemon that was killed, or that systemd does not start again."""

from __future__ import annotations

import asyncio
import signal
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from pyvrrp.model.config import Config
from pyvrrp.runtime.log import Log
from pyvrrp.runtime.signals import handle_signal
from pyvrrp.supervision.jobs import Jobs
from pyvrrp.supervision.processes.kept_state import take
from pyvrrp.supervision.processes.workers import Workers

if TYPE_CHECKING:
    from pyvrrp.runtime.options import Options


def release_addresses(path: str, options: Options, log: Log) -> None:
    """Remove all that the last daemon has left, because it was killed or should be restarted: no daemon starts that
    could continue from there."""
    take(path)
    asyncio.run(_release(options, log))


async def _release(options: Options, log: Log) -> None:
    """Do what a daemon without anything in its configuration does between its start and its stop."""

    def nothing(*_: object) -> None:
        pass

    history: Any = SimpleNamespace(note=nothing, add=nothing)
    jobs = Jobs(lambda: True)
    workers = Workers(options, {}, log, history, jobs, fail=nothing, mail=nothing, changed=lambda: None)
    loop = asyncio.get_running_loop()
    handle_signal(loop, signal.SIGCHLD, workers.check)
    workers.start(loop, Config())
    workers.prepare_cleanup()
    await workers.stop()
