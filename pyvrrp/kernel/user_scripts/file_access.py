"""Asks the kernel what a user may do with a file. The mode does not show ACLs, or the rules of a file server."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from pyvrrp.data_classes import frozen


@frozen
class FileUser:
    """A user with the groups that its scripts get."""

    uid: int
    gid: int
    groups: tuple[int, ...]

    @contextmanager
    def impersonate(self) -> Iterator[bool]:
        """Access files as this user in a `with` block. Yields False if this process cannot change to the user.

        Only the effective IDs change, so the user cannot send signals to this process.
        """
        uid, gid, groups = os.geteuid(), os.getegid(), os.getgroups()
        is_user = (uid, gid, {gid, *groups}) == (self.uid, self.gid, {self.gid, *self.groups})
        with ExitStack() as restore:
            if not is_user and uid == 0:
                with suppress(OSError):  # the service or the container does not allow it
                    os.setgroups(self.groups)
                    restore.callback(os.setgroups, groups)
                    os.setegid(self.gid)
                    restore.callback(os.setegid, gid)
                    os.seteuid(self.uid)
                    restore.callback(os.seteuid, uid)
                    is_user = True
            yield is_user

    def may(self, permission: int, path: str) -> bool:
        """Whether the user has the permission `os.R_OK` or `os.X_OK`."""
        with self.impersonate() as is_user:
            if is_user and _access("/", os.F_OK):  # old seccomp filters of containers refuse the system call
                return _access(os.path.realpath(path), permission)
            return self._mode_allows(permission, path)

    def _mode_allows(self, permission: int, path: str) -> bool:
        """The answer if the kernel cannot be asked, as in `pyvrrp check` without root. An ACL may allow access."""
        try:
            status = os.stat(path)
        except OSError:
            return False
        mode = status.st_mode
        if self.uid == 0:
            return permission != os.X_OK or stat.S_ISDIR(mode) or bool(mode & 0o111)
        if status.st_uid == self.uid:
            return bool(mode >> 6 & permission)
        if has_acl(path):  # the bits of the group are its mask
            return bool((mode >> 3 | mode) & permission)
        return bool((mode >> 3 if status.st_gid in (self.gid, *self.groups) else mode) & permission)


def _access(path: str, permission: int) -> bool:
    """Before Linux 5.8 or glibc 2.33, the C library reads the mode of the file itself, as keepalived does.

    If it followed links, it would answer for the real user there, who is root.
    """
    if os.path.isdir(path):  # each kernel checks the permission to enter a directory
        path, permission = os.path.join(path, "."), permission & ~os.X_OK
    return os.access(path, permission, effective_ids=True, follow_symlinks=False)


def has_acl(path: str) -> bool:
    try:
        return bool(os.getxattr(path, "system.posix_acl_access"))
    except OSError:
        return False
