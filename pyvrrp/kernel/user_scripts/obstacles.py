"""Finds out why a program does not run, although its file exists and its user may execute it.

The system's own reason is then misleading: "No such file or directory", or "Permission denied".
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable
from shutil import which
from typing import Final, NamedTuple, TypeAlias

Search: TypeAlias = Callable[[str], str | None]
_START: Final = 4096
"""Bytes at the beginning of a file that name its interpreter or loader."""
_LOADER: Final = rb"/[\w./+-]*\bld[\w.+-]*\.so[\w.]*"
"""The loader of a program in the ELF format, such as ``/lib64/ld-linux-x86-64.so.2``."""


class Obstacle(NamedTuple):
    reason: str
    cure: str
    starts: bool = False
    """The interpreter starts, but fails at once."""


def beginning(path: str) -> bytes | None:
    """What says how to run a program. None if the file cannot be read."""
    try:
        with open(path, "rb") as file:
            return file.read(_START)
    except OSError:
        return None


def is_script(path: str) -> bool:
    """Whether the file can be read and names an interpreter."""
    return (beginning(path) or b"").startswith(b"#!")


def find_obstacle(path: str, search: Search = which) -> Obstacle | None:
    """Why the program at this absolute path does not run. None if no reason is known.

    `search` finds a program in PATH that the user of the script may run.
    """
    start = beginning(path) or b""
    if start.startswith(b"\x7fELF"):
        loader = re.search(_LOADER, start)
        if loader is not None and not os.path.exists(loader[0]):
            reason = f"its loader {os.fsdecode(loader[0])} is missing, so it was built for another distribution"
            return Obstacle(reason, "install the program for this distribution")
    line = start.partition(b"\n")[0]
    words = re.split(r"[ \t]+", os.fsdecode(line[2:]).strip(" \t"), maxsplit=1) if line.startswith(b"#!") else []
    if words and line.endswith(b"\r"):
        reason = "its first line ends with a carriage return (\\r), as in files from Windows"
        return Obstacle(reason, f"sed -i 's/\\r$//' {shlex.quote(path)}", starts=len(words) > 1)
    if forbids_programs(path):
        fix = "copy it to another disk"
        if words:
            fix += f", or run it with `{words[0]} {path}`"
        return Obstacle(f"the disk {_mount_point(path)} is mounted with noexec", fix)
    return _interpreter_problem(path, search, *words) if words else None


def _interpreter_problem(path: str, search: Search, interpreter: str, argument: str = "") -> Obstacle | None:
    fix = f"install it, or correct the first line of {path}"
    if not os.path.exists(interpreter):
        return Obstacle(f"there is no {interpreter}, which its first line names", fix)
    if not os.access(interpreter, os.X_OK) or os.path.isdir(interpreter):
        return Obstacle(f"{interpreter}, which its first line names, is not a program", fix)
    if os.path.basename(interpreter) == "env":
        if not argument:
            return Obstacle("its first line names env, but no interpreter", fix, starts=True)
        options = re.match(r"(?:-[uC]\s+\S+\s+|-\S+\s+|\w+=\S*\s+)*", argument)
        program = argument[options.end() if options else 0 :]
        program = program.split()[0] if argument.startswith("-") and program else program
        if program and search(program) is None:
            return Obstacle(f"there is no {program} in PATH, which its first line names", fix, starts=True)
    return None


def forbids_programs(path: str) -> bool:
    try:
        return bool(os.statvfs(path).f_flag & os.ST_NOEXEC)
    except OSError:
        return False


def _mount_point(path: str) -> str:
    while not os.path.ismount(path):
        path = os.path.dirname(path)
    return path
