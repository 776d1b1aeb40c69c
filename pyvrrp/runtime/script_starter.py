"""Which scripts a worker runs, and the script starter that the workers share to save memory.

A worker launches a starter of its own if this one dies (`kernel.user_scripts.processes.Starter`).
"""

from __future__ import annotations

import select
import socket
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from pyvrrp.model.config import Config

if TYPE_CHECKING:
    from pyvrrp.model.scripts import Command


def scripts_of(role: str, config: object) -> Iterator[Command]:
    """The commands that the process of this role may run."""
    if isinstance(config, Config) and role in ("vrrp", "checkers"):
        yield from filter(None, _vrrp_scripts(config) if role == "vrrp" else _checkers_scripts(config))


def _vrrp_scripts(config: Config) -> Iterator[Command | None]:
    if (fifos := config.global_defs.fifos) is not None:
        yield from (fifos.notify_fifo_script, fifos.vrrp_notify_fifo_script)
    yield from (tracked.script for tracked in config.vrrp_scripts)
    for notify in filter(None, (block.notify for block in config.blocks)):
        yield from (notify.notify_master, notify.notify_backup, notify.notify_fault, notify.notify_stop)
        yield from (notify.notify_deleted, notify.notify_master_rx_lower_pri, notify.notify)


def _checkers_scripts(config: Config) -> Iterator[Command | None]:
    from pyvrrp.model.checkers import MiscCheck

    if (fifos := config.global_defs.fifos) is not None:
        yield from (fifos.notify_fifo_script, fifos.lvs_notify_fifo_script)
    for virtual in config.virtual_servers:
        yield from (virtual.quorum_up, virtual.quorum_down)
        for server in virtual.real_servers.kinds():
            yield from (server.notify_up, server.notify_down)
            yield from (checker.command for checker in server.checkers if isinstance(checker, MiscCheck))


class SharedStarter:
    """In the supervisor."""

    def __init__(self) -> None:
        self._listener: socket.socket | None = None

    def ends(self, role: str, config: object) -> list[int]:
        """The file descriptors for a new process: the socket to the starter, but only for a worker with scripts."""
        if not any(scripts_of(role, config)):
            return []
        from pyvrrp.kernel.user_scripts.processes import launch

        if self._listener is not None and _is_closed(self._listener):
            self._listener.close()
            self._listener = None
        if self._listener is None:
            with suppress(OSError):  # the worker retries, and logs the reason
                self._listener = launch()
        return [] if self._listener is None else [self._listener.fileno()]


def _is_closed(listener: socket.socket) -> bool:
    poll = select.poll()
    poll.register(listener, select.POLLHUP)
    return bool(poll.poll(0))
