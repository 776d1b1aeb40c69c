"""Platform, privileges, open files and free memory of this process."""

from __future__ import annotations

import ctypes
import errno
import os
import re
import resource
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

EXHAUSTED: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})
"""Errors that say that the process or the system has no file descriptors or memory left."""

_LIBC: Final = ctypes.CDLL(None)  # only once: each such object has reference cycles
_OPEN_FILES: Final = resource.getrlimit(resource.RLIMIT_NOFILE)
"""The limits that this process was started with."""
_NEEDED: Final = {
    12: ("CAP_NET_ADMIN", "addresses and the IPVS table cannot be changed"),
    13: ("CAP_NET_RAW", "advertisements and gratuitous ARP cannot be sent or received"),
}


NOBODY: Final = 65534
"""The number of the user nobody, and of its group."""


def missing_privileges() -> list[str]:
    """One sentence for each capability that the process needs and does not have."""
    return _missing(_capabilities("CapEff"))


def _missing(effective: int) -> list[str]:
    return [
        f"{name} is missing: {consequence}; start as root, or grant it (Docker: --cap-add {name.removeprefix('CAP_')}; "
        f"systemd: AmbientCapabilities={name}; otherwise setcap on the interpreter)"
        for bit, (name, consequence) in _NEEDED.items()
        if not effective >> bit & 1
    ]


def permitted_capabilities(pid: int | None = None) -> int:
    """Return the mask of a process, by default of this one. Raises OSError."""
    return _capabilities("CapPrm", pid)


def _capabilities(field: str, pid: int | None = None) -> int:
    status = Path(f"/proc/{pid or 'self'}/status").read_text(encoding="utf-8", errors="replace")
    return int(status.rpartition(f"{field}:")[2].split()[0], 16)


def unsupported_platform() -> str | None:
    """Why pyvrrp may not work on this kernel or CPU; None if there is no known reason."""
    system = os.uname()
    if system.machine.startswith(("alpha", "parisc", "sparc")):
        return f"pyvrrp does not support {system.machine}: its socket options have other numbers there"
    if [int(part) for part in re.findall(r"\d+", system.release)[:2]] < [4, 18]:
        return f"pyvrrp needs Linux 4.18 or newer, and this is {system.release}: some features may fail"
    return None


def raise_open_files(wanted: int) -> int:
    """Raise the limit of open files to this number, or to the hard limit. Returns the new limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY:
        wanted = min(wanted, hard)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return wanted
    resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    return wanted


def has_raised_open_files() -> bool:
    """Whether a program that is started now would inherit another limit of open files than this process did."""
    return resource.getrlimit(resource.RLIMIT_NOFILE) != _OPEN_FILES


def restore_open_files() -> None:
    """Set the limit of open files that this process was started with: for a child, before it runs a program.

    Programs that use select(2), or close all descriptors one by one, rely on a low limit.
    """
    resource.setrlimit(resource.RLIMIT_NOFILE, _OPEN_FILES)


class SpareDescriptors:
    """Reserves file descriptors for operations that must work even if the process has no others left."""

    def __init__(self, count: int = 12) -> None:
        self._count = count
        self._held: list[int] = []
        self._users = 0
        self._take()

    @contextmanager
    def released(self) -> Iterator[None]:
        """Free the reserved descriptors, so that the ``with`` block can open so many files. Blocks can be nested."""
        self._users += 1
        while self._held:
            os.close(self._held.pop())
        try:
            yield
        finally:
            self._users -= 1
            if not self._users:
                self._take()

    def _take(self) -> None:
        """Reserve descriptors. If there are not enough, the others are reserved next time."""
        try:
            while len(self._held) < self._count:
                # Open the file each time: a duplicate would not count for the limit of the whole system.
                self._held.append(os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC))
        except OSError:
            return


def return_free_memory() -> None:
    """Have the C library give the system what a large configuration needed only while it was read or sent."""
    with suppress(AttributeError):  # musl has no such function
        _LIBC.malloc_trim(0)
