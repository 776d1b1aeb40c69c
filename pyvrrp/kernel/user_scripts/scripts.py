"""Checks whether a script can be run by its user, and whether other users could change it."""

from __future__ import annotations

import grp
import os
import pwd
import shlex
import stat
from pathlib import PurePath

from pyvrrp.config.scripts import Finding, Weakness
from pyvrrp.errors import reason_of
from pyvrrp.kernel.user_scripts.file_access import FileUser, has_acl
from pyvrrp.kernel.user_scripts.obstacles import beginning, find_obstacle, forbids_programs, is_script
from pyvrrp.kernel.user_scripts.users import account


class ScriptFiles:
    """Reads accounts and files of this machine (`pyvrrp.config.scripts.Accounts`)."""

    def account(self, user: str | None, group: str | None) -> tuple[int, int] | str:
        return account(user, group)

    def shell(self) -> str:
        return os.path.basename(os.path.realpath("/bin/sh"))

    def inspect(self, program: str, uid: int, gid: int, *, all_groups: bool = False) -> Finding:
        user = FileUser(uid, gid, tuple(os.getgrouplist(_user(uid), gid)) if all_groups else ())
        path = program if "/" in program else _search(program, user)
        if path is None:
            return Finding(missing=f"there is no {program} in PATH")
        try:
            if (closed := _closed_directory(path, user)) is not None:
                return Finding(missing=f"{closed} cannot be entered by {_user(uid)}")
            with user.impersonate():  # root may have less access: on NFS, or in a hardened service
                real = os.path.realpath(path, strict=True)
                status = os.stat(real)
                weakness = _weakness(real) if _runs_as_root(status, user) else None
        except (OSError, ValueError) as error:
            return Finding(missing=f"{path}: {reason_of(error)}")
        if not stat.S_ISREG(status.st_mode):
            return Finding(refused=f"{path} is not a regular file", irregular=True)
        mode = f"mode {stat.S_IMODE(status.st_mode):04o}{' and an ACL' if has_acl(real) else ''}"
        if not user.may(os.X_OK, real) and not forbids_programs(real):  # `find_obstacle` names noexec
            reason = f"{path} may not be executed by {_user(uid)} ({mode})"
            return Finding(refused=reason, cure=_let_run(real, status, user), weakness=weakness)
        if (obstacle := find_obstacle(real, lambda name: _search(name, user))) is not None:
            reason = f"{path} cannot run: {obstacle.reason}"
            if obstacle.starts:
                return Finding(failing=reason, cure=obstacle.cure, weakness=weakness)
            return Finding(refused=reason, cure=obstacle.cure, weakness=weakness)
        if not user.may(os.R_OK, real) and is_script(real):
            reason = f"{path} may not be read by {_user(uid)} ({mode})"
            return Finding(failing=reason, cure=_let_run(real, status, user), weakness=weakness)
        return Finding(weakness=weakness, is_bare_text=_is_bare_text(beginning(real)))


def _runs_as_root(status: os.stat_result, user: FileUser) -> bool:
    """Whether the program gets the user or the group root."""
    setuid = status.st_mode & stat.S_ISUID and status.st_uid == 0
    setgid = status.st_mode & stat.S_ISGID and status.st_gid == 0
    return bool(user.uid == 0 or user.gid == 0 or setuid or setgid)


def _let_run(path: str, status: os.stat_result, user: FileUser) -> str:
    """The command that lets the user run a script. What others may not read stays hidden from them."""
    file = shlex.quote(path)
    if has_acl(path) and user.uid not in (0, status.st_uid):
        mask = status.st_mode >> 3 & 0o7 | 0o5  # otherwise setfacl computes a mask, which may let others write
        return f"setfacl -m u:{user.uid}:rx,m::{mask} {file}"
    if status.st_mode & 0o555 == 0o555:
        return "its mode allows it: check SELinux, AppArmor and the file server"
    if user.may(os.R_OK, path):
        return f"chmod a+x {file}"
    return f"chgrp {shlex.quote(_group(user.gid))} {file} && chmod g+rx {file}"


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


def _search(program: str, user: FileUser) -> str | None:
    paths = (os.path.join(directory or ".", program) for directory in os.get_exec_path())
    with user.impersonate():
        files = filter(os.path.isfile, paths)
        return next((path for path in files if user.may(os.X_OK, path) and not _closed_directory(path, user)), None)


def _closed_directory(path: str, user: FileUser) -> str | None:
    """The first directory that the user may not enter: in the path, or in the target of its links."""
    with user.impersonate():
        parents = (*reversed(PurePath(path).parents), *reversed(PurePath(os.path.realpath(path)).parents))
        directories = filter(os.path.isdir, dict.fromkeys(map(str, parents)))
        return next((directory for directory in directories if not user.may(os.X_OK, directory)), None)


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
