"""Reloads the configuration at the time that is written in a file: reload_time_file, reload_repeat."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.kernel.process.child import in_child
from pyvrrp.model.globals import Places
from pyvrrp.runtime.log import Log
from pyvrrp.supervision.reload.files import FILES_TIMEOUT_SECONDS

_POLL_SECONDS: Final = 1.0
"""Seconds between checks of the file with the time of the next reload."""
_TIME: Final = re.compile(
    r"(?:(?P<year>\d\d|\d{4})-(?P<month>\d\d?)-(?P<day>\d\d?) )?(?P<clock>\d\d?:\d\d:\d\d)(?P<utc>Z?)"
)


def reload_time(text: str, now: datetime) -> datetime | None:
    """Read a time: `HH:MM:SS` or `YYYY-MM-DD HH:MM:SS`, with `Z` at the end for UTC. None if it is invalid or past.

    `now` must have a time zone. A time without a date is today, or tomorrow if it is past.
    """
    first = text.strip().partition("\n")[0].strip()
    found = _TIME.fullmatch(first)
    if found is None:
        return None
    zone = UTC if found["utc"] else None  # None: local time, which may be another one in summer
    hour, minute, second = map(int, found["clock"].split(":"))
    try:
        if found["year"] is None:
            today = now.astimezone(zone)
            days = [today, today + timedelta(days=1)]
        else:
            year = int(found["year"]) + (2000 if len(found["year"]) == 2 else 0)
            days = [datetime(year, int(found["month"]), int(found["day"]))]
        times = [day.replace(hour=hour, minute=minute, second=second, microsecond=0, tzinfo=zone) for day in days]
    except ValueError:
        return None
    return next((due for due in map(datetime.astimezone, times) if due > now), None)


class ReloadTimer:
    """Reloads the configuration at the time that is written in a file. The file can change or disappear at any time."""

    def __init__(self, loop: asyncio.AbstractEventLoop, log: Log, reload: Callable[[], None]) -> None:
        self._loop = loop
        self._log = log
        self._reload = reload
        self._places = Places()
        self._last_read: tuple[int, int] | None = None
        """Inode and modification time of the file when it was last read."""
        self._due: datetime | None = None
        self._next_check: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None

    def use(self, places: Places) -> None:
        if places.reload_time_file != self._places.reload_time_file:
            self._last_read = self._due = None
        self.stop()
        self._places = places
        if places.reload_time_file is not None:
            self._check()

    def stop(self) -> None:
        if self._next_check is not None:
            self._next_check.cancel()
            self._next_check = None

    def _check(self) -> None:
        self._next_check = self._loop.call_later(_POLL_SECONDS, self._check)
        if self._task is None or self._task.done():
            self._task = self._loop.create_task(self._poll(self._places.reload_time_file or ""))

    async def _poll(self, path: str) -> None:
        """Read the file in a child process, because its disk may hang."""
        try:
            version, text = await in_child(partial(_time_file, path), FILES_TIMEOUT_SECONDS)
            if path != self._places.reload_time_file:
                return
            if version != self._last_read:
                self._last_read = version
                self._schedule(text)
        except TimeoutError:
            return
        except OSError:
            if self._due is not None:
                self._log(Level.INFO, f"{path} was removed: the scheduled reload is cancelled")
            self._last_read = self._due = None
        if self._due is not None and datetime.now(UTC) >= self._due:
            await self._fire(path)

    def _schedule(self, text: str) -> None:
        path = self._places.reload_time_file
        self._due = reload_time(text, datetime.now().astimezone())
        if self._due is None:
            self._log(
                Level.WARNING, f"{path}: {text.strip()[:40]!r} is not a time in the future; no reload is scheduled"
            )
        else:
            self._log(Level.INFO, f"{path}: the next reload is at {self._due:%Y-%m-%d %H:%M:%S %Z}")

    async def _fire(self, path: str) -> None:
        self._due = None
        with suppress(OSError):
            _, text = await in_child(partial(_time_file, path), FILES_TIMEOUT_SECONDS)
            if self._places.reload_repeat and "-" not in text:
                self._schedule(text)
            else:
                await in_child(partial(os.unlink, path), FILES_TIMEOUT_SECONDS)
                self._last_read = None
        self._reload()


def _time_file(path: str) -> tuple[tuple[int, int], str]:
    """The version of the file (inode and time of modification), and its beginning."""
    found = os.stat(path)
    with open(path, encoding="utf-8", errors="replace") as file:
        return (found.st_ino, found.st_mtime_ns), file.read(100)
