"""Check a file with `keepalived -t`."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.topology.helpers.daemons import KEEPALIVED, PROGRAMS
from tests.topology.helpers.net import Host


def theirs(host: Host, file: Path) -> tuple[int, str]:
    """Exit status and output of keepalived."""
    command = ["unshare", "--pid", "--fork", PROGRAMS[KEEPALIVED], "-t", "-l", "-n", "-f", str(file)]
    done = subprocess.run(host.command(*command), capture_output=True, cwd=file.parent, check=False, timeout=60)
    return done.returncode, (done.stdout + done.stderr).decode(errors="replace")
