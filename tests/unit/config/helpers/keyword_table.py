"""The table of keepalived's keywords."""

from __future__ import annotations

from collections.abc import Iterator

from pyvrrp.config.language.schema import ROOT, Keyword, schema
from pyvrrp.errors import ProblemClass


def known() -> dict[tuple[str, str], Keyword]:
    """Every keyword of the schema, by the blocks around it."""
    return {place: row for place, row, _ in walk(ROOT, ROOT)}


def walk(path: str, block: str, *, ours: bool = False) -> Iterator[tuple[tuple[str, str], Keyword, bool]]:
    """The last value is true if the keyword or a block around it is marked as one that keepalived does not have."""
    for word, row in schema()[block].items():
        marked = ours or row.ours or row.says is ProblemClass.UNKNOWN_KEYWORD
        yield (path, word), row, marked
        if row.opens:
            yield from walk(word if path == ROOT else f"{path}/{word}", row.opens, ours=marked)
