"""Finds the programs that the script of a FIFO has left. This reads all of /proc, so a child process does it."""

from __future__ import annotations

import os
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.processlist import is_zombie, process_command, process_ids, read_stat
from pyvrrp.kernel.process.rights import use_permitted_capabilities

_POLL_SECONDS: Final = 0.02
"""Time between two searches for the members of a process group."""


def wait_for_group(group: int) -> None:
    while _has_members(group):
        time.sleep(_POLL_SECONDS)


def has_reader(group: int, path: str, descriptor: int) -> bool:
    """Whether a program may still read the FIFO, after the end of the script that led this process group.

    A reader can leave the group, and can open the FIFO again for each line. Its command line then has the path.
    """
    if _has_members(group):
        return True
    whole_path = re.compile(rb"(?<![\w./-])%s(?![\w./-])" % re.escape(os.fsencode(path)))
    others = set(process_ids()) - _ancestors()  # the command that has started the daemon may have made the FIFO
    if any(whole_path.search(process_command(pid) or b"") for pid in others):
        return True
    with suppress(KernelError):  # a worker has dropped the right to see the files of other processes
        use_permitted_capabilities()
    fifo = os.fstat(descriptor)
    return any(_has_open_for_reading(pid, fifo) for pid in process_ids())


def _ancestors() -> set[int]:
    found: set[int] = set()
    pid = os.getppid()
    with suppress(OSError):  # it has ended, or is hidden
        while pid and pid not in found:
            found.add(pid)
            _, (_, parent, *_) = read_stat(pid)
            pid = int(parent)
    return found


def _has_members(group: int) -> bool:
    """Whether a process group has a process that has not ended. In a container, nobody may reap the others."""
    for pid in process_ids():
        with suppress(OSError):  # it has ended
            if os.getpgid(pid) == group and not is_zombie(pid):
                return True
    return False


def _has_open_for_reading(pid: int, fifo: os.stat_result) -> bool:
    try:
        numbers = os.listdir(f"/proc/{pid}/fd")
    except OSError:  # it has ended, or belongs to a user whom this process may not inspect
        return False
    for number in numbers:
        with suppress(OSError):  # it has closed the file
            if os.path.samestat(os.stat(f"/proc/{pid}/fd/{number}"), fifo) and _is_reader(pid, number):
                return True
    return False


def _is_reader(pid: int, number: str) -> bool:
    """The daemon's own processes could read the FIFO too. They open it with O_NOFOLLOW, which readers do not."""
    fields = Path(f"/proc/{pid}/fdinfo/{number}").read_text().split()
    flags = int(fields[fields.index("flags:") + 1], 8)
    return flags & os.O_ACCMODE != os.O_WRONLY and not flags & os.O_NOFOLLOW
