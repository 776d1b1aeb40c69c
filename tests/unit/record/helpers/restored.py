"""Compares a state machine with its copy from a recording."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from random import Random
from typing import Any

from pyvrrp.core.deadlines import Deadlines
from pyvrrp.core.lvs.check_schedule import CheckSchedule, with_endpoint
from pyvrrp.core.lvs.pool_health import PoolHealth
from pyvrrp.core.lvs.real_server import RealServerState
from pyvrrp.model.packed_servers import ServerPattern
from pyvrrp.record import bfd, checkers, vrrp
from pyvrrp.record.object_json import from_graph, to_graph

MACHINES = {"vrrp": vrrp, "checkers": checkers, "bfd": bfd}
NOT_NEEDED = {
    "last_trigger",  # for the output of `pyvrrp replay`
    "rules",  # they follow from the version in the first line
    "_rules",
    "_adverts",  # encoded again when it is missing
    "_latest",  # found again when it is missing
    "_running",  # checks that `_questions` has too, in the order of their starts
    "_due",  # may have entries that are out of date
    "groups",  # those without a name have no state
    "_claims",  # the virtual servers again
    "_removed",  # of these, only the entries in IPVS are needed
}


def members(value: Any) -> dict[Any, Any] | None:
    """The parts of a value that are compared. None: it is compared as a whole."""
    if isinstance(value, Deadlines):
        return {"entries": value.entries}
    if isinstance(value, Random):
        return {"state": value.getstate()}
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    if isinstance(value, dict):
        return dict(enumerate(value.items()))
    if not type(value).__module__.startswith("pyvrrp.core."):
        return None
    if is_dataclass(value):
        names = [field.name for field in fields(value)]
    else:
        slots = [name for cls in type(value).__mro__ for name in cls.__dict__.get("__slots__", ())]
        names = slots or list(vars(value))
    attributes = {name: getattr(value, name) for name in names if name not in NOT_NEEDED}
    return attributes | normalized(value)


def normalized(value: Any) -> dict[str, Any]:
    """The attributes that can have several forms with the same meaning, in one form."""
    if isinstance(value, RealServerState) and value.config.endpoint != value.endpoint:  # servers share their options
        return {"config": ServerPattern(value.config).at(value.endpoint)}
    if isinstance(value, CheckSchedule):
        return {"checker": with_endpoint(value.checker, value.endpoint)}
    if isinstance(value, PoolHealth):  # it neither updates nor reads the weights of a pool while forwarding is off
        return {"_weights": {key: weights for key, weights in value._weights.items() if key not in value._sysctls}}
    return {}


def differences(one: Any, other: Any, path: str = "", seen: dict[int, Any] | None = None) -> Iterator[str]:
    """The attributes that differ."""
    seen = {} if seen is None else seen
    if id(one) in seen:
        return
    parts, others = members(one), members(other)
    if parts is None or others is None:
        if one != other:
            yield f"{path}: {one!r} and {other!r}"
        return
    seen[id(one)] = one  # keeps it alive: a later object could otherwise get the same id
    if type(one) is not type(other) or parts.keys() != others.keys():
        yield f"{path}: {one!r} and {other!r}"
        return
    for name, part in parts.items():
        yield from differences(part, others[name], f"{path}.{name}", seen)


def check(role: str, machine: Any) -> None:
    """If this fails, correct the tables in `pyvrrp/record`: a line is missing, or an attribute has moved."""
    written = json.loads(json.dumps(MACHINES[role].write(machine, to_graph)))
    restored = MACHINES[role].read(from_graph(written["configuration"]), written["snapshot"])
    found = list(differences(machine, restored))
    assert found == [], found
    assert restored.deadline() == machine.deadline()
    assert role != "checkers" or restored.wanted() == machine.wanted()
