"""Compares the decisions in a recording with those of this release.

Other texts, other names of classes and attributes, and additional attributes do not count as differences.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from typing import Any, Final

from pyvrrp.core.lvs.messages import ReportIpvs, ReportRealServer, ReportVirtualServer
from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp.messages import ReportReplaced
from pyvrrp.core.vrrp.snapshot import Transition
from pyvrrp.record.object_json import JSON, GraphError, read_recorded, to_graph

_EXPLANATIONS: Final[Mapping[type, str]] = {
    Transition: "detail",
    ReportRealServer: "why",
    ReportVirtualServer: "why",
    ReportIpvs: "problem",
}
"""Attributes that contain a text for users. The comparison ignores the text, but not whether there is one."""
_IGNORED: Final = (Log, ReportReplaced)
"""Actions that decide nothing, and that earlier releases did not have in the same places."""


def find_difference(recorded: list[JSON] | None, actions: list[Any] | None) -> str | None:
    """Describe how the decisions differ. Returns None if they are the same. `None` as actions means that the code
    failed."""
    if recorded is None or actions is None:
        if recorded is actions:
            return None
        return f"in the recording the code {'failed' if recorded is None else 'did not fail'}"
    if recorded == [to_graph(action) for action in actions]:
        return None
    now = [action for action in actions if not isinstance(action, _IGNORED)]
    then = []
    for number, graph in enumerate(recorded, 1):
        try:
            action, attributes = read_recorded(graph)
        except GraphError as error:
            return f"recorded action {number}: {error}"
        if not isinstance(action, _IGNORED):
            then.append((action, attributes))
    for number, ((old, attributes), new) in enumerate(zip(then, now, strict=False), 1):
        if (where := _where(old, new, attributes)) is not None:
            return f"action {number} ({type(new).__name__}) differs in {where or 'kind'}"
    return None if len(then) == len(now) else f"{len(then)} actions in the recording, {len(now)} in this replay"


def _where(old: Any, new: Any, recorded: Mapping[int, frozenset[str]]) -> str | None:
    """The path of the first attribute that differs. It is empty for the value itself, and None if both are the same."""
    if type(old) is not type(new):
        return ""
    if isinstance(old, tuple | list) and len(old) == len(new):
        return next(
            (where for pair in zip(old, new, strict=True) if (where := _where(*pair, recorded)) is not None), None
        )
    if not is_dataclass(old):
        return None if old == new else ""
    for name in (field.name for field in fields(old) if field.name in recorded[id(old)]):
        then, now = getattr(old, name), getattr(new, name)
        if name == "identification" and now == 0:  # the next number when the packet is sent
            continue
        if _EXPLANATIONS.get(type(old)) == name:
            then, now = then is None, now is None
        if (where := _where(then, now, recorded)) is not None:
            return f"{name}.{where}" if where else name
    return None
