"""Run `pyvrrp` in a process of its own, or in this one."""

from __future__ import annotations

import io
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from pyvrrp.cli.entry import main
from pyvrrp.cli.parser import app

PYVRRP = [sys.executable, "-c", "from pyvrrp.cli.entry import main; main()"]
VIP = ("--interface", "eth0", "--vip", "192.0.2.10/24")


def init(*arguments: object, answers: str = "") -> Any:
    return CliRunner().invoke(app, ["init", *map(str, arguments)], input=answers)


COMMAND = f"{' '.join(PYVRRP[:2])} '{PYVRRP[2]}'"


def in_namespace(script: str, directory: Path) -> subprocess.CompletedProcess[str]:
    """Run a shell script in a network namespace of its own, where no daemon can be found."""
    environment = os.environ | {"PYTHONPATH": os.getcwd(), "PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
    command = ["unshare", "-nm", "sh", "-c", f"mount -t tmpfs tmpfs /run; {script}"]
    return subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, timeout=300, check=False
    )


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `pyvrrp` in this process. A new one would need ten times as long, mostly to load its modules."""
    output, errors = (io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
    with pytest.MonkeyPatch.context() as patch:
        for name, value in {"argv": ["pyvrrp", *arguments], "stdout": output, "stderr": errors}.items():
            patch.setattr(sys, name, value)
        with pytest.raises(SystemExit) as ended:
            main()
    written = (stream.buffer.getvalue().decode() for stream in (output, errors))
    return subprocess.CompletedProcess(arguments, ended.value.code or 0, *written)
