"""Runs commands that may include ufw, without changing the files of this machine."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.topology.helpers.net import Host


def run(host: Host, directory: Path, commands: str) -> None:
    """Run them with a copy of the files of ufw."""
    own = directory / "etc"
    if not own.exists():
        shutil.copytree("/etc/default", own / "default")
        shutil.copytree("/usr/share/ufw/iptables", own / "ufw")
        (own / "ufw/applications.d").mkdir()
        (own / "ufw/ufw.conf").write_text("ENABLED=no\nLOGLEVEL=off\n")
    mounts = f"mount --bind {own}/ufw /etc/ufw; mount --bind {own}/default /etc/default; mount -t tmpfs tmpfs /run"
    host.run("sh", "-ec", f"{mounts}; mkdir /run/lock; {commands}")
