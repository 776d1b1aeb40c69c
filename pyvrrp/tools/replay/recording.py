"""Reads recordings. `replay` handles their events again."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import IO, Any, Final

from pyvrrp.data_classes import frozen
from pyvrrp.observe.codec import parse_json
from pyvrrp.record import bfd, checkers, vrrp
from pyvrrp.record.object_json import JSON, GraphError, from_graph
from pyvrrp.record.recorder import FORMAT, Machine
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.tools.replay.format_1 import read_machine

LONGEST: Final = 256 << 20
"""Size limit of a line, in bytes. The first line holds the whole configuration."""
_TIME_MAX: Final[Micros] = 253_402_300_800 * SECOND
"""The year 10000, which `datetime` cannot represent."""


class RecordingError(ValueError):
    """The file is not a recording, or this release cannot read it. The message is for the user."""


@frozen
class Entry:
    number: int
    """From 1."""
    event: Any
    actions: list[JSON] | None
    """The recorded actions. None if the worker failed at this event."""


@frozen(kw_only=True)
class Header:
    release: str
    """Version of pyvrrp that made the recording."""
    role: str
    began: Micros
    """CLOCK_MONOTONIC."""
    began_epoch: Micros
    machine: Machine
    """The state machine at the start of the recording."""


def read_lines(file: IO[bytes]) -> Iterator[bytes]:
    """Yield the lines of a file. Raises RecordingError if one is longer than LONGEST."""
    while line := file.readline(LONGEST + 1):
        if len(line) > LONGEST:
            raise RecordingError(f"a line is longer than {LONGEST >> 20} MiB: this is not a recording of pyvrrp")
        yield line


class Recording:
    """A recording, read line by line."""

    def __init__(self, lines: Iterable[str | bytes]) -> None:
        """Read the beginning of a recording. Raises RecordingError if it is damaged or has an unknown format."""
        self._lines = iter(lines)
        first = _parsed(next(self._lines, ""), 1)
        if "pyvrrp_recording" not in first:
            raise RecordingError("this is not a recording of pyvrrp")
        if (found := first["pyvrrp_recording"]) not in (1, FORMAT):
            raise RecordingError(f"the recording has format {found}; this release reads 1 and {FORMAT}")
        release = str(first.get("pyvrrp"))
        try:
            self.header = Header(
                release=release,
                role=first["role"],
                began=_time(first["began"]),
                began_epoch=_time(first["began_epoch"]),
                machine=_machine(first, release),
            )
        except Exception as error:  # damaged values can make any operation on them fail
            raise RecordingError(
                f"this release cannot read a recording of pyvrrp {release}: {_reason(error)}"
            ) from error
        self.end: str | None = None
        """The reason why the recording ended. It is known when all entries have been read. None: the file is
        incomplete."""

    def entries(self) -> Iterator[Entry]:
        """Yield the events with their recorded actions. Raises RecordingError."""
        for number, line in enumerate(self._lines, 1):
            entry = _parsed(line, number + 1)
            if "end" in entry:
                self.end = str(entry["end"])
                return
            try:
                event = from_graph(entry["event"])
            except Exception as error:
                raise RecordingError(f"line {number + 1}: {_reason(error)}") from error
            actions = entry.get("actions")
            if not isinstance(actions, list | None):
                raise RecordingError(f"line {number + 1}: the actions are not a list")
            yield Entry(number, event, actions)


def _time(value: Any) -> Micros:
    """A time in the first line. Raises ValueError if it is out of range."""
    if not isinstance(value, int) or not 0 <= value < _TIME_MAX:
        raise ValueError(f"{value!r} is not a time in microseconds")
    return value


def _reason(error: Exception) -> str:
    return str(error) if isinstance(error, GraphError | ValueError) else repr(error)


def _machine(first: dict[str, Any], release: str) -> Machine:
    """The state machine at the start of the recording."""
    if first["pyvrrp_recording"] == 1:
        return read_machine(first)
    readers: dict[str, Callable[[Any, Any], Machine]] = {
        "vrrp": partial(vrrp.read, release=release),
        "checkers": checkers.read,
        "bfd": bfd.read,
    }
    return readers[first["role"]](from_graph(first["configuration"]), first["snapshot"])


def _parsed(line: str | bytes, number: int) -> dict[str, Any]:
    try:
        found = parse_json(line)
    except ValueError as error:
        # The worker was killed while it wrote the last line.
        raise RecordingError(f"line {number} is incomplete, or this is not a recording of pyvrrp") from error
    if not isinstance(found, dict):
        raise RecordingError("this is not a recording of pyvrrp")
    return found
