"""The events that daemons keep on disk, and their reader, which needs no daemon.

`supervision.events` writes them: one JSON object a line, in segments ``events-N.jsonl`` with ascending numbers in the
daemon's state directory. The first line of a segment has the number of the format. That number goes up only with
changes that `Event` with defaults and ignored members does not cover.

Frequent similar events are rate-limited. The newest one stands for the suppressed ones, and is in
``events-merged.jsonl``, which is replaced at each change.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import replace
from io import BufferedReader
from itertools import islice
from typing import Any, Final

from pyvrrp.core.notes import Kind, Note
from pyvrrp.data_classes import frozen
from pyvrrp.observe.codec import MismatchError, from_json, parse_json
from pyvrrp.observe.control import SOCKET_DIRECTORY, NoDaemonError, NotAllowedError, VersionError, socket_path
from pyvrrp.observe.daemon_snapshot import DaemonSnapshot
from pyvrrp.observe.selection import NAMESPACES, AmbiguousError, describe_daemon, namespace_inode, own_namespace
from pyvrrp.time_units import SECOND, Micros

FORMAT: Final = 1
PREFIX: Final = "events-"
SUFFIX: Final = ".jsonl"
MERGED: Final = f"{PREFIX}merged{SUFFIX}"
"""File with the newest ones of frequent events, which are not in a segment yet."""
_POLL_SECONDS: Final = 0.3
_MAX_WRITE_DELAY: Final[Micros] = 10 * SECOND
"""An event that is older than its predecessor by more than this means that the clock was set back."""
_NEVER: Final[Micros] = 253_402_300_800 * SECOND
"""The year 10000, which `datetime` cannot represent. A time beyond it comes from a damaged file."""


@frozen(kw_only=True)
class Event:
    """Something that happened to the daemon, an instance or a server."""

    at: Micros
    """When it happened: microseconds since 1970 (UTC)."""
    kind: str
    """What it is about: a value of `core.notes.Kind`."""
    subject: str
    """Name of the instance, server, tracker or worker; empty for the daemon."""
    text: str
    """What happened."""
    causes: tuple[str, ...] = ()
    """The chain of causes: the cause, the cause of the cause, and so on."""
    state: str | None = None
    """New state of the subject, such as MASTER or DOWN; None if the state did not change."""
    names: tuple[str, ...] = ()
    """Other names that the event belongs to: the sync group of an instance, the virtual server of a real server."""
    times: int = 1
    """Number of similar events that were merged into this one."""
    since: Micros | None = None
    """When the first of these happened; None if `times` is 1."""
    is_public: bool = False
    """Whether the status page may show the text and the causes: they cannot have a secret. False before 0.16.0."""


_PLAIN_KINDS: Final = frozenset(
    {Kind.STATE, Kind.PRIORITY, Kind.TRACKER, Kind.PAUSE, Kind.REFUSED, Kind.ADDRESSES, Kind.TWO_MASTERS, Kind.REPAIR}
    | {Kind.KERNEL, Kind.QUORUM, Kind.ANNOUNCEMENT, Kind.BFD, Kind.CONNECTIONS, Kind.SCRIPT, Kind.TEST, Kind.DAEMON}
    | {Kind.POOL}
)
"""Their texts and own causes never quote the arguments or the output of a script, a URL, or the configuration."""
_KINDS_WITH_PLAIN_TEXT: Final = _PLAIN_KINDS | {Kind.SERVER, Kind.COMMAND, Kind.WORKER}
"""Their texts do not, whichever release has written them."""
_PLAIN_RELOADS: Final = ("reload begins", "reload complete")


def is_public(note: Note) -> bool:
    """Whether the status page may show the text and the cause of a note."""
    return note.kind in _PLAIN_KINDS or note.kind is Kind.UNIT or (_has_plain_text(note) and not note.why)


def _has_plain_text(event: Event | Note) -> bool:
    return event.kind in _KINDS_WITH_PLAIN_TEXT or event.text in _PLAIN_RELOADS


def public_event(event: Event) -> Event:
    """The part of an event that the status page may show."""
    if event.is_public:
        return event
    return replace(event, text=event.text if _has_plain_text(event) else "see pyvrrp events", causes=())


def is_start(event: Event) -> bool:
    """Whether an event of the kind DAEMON is its start, also in the files of earlier releases."""
    return " started with " in event.text


def chain_of_causes(why: str, earlier: Event | None) -> tuple[str, ...]:
    """The causes of an event, each once. `why`: its own, if it is known. `earlier`: the event that has led to it."""
    if earlier is None:
        return (why,) if why else ()
    if earlier.kind == Kind.TRACKER and earlier.subject in why.split():
        return why, *earlier.causes
    sentence = describe_as_cause(earlier.kind, earlier.subject, earlier.text)
    if sentence.startswith(why):  # such as the whole command line of `pyvrrp failover`
        return sentence, *earlier.causes
    return why, sentence, *earlier.causes


def describe_as_cause(kind: str, subject: str, text: str) -> str:
    """The sentence for an event that has led to another one. Like each cause, it can follow "because"."""
    first_word, _, rest = text.partition(" ")
    match kind, first_word:
        case Kind.STATE, _:
            return f"{subject} changed from {text}"
        case Kind.PRIORITY, _:
            return f"the priority of {subject} changed from {rest}"
        case Kind.SERVER, "UP" | "DOWN":
            return f"{subject} went {text}"
        case Kind.TRACKER, "script" | "process" | "file":
            return f"the {first_word} {subject} {rest}"
        case Kind.TRACKER, "unit" | "bfd":
            return f"the {'unit' if first_word == 'unit' else 'BFD session'} {subject} is {rest}"
        case Kind.WORKER, _:
            return f"the {subject} {text}"
        case Kind.RELOAD, _ if rest == "begins":
            return "a reload began"
        case Kind.COMMAND, "pyvrrp":
            command = text.removesuffix(": refused")
            return f"an operator ran {command}" if command == text else f"the daemon refused {command}"
    return f"{subject}: {text}" if subject else text


def segments(directory: str) -> list[int]:
    """The numbers of the segments in the directory, oldest first. Raises NoDaemonError, NotAllowedError."""
    try:
        names = os.listdir(directory)
    except (FileNotFoundError, NotADirectoryError) as error:
        raise NoDaemonError(f"there are no events in {directory}") from error
    except PermissionError as error:
        raise NotAllowedError(f"{directory}: permission denied") from error
    stems = (name.removeprefix(PREFIX).removesuffix(SUFFIX) for name in names if name.startswith(PREFIX))
    return sorted(int(stem) for stem in stems if stem.isascii() and stem.isdigit())


def segment_path(directory: str, number: int) -> str:
    return os.path.join(directory, f"{PREFIX}{number}{SUFFIX}")


def last_lines(directory: str, count: int, is_wanted: Callable[[bytes], bool]) -> list[bytes]:
    """The last `count` lines with wanted events. Those of merged events are at the end. Raises ControlError."""
    paths = [
        os.path.join(directory, MERGED),
        *(segment_path(directory, number) for number in reversed(segments(directory))),
    ]
    wanted = (line for path in paths for line in reversed(_lines(path)) if is_wanted(line))
    return list(islice(wanted, count))[::-1]


def last_events(directory: str, count: int) -> list[Event]:
    """The last `count` events, oldest first. Raises ControlError."""
    merged = merged_events(directory)
    written = list(islice(_newest_first(directory), count))[::-1]
    return _with_merged(written, merged)[-count:]


def _newest_first(directory: str) -> Iterator[Event]:
    for number in reversed(segments(directory)):
        yield from filter(None, map(read_event, reversed(_lines(segment_path(directory, number)))))


def merged_events(directory: str) -> list[Event]:
    """The newest ones of frequent events that are not in a segment yet, oldest first. Raises ControlError."""
    return list(filter(None, map(read_event, _lines(os.path.join(directory, MERGED)))))


def _with_merged(events: list[Event], merged: Iterable[Event]) -> list[Event]:
    """Insert the merged events by their time. The others stay in their order: the clock may have been set back."""
    known = set(map(_source, events))
    for event in merged:
        if _source(event) not in known:  # it was written to a segment meanwhile
            place = len(events)
            while place and events[place - 1].at > event.at:
                place -= 1
            events.insert(place, event)
    return events


def _source(event: Event) -> tuple[object, ...]:
    """Equal for a merged event and the same one in a segment, which can represent more events."""
    return event.at, event.kind, event.subject, event.text, event.state


def read_event(line: str | bytes) -> Event | None:
    """Read a line of a segment. None: it is the first line, or was not written completely."""
    try:
        members = parse_json(line)
    except ValueError:  # the daemon was killed, or the disk was full
        return None
    if isinstance(members, dict) and "format" in members:
        if members["format"] != FORMAT:
            raise VersionError(
                f"the events were written by pyvrrp {members.get('pyvrrp')} in format {members['format']}, which this"
                " command cannot read: use the same release of both"
            )
        return None
    try:
        event = from_json(Event, members, lenient=True)
    except MismatchError:
        return None
    return event if all(0 <= at < _NEVER for at in (event.at, event.since or 0)) else None


def _lines(path: str) -> list[bytes]:
    try:
        with open(path, "rb") as file:
            return file.read().splitlines()
    except FileNotFoundError:  # removed meanwhile
        return []
    except PermissionError as error:
        raise NotAllowedError(f"{path}: permission denied") from error


class EventReader:
    """Reads the events in a directory one after another, also those of daemons that start later."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._number: int | None = None
        """The segment that is open."""
        self._file: BufferedReader | None = None
        self._rest = b""
        """The beginning of a line that is not complete yet."""
        self._merged: list[Event] = []
        """The merged events that were read."""

    def read(self) -> list[Event]:
        """All events at the first call, then those since the last call. Raises ControlError."""
        found: list[Event] = []
        merged = merged_events(self._directory)  # first, because it can be written to a segment meanwhile
        while True:
            # Keep this order: when the next segment exists, nothing more is written to this one.
            following = self._next_segment()
            found += self._new_events()
            if following is None:
                break
            self._open(following)
        known = set(map(_source, self._merged))
        self._merged = merged
        return [event for event in _with_merged(found, merged) if _source(event) not in known]

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None

    def _next_segment(self) -> int | None:
        """The segment that follows; None if there is none yet."""
        try:
            numbers = segments(self._directory)
        except NoDaemonError:  # the directory was removed; the daemon makes it again
            return None
        later = [number for number in numbers if number > (self._number or 0)]
        if self._number in numbers and self._is_present():
            return later[0] if later else None
        return next(iter(later or numbers), None)

    def _is_present(self) -> bool:
        """Whether the open file is the one in the directory."""
        if self._file is None or self._number is None:
            return False
        try:
            return os.path.samestat(os.stat(segment_path(self._directory, self._number)), os.fstat(self._file.fileno()))
        except FileNotFoundError:
            return False

    def _open(self, number: int) -> None:
        self.close()
        self._number, self._rest = number, b""
        path = segment_path(self._directory, number)
        try:
            self._file = open(path, "rb")  # noqa: SIM115  # open until the next segment
        except FileNotFoundError:
            pass
        except PermissionError as error:
            raise NotAllowedError(f"{path}: permission denied") from error

    def _new_events(self) -> list[Event]:
        if self._file is None:
            return []
        *lines, self._rest = (self._rest + self._file.read()).split(b"\n")
        return list(filter(None, map(read_event, lines)))


def read_batches(directory: str, *, follow: bool) -> Generator[list[Event], None, None]:
    """Yield all stored events. With `follow`, then yield the new ones at short intervals. Raises ControlError."""
    with closing(EventReader(directory)) as reader:
        yield _in_order(reader.read())
        while follow:
            time.sleep(_POLL_SECONDS)
            yield reader.read()


def _in_order(events: Iterable[Event]) -> list[Event]:
    """Sort the events by time. A worker's events are written up to a few seconds later than the daemon's.

    After a clock was set back, the newest events stay at the end.
    """
    found: list[Event] = []
    for event in events:
        place = len(found)
        while place and 0 < found[place - 1].at - event.at < _MAX_WRITE_DELAY:
            place -= 1
        found.insert(place, event)
    return found


# ---- The directory for files that must survive a restart. Each daemon has a subdirectory (`runtime.files`).

STATE_DIRECTORY: Final = "/var/lib/pyvrrp"
"""systemd can name another directory in the environment variable STATE_DIRECTORY (StateDirectory= in the unit)."""


def base_directory(environment: Mapping[str, str] = os.environ) -> str:
    """The directory that has one directory for each daemon."""
    return environment.get("STATE_DIRECTORY", "").partition(":")[0] or STATE_DIRECTORY


# ---- Finds the directory with the events of a daemon, which may have ended.
#
# The file daemon.json in a state directory says which daemon has it: it contains a `DaemonSnapshot`.

OWNER_FILE: Final = "daemon.json"


def find_events(
    *,
    socket: str | None = None,
    netns: str | None = None,
    base: str | None = None,
    sockets: str = SOCKET_DIRECTORY,
    namespaces: str = NAMESPACES,
) -> str:
    """The directory of the daemon with this socket, or in this network namespace. Raises ControlError.

    Without either: of the one in the caller's network namespace, also if it has ended, or else of the only one that
    runs. Of several, those that have ended count only if none runs.
    """
    base = base or _base_with_events()
    owners = _owners(base)
    if not owners:
        raise NoDaemonError(f"there are no events in {base}: pyvrrpd has not run yet, or could not write there")
    last = {owner.pid: path for path, owner in owners.items()}
    """The last daemon with each process id. The others have ended, perhaps before a restart of the machine."""
    chosen = owners
    if socket is not None:
        chosen = {path: owners[path] for pid, path in last.items() if f"{pid}.sock" == os.path.basename(socket)}
    elif netns is not None:
        inode = namespace_inode(namespaces, netns)
        chosen = {
            path: owner
            for path, owner in owners.items()
            if owner.net_namespace == netns or owner.net_namespace_id == inode
        }
    if not chosen:
        listing = _listing(owners, sockets)
        raise NoDaemonError(f"no daemon with {socket or netns} has written events. These have:\n{listing}")
    if socket is None and netns is None:
        own = own_namespace()
        chosen = {path: owner for path, owner in chosen.items() if owner.net_namespace_id == own} or chosen
    running = {
        path: owner
        for path, owner in chosen.items()
        if path == last[owner.pid] and os.path.exists(socket_path(owner.pid, sockets))
    }
    chosen = running or chosen
    if len(chosen) > 1:
        listing = _listing(chosen, sockets)
        advice = "choose one with --socket or --netns (the newest is at the end)"
        raise AmbiguousError(f"several pyvrrpd have written events; {advice}:\n{listing}")
    return next(iter(chosen))


def find_socket(directory: str) -> str:
    """The socket of the daemon that last used this directory. Raises ControlError."""
    owners = _owners(os.path.dirname(directory))
    if directory not in owners:
        raise NoDaemonError(f"{directory} does not identify the daemon that wrote its events")
    return socket_path(owners[directory].pid, SOCKET_DIRECTORY)


def former_configurations() -> frozenset[str]:
    """The configuration files of all daemons that have written events, except those in named network namespaces."""
    with suppress(NotAllowedError):
        owners = _owners(_base_with_events()).values()
        return frozenset(owner.config_file for owner in owners if owner.net_namespace is None)
    return frozenset()


def _base_with_events() -> str:
    """The base directory for a reader. Its variable STATE_DIRECTORY may belong to another service than the daemon."""
    named = base_directory()
    with suppress(NotAllowedError):
        if _owners(named):
            return named
    return STATE_DIRECTORY if os.path.isdir(STATE_DIRECTORY) else named


def _owners(base: str) -> dict[str, DaemonSnapshot]:
    """The daemons that last used the directories, by directory. The one that started last is the last one."""
    found: dict[str, DaemonSnapshot] = {}
    denied: str | None = None
    try:
        names = os.listdir(base)
    except (FileNotFoundError, NotADirectoryError):
        return {}
    except PermissionError as error:
        raise NotAllowedError(f"{base}: permission denied") from error
    for name in names:
        path = os.path.join(base, name)
        try:
            with open(os.path.join(path, OWNER_FILE), "rb") as file:
                members: Any = json.load(file)
            found[path] = from_json(DaemonSnapshot, members, lenient=True)
        except PermissionError as error:
            denied = error.filename
        except (OSError, ValueError, MismatchError):  # not the directory of a daemon, or a damaged file
            continue
    if not found and denied is not None:
        raise NotAllowedError(f"{denied}: permission denied")
    return dict(sorted(found.items(), key=lambda item: _written_at(item[0])))


def _written_at(directory: str) -> float:
    """The time at which a daemon began to use the directory. 0 if it was removed meanwhile."""
    try:
        return os.stat(os.path.join(directory, OWNER_FILE)).st_mtime
    except OSError:
        return 0


def _listing(owners: Mapping[str, DaemonSnapshot], sockets: str) -> str:
    return "\n".join(describe_daemon(socket_path(owner.pid, sockets), owner) for owner in owners.values())
