"""Waits for a condition that callbacks change. They cannot take the lock of an `asyncio.Condition`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress


async def wait_until(condition: Callable[[], bool], changed: asyncio.Event, seconds: float) -> None:
    """Test the condition whenever `changed` is set. Return when it is true, or after `seconds`."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while not condition():
                changed.clear()
                await changed.wait()
