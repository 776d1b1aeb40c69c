"""What `pyvrrp.notify.fifo_files` had in version 0.13.0."""

from __future__ import annotations

import fcntl
import sys
import termios


def unread_bytes(descriptor: int) -> int:
    return int.from_bytes(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)), sys.byteorder)
