"""The example of docs/simulate.md: the real output for the files of `pyvrrp init`."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def pyvrrp(*arguments: str) -> str:
    """Run the program of this checkout, and return what it prints."""
    environment = os.environ | {"COLUMNS": "100", "TERM": "dumb"}
    command = [sys.executable, "-m", "pyvrrp", *arguments]
    return subprocess.check_output(command, cwd=ROOT, env=environment, text=True)


def example() -> str:
    with tempfile.TemporaryDirectory() as directory:
        files = f"{directory}/a.conf", f"{directory}/b.conf"
        pyvrrp("init", *files, "--interface", "eth0", "--vip", "192.0.2.10/24")
        output = pyvrrp("simulate", *files, "--at", "10s crash a", "--at", "20s start a")
    return "\n".join(line.rstrip() for line in output.splitlines())
