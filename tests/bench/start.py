"""Duration and CPU time of a start, CPU time of `pyvrrp show`, and memory of a daemon at rest.

    sudo .venv/bin/python -m tests.bench.start [--runs N] [NAME...]

Not a test: no result makes it fail. The CPU time of a start is that of all processes of the daemon until a second
after the log says that the instance is BACKUP. So work that the daemon puts off counts too.
"""

from __future__ import annotations

import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Collection
from contextlib import closing
from pathlib import Path

from tests.bench.results import Row, main
from tests.bench.usage import resident, running
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import Host, inside

ROWS = (
    Row(name="start", what="one instance: start until the VRRP socket is open", unit="ms", ratio=4),
    Row(name="start-cpu", what="one instance: CPU time of the start", unit="ms", ratio=8),
    Row(name="memory", what="one instance: memory", unit="MiB", limit=20),
    Row(name="show-cpu", what="`pyvrrp show`: CPU time, empty Python program = 1", unit="×", limit=20),
)
AFTER = 1.0
"""Seconds until the CPU time is read."""
REST = 5.0
"""Seconds until the memory is read: parts of the daemon are loaded after the start."""


def spent(*argv: str) -> float:
    """CPU time of a command, in seconds."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(argv, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def until_listening(host: Host) -> float:
    """Wait for a raw socket of the VRRP protocol (112). Returns the time."""
    with inside(host.namespace):
        sockets = Path("/proc/thread-self/net/raw")
        while ":0070 " not in sockets.read_text(encoding="ascii"):
            time.sleep(0.0005)
        return time.time()


def measure(program: str, names: Collection[str]) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as directory, closing(Lab(Path(directory), directors=1)) as lab:
        began = lab.start("d1", program, instance(interval=1), wait=False)
        found = {"start": 1000 * (until_listening(lab.hosts["d1"]) - began)}
        lab.until_backup("d1")
        time.sleep(AFTER)
        found["start-cpu"] = 1000 * running(lab.hosts["d1"])
        if "memory" in names:
            time.sleep(REST)
            found["memory"] = resident(lab.hosts["d1"])
        if "show-cpu" in names and program == OURS:
            socket = lab.daemons["d1"].socket
            shown = min(spent(str(BIN / "pyvrrp"), "show", "--socket", socket) for _ in range(5))
            found["show-cpu"] = shown / min(spent(sys.executable, "-c", "pass") for _ in range(5))
    return found


if __name__ == "__main__":
    main(__doc__, ROWS, measure)
