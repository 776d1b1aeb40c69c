"""A process with a name that the test chooses."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def named_process(name: bytes) -> Iterator[int]:
    """Yield the id of a process that has this name already. It exits at the end of the context."""
    command = [b"sh", b"-ec", b'printf %s "$0" > /proc/$$/comm; echo; read line', name]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline(), "the process could not change its name"
        yield process.pid
