"""Functions of the kernel that some builds of Python lack, such as those of conda-forge: the C library has them."""

from __future__ import annotations

import os


def memfd_create(name: str, flags: int) -> int:
    """Create a file in memory. OSError."""
    return os.memfd_create(name, flags) if hasattr(os, "memfd_create") else _call("memfd_create", name.encode(), flags)


def _call(function: str, *arguments: bytes | int) -> int:
    import ctypes

    result: int = getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), function)
    return result
