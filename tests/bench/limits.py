"""Limits a director to 256 MiB and to a part of one core. This needs the cgroup controllers cpu and memory."""

from __future__ import annotations

import os
import re
from contextlib import ExitStack
from pathlib import Path

from tests.waiting import until

CGROUPS = Path("/sys/fs/cgroup")
IS_VERSION_2 = (CGROUPS / "cgroup.controllers").exists()
MEMORY = 256 << 20
QUOTA = 1000
"""Microseconds in each period: the least that the kernel accepts."""


def remove_group(group: Path) -> None:
    """Killed processes need CPU time to end, and the quota delays that."""
    until(lambda: not (group / "cgroup.procs").read_text())
    group.rmdir()


class Limits:
    """The control groups of one director."""

    def __init__(self, name: str, stack: ExitStack) -> None:
        self._cpu, self._memory = (self._parent(kind) / f"pyvrrp-{os.getpid()}-{name}" for kind in ("cpu", "memory"))
        joins = ""
        for group in dict.fromkeys((self._cpu, self._memory)):
            group.mkdir()
            stack.callback(remove_group, group)
            joins += f"echo 0 >'{group}/cgroup.procs'; "
        self.wrapper = ["sh", "-ec", f'{joins}exec "$@"', "sh"]
        (self._memory / ("memory.max" if IS_VERSION_2 else "memory.limit_in_bytes")).write_text(str(MEMORY))

    @staticmethod
    def _parent(controller: str) -> Path:
        if IS_VERSION_2:  # only the root can have both processes and limited children
            (CGROUPS / "cgroup.subtree_control").write_text(f"+{controller}")
            return CGROUPS
        (own,) = re.findall(rf"[:,]{controller}\b.*?:/(.*)", Path("/proc/self/cgroup").read_text())
        return CGROUPS / controller / own

    def limit_cpu_of(self, pid: int) -> None:
        """Add a process that was started without `wrapper`. Its memory gets no limit."""
        (self._cpu / "cgroup.procs").write_text(str(pid))

    def set_cpu(self, percent: int | None) -> None:
        """A high weight gives the director its part also on a busy machine. None: no limit, and the normal weight."""
        period, weight = QUOTA * 100 // (percent or 100), 100 if percent else 1
        if IS_VERSION_2:
            values = {"max": f"{QUOTA if percent else 'max'} {period}", "weight": 100 * weight}
        else:
            values = {"cfs_period_us": period, "cfs_quota_us": QUOTA if percent else -1, "shares": 1024 * weight}
        for name, value in values.items():
            (self._cpu / f"cpu.{name}").write_text(str(value))

    def peak_mib(self) -> int:
        return int((self._memory / ("memory.peak" if IS_VERSION_2 else "memory.max_usage_in_bytes")).read_text()) >> 20
