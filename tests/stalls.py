"""Lets the event loops of pyvrrp's programs wake up late at random, as on a machine that is very busy.

That shows a test which assumes that one process is faster than another. Busy CPUs alone rarely do, because the kernel
prefers a process that has just woken up.

    python -m tests.stalls    let this virtual environment obey PYVRRP_STALLS=1

tests/run does that if the variable is set.
"""

import os
import random
import selectors
import sys
import sysconfig
import time
from pathlib import Path

HOOK = """import os; os.environ.get("PYVRRP_STALLS") and __import__("importlib").import_module("tests.stalls").use()
"""
"""The line of a .pth file, which Python runs at each start."""
PROBABILITY = 0.3
LONGEST_SECONDS = 0.15
LONGEST_REAL_TIME_SECONDS = 0.008
"""For a worker with real-time priority, which waits only for others of its kind."""


class LateSelector(selectors.EpollSelector):
    def select(self, timeout=None):
        events = super().select(timeout)
        has_waited = timeout is None or timeout > 0
        if not has_waited or random.random() >= PROBABILITY:
            return events
        time.sleep(random.uniform(0, LONGEST_REAL_TIME_SECONDS if has_real_time_priority() else LONGEST_SECONDS))
        return super().select(0)  # with the events that have come meanwhile


def has_real_time_priority():
    policy = os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK
    return policy in (os.SCHED_RR, os.SCHED_FIFO)


def use():
    if any("pyvrrp" in Path(word).name for word in sys.orig_argv):
        selectors.DefaultSelector = LateSelector


if __name__ == "__main__":
    # Python reads these files in the order of their names, and pyvrrp.pth puts the checkout into its path.
    Path(sysconfig.get_path("purelib"), "pyvrrp_stalls.pth").write_text(HOOK)
