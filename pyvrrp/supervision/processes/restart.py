"""Replaces the program of the running daemon by the installed one, which may be another version (``pyvrrp restart``).

The supervisor executes the new program in its own process, so that the process id stays. Its workers continue
meanwhile. The new supervisor finds them by the file descriptor in VARIABLE (`former_workers`), and replaces them
(`succession`). If it ends before that, the channels of the old workers close, and they stop cleanly.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.kernel.process.child import given_up
from pyvrrp.runtime.own_program import VARIABLE, memory_file
from pyvrrp.version import OLDEST_SUPPORTED, is_too_old

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON


TEST_OPTION: Final = "--restart-test"
TEST_TIMEOUT_SECONDS: Final = 60.0
"""Timeout for the test of the new program, in seconds."""
_SIGNALS: Final = frozenset(
    {
        *(signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2),
        *(signal.SIGRTMIN + 2, signal.SIGRTMAX - 1),
    }
)
"""Signals that are blocked until the new program can handle them: all of `signals.Request`, and Ctrl-C."""


def own_command() -> list[str]:
    program = os.path.abspath(sys.argv[0])
    return [program, *sys.argv[1:]] if os.access(program, os.X_OK) else [sys.executable, *sys.orig_argv[1:]]


def test_command(command: Sequence[str], unsaved: str | None) -> str | None:
    """Test the installed program. Returns the reason why it cannot replace the running one, or None.

    `unsaved`: why settings made with commands are only in memory.
    """
    run = partial(
        subprocess.run, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TEST_TIMEOUT_SECONDS
    )
    try:
        version = re.search(r"pyvrrpd ([0-9.]+)", run([*command, "--version"]).stderr)
        if version and is_too_old(version[1]):
            problem = f"{command[0]} is version {version[1]}, but only {OLDEST_SUPPORTED} or later can take over"
            return f"{problem}. Run systemctl restart pyvrrp on each director, first on the backup"
        if unsaved and version and version[1] == "0.16.0":
            return f"version 0.16.0 would forget settings made with commands: {unsaved}. Repair the disk first"
        done = run([*command, TEST_OPTION])
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    lines = done.stderr.strip().splitlines()
    if done.returncode == 0:
        return None
    reason = lines[-1] if lines else f"status {done.returncode}"
    return f"{command[0]}: {reason}"


def execute(
    command: Sequence[str],
    workers: Sequence[dict[str, object]],
    notify_socket: str | None,
    handed: Mapping[str, JSON],
) -> None:
    """Replace the program of this process. It returns only by an exception, and then nothing has changed.

    `workers`: role, pid and descriptor of the channel of each. `handed`: `RunningConfig.hand_over`.
    """
    descriptor = memory_file("pyvrrp")
    environment = {**os.environ, VARIABLE: str(descriptor)}
    if notify_socket is not None:
        environment["NOTIFY_SOCKET"] = notify_socket
    inherited = [descriptor, *(int(str(worker["descriptor"])) for worker in workers)]
    before = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
    try:
        state = {**handed, "workers": list(workers), "given_up": list(given_up)}
        os.write(descriptor, json.dumps(state).encode())
        os.lseek(descriptor, 0, os.SEEK_SET)
        for fd in inherited:
            os.set_inheritable(fd, True)
        os.execve(command[0], list(command), environment)
    finally:
        for fd in inherited:
            os.set_inheritable(fd, False)
        os.close(descriptor)
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
