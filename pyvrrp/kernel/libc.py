"""Functions of the kernel that some builds of Python lack, such as those of conda-forge, or that musl refuses."""

from __future__ import annotations

import errno
import os


def memfd_create(name: str, flags: int) -> int:
    """Create a file in memory. Raises OSError."""
    return os.memfd_create(name, flags) if hasattr(os, "memfd_create") else _call("memfd_create", name.encode(), flags)


def real_time_priority() -> int:
    """Return the real-time priority of this thread; 0 with ordinary scheduling. Raises OSError."""
    try:
        return os.sched_getparam(0).sched_priority  # noqa: TID251
    except OSError as error:
        if error.errno != errno.ENOSYS:
            raise
    return _schedule_thread(None, 0)


def set_scheduler(policy: int, priority: int) -> None:
    """Set the scheduling policy and the real-time priority of this thread. Raises OSError."""
    try:
        os.sched_setscheduler(0, policy, os.sched_param(priority))  # noqa: TID251
    except OSError as error:
        if error.errno != errno.ENOSYS:
            raise
        _schedule_thread(policy, priority)


def _schedule_thread(policy: int | None, priority: int) -> int:
    """Set the scheduling, or read it if `policy` is None. Returns the priority. musl has this only for threads."""
    import ctypes
    from _thread import get_ident

    libc, thread = ctypes.CDLL(None), ctypes.c_ulong(get_ident())
    parameters = (ctypes.c_int * 16)(priority)  # struct sched_param, with reserved fields
    if policy is None:
        number = libc.pthread_getschedparam(thread, ctypes.byref(ctypes.c_int()), parameters)
    else:
        number = libc.pthread_setschedparam(thread, policy, parameters)
    if number:
        raise OSError(number, os.strerror(number))
    return int(parameters[0])


def _call(function: str, *arguments: bytes | int) -> int:
    import ctypes

    result: int = getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), function)
    return result
