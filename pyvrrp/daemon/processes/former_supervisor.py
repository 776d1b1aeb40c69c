"""Lets a worker of this release work for a running daemon of an earlier one, whose files were replaced.

Daemons of the first releases start each new worker from the present files. They send the fields of a dataclass in
their order, without names, and refuse reports that they do not know. Later daemons start workers of their own release
(`own_program`).
"""

from __future__ import annotations

import json
import pickle
import socket
from collections.abc import Sequence
from dataclasses import MISSING, fields, replace
from functools import cache
from io import BytesIO
from typing import Any, Final

from pyvrrp.daemon.processes.channel import Channel
from pyvrrp.daemon.processes.messages import HAND_OVER, LEAVE, AwaitsState, Start, order_frame, report_frame
from pyvrrp.daemon.processes.process_settings import ALL
from pyvrrp.daemon.processes.snapshot_text import plain
from pyvrrp.released import ATTRIBUTES, PACKAGE, class_rows, present_name, read_rows

_REPORTS: Final = {
    "Ready": (),
    "Failed": ("text",),
    "Reloaded": ("problem",),
    "Alive": (),
    "Mail": ("subject", "body"),
    "Happened": ("notes",),
    "SnapshotReport": ("answers", "lateness"),
    "Recorded": ("answers", "text", "refused"),
}
"""The reports that an earlier daemon knows, and their members."""
_FIRST_REPORTS: Final = {
    "Ready": "Ready",
    "Failed": "Failed",
    "Reloaded": "Reloaded",
    "Mail": "Mail",
    "SnapshotReport": "Told",
    "Recorded": "Recorded",
}
"""The reports that the first release knows, with their names there."""
_NOTES: Final = frozenset(
    [
        "state",
        "priority",
        "refused",
        "two masters",
        "tracker",
        "repair",
        "kernel",
        "server",
        "quorum",
        "bfd",
        "reload",
        "command",
        "worker",
        "daemon",
    ]
)
"""The kinds of notes that an earlier daemon knows."""


class FormerChannel(Channel):
    def __init__(self, end: socket.socket) -> None:
        super().__init__(end)
        self._is_first: bool | None = None
        """Whether the supervisor is of the first release. None: not known yet."""
        self._unused: socket.socket | None = None

    def close(self) -> None:
        super().close()
        if self._unused is not None:
            self._unused.close()

    def send(self, frame: bytes, descriptors: Sequence[int] = ()) -> None:
        head, _, snapshot = frame.partition(b"\n")
        if (body := self._known_report(json.loads(head)["body"])) is not None:
            head = json.dumps({"body": body}).encode()
            super().send(head + b"\n" + (plain(snapshot) or b"") if snapshot else head, descriptors)

    def _known_report(self, body: dict[str, Any]) -> dict[str, Any] | None:
        """The report as the supervisor knows it. None if it does not."""
        kind = body["kind"]
        if kind not in _REPORTS or (self._is_first and kind not in _FIRST_REPORTS):
            return None
        known = {name: body[name] for name in _REPORTS[kind]}
        if self._is_first:
            known.pop("lateness", None)
            kind = _FIRST_REPORTS[kind]
        if kind == "Happened":
            known["notes"] = [note for note in known["notes"] if note["kind"] in _NOTES]
        return {"kind": kind, **known}

    def _next(self) -> bytes | None:
        frame = super()._next()
        if frame is None or frame in (HAND_OVER, LEAVE):
            return frame
        order = read_order(frame)
        if isinstance(order, Start):
            if order.handed_over and order.previous is None:  # a second order has the state
                super().send(report_frame(AwaitsState()))
                return self._next()
            if self._is_first is None:
                self._is_first = not self.descriptors
            if self._is_first:  # it has no bfd worker, and so no descriptors for the connections to it
                self._unused, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
                self.descriptors = [theirs.detach()]
            # This supervisor cannot replace the worker when a reload needs more privileges.
            order = replace(order, privileges=ALL)
        return order_frame(order)


def read_order(frame: bytes) -> Any:
    """Read an order of an earlier release."""
    reader = _Unpickler(BytesIO(frame))
    try:
        return reader.load()
    finally:
        for cls, usual in reader.usual.items():
            cls.__setstate__ = usual


class _Unpickler(pickle.Unpickler):
    """Finds classes by their former names, and reads their former fields."""

    def __init__(self, file: BytesIO) -> None:
        super().__init__(file)
        self.usual: dict[Any, Any] = {}
        """How each class reads the fields of this release."""

    def find_class(self, module: str, name: str) -> Any:
        if module.startswith(PACKAGE):
            module, name = present_name(module.removeprefix(PACKAGE), name)
            module = PACKAGE + module
        found: Any = super().find_class(module, name)
        if module.startswith(PACKAGE) and hasattr(found, "__setstate__"):
            self.usual.setdefault(found, found.__setstate__)
            found.__setstate__ = _set_state
        return found


@cache
def former_fields(cls: type, number: int) -> list[str | None]:
    """The fields of a class in the released version that had this number of them. None: it is gone."""
    name, renamed = f"{cls.__module__}.{cls.__name__}".removeprefix(PACKAGE), class_rows(ATTRIBUTES, cls)
    return [renamed.get(field, field) for field in _fields()[name, number]]


@cache
def _fields() -> dict[tuple[str, int], list[str]]:
    """The fields of each class, by its present name and their number."""
    return {(".".join(present_name(*cls.rsplit(".", 1))), len(names)): names for cls, *names in read_rows("orders")}


def _set_state(self: Any, state: Sequence[Any]) -> None:
    """Set the fields of an object. Those that the earlier release did not have get their default values."""
    cls: Any = type(self)
    known = dict(zip(former_fields(cls, len(state)), state, strict=True))
    for field in fields(cls):
        if field.name in known:
            value = known[field.name]
        else:
            make: Any = field.default_factory
            value = make() if field.default is MISSING else field.default
        object.__setattr__(self, field.name, value)
    if hasattr(self, "__post_init__"):
        self.__post_init__()
