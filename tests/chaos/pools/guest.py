"""Starts and prepares a guest that has both IPVS and a firewall.

No user-mode kernel of Debian has nftables for IP, and that of Debian testing has no iptables either. So this is always
the installed kernel, with iptables-legacy.
"""

from __future__ import annotations

import ctypes
import os
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
_CLONE_NEWNS = 0x20000
_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def is_inside() -> bool:
    return "UML_LOAD" in os.environ


def python_command(arguments: Iterable[str], *, timeout: float, writable: Iterable[Path] = ()) -> list[str]:
    """Return the command that runs Python in a new guest."""
    runner = [sys.executable, str(ROOT / "tests/uml/runner.py"), f"--timeout={timeout}"]
    runner += (f"--rw={directory}" for directory in (ROOT, sys.prefix, *writable))
    return ["env", "-u", "PYVRRP_UNPACKED", f"PATH={_PATH}", *runner, "--", sys.executable, *arguments]


def prepare() -> None:
    """Select iptables-legacy, and load the tunnels, so that no setup depends on what an earlier one has loaded."""
    assert is_inside(), "this changes the machine"
    for program in ("iptables", "ip6tables"):
        subprocess.run(["update-alternatives", "--quiet", "--set", program, f"/usr/sbin/{program}-legacy"], check=True)
    subprocess.run(["modprobe", "-a", "ip_tables", "ip6_tables", "ipip", "ip6_tunnel"], check=True)


def hide_other_daemons() -> None:
    """Give this process its own directory of control sockets, because doctor asks every daemon that it finds."""
    assert ctypes.CDLL(None).unshare(_CLONE_NEWNS) == 0
    subprocess.run(["mount", "--mkdir", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run/pyvrrp"], check=True)
