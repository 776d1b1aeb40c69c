"""Stores the last state changes of other directors beside the events, so that they are known while those are down.

`extensions.keep_connections` writes the file ``other-directors.json``: the events as the other director has stored
them, each with the difference of the clocks when it arrived.
"""

from __future__ import annotations

import os
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Final, TypeVar

from pyvrrp.core.notes import Kind
from pyvrrp.data_classes import frozen
from pyvrrp.observe.codec import MismatchError, from_json, parse_json
from pyvrrp.observe.control import ControlError
from pyvrrp.observe.events import Event, last_lines, read_event
from pyvrrp.terminal import printable
from pyvrrp.time_units import Micros

T = TypeVar("T")

FILE: Final = "other-directors.json"
FORMAT: Final = 1
MOST_EVENTS: Final = 1600
"""Number of events that a director sends to the others. These keep as many about pools, and as many others."""
_MAX_LINE_LENGTH: Final = 4000
"""Maximum length of their lines."""
_POOL: Final = f'"kind":"{Kind.POOL}"'
_SHARED: Final = re.compile(f'"kind":"(?:{Kind.STATE}|{Kind.DAEMON}|{Kind.POOL})"'.encode())
"""In the lines of the events that say who had which address, and which pools had an outage."""
_OWN: Final = re.compile(_SHARED.pattern + f'|"kind":"{Kind.WORKER}","subject":"checkers"'.encode())
"""A crash stays on this machine, because its cause can quote anything."""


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
        return replace(self, events=_last_of_each(merge_events(self.events, new), attrgetter("line")))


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
    """The last changes of this director for the others, as they are stored. Raises ControlError."""
    lines = last_lines(directory, MOST_EVENTS, lambda line: _SHARED.search(line) is not None)
    return [line.decode(errors="replace") for line in lines]


def own_history(directory: str) -> list[Event]:
    """The events of this director for its timeline. Raises ControlError."""
    lines = last_lines(directory, sys.maxsize, lambda line: _OWN.search(line) is not None)
    return list(filter(None, map(read_event, _last_of_each([line.decode(errors="replace") for line in lines], str))))


def _last_of_each(events: Sequence[T], line_of: Callable[[T], str]) -> tuple[T, ...]:
    """The last events about pools, and the last others. So flapping pools displace no change of state."""
    counts: Counter[bool] = Counter()
    kept = []
    for event in reversed(events):
        is_about_pool = _POOL in line_of(event)
        counts[is_about_pool] += 1
        if counts[is_about_pool] <= MOST_EVENTS:
            kept.append(event)
    return tuple(reversed(kept))
