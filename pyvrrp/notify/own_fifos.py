"""Records which FIFOs the daemon has created, for the other worker and for later ones. Only these may be replaced.

The functions use a disk, so a child process calls them. Without a record, a FIFO counts as that of the operator.
The record is also removed if a script may have left its reader in the background.
"""

from __future__ import annotations

import os
from binascii import crc32
from contextlib import suppress

from pyvrrp.kernel.saved_settings import DIRECTORY


def remember(path: str, descriptor: int) -> None:
    with suppress(OSError):  # at the first start, a worker can be faster than the supervisor
        os.mkdir(DIRECTORY)
        os.chmod(DIRECTORY, 0o755)
    with suppress(OSError), open(_record_path(path), "wb") as record:
        record.write(_identity(descriptor))


def forget(path: str) -> None:
    with suppress(OSError):
        os.unlink(_record_path(path))


def is_own(path: str, descriptor: int) -> bool:
    with suppress(OSError), open(_record_path(path), "rb") as record:
        return record.read() == _identity(descriptor)
    return False


def _record_path(path: str) -> str:
    return f"{DIRECTORY}/{crc32(os.fsencode(path)):08x}.fifo"


def _identity(descriptor: int) -> bytes:
    status = os.fstat(descriptor)
    return f"{status.st_dev} {status.st_ino} {status.st_mode}".encode()
