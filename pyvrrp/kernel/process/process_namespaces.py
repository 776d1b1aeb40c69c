"""Finds out whether a process runs in a container. It needs no privileges, and asks no container engine."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from pyvrrp.kernel.process.processlist import process_command

_OWN_PROGRAMS: Final = frozenset({b"pyvrrp", b"pyvrrpd"})


def is_in_other_container(pid: int) -> bool:
    """Whether a process has another PID or network namespace than both this thread and process 1."""
    try:
        return _has_nested_pid(pid) or _network_of(pid) not in (_network_of("thread-self"), _network_of(1))
    except OSError:  # it has exited, or /proc hides the processes of other users
        return False


def sees_only_own_container() -> bool:
    """Whether pyvrrp has a container of its own, in which /proc lacks the processes of the host.

    Process 1 is then pyvrrp itself, or a small init that has pyvrrp as an argument, as with `docker run --init`.
    """
    words = (process_command(1) or b"").split(b"\0")
    return any(os.path.basename(word) in _OWN_PROGRAMS for word in words[:3])


def runs_in_image() -> bool:
    """Whether pyvrrp has a container of its own, also one with `--pid host`. Our Dockerfile sets the variable."""
    return "PYVRRP_IMAGE" in os.environ or sees_only_own_container()


def _has_nested_pid(pid: int) -> bool:
    """A process has one ID for each PID namespace, from the namespace of /proc down to its own."""
    for line in Path(f"/proc/{pid}/status").read_bytes().split(b"\n"):
        name, _, ids = line.partition(b":")
        if name == b"NSpid":
            return len(ids.split()) > 1
    return False


def _network_of(process: int | str) -> int:
    """A number that identifies the network namespace. Unlike ns/net, this file is visible to all users."""
    return os.stat(f"/proc/{process}/net/dev").st_ino
