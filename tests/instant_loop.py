"""An event loop whose clock skips each wait."""

from __future__ import annotations

import asyncio
import selectors
from typing import Any


class SkippingSelector(selectors.DefaultSelector):
    """It advances its own clock instead of waiting."""

    now = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None, "the test would wait for ever"
        self.now += timeout + 0.001
        return []


class InstantLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._clock = SkippingSelector()
        super().__init__(self._clock)

    def time(self) -> float:
        return self._clock.now
