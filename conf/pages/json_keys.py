"""Writes the reference of all JSON keys from the classes of the documents. `conf/make.py` calls it."""

from __future__ import annotations

import types
from dataclasses import fields
from typing import Any, get_type_hints

from pyvrrp.core.notes import Kind
from pyvrrp.observe.events import Event
from pyvrrp.observe.json_times import SUFFIX, dataclass_in, is_instant
from pyvrrp.observe.reload_plan import ReloadReport
from pyvrrp.observe.status import Status
from pyvrrp.tools.field_docs import docstrings

INTRODUCTION = """\
# JSON

What `pyvrrp show --json`, `pyvrrp reload --json` and `pyvrrp events --json` print. The page "pyvrrp show and events" of
the manual says how to read times.

# pyvrrp show
"""
RELOAD = "# pyvrrp reload\n"
EVENTS = """\
# pyvrrp events

One object for each event. `time` and `since_time` are `at` and `since` in ISO 8601 (UTC).
"""
TYPES = {"Instant": "instant, µs", "Micros": "µs", "bool": "boolean", "int": "number", "str": "string"}


def document() -> str:
    """Return the whole page."""
    sections = [f"## {path or 'Top level'}\n\n{table(cls)}" for path, cls in classes(Status, "")]
    reload = [f"## {path or 'Top level'}\n\n{table(cls)}" for path, cls in classes(ReloadReport, "")]
    return "\n".join([INTRODUCTION, *sections, RELOAD, *reload, EVENTS, table(Event), kinds()])


def kinds() -> str:
    """Return a table of the kinds of events."""
    rows = ["| kind | event |", "|---|---|"]
    rows += [f"| `{kind}` | {meaning(Kind, kind.name)} |" for kind in Kind]
    return "\n".join(rows) + "\n"


def classes(cls: Any, path: str) -> list[tuple[str, Any]]:
    """Return the class and those that it contains, each with its path in the document."""
    found = [(path, cls)]
    hints = get_type_hints(cls)
    for field in fields(cls):
        if (inner := dataclass_in(hints[field.name])) is not None:
            brackets = "[]" if "tuple" in str(field.type) else ""
            found += classes(inner, f"{path}.{field.name}{brackets}".lstrip("."))
    return found


def table(cls: Any) -> str:
    """Return a Markdown table with a row for each field."""
    hints = get_type_hints(cls)
    rows = ["| key | type | meaning |", "|---|---|---|"]
    for field in fields(cls):
        shown = type_name(str(field.type), hints[field.name])
        rows.append(f"| `{field.name}` | {shown} | {meaning(cls, field.name).replace('|', chr(92) + '|')} |")
        if is_instant(str(field.type)):
            time = "ISO 8601 or null" if "or null" in shown else "ISO 8601"
            rows.append(f"| `{field.name}{SUFFIX}` | {time} | The same as time of day |")
    return "\n".join(rows) + "\n"


def type_name(text: str, hint: Any) -> str:
    """Return the JSON type of an annotation, in words."""
    optional = isinstance(hint, types.UnionType)
    plain = text.removesuffix(" | None")
    if plain.startswith("tuple"):
        name = "list"
    elif dataclass_in(hint) is not None:
        name = "object"
    else:
        name = TYPES.get(plain, "string")
    return f"{name} or null" if optional else name


def meaning(cls: Any, name: str) -> str:
    """Return what the docstring below the field says, or the words of a counter or metric."""
    text = docstrings(cls).get(name) or next(
        field.metadata.get("words", "") for field in fields(cls) if field.name == name
    )
    text = " ".join(text.replace("None", "null").split())
    return text[:1].upper() + text[1:].removesuffix(".")
