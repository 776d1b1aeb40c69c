"""Ends the FIFO readers of versions 0.1.0 and 0.2.0 after an upgrade.

These versions signal only the first process of a reader. The rest of a pipeline would take events from the new reader.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from pyvrrp.kernel.processlist import process_ids, read_stat

if TYPE_CHECKING:
    from pyvrrp.model.globals import Fifos


def find_scripts() -> dict[int, set[str]]:
    """The process groups of this daemon's scripts, each with the paths that it may read. Call it before the new
    workers start scripts."""
    children: dict[int, list[int]] = {}
    for pid in process_ids():
        with suppress(OSError):  # it has ended
            _, (_, parent, *_) = read_stat(pid)
            children.setdefault(int(parent), []).append(pid)
    found: dict[int, set[str]] = {}
    descendants = children.pop(os.getpid(), [])
    for pid in descendants:
        descendants += children.pop(pid, [])
        with suppress(OSError):
            # Not the workers, and not a service that a script has started in a session of its own.
            if (group := os.getpgid(pid)) != os.getpgrp() and os.getsid(pid) == os.getsid(0):
                found.setdefault(group, set()).update(_paths(pid))
    return found


def _paths(pid: int) -> Iterator[str]:
    """The last argument of a process, which is the FIFO for a reader; and the files that it has open for reading."""
    yield os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).rstrip("\0").rpartition("\0")[2]
    for link in Path(f"/proc/{pid}/fd").iterdir():
        if link.lstat().st_mode & 0o600 == 0o400:
            yield os.readlink(link)


def end_readers(scripts: Mapping[int, set[str]], fifos: Fifos) -> None:
    """Send SIGTERM to those of the scripts that read a FIFO."""
    for group, used in scripts.items():
        if used & fifos.paths:
            with suppress(OSError):  # it has ended
                os.killpg(group, signal.SIGTERM)
