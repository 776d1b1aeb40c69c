"""Stores the last state changes of other directors beside the events, so that they are known while those are down.

`extensions.keep_connections` writes the file ``other-directors.json``: the events as the other director has stored
them, each with the difference of the clocks when it arrived.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pyvrrp.core.notes import Kind
from pyvrrp.data_classes import frozen
from pyvrrp.observe.codec import MismatchError, from_json, parse_json
from pyvrrp.observe.control import ControlError
from pyvrrp.observe.events import Event, last_lines, read_event
from pyvrrp.terminal import printable
from pyvrrp.time_units import Micros

FILE: Final = "other-directors.json"
FORMAT: Final = 1
MOST_EVENTS: Final = 1600
"""Number of events that a director sends to the others, and that these keep."""
_MAX_LINE_LENGTH: Final = 4000
"""Maximum length of their lines."""
CHANGES: Final = tuple(b'"kind":"%s"' % kind.encode() for kind in (Kind.STATE, Kind.DAEMON))
"""In the lines of the events that say who had which address."""


@frozen(kw_only=True)
class HeardEvent:
    """An event of another director."""

    line: str
    """The line as that director stored it (`observe.events`)."""
    clock_ahead: Micros
    """How far its clock was ahead of ours."""

    def read(self) -> Event | None:
        """The event in the time of this machine. None: it cannot be read."""
        try:
            event = read_event(self.line.encode(errors="replace"))
        except ControlError:  # it says that it has another format
            event = None
        if event is None:
            return None
        return replace(
            event,
            at=event.at - self.clock_ahead,
            subject=printable(event.subject),  # a line break would add a line to the output
            text=printable(event.text),
            causes=tuple(map(printable, event.causes)),
        )


@frozen(kw_only=True)
class KnownDirector:
    """Another director."""

    address: str
    name: str
    is_there: bool
    """Whether it was connected when the file was written."""
    since: Micros
    """When it was connected, or when it disappeared, since 1970."""
    events: tuple[HeardEvent, ...] = ()
    """Its last changes of state, oldest first."""

    def with_events(self, lines: Iterable[str], clock_ahead: Micros) -> KnownDirector:
        """Return a copy with these events. Those that are known already have the time of their first arrival."""
        usable = [line for line in lines if len(line) <= _MAX_LINE_LENGTH]
        new = [HeardEvent(line=line, clock_ahead=clock_ahead) for line in usable]
        return replace(self, events=merge_events(self.events, new)[-MOST_EVENTS:])


def merge_events(known: Iterable[HeardEvent], new: Iterable[HeardEvent]) -> tuple[HeardEvent, ...]:
    """Append the events that are not known yet.

    A known event keeps its first clock offset, because a clock may have been set since then.
    """
    by_line = {event.line: event for event in known}
    for event in new:
        by_line.setdefault(event.line, event)
    return tuple(by_line.values())


@frozen(kw_only=True)
class KnownDirectors:
    """The content of the file."""

    format: int = FORMAT
    directors: tuple[KnownDirector, ...] = ()


def read_known_directors(directory: str) -> tuple[KnownDirector, ...]:
    """The other directors that the daemon with this directory has known. Empty without a file that can be read."""
    try:
        with open(os.path.join(directory, FILE), "rb") as file:
            found = from_json(KnownDirectors, parse_json(file.read()), lenient=True)
    except (OSError, ValueError, MismatchError):
        return ()
    return found.directors if found.format == FORMAT else ()


def saved_at(directory: str) -> Micros:
    """When the file was written; 0 without one."""
    try:
        return os.stat(os.path.join(directory, FILE)).st_mtime_ns // 1000
    except OSError:
        return 0


def own_changes(directory: str) -> list[str]:
    """The last changes of state of this director, as they are stored. Raises ControlError."""
    lines = last_lines(directory, MOST_EVENTS, lambda line: any(kind in line for kind in CHANGES))
    return [line.decode(errors="replace") for line in lines]
