import os
from typing import Final

from pyvrrp.kernel.libc import _call

_PIDFD_OPEN: Final = 434


def pidfd_open(pid: int) -> int:
    """Return a descriptor that becomes readable when the process has ended. OSError."""
    return os.pidfd_open(pid) if hasattr(os, "pidfd_open") else _call("syscall", _PIDFD_OPEN, pid, 0)
