"""Reads settings for additional gratuitous ARP packets: garp_extra_if, vrrp_garp_extra_if and garp_group."""

from __future__ import annotations

from collections.abc import Iterator

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.values import Values, fill
from pyvrrp.model.tracked import GarpGroup
from pyvrrp.model.vrrp import GarpExtra
from pyvrrp.time_units import SECOND


def garp_extra(values: Values, *words: str) -> GarpExtra | None:
    """Read ``[all] SECONDS`` of the first keyword in `words` that is used. Returns None if none is."""
    for word in words:
        value = values.get(word)
        if isinstance(value, tuple):
            seconds = next((int(part) for part in reversed(value) if part != "all"), 0)
            return GarpExtra(interval=seconds * SECOND, every_device="all" in value)
    return None


def garp_interfaces(block: Statement) -> Iterator[tuple[Line, int, str]]:
    """The interfaces in a garp_group, with their places: line, word number, name."""
    for child in block.children:
        if child.word == "interface" and child.value is not None:
            yield from ((child.line, at, word) for at, word in enumerate(child.words) if at)
        elif child.word == "interfaces":
            yield from ((line.line, at, word) for line in child.children for at, word in enumerate(line.words))


def read_garp_group(block: Statement, problems: Problems) -> GarpGroup | None:
    """Read a garp_group. An interface that is repeated is reported."""
    names: dict[str, None] = {}
    for line, at, word in garp_interfaces(block):
        if word in names:
            problems.error(line, f"{word} is repeated in the garp_group", word=at)
        names[word] = None
    return fill(GarpGroup, block.children, interfaces=tuple(names))
