"""Adds the time of day to each time of CLOCK_MONOTONIC in the JSON of a status."""

from __future__ import annotations

from dataclasses import fields, is_dataclass
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any, Final, get_args, get_type_hints

from pyvrrp.data_classes import frozen
from pyvrrp.observe.codec import JSON, to_json
from pyvrrp.observe.status import Status
from pyvrrp.time_units import Micros

SUFFIX: Final = "_time"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def iso_time(epoch: Micros) -> str:
    """The time of day in ISO 8601 (UTC), from microseconds since 1970."""
    return (_EPOCH + timedelta(microseconds=epoch)).isoformat(timespec="microseconds").replace("+00:00", "Z")


def status_with_times(status: Status) -> JSON:
    """The status as JSON, with a time of day beside each instant."""
    return _with_times(Status, to_json(status), status.epoch(0))


def is_instant(annotation: str) -> bool:
    """Whether a field with this annotation is an instant of CLOCK_MONOTONIC, not a duration or a number."""
    return annotation.removesuffix(" | None") == "Instant"


def dataclass_in(hint: Any) -> Any:
    """The dataclass that a type hint is or contains; None without."""
    if is_dataclass(hint):
        return hint
    return next((inner for part in get_args(hint) if (inner := dataclass_in(part)) is not None), None)


@frozen
class _Field:
    name: str
    is_instant: bool
    inner: Any
    """The dataclass of its value, or of the elements."""


@cache
def _fields(cls: type) -> dict[str, _Field]:
    hints = get_type_hints(cls)
    return {
        field.name: _Field(field.name, is_instant(str(field.type)), dataclass_in(hints[field.name]))
        for field in fields(cls)
    }


def _with_times(cls: type, value: JSON, offset: Micros) -> JSON:
    if isinstance(value, list):
        return [_with_times(cls, element, offset) for element in value]
    if not isinstance(value, dict):
        return value
    known = _fields(cls)
    members: dict[str, JSON] = {}
    for name, member in value.items():
        field = known[name]
        members[name] = member if field.inner is None else _with_times(field.inner, member, offset)
        if field.is_instant:
            members[name + SUFFIX] = iso_time(member + offset) if isinstance(member, int) else None
    return members
