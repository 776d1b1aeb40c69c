"""Imports modules in a running worker without delaying its advertisements or health checks."""

from __future__ import annotations

from importlib import import_module
from typing import Final

from pyvrrp.kernel.process.child import in_child

DISK_TIMEOUT_SECONDS: Final = 5.0
"""How long a worker's child process may wait for a disk."""


async def import_in_steps(*modules: str) -> None:
    """Import modules of this package one by one. All at once would take longer than an advertisement interval.

    They need Python's own modules from the disk, so a child process tries the import first. Raises OSError if that
    disk does not answer.
    """
    import asyncio

    names = [f"pyvrrp.{module}" for module in modules]
    await in_child(lambda: all(map(import_module, names)), DISK_TIMEOUT_SECONDS)
    for name in names:
        import_module(name)
        await asyncio.sleep(0)
