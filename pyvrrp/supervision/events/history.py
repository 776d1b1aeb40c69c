"""Collects the events of the supervisor and its workers, and writes them to disk for `pyvrrp events`.

Workers send their notes late and together, so that no packet waits for them. Child processes write them, because the
disk may hang.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp import __version__
from pyvrrp.core.notes import Kind, Level, Note, has_priority_risen
from pyvrrp.errors import reason_of
from pyvrrp.kernel.process.child import CHILD_TIMEOUT_SECONDS, Call
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State
from pyvrrp.observe.control import ControlError
from pyvrrp.observe.daemon_snapshot import DaemonSnapshot, FailoverTestSnapshot
from pyvrrp.observe.events import (
    Event,
    chain_of_causes,
    is_public,
    is_start,
    last_lines,
    read_event,
)
from pyvrrp.runtime.log import ErrorLog, Log
from pyvrrp.supervision.events.files import KEPT, EventFiles
from pyvrrp.supervision.events.limit import EventLimit
from pyvrrp.time_units import MINUTE, Micros

if TYPE_CHECKING:
    import asyncio

_DEBOUNCE_SECONDS: Final = 0.2
"""Seconds in which further notes may come before events are written."""
_RETRY_SECONDS: Final = 60.0
"""Seconds between checks for merged events, and for space on the disk."""
_WRITE_TIMEOUT_SECONDS: Final = 60.0
"""Timeout for the child process that writes."""
_MAX_CAUSE_AGE: Final[Micros] = MINUTE
"""Maximum age of an event that can be the cause of another one."""
_ADDRESSES: Final = 4
"""Maximum number of VIPs that the events of an instance name."""
_INSTANCES: Final = 8
"""Maximum number of instances that the events of a pool name."""
_FORMER: Final = 500
"""Number of earlier events that count toward the rate limit: the daemon itself may restart repeatedly."""


class History:
    """The events of the daemon. Until `begin`, it only collects notes."""

    def __init__(
        self, directory: str, log: Log, config: Callable[[], Config], describe: Callable[[], DaemonSnapshot]
    ) -> None:
        """`config` returns the running configuration, and `describe` what `pyvrrp show` says about the daemon."""
        self.directory = directory
        self.changed: Callable[[], None] = lambda: None
        """Called after changes of state were written."""
        self.closed: Callable[[], None] = lambda: None
        """Called at a stop or restart, after the last events were written."""
        self.listeners: list[Callable[[Note], None]] = []
        """Called for each note, before it is written."""
        self._log = log
        self._config = config
        self._describe = describe
        self._notes: list[tuple[Micros, Note]] = []
        self._loop: asyncio.AbstractEventLoop | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._errors = ErrorLog(log)
        self._writer = EventWriter(directory)
        self._call: Call[EventWriter] | None = None
        """A child process that writes."""
        self._given: list[tuple[Micros, Note]] = []
        """The notes that it has."""
        self._until = 0.0
        """Its deadline."""
        self._tests: dict[str, FailoverTestSnapshot] = {}
        """The last failover tests since the start, by name."""

    @property
    def failover_tests(self) -> tuple[FailoverTestSnapshot, ...]:
        """The last failover test of each instance or sync group of the configuration."""
        tests = {**self._writer.former_tests, **self._tests}
        config = self._config() if tests else Config()
        names = {block.name for block in config.blocks}
        return tuple(test for name, test in tests.items() if name in names)

    def add(self, notes: Iterable[Note]) -> None:
        notes, now = tuple(notes), monotonic()
        self._notes += [(now if note.at is None else note.at, note) for note in notes]
        self._write_in(_DEBOUNCE_SECONDS)
        for note in notes:
            if note.kind is Kind.TEST:
                self._tests[note.subject] = FailoverTestSnapshot(
                    name=note.subject, at=now, result=str(note.state), reason=note.why
                )
            for listener in self.listeners:
                listener(note)

    def note(
        self, kind: Kind, subject: str, text: str, why: str = "", *, state: str | None = None, at: Micros | None = None
    ) -> None:
        self.add([Note(kind=kind, subject=subject, text=text, why=why, state=state, at=at)])

    def begin(self, loop: asyncio.AbstractEventLoop) -> None:
        """Write events from now on. At the start, the machine has more urgent work."""
        self._loop = loop
        self._write_in(_DEBOUNCE_SECONDS)

    def close(self) -> None:
        """Write all that is left, unless the disk hangs. Further notes are possible."""
        if self._call is not None:
            self._finish(self._call, CHILD_TIMEOUT_SECONDS)
        self._start(ending=True)
        if self._call is not None:
            self._finish(self._call, CHILD_TIMEOUT_SECONDS)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self.closed()

    def _write_in(self, delay: float) -> None:
        if self._loop is None:
            return
        if self._timer is not None:
            if delay == _RETRY_SECONDS or self._timer.when() <= self._loop.time() + delay:
                return
            self._timer.cancel()
        self._timer = self._loop.call_later(delay, self._write)

    def _write(self) -> None:
        self._timer = None
        if self._call is not None:
            if time.monotonic() < self._until:
                self._write_in(_DEBOUNCE_SECONDS)
                return
            self._finish(self._call, 0)
        self._start()
        self._write_in(_RETRY_SECONDS)

    def _start(self, *, ending: bool = False) -> None:
        """Let a child process write the notes. If it cannot be started, they stay queued."""
        self._until = time.monotonic() + _WRITE_TIMEOUT_SECONDS
        try:
            self._call = Call(partial(self._save, ending=ending))
        except (OSError, MemoryError) as error:
            self._errors.report(f"events wait in memory: {reason_of(error)}")
            return
        self._given, self._notes = self._notes, []
        if self._loop is not None:
            self._loop.add_reader(self._call, self._finish, self._call, 0)

    def _finish(self, call: Call[EventWriter], timeout: float) -> None:
        """Continue with the state of the child process, or with the notes that it could not write."""
        if self._loop is not None:
            self._loop.remove_reader(call)
        try:
            self._writer = call.wait(timeout)
        except Exception as error:
            self._notes = [*self._given, *self._notes][-KEPT:]
            self._errors.report(f"events wait in memory: {reason_of(error)}")
        for level, text in self._writer.lines:
            self._log(level, text)
        if any(note.kind in (Kind.STATE, Kind.DAEMON, Kind.POOL) for _, note in self._given):
            self.changed()
        self._call, self._given = None, []
        call.close()

    def _save(self, *, ending: bool) -> EventWriter:
        config = self._config()
        groups = {name: (group.name,) for group in config.vrrp_sync_groups for name in group.members}
        names = groups | {
            instance.name: (
                *groups.get(instance.name, ()),
                *(str(address.address) for address in instance.addresses[:_ADDRESSES]),
            )
            for instance in config.vrrp_instances
        }
        self._writer.save(_with_instances(self._notes, config), names, self._describe, ending=ending)
        return self._writer


def _with_instances(notes: list[tuple[Micros, Note]], config: Config) -> list[tuple[Micros, Note]]:
    """Add to each note about a pool the instances that have its addresses. Its outage counts while one is MASTER.

    If no instance has them, as with a firewall mark, each one can bring clients.
    """
    pools = {note.names[0] for _, note in notes if note.kind is Kind.POOL}
    if not pools:
        return notes
    from pyvrrp.config.tracked_pools import addresses_of

    owners = {vip.address: instance.name for instance in config.vrrp_instances for vip in instance.addresses}
    every = [group.members[0].name for group in config.failover_groups]
    instances = {
        name: tuple(dict.fromkeys(owners[vip] for vip in addresses_of(virtual) if vip in owners) or every)[:_INSTANCES]
        for virtual in config.virtual_servers
        if (name := str(virtual.key)) in pools
    }
    return [
        (
            at,
            replace(note, names=(*note.names, *instances.get(note.names[0], every[:_INSTANCES])))
            if note.kind is Kind.POOL
            else note,
        )
        for at, note in notes
    ]


class EventWriter:
    """Makes events of notes, and writes them. Each time a child process does this, and returns the object."""

    def __init__(self, directory: str) -> None:
        self.lines: list[tuple[Level, str]] = []
        """What the daemon has to log."""
        self.former_tests: dict[str, FailoverTestSnapshot] = {}
        """The last failover tests of earlier daemons, by name."""
        self._directory = directory
        self._latest: dict[tuple[str, str], tuple[Micros, Event]] = {}
        """The last event of each kind and subject, with its time (CLOCK_MONOTONIC)."""
        self._files: EventFiles | None = None
        self._limit = EventLimit()

    def save(
        self,
        notes: list[tuple[Micros, Note]],
        names: Mapping[str, tuple[str, ...]],
        describe: Callable[[], DaemonSnapshot],
        *,
        ending: bool,
    ) -> None:
        """Write the notes. `names`: the sync groups and the VIPs of each instance."""
        self.lines.clear()
        files = self._files or self._open(notes, describe())
        to_epoch = time.time_ns() // 1000 - monotonic()  # once, so that the order stays
        # An instance that follows another one at the same time comes after it.
        notes.sort(key=lambda entry: (entry[0], entry[1].kind in dict(entry[1].after)))
        events = ((self._event(note, at, to_epoch, names), at) for at, note in notes)
        written = [allowed for event, at in events if (allowed := self._limit.add(event, at)) is not None]
        files.write(sorted([*written, *self._limit.due(monotonic(), ending=ending)], key=lambda event: event.at))
        files.write_merged(self._limit.merged())
        files.close()
        oldest = monotonic() - _MAX_CAUSE_AGE
        self._latest = {key: found for key, found in self._latest.items() if found[0] >= oldest}

    def _open(self, notes: list[tuple[Micros, Note]], owner: DaemonSnapshot) -> EventFiles:
        """Open the files. If the last daemon was killed, its end is added to the notes."""
        files = self._files = EventFiles(self._directory, owner, partial(_add_line, self.lines))
        now, epoch = monotonic(), time.time_ns() // 1000
        former = files.former(_FORMER)
        with suppress(OSError, ControlError):
            self.former_tests = _read_tests(self._directory)
        if was_killed(former):
            at = min((at for at, _ in notes), default=now) - 1
            notes += ((at, note) for note in _end_of_killed(former))
        merged = files.merged()
        for event in merged:
            self._limit.keep(event)
        for event in former:
            if event not in merged:
                self._limit.count(event, now - max(0, epoch - event.at))
        return files

    def _event(self, note: Note, at: Micros, to_epoch: Micros, names: Mapping[str, tuple[str, ...]]) -> Event:
        """Make an event of a note, with the whole chain of causes."""
        cause = self._find_cause(note, at)
        event = Event(
            at=at + to_epoch,
            kind=note.kind.value,
            subject=note.subject,
            text=note.text,
            causes=chain_of_causes(note.why, cause),
            state=note.state,
            names=(*note.names, *names.get(note.subject, ())),
            is_public=is_public(note) and (cause is None or cause.is_public),
        )
        self._latest[event.kind, event.subject] = at, event
        return event

    def _find_cause(self, note: Note, at: Micros) -> Event | None:
        found = (self._latest.get((kind.value, subject)) for kind, subject in note.after)
        recent = [
            candidate
            for candidate in found
            if candidate is not None and at - candidate[0] < _MAX_CAUSE_AGE and self._fits(note, *candidate)
        ]
        return max(recent, key=lambda candidate: candidate[0])[1] if recent else None

    def _fits(self, note: Note, at: Micros, cause: Event) -> bool:
        """Whether this event can have caused the note. A new priority decides one election: a higher one wins it, and a
        lower one loses it."""
        if note.kind is not Kind.STATE or cause.kind != Kind.PRIORITY:
            return True
        last = self._latest.get((note.kind.value, note.subject))
        is_new = last is None or last[0] <= at
        return is_new and has_priority_risen(cause.text) is (note.state == State.MASTER.name)


def _add_line(lines: list[tuple[Level, str]], level: Level, text: str) -> None:
    """A method of `EventWriter` would form a reference cycle in each copy that a child process returns."""
    lines.append((level, text))


def _read_tests(directory: str) -> dict[str, FailoverTestSnapshot]:
    lines = last_lines(directory, _FORMER, lambda line: f'"{Kind.TEST}"'.encode() in line)
    to_epoch = time.time_ns() // 1000 - monotonic()
    return {
        event.subject: FailoverTestSnapshot(
            name=event.subject, at=event.at - to_epoch, result=str(event.state), reason="".join(event.causes[:1])
        )
        for event in map(read_event, lines)
        if event is not None and event.kind == Kind.TEST
    }


def describe_start(config_file: str) -> str:
    """Return the text of a daemon's first event. `is_start` recognizes it."""
    return f"pyvrrpd {__version__} started with {config_file}"


def was_killed(events: Sequence[Event]) -> bool:
    """Whether the daemon that wrote these events ended without a stop, and without a successor."""
    for event in reversed(events):
        if event.state == State.STOP.name or event.text == "pyvrrp restart":
            return False
        if event.kind == Kind.DAEMON:
            return is_start(event)
    return len(events) >= _FORMER  # a stop would be among the last ones


def _end_of_killed(events: Iterable[Event]) -> Iterator[Note]:
    """The notes that a killed daemon could not write. The time of its end is not known."""
    text = "pyvrrpd had ended without a stop: it was killed, or the machine went down"
    yield Note(kind=Kind.DAEMON, subject="", text=text)
    states = {event.subject: event.state for event in events if event.kind == Kind.STATE}
    for name, state in states.items():
        if state == State.MASTER.name:
            stop = State.STOP.name
            yield Note(kind=Kind.STATE, subject=name, text=f"{state} to {stop}", why="pyvrrpd was killed", state=stop)
