"""The values of simple keywords in a block, each with its type."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import MISSING, fields
from typing import Any, TypeAlias, TypeVar

from pyvrrp.config.language.arguments import BARE
from pyvrrp.config.language.statement import Statement
from pyvrrp.model.scripts import Command

Values: TypeAlias = Mapping[str, object]


def scalars(block: Statement) -> dict[str, object]:
    """The value of each keyword in the block. The last usable value counts."""
    return {child.words[0]: child.value for child in block.children if child.value is not None}


def integer(values: Values, word: str, default: int) -> int:
    """The value of a keyword for a number, or for a duration in microseconds."""
    value = values.get(word)
    return value if isinstance(value, int) else default


def flag(values: Values, word: str, default: bool = False) -> bool:
    value = values.get(word)
    return value if isinstance(value, bool) else default


def text(values: Values, word: str) -> str | None:
    value = values.get(word)
    return value if isinstance(value, str) else None


def switch(values: Values, word: str) -> bool | None:
    """The value of a keyword for on or off; None if the keyword is missing."""
    value = values.get(word)
    return value if isinstance(value, bool) else None


def command(block: Statement, word: str) -> Command | None:
    """The command of a keyword. If the keyword is repeated, the first one counts, as in keepalived."""
    for child in block.children:
        if child.words[0] == word and isinstance(child.value, Command):
            return child.value
    return None


T = TypeVar("T")


def fill(cls: type[T], statements: Iterable[Statement], **given: Any) -> T | None:
    """Create an instance of `cls` from the statements for which it has fields.

    The last use of a keyword counts, and `given` overrides all. Returns None if there is no value for any field, or
    none for a field without a default.

    A field with a tuple type gets all words of the line or of the block. For a keyword without an argument, the field
    gets the value of `bare` in its metadata.
    """
    members = {member.name: member for member in fields(cls)}  # type: ignore[arg-type]
    found: dict[str, Any] = {}
    for statement in statements:
        row = statement.row
        if row is None:
            continue
        name = row.instead if row.instead in members else row.word
        member = members.get(name)
        if member is None:
            continue
        value = _value(statement, plural=str(member.type).startswith("tuple"))
        if value is BARE:
            value = member.metadata.get("bare")
        if value is not None:
            found[name] = value
    found |= {name: value for name, value in given.items() if value not in (None, ())}
    needed = (m.name for m in members.values() if m.default is MISSING and m.default_factory is MISSING)
    return cls(**found) if found and all(name in found for name in needed) else None


def _value(statement: Statement, *, plural: bool) -> object:
    row = statement.row
    assert row is not None
    if row.data:
        return tuple(word for child in statement.children for word in child.words)
    if plural and statement.value not in (None, BARE):
        return tuple(statement.words[1:])
    return statement.value
