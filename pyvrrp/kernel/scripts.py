"""Checks whether a script can be run by its user, and whether other users could change it."""

from __future__ import annotations

import grp
import os
import pwd
import shlex
import stat

from pyvrrp.config.scripts import Finding, Weakness
from pyvrrp.errors import reason_of
from pyvrrp.kernel.obstacles import beginning, find_obstacle
from pyvrrp.kernel.users import account


class ScriptFiles:
    """Reads accounts and files of this machine (`pyvrrp.config.scripts.Accounts`)."""

    def account(self, user: str | None, group: str | None) -> tuple[int, int] | str:
        return account(user, group)

    def shell(self) -> str:
        return os.path.basename(os.path.realpath("/bin/sh"))

    def inspect(self, program: str, uid: int, gid: int) -> Finding:
        path = program if "/" in program else _search(program, uid, gid)
        if path is None:
            return Finding(missing=f"there is no {program} in PATH")
        try:
            real = os.path.realpath(path, strict=True)
            status = os.stat(real)
        except (OSError, ValueError) as error:
            return Finding(missing=f"{path}: {reason_of(error)}")
        closed = _closed_directory(real, uid, gid)
        if closed is not None:
            return Finding(missing=f"{closed} cannot be entered by {_user(uid)}")
        setuid = (status.st_mode & stat.S_ISUID and status.st_uid == 0) or (
            status.st_mode & stat.S_ISGID and status.st_gid == 0
        )
        if not stat.S_ISREG(status.st_mode):
            return Finding(refused=f"{path} is not a regular file", irregular=True)
        weakness = _weakness(real) if uid == 0 or gid == 0 or setuid else None
        if not _has_permission(status, uid, gid, 1):
            reason = f"{path} may not be executed by {_user(uid)} (mode {stat.S_IMODE(status.st_mode):04o})"
            return Finding(refused=reason, cure=_let_run(real, status, uid, gid), weakness=weakness)
        if (obstacle := find_obstacle(real, lambda name: _search(name, uid, gid))) is not None:
            reason = f"{path} cannot run: {obstacle.reason}"
            if obstacle.starts:
                return Finding(failing=reason, cure=obstacle.cure, weakness=weakness)
            return Finding(refused=reason, cure=obstacle.cure, weakness=weakness)
        if not _has_permission(status, uid, gid, 4) and (beginning(real) or b"").startswith(b"#!"):
            reason = f"{path} may not be read by {_user(uid)} (mode {stat.S_IMODE(status.st_mode):04o})"
            return Finding(failing=reason, cure=_let_run(real, status, uid, gid), weakness=weakness)
        return Finding(weakness=weakness, is_bare_text=_is_bare_text(beginning(real)))


def _let_run(path: str, status: os.stat_result, uid: int, gid: int) -> str:
    """The command that lets the user run a script. What others may not read stays hidden from them."""
    file = shlex.quote(path)
    if _has_permission(status, uid, gid, 4):
        return f"chmod a+x {file}"
    return f"chgrp {shlex.quote(_group(gid))} {file} && chmod g+rx {file}"


def _is_bare_text(start: bytes | None) -> bool:
    """Whether the kernel cannot run a file directly that begins so. Formats of binfmt_misc are not text."""
    return start is not None and not start.startswith((b"#!", b"\x7fELF")) and b"\0" not in start


def _weakness(path: str) -> Weakness | None:
    """The first component of an absolute path that users other than root could change."""
    component = ""
    for name in ("", *path.strip("/").split("/")):
        component = f"{component.rstrip('/')}/{name}"
        status = os.lstat(component)
        mode = stat.S_IMODE(status.st_mode)
        shown = shlex.quote(component)
        if status.st_uid != 0:
            return Weakness(component, f"is owned by {_user(status.st_uid)}", f"chown root {shown}")
        if stat.S_ISDIR(status.st_mode) and mode & stat.S_ISVTX:
            continue
        if mode & stat.S_IWOTH:
            return Weakness(component, f"may be written by everybody (mode {mode:04o})", f"chmod o-w {shown}")
        if mode & stat.S_IWGRP and status.st_gid != 0:
            reason = f"may be written by group {_group(status.st_gid)} (mode {mode:04o})"
            return Weakness(component, reason, f"chmod g-w {shown}")
    return None


def _search(program: str, uid: int, gid: int) -> str | None:
    for directory in os.environ.get("PATH", os.defpath).split(os.pathsep):
        path = os.path.join(directory or ".", program)
        try:
            status = os.stat(path)
        except (OSError, ValueError):
            continue
        if (
            stat.S_ISREG(status.st_mode)
            and _has_permission(status, uid, gid, 1)
            and _closed_directory(os.path.realpath(path), uid, gid) is None
        ):
            return path
    return None


def _closed_directory(path: str, uid: int, gid: int) -> str | None:
    """The first directory in the path that the user may not enter."""
    directory = "/"
    for name in path.strip("/").split("/"):
        if not _has_permission(os.stat(directory), uid, gid, 1):
            return directory
        directory = os.path.join(directory, name)
    return None


def _has_permission(status: os.stat_result, uid: int, gid: int, bit: int) -> bool:
    """Whether the mode gives the user this permission (4 read, 2 write, 1 execute).

    Root needs the permission to execute for any user.
    """
    if uid == 0:
        return bit != 1 or stat.S_ISDIR(status.st_mode) or bool(status.st_mode & 0o111)
    if status.st_uid == uid:
        return bool(status.st_mode >> 6 & bit)
    if status.st_gid == gid:
        return bool(status.st_mode >> 3 & bit)
    return bool(status.st_mode & bit)


def _user(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"uid {uid}"


def _group(gid: int) -> str:
    try:
        return grp.getgrgid(gid).gr_name
    except KeyError:
        return f"gid {gid}"
