"""Limits the share of a CPU that repeated work uses.

The pause after the work is a multiple of its CPU time. The elapsed time would include stalls: after a stall of some
seconds, the results would be out of date for minutes.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

_CPUCLOCK_SCHED: Final = 2


class Throttle:
    """Calculates the pause: `factor` times the CPU time, but between `minimum` and `maximum` seconds."""

    def __init__(self, *, factor: float, minimum: float = 0.0, maximum: float) -> None:
        self.factor = factor
        self.minimum = minimum
        self.maximum = maximum

    def pause(self, cpu_seconds: float) -> float:
        return min(max(self.minimum, self.factor * cpu_seconds), self.maximum)


class CpuTimer:
    """Measures the CPU time of this process from now on, and that of the processes `pids`, which do a part of the work.

    A process that has ended does not count.
    """

    def __init__(self, pids: Iterable[int] = ()) -> None:
        self._own = time.process_time()
        self._others = _cpu_times(pids)

    def seconds(self) -> float:
        used = (max(0.0, now - self._others[pid]) for pid, now in _cpu_times(self._others).items())
        return time.process_time() - self._own + sum(used)


def _cpu_times(pids: Iterable[int]) -> dict[int, float]:
    times = {}
    for pid in pids:
        with suppress(OSError):
            # This is the clock of clock_getcpuclockid(3), which Python lacks. Reading it needs no privileges.
            times[pid] = time.clock_gettime(~pid << 3 | _CPUCLOCK_SCHED)
    return times
