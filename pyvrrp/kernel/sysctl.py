"""Reads and writes kernel settings below /proc/sys, for the present network namespace."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from typing import Final

from pyvrrp.kernel.errors import translated

_ROOT: Final = Path("/proc/sys")


class LinuxSysctls:
    """Kernel settings by their path below /proc/sys."""

    def read(self, path: str) -> str | None:
        """Read a setting; None if it does not exist or cannot be read, as a security policy may decide."""
        try:
            return (_ROOT / path).read_text().strip()
        except OSError:
            return None

    def write(self, path: str, value: str) -> None:
        with translated(f"set {path} to {value}"):
            (_ROOT / path).write_text(value)

    def devices(self) -> list[str]:
        """Devices with their own IPv4 settings, including ``default``."""
        try:
            return sorted(name for name in os.listdir(_ROOT / "net/ipv4/conf") if name != "all")
        except OSError:  # a security policy can hide the folder
            names = [name for _, name in socket.if_nameindex()]
            return sorted(["default", *names])
