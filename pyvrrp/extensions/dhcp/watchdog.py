"""Notices that nobody renews the address from the provider, because its process crashes, hangs or cannot start."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

_TIMEOUT_SECONDS: Final = 6
"""Seconds without a report of the process. The kernel removes the address after 9."""
_START_TIMEOUT_SECONDS: Final = 15
"""The same for its first report."""
_RECOVERY_SECONDS: Final = 30
"""Seconds for which it must work again until this director takes part in elections as usual."""


class Watchdog:
    """It counts its own ticks, so that a stall of the whole machine is no timeout."""

    def __init__(self, report: Callable[[bool], None]) -> None:
        """`report` gets True each second while another director should be MASTER, and then False once."""
        self._report = report
        self._time_left = _START_TIMEOUT_SECONDS
        self._recovery_left = 0
        self._timer = asyncio.get_running_loop().call_later(1, self._tick)

    @property
    def has_expired(self) -> bool:
        return self._time_left <= 0

    def reset(self) -> None:
        """The process works."""
        self._time_left = _TIMEOUT_SECONDS

    def close(self) -> None:
        self._timer.cancel()
        if self._recovery_left:
            self._report(False)

    def _tick(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(1, self._tick)
        self._time_left -= 1
        if self.has_expired or self._recovery_left:
            self._recovery_left = _RECOVERY_SECONDS if self.has_expired else self._recovery_left - 1
            self._report(self._recovery_left > 0)
