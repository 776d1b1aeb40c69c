"""Saves the settings that operators make with commands. If the disk fails, it reports that, and tries again."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.reload.overrides_file import Overrides
    from pyvrrp.supervision.status import StatusReader

_RETRY_SECONDS: Final = 30.0
"""Seconds between attempts to write."""
_POLL_SECONDS: Final = 1.0
"""Seconds between polls of a write that takes long."""
_LAST_TIMEOUT_SECONDS: Final = 4.0
"""How long a stop or a restart waits for the disk."""


class Saver:
    def __init__(self, overrides: Overrides, log: Log, status: StatusReader) -> None:
        self._overrides = overrides
        self._log = log
        self._status = status
        self._timer: asyncio.TimerHandle | None = None
        self._loss: str | None = None
        """What the log has said last."""

    def save(self, command: str, value: JSON) -> None:
        """Save the value of a command. If the disk is full, it is in effect nevertheless, and is saved later."""
        self._overrides.save(command, value)
        self._written()

    def retry(self, timeout: float = 0.0) -> None:
        """Write what is not saved yet. `timeout`: how long to wait for a slow disk."""
        if self._overrides.is_writing:
            self._overrides.wait_for_write(timeout)
        elif self._overrides.unsaved is not None:
            self._overrides.write(timeout or _POLL_SECONDS)
        self._written()

    def try_last_time(self) -> None:
        """Write what is not saved yet, because this program is about to end."""
        self.retry(_LAST_TIMEOUT_SECONDS)

    def stop(self) -> None:
        """The daemon stops, and no other program takes the settings over."""
        self.try_last_time()
        self._overrides.end_writing()
        if self._overrides.unsaved is not None:
            self._log(Level.ERROR, f"{self._overrides.unsaved}; the last settings made with commands are lost")

    def _written(self) -> None:
        overrides = self._overrides
        if overrides.unsaved is not None and self._status.unsaved is None:
            self._log(Level.WARNING, f"{overrides.unsaved}; a stop forgets settings made with commands")
        elif overrides.unsaved is None and self._status.unsaved is not None:
            self._log(Level.INFO, f"{overrides.path} has been written: a stop keeps settings made with commands")
        self.report()
        if self._timer is not None:
            self._timer.cancel()
        if overrides.unsaved is not None:
            delay = _POLL_SECONDS if overrides.is_writing else _RETRY_SECONDS
            self._timer = asyncio.get_running_loop().call_later(delay, self.retry)

    def report(self) -> None:
        """Show the state of the file in the status, and log a loss."""
        loss = self._overrides.loss
        if loss is not None and loss != self._loss:
            self._log(Level.ERROR, loss)
        self._status.unsaved = self._overrides.unsaved
        self._status.lost_settings = self._loss = loss
