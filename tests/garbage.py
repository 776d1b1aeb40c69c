"""Find reference cycles."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager

from pyvrrp.config.gc_pause import pause_gc


@contextmanager
def leaves_no_garbage() -> Iterator[None]:
    """Fail if the block leaves objects that only the garbage collector can free."""
    while gc.collect():  # one collection can turn more objects of earlier tests into garbage
        pass
    with pause_gc():
        yield
        assert gc.collect() == 0
