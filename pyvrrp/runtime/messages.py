"""The messages between the supervisor and its processes.

The supervisor sends orders as pickled values (`compact_pickle`). A worker reads them much faster than the text of the
configuration. Pickle is safe here, because only root could forge an order. A worker gets only the virtual servers that
a reload has changed (`make_reload`): thousands of others are not encoded, sent and compared again.

A worker sends reports as JSON (`observe.codec`). Pickle would not be safe in this direction, because the worker reads
packets from the network. A SnapshotReport is followed by a line break and the snapshot, which the supervisor decodes
only when needed (`snapshot_text`).
"""

from __future__ import annotations

import json
import pickle
from collections.abc import Mapping
from dataclasses import field, replace
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from pyvrrp.core.notes import HistogramSnapshot, Note
from pyvrrp.data_classes import frozen
from pyvrrp.model.config import Config
from pyvrrp.model.tracked_pools import PoolResult
from pyvrrp.observe.codec import from_json, to_json
from pyvrrp.runtime.options import Options

if TYPE_CHECKING:
    from pyvrrp.observe.control import RecordOptions
    from pyvrrp.time_units import Micros

HAND_OVER: Final = b"hand over"
"""Order of a new daemon to a worker of its predecessor: answer with a SnapshotReport, then change nothing any more.
This order and the next one are no pickled values, because the worker can be of another version (`restart`)."""
LEAVE: Final = b"leave"
"""Exit at once, and leave everything in the kernel as it is."""


@frozen
class Start:
    """Order: begin to work. It is always the first order."""

    options: Options
    namespace: str | None
    """Name of the network namespace. None: the one in which the supervisor was started."""
    config: Config
    previous: bytes | None
    """Last snapshot of the worker that this one replaces, as JSON. It may be compressed (`snapshot_text`)."""
    takeover_times: Mapping[str, Micros] = field(default_factory=dict)
    """For each VRRP instance, the time at which another director can take over its addresses (CLOCK_MONOTONIC)."""
    handed_over: bool = False
    """Continue from a worker that still runs, or that has just handed over."""
    privileges: frozenset[str] = frozenset()
    """What the worker will need after a reload that follows, beside that for `config` (`process_settings`)."""
    has_starter: bool = False
    """Whether the last descriptor that comes with this order leads to the script starter (`script_starter`)."""


@frozen
class Reload:
    """Order: use this configuration, then answer with Reloaded (see `make_reload`)."""

    config: Config
    """The new configuration. It contains only those virtual servers that the worker does not have yet."""
    virtual_servers: tuple[int, ...] = ()
    """One number for each virtual server: its position in the worker's present configuration, or -1 for the next one of
    `config`."""


@frozen
class SendSnapshot:
    """Order: answer with a SnapshotReport."""

    number: int
    """Number of the request, which the answer repeats."""
    part: str = ""
    """Which virtual servers are needed (`observe.control`); empty: all."""


@frozen
class Ping:
    """Order: answer with Alive. A worker that does not answer is replaced."""


PING: Final = b"ping"
"""Its frame. It names no module, so that a supervisor of a later release can send it, too."""
FORMER_PING: Final = b"cpyvrrp.daemon.channel\nPing\n)\x81."
"""The same order, which 0.16.0 sends to our processes after a downgrade. We only accept it."""


@frozen
class Record:
    """Order: start a recording, or end it if the options are None. Then answer with Recorded."""

    number: int
    wish: RecordOptions | None


@frozen
class EndReaders:
    """Order: end the scripts that read FIFOs, then answer with ReadersEnded. The next Reload starts them again."""

    number: int


@frozen
class ReopenFifo:
    """Report of the worker that starts the script of a FIFO, and then order for the other one: reopen the FIFO."""

    path: str
    is_replaced: bool
    """Whether a new file has the path."""


@frozen
class SendGarps:
    """Order: send gratuitous ARP for the VIPs of a VRRP instance, if it is MASTER."""

    instance: str
    after_conflict: frozenset[str] = frozenset()
    """Only for these VIPs, which another machine has given up. Empty: for all, on a request by D-Bus."""


@frozen
class NoteDirectorConnected:
    """Order: another director has connected, and may have been MASTER without our knowledge."""


@frozen
class NoteCopies:
    """Order: this director has the connections of the master of a VRRP instance (`keep_connections`)."""

    instance: str


@frozen
class NoteDhcpClient:
    """Order: the process for `dhcp_address` has failed, or works again."""

    failed: str | None
    """The VRRP instance with the keyword; None if the process works."""


@frozen
class NotePools:
    """Report of the checkers worker, and then order for the VRRP worker: whether these instances can serve."""

    results: tuple[PoolResult, ...]


@frozen
class Task:
    """Order for a helper (`helper_process`): do this from now on. The answer to the first one is Ready, and later
    Reloaded. A task is for a helper what a configuration is for a worker."""

    frame: bytes
    """What to do, as the helper reads it."""
    undo: bytes | None = None
    """The task with which another process removes what this one leaves outside if it is killed. None: nothing."""
    privileges: frozenset[str] = frozenset()
    """What a process can get only at its start: privileges, files, a port. If it lacks some, another one takes over."""

    @property
    def config(self) -> Task:
        return self


NO_TASK: Final = Task(b"")
"""That of a helper of the program before this one, until it is known what it has to do."""


@frozen
class Tell:
    """Order for a helper: an answer, or a notification."""

    frame: bytes


@frozen
class Stop:
    """Order: remove everything from the kernel and exit."""


Order: TypeAlias = (
    Start
    | Task
    | Reload
    | SendSnapshot
    | Ping
    | Record
    | EndReaders
    | ReopenFifo
    | SendGarps
    | NoteDirectorConnected
    | NoteCopies
    | NoteDhcpClient
    | NotePools
    | Tell
    | Stop
)


@frozen
class Ready:
    """Report: the worker has begun to work."""


@frozen
class Failed:
    """Report: the worker cannot start, and exits."""

    text: str
    """What is missing and what to do, for the log."""


@frozen
class Reloaded:
    """Report: the worker uses the new configuration."""

    problem: str | None
    """What the kernel refused. None if it refused nothing."""


@frozen
class AwaitsState:
    """Report: the worker has loaded its program, and waits for the state of the one from which it takes over."""


@frozen
class Alive:
    """Report: the answer to Ping."""


@frozen
class Mail:
    """Report: a mail that the supervisor has to send."""

    subject: str
    body: str


@frozen
class Happened:
    """Report: notes for `events.history`."""

    notes: tuple[Note, ...]


@frozen
class SnapshotReport:
    """Report: a snapshot, which follows this message."""

    answers: int | None
    """Number of the SendSnapshot. None if the worker sends the snapshot because its state has changed."""
    lateness: HistogramSnapshot | None = None
    """How late the timers of the worker were; None if none has expired yet."""


@frozen
class Recorded:
    """Report: the answer to Record."""

    answers: int
    """The number of the Record."""
    text: str
    """What was done, or the reason if `refused` is true."""
    refused: bool


@frozen
class ReadersEnded:
    """Report: the answer to EndReaders."""

    answers: int
    """The number of the order."""


@frozen
class Said:
    """Report: a line of a helper. If the word is a number, that of a severity, the line is for the log."""

    word: str
    text: str


Body: TypeAlias = (
    Ready
    | Failed
    | Reloaded
    | SnapshotReport
    | Alive
    | AwaitsState
    | Mail
    | Happened
    | Recorded
    | ReadersEnded
    | ReopenFifo
    | Said
    | NotePools
)


@frozen
class Report:
    """The frame of a message from a worker."""

    body: Body


def order_frame(order: Order) -> bytes:
    if isinstance(order, Ping):
        return PING
    if not isinstance(order, Start | Reload) or not order.config.virtual_servers:
        return pickle.dumps(order, pickle.HIGHEST_PROTOCOL)
    from pyvrrp.runtime.compact_pickle import compact_pickle  # it loads the classes for LVS

    return compact_pickle(order)


def read_order(frame: bytes) -> Order:
    if frame in (PING, FORMER_PING):
        return Ping()
    order = pickle.loads(frame)
    assert isinstance(order, Order)
    return order


def report_frame(body: Body, snapshot: bytes | bytearray = b"") -> bytes:
    """The frame of a report. `snapshot` (JSON, `codec.to_json_chunks`, or compressed) belongs to a SnapshotReport."""
    head = json.dumps(to_json(Report(body))).encode()
    return b"\n".join((head, snapshot)) if snapshot else head


def read_report(frame: bytes) -> tuple[Body, bytes]:
    """Read a report, and the snapshot that follows a SnapshotReport. Raises ValueError if it is not a report."""
    head, _, snapshot = frame.partition(b"\n")
    return from_json(Report, json.loads(head)).body, snapshot


def make_reload(old: Any, new: Any) -> Reload | Task:
    """Make the order to change from `old` to `new`. It contains only the virtual servers that are not in `old`."""
    if isinstance(new, Task):
        return new
    places = {virtual.key: place for place, virtual in enumerate(old.virtual_servers)}
    order: list[int] = []
    changed = []
    for virtual in new.virtual_servers:
        place = places.get(virtual.key, -1)
        if place >= 0 and (old.virtual_servers[place] is virtual or old.virtual_servers[place] == virtual):
            order.append(place)
        else:
            order.append(-1)
            changed.append(virtual)
    return Reload(replace(new, virtual_servers=tuple(changed)), tuple(order))


def apply_reload(reload: Reload, old: Config) -> Config:
    changed = iter(reload.config.virtual_servers)
    return replace(
        reload.config,
        virtual_servers=tuple(
            old.virtual_servers[place] if place >= 0 else next(changed) for place in reload.virtual_servers
        ),
    )
