"""Reads and writes kernel settings below /proc/sys, for the present network namespace."""

from __future__ import annotations

import errno
import os
import re
import socket
from pathlib import Path
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import translated

_ROOT: Final = Path("/proc/sys")
_CONNTRACK: Final = "/proc/sys/net/netfilter/nf_conntrack"
_READ_ONLY: Final = "/proc/sys is read-only, as in a container without --privileged: set it with sysctl on the host"


class LinuxSysctls:
    """Kernel settings by their path below /proc/sys."""

    def read(self, path: str) -> str | None:
        """Read a setting; None if it does not exist or cannot be read, as a security policy may decide."""
        try:
            return (_ROOT / path).read_text().strip()
        except OSError:
            return None

    def write(self, path: str, value: str) -> None:
        """Change a setting. If /proc/sys is read-only, try netlink. Raises KernelError."""
        operation = f"set {path} to {value}"
        try:
            with translated(operation):
                (_ROOT / path).write_text(value)
        except KernelError as error:
            if error.errno != errno.EROFS:
                raise
            from pyvrrp.kernel.devices import device_sysctls

            if not device_sysctls.can_set(path):
                raise KernelError(error.errno, operation, error.fault, _READ_ONLY) from None
            device_sysctls.set_by_netlink(path, int(value))

    def is_read_only(self) -> bool:
        """Return whether the network settings are mounted read-only, as in most containers."""
        try:
            return has_read_only_sysctls(Path("/proc/self/mounts").read_text(errors="replace"))
        except OSError:
            return False

    def devices(self) -> list[str]:
        """Devices with their own IPv4 settings, including ``default``."""
        try:
            return sorted(name for name in os.listdir(_ROOT / "net/ipv4/conf") if name != "all")
        except OSError:  # a security policy can hide the folder
            names = [name for _, name in socket.if_nameindex()]
            return sorted(["default", *names])


def has_read_only_sysctls(mounts: str) -> bool:
    """Return whether /proc/sys/net is read-only. `mounts` is the text of /proc/PID/mounts.

    A new /proc hides all earlier mounts in it. Of the others, the innermost one counts.
    """
    modes: dict[str, str] = {}
    for point, mode in re.findall(r"(?m)^\S+ (/proc|/proc/sys|/proc/sys/net) \S+ (r[ow])", mounts):
        if point == "/proc":
            modes.clear()
        modes[point] = mode
    return bool(modes) and modes[max(modes, key=len)] == "ro"


def conntrack_size() -> tuple[int, int]:
    """Return the number of entries in the conntrack table, and their limit. Both are 0 if there is no such table."""
    try:
        return _read_number(f"{_CONNTRACK}_count"), _read_number(f"{_CONNTRACK}_max")
    except OSError:
        return 0, 0


def _read_number(path: str) -> int:
    """The VRRP worker calls this regularly, and a file object would cost several times as much."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return int(os.read(descriptor, 32))
    finally:
        os.close(descriptor)
