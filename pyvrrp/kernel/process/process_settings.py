"""Scheduling, memory locking and name of this process."""

from __future__ import annotations

import ctypes
import os
import resource
from contextlib import suppress
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import kernel_error, translated
from pyvrrp.kernel.libc import real_time_priority, set_scheduler
from pyvrrp.kernel.process.process_title import set_name

_NICE: Final = os.getpriority(os.PRIO_PROCESS, 0)
_CPUS: Final = frozenset(os.sched_getaffinity(0))
"""The values with which this process was started."""


@frozen(kw_only=True)
class ProcessSettings:
    """The settings of a process. The defaults leave everything as it was at its start."""

    nice: int = 0
    """0: the value at its start."""
    real_time: int = 0
    """Priority of SCHED_RR, 1..99; 0: ordinary scheduling."""
    highest_real_time: int = 0
    """The limit for `raise_priority`; 0: never real-time scheduling."""
    longest_run: int = 0
    """Microseconds that it may run with real-time priority without blocking. Then the kernel kills it."""
    processors: frozenset[int] = frozenset()
    """Empty: those at its start."""
    no_swap: bool = False
    name: str = ""
    """The name that ps and top show; empty: unchanged."""


def apply(wanted: ProcessSettings, before: ProcessSettings) -> list[KernelError]:
    """Change the settings that differ; returns what the kernel refused."""
    refused: list[KernelError] = []
    for change in (_schedule, _set_affinity, _lock_memory, _rename):
        try:
            change(wanted, before)
        except KernelError as error:
            refused.append(error.copy())
    return refused


def raise_priority(highest: int) -> int | None:
    """Raise the real-time priority by one. Returns the new one, or None if it is the highest already.

    Raises KernelError.
    """
    with translated("read the real-time priority"):
        present = real_time_priority()
    if present >= highest:
        return None
    _run_in_real_time(present + 1)
    return present + 1


def restore_nice() -> None:
    """Set the nice value that this process was started with, if that is allowed. Scripts do not inherit another one."""
    with suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, _NICE)


def _run_in_real_time(priority: int) -> None:
    with translated(f"run with real-time priority {priority}", needs=["CAP_SYS_NICE"]):
        # Scripts that this process starts get ordinary scheduling.
        set_scheduler(os.SCHED_RR | os.SCHED_RESET_ON_FORK, priority)


def _scheduling(settings: ProcessSettings) -> tuple[int, ...]:
    return settings.nice, settings.real_time, settings.highest_real_time, settings.longest_run


def _schedule(wanted: ProcessSettings, before: ProcessSettings) -> None:
    if _scheduling(wanted) == _scheduling(before):
        return
    if wanted.longest_run:
        with translated(f"limit real-time runs to {wanted.longest_run} us", needs=["CAP_SYS_RESOURCE"]):
            resource.setrlimit(resource.RLIMIT_RTTIME, (wanted.longest_run, wanted.longest_run))
    if wanted.real_time:
        _run_in_real_time(wanted.real_time)
    else:
        with translated("run with ordinary priority", needs=["CAP_SYS_NICE"]):
            set_scheduler(os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, 0)
    nice = wanted.nice or _NICE
    with translated(f"run with nice value {nice}", needs=["CAP_SYS_NICE"]):
        os.setpriority(os.PRIO_PROCESS, 0, nice)


def _set_affinity(wanted: ProcessSettings, before: ProcessSettings) -> None:
    if wanted.processors != before.processors:
        processors = wanted.processors or _CPUS
        with translated(f"run on CPUs {' '.join(map(str, sorted(processors)))}"):
            os.sched_setaffinity(0, processors)


def _lock_memory(wanted: ProcessSettings, before: ProcessSettings) -> None:
    if wanted.no_swap == before.no_swap:
        return
    libc = ctypes.CDLL(None, use_errno=True)
    current_and_future = 0x6000 if os.uname().machine.startswith(("ppc", "sparc", "alpha")) else 3  # MCL_*
    done = libc.mlockall(current_and_future) if wanted.no_swap else libc.munlockall()
    if done:
        raise kernel_error(ctypes.get_errno(), "lock the process in memory", needs=["CAP_IPC_LOCK"])


def _rename(wanted: ProcessSettings, before: ProcessSettings) -> None:
    if wanted.name != before.name and wanted.name:
        with translated(f"name the process {wanted.name}"):
            set_name(wanted.name)
