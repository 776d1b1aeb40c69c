"""Replays a recording: the state machine handles the events again, and its decisions are compared with the
recorded ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from pyvrrp.core.bfd.messages import ReportTransition as SessionChange
from pyvrrp.core.bfd.messages import SendPacket
from pyvrrp.core.bfd.sessions import Sessions
from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.messages import ApplyTable, ReportRealServer, ReportVirtualServer, StartCheck
from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp.instance import Context, Trigger
from pyvrrp.core.vrrp.messages import DatagramReceived, ReportTransition, SendAdvert
from pyvrrp.core.vrrp.router import Router
from pyvrrp.core.vrrp.snapshot import NONE_HEARD
from pyvrrp.data_classes import frozen
from pyvrrp.time_units import Micros
from pyvrrp.tools.replay.compare import find_difference
from pyvrrp.tools.replay.descriptions import bfd_action, bfd_event, lvs_action, lvs_event, vrrp_action, vrrp_event
from pyvrrp.tools.replay.format_1 import handle
from pyvrrp.tools.replay.recording import Entry, Recording, RecordingError

DESCRIPTIONS: Final[dict[type, tuple[Callable[[Any], str], Callable[[Any], str]]]] = {
    Router: (vrrp_event, vrrp_action),
    Balancer: (lvs_event, lvs_action),
    Sessions: (bfd_event, bfd_action),
}
"""For each role, the functions that describe events and actions."""


@frozen(kw_only=True)
class Decision:
    """One event and the decisions of this version. The field names are keys of `pyvrrp replay --json`."""

    number: int
    at: Micros
    """Time since the start of the recording."""
    event: str
    meant: tuple[tuple[str, str], ...]
    """For each instance that the event concerns: its name, and the meaning of the event for it."""
    actions: tuple[str, ...]
    difference: str | None
    """How the decision differs from the recorded one. None if it is the same."""
    instances: frozenset[str]
    """The instances that the event concerns."""
    matters: bool
    """False for routine events: advertisements of a master, and checks with the same result as before."""


def replay(recording: Recording) -> Iterator[Decision]:
    """Replay all events. Raises RecordingError if the file is damaged, or if this version cannot read its values."""
    machine: Any = recording.header.machine
    is_vrrp = isinstance(machine, Router)
    began = recording.header.began
    for entry in recording.entries():
        before = _last_triggers(machine) if is_vrrp else {}
        try:
            actions: list[Any] | None = handle(machine, entry.event)
        except Exception as error:
            if entry.actions is not None:
                raise RecordingError(f"this release cannot replay event {entry.number}: {error!r}") from error
            actions = None
        try:
            meant = _meanings(before, machine) if is_vrrp else ()
            decision = _decision(entry, actions, meant, type(machine), began)
        except Exception as error:  # damaged values can make any operation on them fail
            raise RecordingError(f"line {entry.number + 1} has a value that does not belong there: {error}") from error
        yield decision


def _decision(
    entry: Entry, actions: list[Any] | None, meant: tuple[tuple[str, str], ...], machine: type, began: Micros
) -> Decision:
    done = actions or []
    describe_event, describe_action = DESCRIPTIONS[machine]
    described: tuple[str, ...] = tuple(map(describe_action, done))
    if actions is None:
        described = ("the code failed, as in the recording",)
    return Decision(
        number=entry.number,
        at=entry.event.at - began,
        event=describe_event(entry.event),
        meant=meant,
        actions=described,
        difference=find_difference(entry.actions, actions),
        instances=frozenset((*(name for name, _ in meant), *map(_instance, done))) - {""},
        matters=_is_notable(done) or actions is None,
    )


def _last_triggers(router: Router) -> dict[str, object]:
    return {machine.config.name: machine.last_trigger for machine in router.machines}


def _meanings(before: dict[str, object], router: Router) -> tuple[tuple[str, str], ...]:
    """Describe the meaning of the event for each instance that it concerns."""
    return tuple(
        (machine.config.name, _meaning(*machine.last_trigger))
        for machine in router.machines
        if machine.last_trigger is not None and machine.last_trigger is not before.get(machine.config.name)
    )


def _meaning(what: Trigger | str | None, where: Context | DatagramReceived) -> str:
    if not isinstance(where, Context):
        return f"refused: {what}"
    return f"{what}: {where.detail}" if where.detail not in ("", NONE_HEARD) else str(what)


def _is_notable(actions: list[Any]) -> bool:
    """Whether there is an action that is not routine."""
    routine = (SendAdvert, StartCheck, SendPacket)
    return any(not isinstance(action, routine) for action in actions)


def _instance(action: Any) -> str:
    if isinstance(action, ReportTransition):
        return action.transition.instance
    if isinstance(action, SessionChange):
        return action.transition.session
    if isinstance(action, ReportRealServer | ReportVirtualServer):
        return str(action.service)
    if isinstance(action, ApplyTable):
        return ""
    if isinstance(action, Log) and action.text.startswith("("):
        return action.text[1:].partition(")")[0]
    return str(getattr(action, "instance", getattr(action, "session", "")))
