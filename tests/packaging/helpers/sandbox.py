"""Runs a command under the restrictions of a systemd unit, where systemd is not process 1.

    python -m tests.packaging.helpers.sandbox UNIT DROP-IN... -- COMMAND...

It applies the settings that can stop the daemon from working: capabilities, system calls, address families, executable
memory, and read-only directories. /tmp stays as it is, because the tests keep their files there.
"""

from __future__ import annotations

import ctypes
import errno
import os
import subprocess
import sys
from collections.abc import Iterable
from functools import cache
from pathlib import Path

from pyvrrp.kernel.process.rights import forbid_new_privileges

_ALLOW, _ERRNO = 0x7FFF0000, 0x00050000
_EQUAL, _MASKED_EQUAL = 4, 7
_CLONE_NEWNS = 0x00020000
_MS_RDONLY, _MS_REMOUNT, _MS_BIND, _MS_REC, _MS_PRIVATE = 1, 32, 4096, 16384, 1 << 18
_WRITE, _EXECUTE = 2, 4
_PR_CAPBSET_DROP = 24
_LAST_CAPABILITY = int(Path("/proc/sys/kernel/cap_last_cap").read_text())


class Argument(ctypes.Structure):
    """struct scmp_arg_cmp."""

    _fields_ = (("arg", ctypes.c_uint), ("op", ctypes.c_int), ("a", ctypes.c_uint64), ("b", ctypes.c_uint64))


def settings(paths: Iterable[str]) -> dict[str, list[str]]:
    """The values of each setting. As in systemd, an empty one removes those before it."""
    found: dict[str, list[str]] = {}
    for line in (line for path in paths for line in Path(path).read_text().splitlines()):
        name, equals, value = line.partition("=")
        if equals and not line.startswith(("#", ";")):
            found[name] = [*found.get(name, []), value] if value else []
    return found


@cache
def members(group: str) -> frozenset[str]:
    """The system calls in a group such as @system-service."""
    text = subprocess.run(["systemd-analyze", "syscall-filter", group], capture_output=True, text=True, check=True)
    names = [line.strip() for line in text.stdout.splitlines()[1:] if line.strip() and "#" not in line]
    return expand(names)


def expand(names: Iterable[str]) -> frozenset[str]:
    return frozenset().union(*(members(name) if name.startswith("@") else {name} for name in names))


def system_calls(values: Iterable[str]) -> frozenset[str]:
    """The system calls that SystemCallFilter= allows. Its first value must be a list of allowed ones."""
    allowed: frozenset[str] = members("@default")
    for value in values:
        named = expand(value.removeprefix("~").split())
        allowed = allowed - named if value.startswith("~") else allowed | named
    return allowed


def check(result: int, what: str) -> None:
    if result < 0:
        raise OSError(ctypes.get_errno() or -result, what)


def restrict_calls(allowed: Iterable[str], families: Iterable[str], *, executable_memory: bool) -> None:
    """Load the filters for system calls."""
    seccomp = ctypes.CDLL("libseccomp.so.2", use_errno=True)
    seccomp.seccomp_init.restype = ctypes.c_void_p

    def rule(filter_: ctypes.c_void_p, action: int, name: str, *arguments: Argument) -> None:
        number = seccomp.seccomp_syscall_resolve_name(name.encode())
        if number >= 0:  # this architecture has it
            array = (Argument * len(arguments))(*arguments)
            check(seccomp.seccomp_rule_add_array(filter_, action, number, len(arguments), array), name)

    calls = ctypes.c_void_p(seccomp.seccomp_init(_ERRNO | errno.EPERM))
    for name in set(allowed) - {"socket", "unshare", "setns"}:  # RestrictNamespaces=yes
        rule(calls, _ALLOW, name)
    import socket

    for family in families:
        rule(calls, _ALLOW, "socket", Argument(0, _EQUAL, getattr(socket, family)))
    memory = ctypes.c_void_p(seccomp.seccomp_init(_ALLOW))
    if not executable_memory:
        both = _WRITE | _EXECUTE
        rule(memory, _ERRNO | errno.EPERM, "mmap", Argument(2, _MASKED_EQUAL, both, both))
        rule(memory, _ERRNO | errno.EPERM, "mprotect", Argument(2, _MASKED_EQUAL, _EXECUTE, _EXECUTE))
    for filter_ in (memory, calls):
        check(seccomp.seccomp_load(filter_), "seccomp_load")


def protect_directories(writable: Iterable[str]) -> None:
    """Make all directories read-only except these, in a mount namespace of this process."""
    libc = ctypes.CDLL(None, use_errno=True)

    def mount(source: str | None, target: str, flags: int) -> None:
        where = None if source is None else source.encode()
        check(libc.mount(where, target.encode(), None, flags, None), f"mount {target}")

    check(libc.unshare(_CLONE_NEWNS), "unshare")
    mount(None, "/", _MS_REC | _MS_PRIVATE)
    for path in writable:
        mount(path, path, _MS_BIND | _MS_REC)
    mounts = [line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    if "/proc/sys" not in mounts:
        mount("/proc/sys", "/proc/sys", _MS_BIND)
        mount("/proc/sys/net", "/proc/sys/net", _MS_BIND)
        mounts.append("/proc/sys")
    for point in dict.fromkeys(mounts):
        if not any(f"{point}/".startswith(f"{path}/") for path in (*writable, "/proc/sys/net", "/dev")) and (
            point != "/proc"  # only /proc/sys is read-only
        ):
            flags = _MS_REMOUNT | _MS_BIND | _MS_RDONLY
            libc.mount(None, point.encode(), None, flags, None)  # some cannot be changed, such as hidden ones


def main() -> None:
    separator = sys.argv.index("--")
    found, command = settings(sys.argv[1:separator]), sys.argv[separator + 1 :]
    assert found["ProtectSystem"] == ["strict"]
    paths = " ".join(found["ReadWritePaths"]).split()
    protect_directories([*(path for path in paths if not path.startswith("/proc")), "/tmp"])
    kept = set(" ".join(found["CapabilityBoundingSet"]).split())
    libc = ctypes.CDLL(None, use_errno=True)
    for number in range(_LAST_CAPABILITY + 1):
        if capability(number) not in kept:
            check(libc.prctl(_PR_CAPBSET_DROP, number, 0, 0, 0), "prctl")
    forbid_new_privileges()
    restrict_calls(
        system_calls(found["SystemCallFilter"]),
        " ".join(found["RestrictAddressFamilies"]).split(),
        executable_memory=found.get("MemoryDenyWriteExecute") != ["yes"],
    )
    os.execvp(command[0], command)


def capability(number: int) -> str:
    """The name of a capability."""
    libcap = ctypes.CDLL("libcap.so.2")
    libcap.cap_to_name.restype = ctypes.c_char_p
    name: bytes = libcap.cap_to_name(number)
    return name.decode().upper()


if __name__ == "__main__":
    main()
