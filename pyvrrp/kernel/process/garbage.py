"""Collects garbage with reference cycles in the supervisor, the workers and the helpers.

Python's automatic collection runs when many objects are created, such as during a takeover, so workers disable it. It
also rarely examines old objects, and never frozen ones. So a timer collects all generations if the process has grown.
"""

from __future__ import annotations

import gc
import sys
from typing import TYPE_CHECKING, Final

from pyvrrp.kernel.process.throttle import CpuTimer, Throttle

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

_THROTTLE: Final = Throttle(factor=2000, minimum=10.0, maximum=300.0)
_GROWTH: Final = 1.01
"""Growth since the last collection that causes the next one."""
_FROZEN_GROWTH: Final = 1.1
"""Growth after reloads that causes a collection of the frozen objects too, which takes much longer."""

_freezes = 0
is_collecting = False
"""Whether this module frees garbage now. An error that a finalizer then reports is old, and nothing waits for it."""


def _free_cycles() -> None:
    global is_collecting
    is_collecting = True
    try:
        gc.collect()
    finally:
        is_collecting = False


def freeze() -> None:
    """Exclude the present objects from the usual collections. Call it after loading a configuration."""
    global _freezes
    _freezes += 1
    gc.freeze()
    gc.collect()  # only frees what Python keeps of small objects, between which large areas are free


class Collector:
    """Freezes what the start has created, and then collects garbage for as long as the event loop runs."""

    def __init__(self, loop: AbstractEventLoop) -> None:
        freeze()
        self._loop, self._freezes = loop, _freezes
        self._blocks = self._blocks_before_reloads = sys.getallocatedblocks()
        loop.call_later(_THROTTLE.minimum, self._collect)

    def _collect(self) -> None:
        timer, blocks = CpuTimer(), sys.getallocatedblocks()  # 0 with PYTHONMALLOC=malloc: then it always collects
        if blocks >= self._blocks * _GROWTH:
            _free_cycles()
            self._blocks = blocks = sys.getallocatedblocks()
        if self._freezes != _freezes and blocks >= self._blocks_before_reloads * _FROZEN_GROWTH:
            gc.unfreeze()  # reloads may have frozen garbage
            _free_cycles()
            gc.freeze()
            self._freezes, blocks = _freezes, sys.getallocatedblocks()
        if self._freezes == _freezes:
            self._blocks_before_reloads = blocks
        self._blocks = min(self._blocks, blocks)
        self._loop.call_later(_THROTTLE.pause(timer.seconds()), self._collect)
