"""Keeps the bytecode that our programs write readable for all users.

The daemon has a strict umask, but other users and its own helpers must read ``__pycache__``. A program imports the
package before any of its code can run, so this module recognizes ours by their names.
"""

from __future__ import annotations

import os
import sys
from importlib.machinery import SourceFileLoader

_COMMANDS = ("pyvrrp", "pyvrrpd", "keepalived", "genhash")


def _is_own_program() -> bool:
    program = sys.argv[0].rpartition("/")[2] if sys.argv else ""
    if program == "-m":
        program = sys.orig_argv[-len(sys.argv)]
    return program in _COMMANDS or program.startswith("pyvrrp.")


def keep_readable() -> None:
    """Let Python ignore the umask for bytecode. Other programs that import the package stay as they are."""
    if not _is_own_program():
        return
    write = SourceFileLoader.set_data

    def set_data(*arguments: object, **options: object) -> None:
        before = os.umask(0o022)
        try:
            write(*arguments, **options)  # type: ignore[arg-type]
        finally:
            os.umask(before)

    SourceFileLoader.set_data = set_data  # type: ignore[method-assign]
