"""Creates, opens, replaces and removes the file of a FIFO.

A function that takes a path uses a disk, so a child process calls it.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Container
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from pyvrrp.kernel.process.child import Descriptor
from pyvrrp.notify import own_fifos

if TYPE_CHECKING:
    from pyvrrp.kernel.user_scripts.processes import Identity

MODE: Final = 0o600
"""File mode of a new FIFO: 0644 with the umask 0177 of keepalived."""
_PIPE_MAX: Final = 1 << 20
"""The largest size of a pipe that Linux allows by default, in bytes."""


def open_to_hold(path: str) -> Descriptor:
    if not stat.S_ISFIFO(os.lstat(path).st_mode):
        raise FileExistsError(0, "it exists, but is not a FIFO")
    return Descriptor(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NOCTTY))


def _untrusted_owner(path: str, owner: int, trusted: Container[int]) -> int | None:
    """The user who may have made the file, or a directory of its path, to read events or to write false ones.

    In a directory such as /tmp everybody can do this, so there the owner must be in `trusted`. `owner`: of the file.
    """
    path = os.path.abspath(path)
    while path != "/":
        above = os.path.dirname(path)
        # With the dot, because fs.protected_symlinks may forbid to follow a link at the end of a path.
        if os.stat(f"{above}/.").st_mode & stat.S_IWOTH and owner not in trusted:
            return owner
        path, owner = above, os.lstat(above).st_uid
    return None


def open_or_create(path: str, find_owner: Callable[[], Identity | None], is_ours: bool) -> tuple[bool, Descriptor]:
    """Create the FIFO if it is missing, and open it. Also returns whether this daemon has created it. Raises OSError or
    KernelError if it cannot be used. `is_ours`: this daemon created it earlier."""
    owner = find_owner()
    is_new = False
    with suppress(FileExistsError):
        os.mkfifo(path, MODE)
        is_new = is_ours = True
    descriptor = os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOFOLLOW)
    try:
        if not stat.S_ISFIFO(os.fstat(descriptor).st_mode):
            raise FileExistsError(0, "it exists, but is not a FIFO")
        trusted = {0, os.geteuid()} | ({owner.uid} if owner is not None else set())
        if (stranger := _untrusted_owner(path, os.fstat(descriptor).st_uid, trusted)) is not None:
            reason = f"user {stranger} made it where everybody can create files"
            raise PermissionError(0, f"{reason}; delete it and reload, or use a path below /run")
        if is_ours and owner is not None:  # by its descriptor: another file may have the path meanwhile
            os.fchown(descriptor, owner.uid, owner.gid)
    except BaseException:
        os.close(descriptor)
        raise
    if is_new:
        own_fifos.remember(path, descriptor)
    return is_ours, Descriptor(descriptor)


def is_in_place(path: str, descriptor: int) -> bool:
    """Whether the path still leads to the FIFO that is open."""
    try:
        return os.path.samestat(os.stat(path), os.fstat(descriptor))
    except OSError:
        return False


def remove(path: str, descriptor: int) -> None:
    if is_in_place(path, descriptor):
        os.unlink(path)
    if not os.path.exists(path):
        own_fifos.forget(path)


def replace(path: str, descriptor: int, is_ours: bool) -> Descriptor | None:
    """Give the path to a new FIFO with the same owner, and open that.

    Returns None if the daemon has not created the FIFO: other programs may write to it.
    """
    old = os.fstat(descriptor)
    if not is_ours and not own_fifos.is_own(path, descriptor):
        return None
    temporary = f"{path}.{os.urandom(4).hex()}"
    os.mkfifo(temporary, MODE)
    try:
        _, new = open_or_create(temporary, lambda: None, is_ours=False)
        os.fchown(new, old.st_uid, old.st_gid)
        os.rename(temporary, path)
    except OSError:
        os.unlink(temporary)
        raise
    own_fifos.remember(path, new)
    return new


def read_lines(descriptor: int) -> list[bytes]:
    """Take the lines that wait in a FIFO."""
    try:
        return os.read(descriptor, _PIPE_MAX).splitlines(keepends=True)
    except BlockingIOError:
        return []
