"""Signals to the daemon."""

from __future__ import annotations

import asyncio
import os
import signal

from pyvrrp.runtime.signals import handle_signal
from tests.waiting import eventually


async def test_sigterm_after_thousands_of_other_signals_is_not_lost() -> None:
    """They come while the event loop is busy, as during a long reload."""
    loop, seen = asyncio.get_running_loop(), list[str]()
    try:
        handle_signal(loop, signal.SIGHUP, seen.append, "SIGHUP")
        handle_signal(loop, signal.SIGTERM, seen.append, "SIGTERM")
        for _ in range(3000):
            os.kill(os.getpid(), signal.SIGHUP)
        os.kill(os.getpid(), signal.SIGTERM)
        assert not seen
        await eventually(lambda: "SIGTERM" in seen)
    finally:
        for number in (signal.SIGHUP, signal.SIGTERM):
            loop.remove_signal_handler(number)
