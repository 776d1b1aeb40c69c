"""Fails a test if one of its daemons has logged a traceback.

Code that starts a daemon calls `watch`, and tests/conftest.py checks the logs after each test. A test that provokes a
traceback has the marker `@pytest.mark.traceback("text in the traceback")`.
"""

from __future__ import annotations

import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from examples.lab.tracebacks import find_tracebacks


@dataclass
class _Log:
    process: subprocess.Popen[Any] | None
    checked: int = 0
    """Number of bytes."""


_watched: dict[Path, _Log] = {}


def watch(path: Path, process: subprocess.Popen[Any] | None = None) -> None:
    """Check this file after the test, and after later tests as long as `process` runs."""
    _watched.setdefault(path, _Log(process)).process = process


def log_file_option(path: Path) -> str:
    """The option for a daemon that runs in the background. The logs of all its processes are watched."""
    for process in ("", "_vrrp", "_healthcheckers", "_bfd"):
        watch(path.with_stem(path.stem + process))
    return f"--log-file={path}"


def watched_logs() -> list[Path]:
    """The log files of the running test's daemons."""
    return [path for path in _watched if path.is_file()]


def new_tracebacks() -> list[str]:
    """The tracebacks in the watched logs since the last call."""
    found = []
    for path, log in list(_watched.items()):
        if log.process is None or log.process.poll() is not None:
            del _watched[path]
        if path.exists():
            text = path.read_bytes()[log.checked :]
            log.checked += len(text)
            found += [f"{path}:\n{traceback}" for traceback in find_tracebacks(text.decode(errors="replace"))]
    return found
