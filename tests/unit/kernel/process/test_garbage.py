"""Each case runs in a child process, because it changes the garbage collector."""

from __future__ import annotations

import gc
import sys
import weakref
from collections.abc import Callable
from types import SimpleNamespace

import pytest

from pyvrrp.config.gc_pause import pause_gc
from pyvrrp.kernel.process import garbage
from pyvrrp.kernel.process.child import wait_for


class Cycle:
    def __init__(self, blocks: float) -> None:
        self.itself, self.ballast = self, [object() for _ in range(int(blocks))]


def start() -> Callable[[], None]:
    """Start a collector as a worker does. Returns the function that lets its timer expire."""
    gc.disable()
    timers = []
    garbage.Collector(SimpleNamespace(call_later=lambda _, function: timers.append(function)))
    return lambda: timers.pop()()


def test_garbage_that_has_survived_a_collection_is_freed() -> None:
    def is_freed() -> bool:
        expire, size = start(), sys.getallocatedblocks()
        cycle = Cycle(size * 0.02)
        old = weakref.ref(cycle)
        expire()
        cycle = Cycle(size * 0.02)
        expire()
        return old() is None

    assert wait_for(is_freed, 60)


@pytest.mark.slow
def test_reloads_do_not_pile_up_frozen_garbage() -> None:
    def growth() -> float:
        expire, size = start(), sys.getallocatedblocks()
        for _ in range(6):
            Cycle(size * 0.04)
            garbage.freeze()
            expire()
        return sys.getallocatedblocks() / size

    assert wait_for(growth, 60) < 1.1


def test_a_process_that_does_not_grow_is_not_paused() -> None:
    def collections() -> list[str]:
        expire, phases = start(), []
        garbage.freeze()
        gc.callbacks.append(lambda phase, _: phases.append(phase))
        expire()
        return phases

    assert wait_for(collections, 60) == []


def test_the_child_of_a_worker_collects_its_garbage() -> None:
    with pause_gc():
        assert wait_for(gc.isenabled, 60)
