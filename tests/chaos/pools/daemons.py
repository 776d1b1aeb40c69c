"""Starts pyvrrpd as a fork of this process, which has imported its modules."""

from __future__ import annotations

import gc
import os
import socket
import traceback
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

from pyroute2 import netns

from pyvrrp.cli import compat
from pyvrrp.kernel.process import child
from tests.topology.helpers.net import Host

_MODULES = (
    *("daemon.start", "daemon.main_process", "daemon.supervisor", "daemon.commands.reload"),
    *("workers.worker", "workers.vrrp.role", "workers.vrrp.trackers"),
    *("workers.checkers.role", "workers.checkers.ip_forwarding"),
    *("supervision.reload.dry_run", "supervision.processes.kernel_cleanup"),
)
_SKIPPED = (
    ("pyvrrp.runtime.own_program", "prepare"),
    ("pyvrrp.supervision.events.history:History", "_write"),
    ("pyvrrp.extensions.split_brain.conflicts:Conflicts", "_schedule_scan"),
    ("gc", "unfreeze"),
)
"""Work that has no part in load balancing, and takes half of the CPU time in the guest: the copy of the program, the
file of events, the search for a split brain, and the garbage collection of inherited objects."""

for _module in _MODULES:
    import_module(f"pyvrrp.{_module}")


class _DirectCall(child.Call):
    """Reads or writes a file without a child process. The disk of the guest does not hang, and a fork is slow there."""

    def __init__(self, function: Callable[[], object], keep: object = ()) -> None:
        self._line, line = socket.socketpair()
        with line:
            child._answer(function, line)

    def close(self, *, kill: bool = True) -> None:
        self._line.close()


def fork_daemon(host: Host, base: Path) -> int:
    """Run the daemon with BASE.conf, and its log in BASE.log. Returns its process id."""
    skipped = [(resolve_name(owner), name) for owner, name in _SKIPPED]
    with base.with_suffix(".log").open("a") as log:
        if pid := os.fork():
            return pid
        try:
            gc.freeze()  # inherited objects must not close descriptors whose numbers the daemon reuses
            netns.setns(host.namespace)
            os.dup2(log.fileno(), 1)
            os.dup2(log.fileno(), 2)
            os.closerange(3, 1024)
            for owner, name in skipped:
                setattr(owner, name, lambda *_: None)
            child.Call = _DirectCall
            os.environ["STATE_DIRECTORY"] = str(base)
            pid_files = [word for option in "prc" for word in (f"-{option}", f"{base}-{option}.pid")]
            compat.run(["-n", "-l", "-G", "-f", f"{base}.conf", *pid_files])
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)
