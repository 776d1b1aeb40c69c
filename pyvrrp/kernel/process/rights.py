"""Drops the privileges of this process: capabilities(7), new privileges for programs that it starts, core dumps."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Collection
from typing import Final

from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.process.system import NOBODY

NUMBERS: Final = {
    "CAP_CHOWN": 0,
    "CAP_DAC_OVERRIDE": 1,
    "CAP_KILL": 5,
    "CAP_SETGID": 6,
    "CAP_SETUID": 7,
    "CAP_NET_BIND_SERVICE": 10,
    "CAP_NET_ADMIN": 12,
    "CAP_NET_RAW": 13,
    "CAP_IPC_LOCK": 14,
    "CAP_SYS_PTRACE": 19,
    "CAP_SYS_ADMIN": 21,
    "CAP_SYS_NICE": 23,
    "CAP_SYS_RESOURCE": 24,
}
"""The capabilities that a process of the daemon may need, with their numbers in the kernel."""
_VERSION_3: Final = 0x20080522
_WORDS: Final = 6
"""Effective, permitted and inheritable capabilities: each in the lower and in the upper half of the mask."""
_PR_SET_DUMPABLE: Final = 4
_PR_SET_KEEPCAPS: Final = 8
_PR_SET_NO_NEW_PRIVS: Final = 38


def keep_capabilities(names: Collection[str], *, for_programs: bool = False) -> None:
    """Drop all capabilities of this thread and its later threads except these. Raises KernelError.

    A program that this process starts as root has all capabilities again, unless `forbid_new_privileges` was called.
    for_programs: drop only the effective capabilities, so that programs get the permitted ones also in a service or
    container that forbids new privileges.
    """
    header = (ctypes.c_uint32 * 2)(_VERSION_3, 0)
    words = (ctypes.c_uint32 * _WORDS)()
    _call("capget", header, words)
    wanted = sum(1 << NUMBERS[name] for name in names)
    half = _WORDS // 2
    changed = (0, half) if for_programs else range(_WORDS)
    for index in changed:
        words[index] &= wanted >> (32 if index >= half else 0) & 0xFFFFFFFF
    _call("capset", header, words)


def use_permitted_capabilities() -> None:
    """Make all permitted capabilities effective again, as execve(2) does for root. Raises KernelError."""
    header = (ctypes.c_uint32 * 2)(_VERSION_3, 0)
    words = (ctypes.c_uint32 * _WORDS)()
    _call("capget", header, words)
    for index in (0, _WORDS // 2):
        words[index] = words[index + 1]
    _call("capset", header, words)


def forbid_new_privileges() -> None:
    """Programs that this process starts never get more privileges than it has. Raises KernelError."""
    _call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)


def forbid_core_files() -> None:
    """Forbid core files of this process, and let only root read its memory. Raises KernelError."""
    _call("prctl", _PR_SET_DUMPABLE, 0, 0, 0, 0)


def keep_for_other_user() -> None:
    """Let this process keep its permitted capabilities when it changes from root to another user.

    Raises KernelError.
    """
    _call("prctl", _PR_SET_KEEPCAPS, 1, 0, 0, 0)


def change_to_nobody() -> None:
    """Change from root to the user nobody. Raises OSError if the service or the container does not allow it."""
    if os.geteuid() == 0:
        os.setgroups([])
        os.setresgid(NOBODY, NOBODY, NOBODY)
        os.setresuid(NOBODY, NOBODY, NOBODY)


def use_only(names: Collection[str]) -> None:
    """Use those of these capabilities that are permitted, and drop all other privileges. Raises KernelError."""
    header = (ctypes.c_uint32 * 2)(_VERSION_3, 0)
    words = (ctypes.c_uint32 * _WORDS)()
    _call("capget", header, words)
    _, lower_permitted, _, _, upper_permitted, _ = words
    wanted = sum(1 << NUMBERS[name] for name in names)
    lower = wanted & lower_permitted
    upper = (wanted >> 32) & upper_permitted
    _call("capset", header, (ctypes.c_uint32 * _WORDS)(lower, lower, 0, upper, upper, 0))
    _seal()


def give_up_all() -> None:
    """Drop all privileges of a process that only uses the network. Raises KernelError."""
    keep_capabilities(())
    _seal()


def _seal() -> None:
    """Also needed after a change of the user, which can allow core files, and allows setuid programs such as su."""
    forbid_new_privileges()
    forbid_core_files()


def _call(name: str, *arguments: object) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    if getattr(libc, name)(*arguments) < 0:
        raise kernel_error(ctypes.get_errno(), name)
