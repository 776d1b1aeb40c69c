"""Waits with a timeout that asyncio does not offer."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeVar

_T = TypeVar("_T")

_STEP_SECONDS: Final = 0.25
"""A stall of the daemon uses up no more than this of a client's timeout."""


async def wait_until(condition: Callable[[], bool], changed: asyncio.Event, seconds: float) -> None:
    """Test the condition whenever `changed` is set. Return when it is true, or after `seconds`.

    This is for a condition that callbacks change. They cannot take the lock of an `asyncio.Condition`.
    """
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while not condition():
                changed.clear()
                await changed.wait()


async def wait_for_client(transfer: Awaitable[_T], seconds: float) -> _T:
    """Like `asyncio.wait_for`, but the time in which the daemon itself stalls does not count. Raises TimeoutError."""
    task = asyncio.ensure_future(transfer)
    try:
        while seconds > 0:
            await asyncio.wait([task], timeout=min(seconds, _STEP_SECONDS))
            if task.done():
                return task.result()
            seconds -= _STEP_SECONDS
        raise TimeoutError
    finally:
        task.cancel()
