"""Prevents a daemon from starting processes, with the kernel's limit for a user."""

from __future__ import annotations

import random
import subprocess
from pathlib import Path

USER = 61_000 + random.randrange(4000)
"""A user without an account and without other processes, also of other test runs. For root, the kernel has no limit."""
PROCESSES = 12
"""Number of processes that the user may have."""
CAPABILITIES = "+net_admin,+net_raw,+dac_override,+dac_read_search"
WRAPPER = f"""#!/bin/sh
exec prlimit --nproc={PROCESSES} setpriv --reuid {USER} --clear-groups --inh-caps={CAPABILITIES} \\
    --ambient-caps={CAPABILITIES} {{}} "$@"
"""


class ProcessLimit:
    def __init__(self) -> None:
        self._others: list[subprocess.Popen[bytes]] = []

    def wrap(self, program: str, directory: Path) -> str:
        """Write a program that runs this one as the limited user."""
        wrapper = directory / "limited"
        wrapper.write_text(WRAPPER.format(program))
        wrapper.chmod(0o755)
        return str(wrapper)

    def forbid(self) -> None:
        """From now on, the daemon cannot start another process."""
        self._others = [subprocess.Popen(["sleep", "300"], user=USER) for _ in range(PROCESSES)]

    def allow(self) -> None:
        others, self._others = self._others, []
        for process in others:
            process.kill()
            process.wait()
