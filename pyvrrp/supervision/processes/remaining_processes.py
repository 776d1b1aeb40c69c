"""Ends the processes that a daemon has left in its systemd service.

With KillMode=process, systemd ends only the supervisor. If that was killed, the others stop by themselves, unless they
hang. Programs that scripts have started continue, as they do under keepalived.
"""

from __future__ import annotations

import os
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from pyvrrp.kernel.process.processlist import process_ids
from pyvrrp.kernel.sockets.listeners import service_of

_STOP_TIMEOUT_SECONDS: Final = 10.0
_KILL_TIMEOUT_SECONDS: Final = 2.0
_POLL_SECONDS: Final = 0.02
_PROGRAM_COPY: Final = "/memfd:pyvrrp-program"
"""All processes of a daemon have this file open (`own_program`), under any name, except the script starter."""
_STARTER: Final = b"\0pyvrrp.kernel.starter\0"
"""Ends the command line of the script starter. It is only a label, which another release must recognize too."""


def end_remaining_processes() -> None:
    """Stop them, and kill those that do not stop. Do nothing unless systemd runs this process as ExecStopPost=."""
    service = service_of(os.getpid())
    if not service or "SERVICE_RESULT" not in os.environ:
        return
    for numbers, timeout in (
        ((signal.SIGTERM, signal.SIGCONT), _STOP_TIMEOUT_SECONDS),
        ((signal.SIGKILL,), _KILL_TIMEOUT_SECONDS),
    ):
        remaining = [pid for pid in process_ids() if _is_remaining(pid, service)]
        if not remaining:
            return
        for pid in remaining:
            with suppress(OSError):  # it has exited
                for number in numbers:
                    os.kill(pid, number)
        deadline = time.monotonic() + timeout
        while any(_is_remaining(pid, service) for pid in remaining) and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)


def _is_remaining(pid: int, service: str) -> bool:
    """Return whether this is a running process of pyvrrpd in the service."""
    if pid == os.getpid() or service_of(pid) != service:
        return False
    with suppress(OSError):  # it has exited
        if Path(f"/proc/{pid}/cmdline").read_bytes().endswith(_STARTER):
            return True
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):  # it was closed
                if os.readlink(descriptor).startswith(_PROGRAM_COPY):
                    return True
    return False
