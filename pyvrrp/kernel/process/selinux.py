"""Reads the mode of SELinux, and reads and sets the types of programs.

systemd starts a program of the type bin_t unconfined. With most other types, such as lib_t in /usr/lib, the process
stays in the domain of systemd, which may open neither raw sockets nor netlink sockets for IPVS and nftables.
"""

from __future__ import annotations

import os
from typing import Final

PROGRAM_TYPE: Final = "bin_t"
_MODE: Final = "/sys/fs/selinux/enforce"
_LABEL: Final = "security.selinux"
_TYPE: Final = 2
"""The position of the type in a label: user:role:type:level."""


def is_enabled() -> bool:
    """Return whether SELinux is enforcing or permissive."""
    return os.path.exists(_MODE)


def is_enforcing() -> bool:
    try:
        with open(_MODE, "rb") as file:
            return file.read(1) == b"1"
    except OSError:
        return False


def denial_hint() -> str:
    """Return what to append to the message about a refused system call; empty unless SELinux is enforcing."""
    return "; SELinux is enforcing, and this shows its denials: ausearch -m avc -ts recent" if is_enforcing() else ""


def confining_type(program: str) -> str | None:
    """Return the type of a program if systemd would start it confined; otherwise, or if it has no label, None.

    A type such as pyvrrp_exec_t belongs to a policy that the administrator has written for it.
    """
    try:
        found = _read_label(program)[_TYPE]
    except (OSError, IndexError):
        return None
    has_own_policy = found.endswith("_exec_t") and found != "keepalived_exec_t"
    return None if found == PROGRAM_TYPE or has_own_policy else found


def label_as_program(program: str) -> None:
    """Give a file with a label the type bin_t, as ``chcon -t bin_t`` does. Raises OSError."""
    label = _read_label(program)
    label[_TYPE] = PROGRAM_TYPE
    os.setxattr(program, _LABEL, os.fsencode(":".join(label)) + b"\0")


def _read_label(path: str) -> list[str]:
    return os.fsdecode(os.getxattr(path, _LABEL)).rstrip("\0").split(":")
