"""Writes events to disk for `observe.events`, in segments. The oldest is removed, so that their size is bounded.

The daemon continues if the disk is full or read-only. The last events are then kept in memory and written later.
"""

from __future__ import annotations

import errno
import json
import os
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import MISSING, fields, replace
from itertools import islice
from typing import Final

from pyvrrp import __version__
from pyvrrp.core.notes import Level
from pyvrrp.errors import reason_of
from pyvrrp.observe.codec import to_json, to_json_text
from pyvrrp.observe.control import ControlError
from pyvrrp.observe.daemon_snapshot import DaemonSnapshot
from pyvrrp.observe.events import (
    FORMAT,
    MERGED,
    OWNER_FILE,
    Event,
    last_events,
    merged_events,
    segment_path,
    segments,
)
from pyvrrp.runtime.files import make_directories, write_file
from pyvrrp.url_passwords import hide_url_passwords

SEGMENT: Final = 5001
"""Lines in a segment: events, and one with the format."""
SEGMENTS: Final = 3
"""Number of segments. Only the newest one is incomplete, so between 10,000 and 15,000 events are kept."""
_MAX_TEXT_LENGTH: Final = 500
"""Maximum length of a text in characters. The output of a script can be longer."""
_MAX_CAUSES: Final = 8
KEPT: Final = 2000
"""Events that are kept in memory while they cannot be written."""
_LOG_INTERVAL_SECONDS: Final = 3600.0
"""Seconds after which a problem with the disk is logged again."""
_APPEND: Final = os.O_WRONLY | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW
_DEFAULTS: Final = {field.name: field.default for field in fields(Event) if field.default is not MISSING}
"""Members with these values are not written."""
_BEGINNING: Final = b'{"format":%d' % FORMAT


class EventFiles:
    def __init__(self, directory: str, owner: DaemonSnapshot, log: Callable[[Level, str], None]) -> None:
        self._directory = directory
        self._owner = owner
        self._log = log
        self._waiting: deque[bytes] = deque()
        """Lines that are not on disk yet."""
        self._file: int | None = None
        self._number = 0
        self._lines = 0
        """Lines in the open segment."""
        self._is_torn = False
        """Whether the last line in the segment is incomplete."""
        self._logged_at: float | None = None
        self._merged = b""
        """What the file with the merged events has."""

    def former(self, count: int) -> list[Event]:
        """Read the last events of earlier daemons. Empty if they cannot be read."""
        try:
            return last_events(self._directory, count)
        except (OSError, ControlError):
            return []

    def merged(self) -> list[Event]:
        """Read the merged events of an earlier daemon. Empty if they cannot be read."""
        try:
            return merged_events(self._directory)
        except (OSError, ControlError):
            return []

    def write_merged(self, events: Sequence[Event]) -> None:
        """Replace the file with the merged events. If the disk is full, the next call retries."""
        lines = b"".join(map(_line, events))
        if lines == self._merged:
            return
        path = os.path.join(self._directory, MERGED)
        with suppress(OSError):
            if lines:
                write_file(path, lines, group_reads=True, sync=False)
            else:
                os.unlink(path)
            self._merged = lines

    def write(self, events: Iterable[Event]) -> bool:
        """Write the events, after those that could not be written before. Returns False if they must wait."""
        self._waiting.extend(map(_line, events))
        try:
            while self._waiting:
                self._append(self._open_segment())
        except (OSError, ControlError) as error:
            self.close()
            self._lines = 0  # look into the file again
            while len(self._waiting) > KEPT:
                self._waiting.popleft()
            if self._logged_at is None or time.monotonic() - self._logged_at > _LOG_INTERVAL_SECONDS:
                self._logged_at = time.monotonic()
                problem = f"cannot write events to {self._directory}: {reason_of(error)}"
                self._log(Level.ERROR, f"{problem}. The last {KEPT} are kept in memory and written later")
            return False
        return True

    def close(self) -> None:
        if self._file is not None:
            os.close(self._file)
            self._file = None

    def _append(self, file: int) -> None:
        """Write lines until the segment is full. Raises OSError, for example if the disk is full."""
        start = b"\n" if self._is_torn else b""
        data = start + b"".join(islice(self._waiting, SEGMENT - self._lines))
        written = data[: os.write(file, data)]
        if written:
            self._is_torn = not written.endswith(b"\n")
        for _ in range(written.count(b"\n") - len(start)):
            self._waiting.popleft()
            self._lines += 1
        if len(written) < len(data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def _open_segment(self) -> int:
        """Open the newest segment, or create the next one if it is full or was removed. Raises OSError."""
        if self._file is None and self._lines:  # this daemon has written to it before
            with suppress(OSError):
                self._file = os.open(segment_path(self._directory, self._number), _APPEND)
        if self._file is None:
            self._open_newest()
        if self._file is None or self._lines >= SEGMENT or os.fstat(self._file).st_nlink == 0:
            self._begin_segment()
        assert self._file is not None
        return self._file

    def _open_newest(self) -> None:
        """Continue the segment of an earlier daemon, if there is one that this release can read."""
        self._claim_directory()
        if not (numbers := segments(self._directory)):
            return
        self._number = max(self._number, numbers[-1])
        path = segment_path(self._directory, numbers[-1])
        with open(path, "rb") as file:
            content = file.read()
        if content.startswith(_BEGINNING):
            self._lines, self._is_torn = content.count(b"\n"), not content.endswith(b"\n")
            self._file = os.open(path, _APPEND)

    def _claim_directory(self) -> None:
        """Write whose events are in the directory, which somebody may have removed. Raises OSError."""
        make_directories((os.path.dirname(self._directory), self._directory))
        owner = to_json_text(self._owner).encode()
        write_file(os.path.join(self._directory, OWNER_FILE), owner, group_reads=True, sync=False)

    def _begin_segment(self) -> None:
        """Create the next segment, and then remove the oldest. In this order, nothing is lost if the disk is full."""
        self.close()
        self._claim_directory()
        path = segment_path(self._directory, self._number + 1)
        write_file(path, _BEGINNING + b',"pyvrrp":"%s"}\n' % __version__.encode(), group_reads=True, sync=False)
        self._number += 1
        self._lines, self._is_torn = 1, False
        self._file = os.open(path, _APPEND)
        for number in segments(self._directory)[:-SEGMENTS]:
            with suppress(FileNotFoundError):
                os.unlink(segment_path(self._directory, number))


def _line(event: Event) -> bytes:
    """Write an event as a line, without members that have their default values."""
    short = replace(
        event,
        text=event.text[:_MAX_TEXT_LENGTH],
        causes=tuple(cause[:_MAX_TEXT_LENGTH] for cause in event.causes[:_MAX_CAUSES]),
    )
    members = to_json(short)
    assert isinstance(members, dict)
    for name, default in _DEFAULTS.items():
        if getattr(short, name) == default:
            del members[name]
    text = hide_url_passwords(json.dumps(members, separators=(",", ":"), ensure_ascii=False))
    return text.encode(errors="backslashreplace") + b"\n"
