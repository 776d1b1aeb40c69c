"""Finds tracebacks in the log of a daemon. The lab fails on them, and so does every test (tests/logs.py)."""

from __future__ import annotations

import re

_FIRST_LINE = re.compile(
    r"Traceback \(most recent call last\)|This is a bug in pyvrrp|Fatal Python error|Exception ignored|\wWarning: "
    r"|Exception in callback|never retrieved|Task was destroyed|socket\.send\(\) raised exception"  # from asyncio
)


def find_tracebacks(log: str) -> list[str]:
    """The tracebacks and the warnings of Python and asyncio, each with the lines up to the next one."""
    found: list[list[str]] = []
    for line in log.splitlines():
        if _FIRST_LINE.search(line) and not (found and len(found[-1]) <= 2 and "Traceback" in line):  # after a heading
            found.append([])
        if found:
            found[-1].append(line)
    return ["\n".join(lines[:80]) for lines in found]
