"""Decorators for dataclasses that load quickly: `frozen` and `mutable`.

`dataclasses.dataclass` compiles up to six methods for each class, which would be half of the time of a start. Here it
compiles only `__init__`, and all classes share the code for equality, hash and `repr`. They are real dataclasses with
slots, so `fields`, `replace` and `field` work as usual.

Only mypy refuses an assignment to a frozen one. A check at run time would make each new object five times slower.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, fields
from operator import attrgetter
from reprlib import recursive_repr
from typing import Any, TypeVar, dataclass_transform, overload

_Class = TypeVar("_Class", bound=type)


@overload
def frozen(cls: _Class, /) -> _Class: ...
@overload
def frozen(*, kw_only: bool = False, eq: bool = True) -> Callable[[_Class], _Class]: ...
@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frozen(cls: type | None = None, /, *, kw_only: bool = False, eq: bool = True) -> Any:
    """Like ``dataclass(frozen=True, slots=True)``."""

    def decorate(cls: type) -> type:
        return _build(cls, kw_only=kw_only, eq=eq, is_hashable=True)

    return decorate if cls is None else decorate(cls)


@overload
def mutable(cls: _Class, /) -> _Class: ...
@overload
def mutable(*, kw_only: bool = False, eq: bool = True) -> Callable[[_Class], _Class]: ...
@dataclass_transform(field_specifiers=(field,))
def mutable(cls: type | None = None, /, *, kw_only: bool = False, eq: bool = True) -> Any:
    """Like ``dataclass(slots=True)``."""

    def decorate(cls: type) -> type:
        return _build(cls, kw_only=kw_only, eq=eq, is_hashable=False)

    return decorate if cls is None else decorate(cls)


def _build(source: type, *, kw_only: bool, eq: bool, is_hashable: bool) -> type:
    """Make the dataclass. Methods that the class defines itself stay."""
    if not source.__doc__:
        source.__doc__ = f"{source.__name__}(…)"  # otherwise `dataclass` spends time on the whole signature
    cls: Any = dataclass(source, slots=True, kw_only=kw_only, eq=False, repr=False)
    own = set(vars(cls))
    if "__repr__" not in own:
        cls.__repr__ = _repr
    if eq:
        values = _reader([member.name for member in fields(cls) if member.compare])
        if "__eq__" not in own:
            cls.__eq__ = _equality(values)
        if vars(cls).get("__hash__") is None:
            cls.__hash__ = (lambda self: hash(values(self))) if is_hashable else None
    return cls  # type: ignore[no-any-return]


def _reader(names: Sequence[str]) -> Callable[[object], tuple[object, ...]]:
    """A function that returns these attributes of an object."""
    if len(names) > 1:
        return attrgetter(*names)
    if names:
        read = attrgetter(*names)
        return lambda self: (read(self),)
    return lambda _: ()


def _equality(values: Callable[[object], tuple[object, ...]]) -> Callable[[object, object], object]:
    def equals(self: object, other: object) -> object:
        if type(other) is not type(self):
            return NotImplemented
        return self is other or values(self) == values(other)

    return equals


@recursive_repr()
def _repr(self: Any) -> str:
    shown = (f"{member.name}={getattr(self, member.name)!r}" for member in fields(self) if member.repr)
    return f"{type(self).__qualname__}({', '.join(shown)})"
