"""Saves kernel settings before the daemon changes them, so that the next daemon can restore them after a crash.

If a daemon is killed together with its workers, it restores nothing. The next daemon in the same network namespace
finds the file, which is not locked any more, and takes over its entries. A reboot empties the directory and resets
the settings.

Addresses, routes and rules are in such files, too (`workers.vrrp.resource_record`).
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import socket
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import translated
from pyvrrp.kernel.netns import current_id

DIRECTORY: Final = "/run/pyvrrp"
SUFFIX: Final = ".before"
"""The end of the names of files by VRRP workers."""
ANNOUNCED: Final = ".announced"
"""The same for routes and settings for `announce`, by checkers workers."""
IPVS: Final = ".ipvs"
"""The same for virtual servers and settings of IPVS, by checkers workers."""
TABLES: Final = "-tables"
"""The same for tables of nftables, after the role of the worker."""
UPLINK: Final = ".uplink"
"""The same for the interface of `dhcp_address`."""
SYNC: Final = ".sync"
"""The same for the sysctls of the IPVS sync daemon, by the helper of `keep_connections`."""
DRAIN: Final = ".drain"
"""The same for the changes of `pyvrrp failover --drain`, by supervisors."""
_SO_NETNS_COOKIE: Final = 71
"""Socket option for the unique number of the network namespace. Since Linux 5.14; Python has no name for it."""


def namespace() -> str:
    """The prefix of file names for this network namespace."""
    with socket.socket(socket.AF_UNIX) as any_socket, suppress(OSError):
        cookie = any_socket.getsockopt(socket.SOL_SOCKET, _SO_NETNS_COOKIE, 8)
        return f"{int.from_bytes(cookie, 'little'):x}"
    return f"inode-{current_id():x}"


def saved_files(directory: str = DIRECTORY, suffix: str = SUFFIX) -> list[str]:
    """Paths of the files for this network namespace."""
    try:
        names = os.listdir(directory)
    except OSError:
        return []
    own = [name for name in names if name.endswith(suffix)]
    prefix = f"{namespace()}." if own else ""
    return sorted(os.path.join(directory, name) for name in own if name.startswith(prefix))


def read_saved(suffix: str, directory: str = DIRECTORY) -> dict[str, str]:
    """Return the entries of all processes in this network namespace, also of those that still run.

    Raises OSError without root.
    """
    found: dict[str, str] = {}
    for path in saved_files(directory, suffix):
        with suppress(FileNotFoundError):
            fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW)
            try:
                found |= _read(fd)
            finally:
                os.close(fd)
    return found


def remove_empty(suffix: str, directory: str = DIRECTORY) -> None:
    """Remove the files without entries that ended processes could not remove (`SavedSettings.keep_open`)."""
    for path in saved_files(directory, suffix):
        with suppress(OSError), open(path, "rb") as file:
            if _lock(file.fileno()) and not _read(file.fileno()):
                os.unlink(path)


class SavedSettings:
    """The original values of changed settings, and the names of created devices.

    Methods raise KernelError if the file cannot be read or written.
    """

    def __init__(self, directory: str = DIRECTORY, suffix: str = SUFFIX) -> None:
        """`suffix`: the end of the names of files. Only files with the same one are taken over."""
        self._directory = directory
        self._suffix = suffix
        self._fd: int | None = None
        self._path = ""
        self._entries: dict[str, str] = {}
        self._is_complete = True
        """Whether the file has all entries. Otherwise the disk was full."""
        self._keeps_file = False
        self.has_others = False
        """Whether `adopt` has found files of processes that still run."""

    @property
    def entries(self) -> Mapping[str, str]:
        return self._entries

    def keep_open(self) -> None:
        """Open the file now, for a process that drops root. `remove_empty` removes it later."""
        self._keeps_file = True
        if self._fd is None:
            with translated("save the kernel settings that the daemon changes"):
                self._open()

    def adopt(self) -> dict[str, str]:
        """Take over the entries of daemons in this network namespace that do not run any more. Returns them."""
        found: dict[str, str] = {}
        done: list[tuple[str, int]] = []
        self.has_others = False
        with translated("read the kernel settings that an earlier daemon saved"):
            for path in saved_files(self._directory, self._suffix):
                if self._fd is not None and path == self._path:
                    continue
                with suppress(FileNotFoundError):
                    fd = os.open(path, os.O_RDWR | os.O_CLOEXEC | os.O_NOFOLLOW)
                    if _lock(fd):
                        found = _read(fd) | found
                        done.append((path, fd))
                    else:
                        os.close(fd)
                        self.has_others = True
        with suppress(KernelError):  # if the disk is full, the files stay
            self.update({name: value for name, value in found.items() if name not in self._entries})
            for path, _ in done:
                with suppress(FileNotFoundError):
                    os.unlink(path)
        for _, fd in done:
            os.close(fd)
        return found

    def release(self) -> None:
        """Let another process take over the entries, although this one still runs."""
        if self._fd is not None:
            fcntl.flock(self._fd, fcntl.LOCK_UN)

    def save(self, name: str, value: str) -> None:
        """Save the original value of a setting, before it is changed for the first time."""
        if name not in self._entries:
            self.update({name: value})

    def forget(self, name: str) -> None:
        """Delete an entry, after the change was undone."""
        self.update({name: None})

    def update(self, entries: Mapping[str, str | None]) -> None:
        """Save these entries, and delete those that are None."""
        lines: list[list[str]] = []
        for name, value in entries.items():
            if value is None:
                lines += [[name]] if self._entries.pop(name, None) is not None else []
            elif self._entries.get(name) != value:
                self._entries[name] = value
                lines.append([name, value])
        if not lines and self._is_complete:
            return
        with translated("save the kernel settings and addresses that the daemon changes"):
            is_complete, self._is_complete = self._is_complete, False
            if self._fd is None:
                self._open()
            assert self._fd is not None
            if not is_complete:
                os.ftruncate(self._fd, 0)
                lines = [[name, value] for name, value in self._entries.items()]
            # A takeover waits for this, and json.dumps is faster for two strings than for a list of them.
            data = "".join(f"[{', '.join(map(json.dumps, line))}]\n" for line in lines).encode()
            if os.write(self._fd, data) < len(data):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            self._is_complete = True
        if not self._entries and not self._keeps_file:
            with suppress(FileNotFoundError):
                os.unlink(self._path)
            os.close(self._fd)
            self._fd = None

    def _open(self) -> None:
        with suppress(FileExistsError):
            os.mkdir(self._directory)
            os.chmod(self._directory, 0o755)  # the umask is stricter
        # The process ID is not enough: in a container, the next daemon may have the same one.
        self._path = os.path.join(self._directory, f"{namespace()}.{os.getpid()}-{time.monotonic_ns()}{self._suffix}")
        flags = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW
        self._fd = os.open(self._path, flags, 0o600)
        _lock(self._fd)


def _lock(fd: int) -> bool:
    """Lock the file until this process ends. Returns False if another process has it locked."""
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _read(fd: int) -> dict[str, str]:
    entries: dict[str, str] = {}
    for line in os.pread(fd, os.fstat(fd).st_size, 0).splitlines():
        with suppress(ValueError):  # the line is incomplete if its writer was killed
            name, *value = json.loads(line)
            if value:
                entries[name] = value[0]
            else:
                entries.pop(name, None)
    return entries
