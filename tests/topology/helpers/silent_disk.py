"""Makes files behave like those on a disk that does not answer: who opens or executes them waits."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

EXECUTION, OPENING = "40000", "8010000"
"""What waits: the execution of a file (FAN_OPEN_EXEC_PERM), or each open(2) in a directory (FAN_OPEN_PERM)."""
_HOLD = """
import ctypes, sys, time
libc = ctypes.CDLL(None, use_errno=True)
queue = libc.fanotify_init(4, 0)  # FAN_CLASS_CONTENT: the kernel asks this process, which never answers
if libc.fanotify_mark(queue, 1, ctypes.c_uint64(int(sys.argv[2], 16)), -100, sys.argv[1].encode()):
    sys.exit(f"fanotify_mark: {ctypes.get_errno()}")
print("ready", flush=True)
time.sleep(1000)
"""


@contextmanager
def silent(path: Path, what: str) -> Iterator[None]:
    with subprocess.Popen([sys.executable, "-c", _HOLD, str(path), what], stdout=subprocess.PIPE, text=True) as holder:
        try:
            assert holder.stdout is not None
            assert holder.stdout.readline() == "ready\n"
            yield
        finally:
            holder.kill()
