"""Runs commands on the hosts of a lab that runs in a guest kernel.

Sockets and FIFOs do not work between two kernels, but files in a shared directory do. The host writes NUMBER.ask, and
the guest answers with NUMBER.answer. Each file is renamed when it is complete.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import time
from pathlib import Path

import topology

DIRECTORY = Path(sys.prefix, "lab")
"""This directory exists as long as a lab is kept in the guest. It is in the virtual environment, which all users of the
lab can write."""
TIMEOUT = 55.0
"""Seconds that a command may take on a machine that is not slow."""
LIMIT = "limit"
"""The file in which the guest writes how long a command may take on this machine."""
INTERVAL = 0.1


def command(host: str, argv: list[str]) -> list[str]:
    """The command line that runs `argv` on a host of the lab. The commands of this project are found by name."""
    own = Path(sys.executable).parent / argv[0]  # `argv[0]` itself if it is a path
    return topology.enter(host, [str(own) if own.exists() else argv[0], *argv[1:]])


def _put(path: Path, value: object) -> None:
    new = path.with_suffix(".new")
    new.write_text(json.dumps(value))
    new.rename(path)


def ask(host: str, argv: list[str]) -> int:
    """Run a command in the guest and print its output. Returns its exit status."""
    name = f"{os.getpid()}-{time.time_ns()}"
    answer = DIRECTORY / f"{name}.answer"
    _put(DIRECTORY / f"{name}.ask", {"host": host, "argv": argv})
    limit = json.loads((DIRECTORY / LIMIT).read_text()) if (DIRECTORY / LIMIT).exists() else TIMEOUT
    deadline = time.monotonic() + 1.1 * limit
    while not answer.exists():
        if time.monotonic() > deadline or not DIRECTORY.exists():
            print("The lab in the guest does not answer.", file=sys.stderr)
            return 1
        time.sleep(INTERVAL)
    said = json.loads(answer.read_text())
    answer.unlink()
    sys.stdout.write(said["stdout"])
    sys.stderr.write(said["stderr"])
    return int(said["status"])


async def serve(directory: Path, slowness: float) -> None:
    """Answer requests in the guest, until cancelled."""
    limit = TIMEOUT * min(slowness, 5)
    _put(directory / LIMIT, limit)
    while True:
        await asyncio.to_thread(_answer_all, directory, limit)
        await asyncio.sleep(INTERVAL)


def _answer_all(directory: Path, limit: float) -> None:
    for question in sorted(directory.glob("*.ask")):
        asked = json.loads(question.read_text())
        question.unlink()
        _put(question.with_suffix(".answer"), _run(command(asked["host"], asked["argv"]), limit))


def _run(argv: list[str], limit: float) -> dict[str, object]:
    try:
        done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit)
    except subprocess.TimeoutExpired as expired:
        late = expired.stdout or b""
        return {"status": 124, "stdout": late.decode(), "stderr": "The command was stopped after the time limit.\n"}
    return {"status": done.returncode, "stdout": done.stdout, "stderr": done.stderr}
