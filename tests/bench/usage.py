"""CPU time and memory of all processes on a host."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from tests.topology.helpers.net import Host

TICKS = os.sysconf("SC_CLK_TCK")


def processor_time(host: Host, *, ended: bool = False) -> float:
    """Seconds, of all processes on the host. `ended`: also of the processes that they have started."""
    total = 0
    for pid in host.processes():
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
            total += sum(map(int, fields[11 : 15 if ended else 13]))
    return total / TICKS


def running(host: Host) -> float:
    """The same in nanosecond precision."""
    total = 0
    for pid in host.processes():
        with contextlib.suppress(OSError):
            total += int(Path(f"/proc/{pid}/schedstat").read_text(encoding="ascii").split()[0])
    return total / 1e9


def resident(host: Host) -> float:
    """MiB of all processes on the host: their PSS, and their files in memory, such as the copy of the program.

    No process maps those files, so PSS does not include them.
    """
    total, files = 0, {}
    for pid in host.processes():
        with contextlib.suppress(OSError):
            for line in Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="ascii").splitlines():
                if line.startswith("Pss:"):
                    total += int(line.split()[1])
            files |= memory_files(pid)
    return (total + sum(files.values())) / 1024


def memory_files(pid: int) -> dict[int, float]:
    """KiB by inode."""
    found = {}
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):  # it was closed
            if os.readlink(link).startswith("/memfd:"):
                status = link.stat()
                found[status.st_ino] = status.st_blocks / 2
    return found
