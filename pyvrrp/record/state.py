"""Serializes and restores the state of a state machine, under names that do not depend on its attributes.

A recording has the public snapshot, as `pyvrrp show --json` prints it. Each of its objects has a member `memory` with
what the machine needs besides. So recordings stay readable when the state machines get other attributes.

A table has a line for each value: its name in recordings, its place in the machine, and its meaning. If an attribute
moves, only its place changes. `as in show` marks values that come from the snapshot.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from random import Random
from typing import Any, Final, NamedTuple, TypeAlias

from pyvrrp.record.object_json import JSON, from_graph
from pyvrrp.time_units import Micros

Encode: TypeAlias = Callable[[object], JSON]
"""Converts a value to JSON, without secrets."""
Members: TypeAlias = dict[str, Any]
"""A JSON object."""
_MISSING: Final = object()


class Value(NamedTuple):
    name: str
    place: str
    """Path from the machine to the attribute. Machines without it do not need the value."""
    shown: bool
    """The snapshot has it."""


def values(table: str) -> tuple[Value, ...]:
    """Read a table: ``name | place | meaning``."""
    rows = ([word.strip() for word in line.split("|")] for line in table.strip().splitlines())
    return tuple(Value(name, place, meaning == "as in show") for name, place, meaning in rows)


def remember(machine: object, table: Iterable[Value], encode: Encode) -> Members:
    """The values that the snapshot of the machine does not have."""
    found = ((name, _get(machine, place)) for name, place, shown in table if not shown)
    return {name: encode(value) for name, value in found if value is not _MISSING}


def restore(machine: object, table: Iterable[Value], memory: Members, snapshot: object = None) -> None:
    """Restore the values in a machine. It keeps its defaults for values that an earlier release did not write."""
    for name, place, shown in table:
        if (present := _get(machine, place)) is _MISSING:
            continue
        if shown:
            _set(machine, place, present, getattr(snapshot, name))
        elif name in memory:
            _set(machine, place, present, from_graph(memory[name]))


def _get(machine: object, place: str) -> Any:
    try:
        return attrgetter(place)(machine)
    except AttributeError:
        return _MISSING


def _set(machine: object, place: str, present: Any, value: Any) -> None:
    """Update a container or a random number generator in place, because other objects may share it."""
    if isinstance(present, dict):
        present.clear()
        dict.update(present, value)
    elif isinstance(present, set):
        present.clear()
        present.update(value)
    elif isinstance(present, deque):
        present.clear()
        present.extend(value)
    elif isinstance(present, Random):
        present.setstate(value.getstate())
    else:
        put(machine, place, value)


def put(machine: object, place: str, value: object) -> None:
    """Set the attribute at this place."""
    owner, _, name = place.rpartition(".")
    setattr(attrgetter(owner)(machine) if owner else machine, name, value)


_deadlines: Final = attrgetter("_deadlines")


def timers(machine: object, parts: Sequence[object]) -> list[JSON]:
    """The timers of the parts of a machine: index of the part and time. They are in order, because several can end at
    the same time."""
    numbers = {id(part): number for number, part in enumerate(parts)}
    return [[numbers[id(part)], at] for at, part in _deadlines(machine).entries]


def restore_timers(machine: object, parts: Sequence[object], written: Iterable[tuple[int, Micros]]) -> None:
    """Restore the result of `timers` in a machine."""
    _deadlines(machine).restore((at, parts[number]) for number, at in written)
