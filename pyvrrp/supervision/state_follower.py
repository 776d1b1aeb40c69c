"""Helpers that follow the states of VRRP instances, for `cloud`, `keep_connections` and `run_unit`.

The supervisor sends such a helper its desired state whenever that changes. It recomputes the desired state after each
change of a VRRP state or an address, and every few seconds (`services`). The helper answers with lines: snapshots for
`pyvrrp show`, events, and requests for the desired state.
"""

from __future__ import annotations

import asyncio
import json
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, ClassVar, Final

from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.observe.codec import from_json, to_json_text
from pyvrrp.runtime.helper_process import send
from pyvrrp.runtime.messages import Task
from pyvrrp.supervision.part import Part

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.processes.workers import Workers

ASK: Final = "ask"
"""Line prefix: the helper requests its desired state. With a text, it gets an answer even without a change."""
EVENT: Final = "event"
"""Line prefix, followed by the arguments of `StateFollower.happened`."""
STATE: Final = "state"
"""Line prefix, followed by a snapshot."""


class StateFollower(Part, ABC):
    name: ClassVar[str]
    """The package with its program."""
    kind: ClassVar[Kind]
    """The kind of its events."""
    prefix: ClassVar[str] = ""
    """The prefix of its log lines."""
    snapshot: ClassVar[type]

    def __init__(self, workers: Workers, history: History, log: Log) -> None:
        self._workers = workers
        self._history = history
        self._log = log
        self._sent: object = None
        self._asking: asyncio.Task[None] | None = None

    @abstractmethod
    def desired(self, vrrp: VrrpSnapshot | None) -> object:
        """The desired state of the helper for this snapshot, as a dataclass. None: no change."""

    def undo(self, desired: Any) -> object:
        """The desired state that cleans up after a killed helper. None: it leaves nothing."""
        return None

    def start_requirements(self, desired: Any) -> frozenset[str]:
        """Names for what the helper can get only at its start. A new name replaces the helper."""
        return frozenset()

    @abstractmethod
    def reported(self, snapshot: Any) -> None:
        """Store a snapshot that the helper has sent."""

    def status_changed(self) -> None:
        """Send the helper its desired state, if that has changed."""
        self._send_task()

    def stop(self) -> None:
        """Stop the helper until it is needed again. It cleans up first."""
        self._workers.stop_helper(self.name)
        self._sent = None

    def happened(self, level: int, owner: str, text: str, why: str = "", names: tuple[str, ...] = ()) -> None:
        """Write to the log and to the events of an instance or a sync group."""
        self._log(Level(level), f"({owner}) {self.prefix}{text}{': ' if why else ''}{why}")
        after = ((Kind.STATE, owner),)
        self._history.add([Note(kind=self.kind, subject=owner, text=text, why=why, after=after, names=tuple(names))])

    def _send_task(self, *, again: bool = False) -> None:
        desired = self.desired(self._workers.vrrp_snapshot())
        if desired is None:
            return
        requirements = self.start_requirements(desired)
        if again or (desired, requirements) != self._sent:
            self._sent = desired, requirements
            undo = self.undo(desired)
            before = None if undo is None else to_json_text(undo).encode()
            task = Task(to_json_text(desired).encode(), before, requirements)
            self._workers.run_helper(self.name, task, self._received)

    def _received(self, word: str, text: str) -> None:
        if word == STATE:
            self.reported(from_json(self.snapshot, json.loads(text), lenient=True))
        elif word == EVENT:
            self.happened(*json.loads(text))
        elif self._asking is None:
            self._asking = asyncio.get_running_loop().create_task(self._answer(again=bool(text)))

    async def _answer(self, *, again: bool) -> None:
        """The snapshot of the last change of state does not know the present master."""
        try:
            if await self._workers.read_snapshot("vrrp") is not None:
                self._send_task(again=again)
        finally:
            self._asking = None


# ---- The helper's side.


def tell_state(snapshot: object) -> None:
    send(STATE, to_json_text(snapshot))


def tell_event(level: Level, owner: str, text: str, *names: str) -> None:
    """Write to the log and to the events of an instance or a sync group. `names`: what else it is about."""
    send(EVENT, json.dumps((level, owner, text, "", names)))
