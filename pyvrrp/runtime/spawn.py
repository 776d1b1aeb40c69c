"""Starts the processes of the daemon: new Python processes, which do not depend on the state of the supervisor."""

from __future__ import annotations

import os
import signal
import socket
import sys
from collections.abc import Sequence
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.kernel.process.child import start_program
from pyvrrp.runtime import own_program
from pyvrrp.runtime.signals import DUMPS

WORKER_FD: Final = 3
"""File descriptor of the channel to the supervisor, in a worker."""
WORKER: Final = (sys.executable, "-P", "-m", "pyvrrp.workers.worker")
"""The command that starts a worker, without its role. -P: do not import modules from the current directory."""


@frozen
class StartedWorker:
    """A worker process that imports its modules and then waits for its first order."""

    role: str
    pid: int
    line: socket.socket
    """The supervisor's end of the channel."""


def worker_command(shown: Sequence[str]) -> tuple[str, ...]:
    """`WORKER`, with room for the command line that the worker will show (`Options.command_line`).

    A process can only overwrite its own arguments. Python ignores an unknown option -X. This one has the words
    themselves, so other programs also find them while the worker loads.
    """
    if not shown:
        return WORKER
    python, *arguments = WORKER
    return (python, "-X", f"title={' '.join(shown)}", *arguments)


def start_worker(role: str, program: Sequence[str] = WORKER) -> StartedWorker:
    """Start a worker process. Raises OSError if the system is out of resources."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    try:
        with theirs:
            pid = start_program(
                [*own_program.command(program), role, str(own_program.descriptor)],
                {WORKER_FD: theirs.fileno(), **{descriptor: descriptor for descriptor in own_program.descriptors()}},
                group=False,
                # The kernel sends Ctrl-C and a hangup to all processes of the terminal. Only the supervisor handles
                # them, and a worker that does not ignore them yet must not end. The same applies to requests for a
                # dump file.
                blocked=[signal.SIGINT, signal.SIGHUP, *(request.value for request in DUMPS)],
            )
    except BaseException:
        ours.close()
        raise
    return StartedWorker(role, pid, ours)


def kill_worker(worker: StartedWorker) -> None:
    worker.line.close()
    os.kill(worker.pid, signal.SIGKILL)  # it may still import its modules, and has not changed anything yet
    os.waitpid(worker.pid, 0)
