"""Limits on the memory and the CPU time of a process under test."""

from __future__ import annotations

import subprocess
from typing import IO


def limited(
    *command: str, memory: int = 1024, stdin: IO[bytes] | None = None, text: str | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a command with at most `memory` MiB of address space and 20 s of CPU time.

    With `--pid PID` instead of a command, the limits are for a process that runs already.
    """
    limits = ("prlimit", f"--as={memory << 20}", "--cpu=20")
    return subprocess.run(
        [*limits, *command], stdin=stdin, input=text, capture_output=True, text=True, timeout=110, check=False
    )
