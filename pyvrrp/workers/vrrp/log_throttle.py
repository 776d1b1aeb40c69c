"""Rate limit for the log lines about received packets, which anyone can send."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from pyvrrp.core.notes import Level

MAX_LINES: Final = 9
"""Lines in a second. One more gives the number of omitted lines."""
_WINDOW_SECONDS: Final = 1.0


class LogThrottle:
    """Logs the first lines of each second, and then how many others there were."""

    def __init__(self, log: Callable[[Level, str], None]) -> None:
        self._log = log
        self._logged = 0
        self._omitted = 0

    def __call__(self, level: Level, text: str) -> None:
        if not self._logged:
            asyncio.get_running_loop().call_later(_WINDOW_SECONDS, self._end_window)
        if self._logged < MAX_LINES:
            self._logged += 1
            self._log(level, text)
        else:
            self._omitted += 1

    def _end_window(self) -> None:
        if self._omitted:
            self._log(Level.WARNING, f"{self._omitted} more lines about advertisements were left out in a second")
        self._logged = self._omitted = 0
