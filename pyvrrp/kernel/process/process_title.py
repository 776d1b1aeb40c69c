"""Changes the name and the command line that ps, pidof, pgrep and killall show for this process."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

MAX_NAME_BYTES: Final = 15
"""Maximum length in bytes. The kernel shortens longer names."""
_ARG_START: Final = 48
"""The field of /proc/self/stat with the start address of the command line. The next field has its end (proc(5))."""


def set_name(name: str) -> None:
    """Change the name. Raises OSError if this is refused."""
    Path("/proc/self/comm").write_bytes(os.fsencode(name)[:MAX_NAME_BYTES])


def set_command_line(words: Sequence[str]) -> None:
    """Show these words as the command line, and the program as the name.

    They replace the real ones in the memory of this process, so they are cut to the same length. If the path of the
    program is too long, its directory is left out.
    """
    with suppress(OSError):
        set_name(os.path.basename(words[0]))
    # The second field is the name in parentheses. It may contain spaces.
    fields = Path("/proc/self/stat").read_bytes().rpartition(b") ")[2].split()
    start, end = (int(field) for field in fields[_ARG_START - 3 : _ARG_START - 1])
    if end - start < 2:  # not reported by the kernel
        return
    program = words[0] if len(os.fsencode(words[0])) < end - start else os.path.basename(words[0])
    text = b"".join(os.fsencode(word) + b"\0" for word in (program, *words[1:]))[: end - start - 1]
    ctypes.memset(start, 0, end - start)
    ctypes.memmove(start, text, len(text))
