"""Finds the blocks that keepalived runs from a file with misplaced braces.

Each process of keepalived reads the whole file. It parses its own blocks by their keywords, and skips those of the
other processes by counting braces. In a correct file, both ways find the same end of a block. After `TCP_CHECK` without
braces they do not: the checker process reads the next vrrp_instance as a part of the virtual server, but the VRRP
process runs it. After a missing `}`, the other processes skip the rest of the file.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.schema import ROOT, Keyword, schema
from pyvrrp.config.language.source import Lines
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.words import split_words
from pyvrrp.errors import ConfigProblem, Severity

SHARED: Final = frozenset({"track_file", "vrrp_track_file", "bfd_instance"})
"""Blocks that both the VRRP and the checker process parse."""
LVS: Final = frozenset({"virtual_server", "virtual_server_group", "server_changes", "SSL"})
STARTS_VRRP: Final = frozenset({"vrrp_instance", "static_ipaddress", "static_routes", "static_rules"})


class Parsed(NamedTuple):
    """A statement outside of blocks."""

    statement: Statement
    end: int
    """Index of the line after it."""


def read_like_keepalived(
    parsed: Mapping[int, Parsed], parse_at: Callable[[int, Problems], Parsed | None], problems: Problems, known: int
) -> list[Statement]:
    """The statements outside of blocks that keepalived uses.

    `parsed` has those that one pass over the file has found, by the index of their first line, and `parse_at` parses
    another one. The problems of that pass begin at the index `known`; they are corrected.
    """
    lines = problems.source.lines
    blocks = dict(parsed)
    used: set[int] = set()
    found: list[ConfigProblem] = []

    def run_process(owns: Callable[[Keyword], bool], *, is_started: bool = True) -> set[str]:
        """Read the file as one process does. Returns the keywords that it sees outside of blocks.

        Of a process that keepalived does not start, the blocks in `parsed` stay, so that they are checked.
        """
        seen, at = set(), 0
        while at < len(lines):
            words = split_words(lines.contents[at][2])[0]
            row = schema()[ROOT].get(words[0]) if words else None
            if row is None or (at not in blocks and row.mandatory and len(words) == 1):
                at += 1
                continue
            seen.add(row.word)
            if owns(row) and is_started and at not in blocks:
                own = Problems(replace(problems.source, problems=[]))
                if block := parse_at(at, own):
                    blocks[at] = block
                    found.extend(own.found)
            if owns(row) and at in blocks:
                used.add(at)
                at = blocks[at].end
            else:
                at = _skip(lines, at + 1)
        return seen

    seen = run_process(_is_global)
    run_process(lambda row: not _is_global(row) and row.word not in LVS, is_started=not seen.isdisjoint(STARTS_VRRP))
    run_process(lambda row: row.word in LVS | SHARED, is_started="virtual_server" in seen)
    run_process(lambda row: row.word == "bfd_instance", is_started="bfd_instance" in seen)
    if used != parsed.keys():
        _correct_problems(problems, known, blocks, recovered=used - parsed.keys(), lost=parsed.keys() - used)
        problems.found += found
    return [blocks[at].statement for at in sorted(used)]


def _is_global(row: Keyword) -> bool:
    """Whether the parent process parses the statement."""
    return row.opens in (None, "global_defs")


def _skip(lines: Lines, at: int) -> int:
    """The index of the line after the braces that begin at this index, if any do."""
    depth = 0
    for index in range(at, len(lines)):
        text = lines.contents[index][2]
        depth += (text == "{") - (text == "}")
        if depth <= 0:
            return at if index == at else index + 1
    return len(lines)


def _places(problems: Problems, begin: int, end: int) -> Iterator[tuple[str, int]]:
    """File and number of these lines."""
    return ((problems.source.places[line.place].file, line.number) for line in problems.source.lines[begin:end])


def _correct_problems(
    problems: Problems, known: int, blocks: Mapping[int, Parsed], *, recovered: set[int], lost: set[int]
) -> None:
    """Remove the problems of lines that the first pass has misread, and say which blocks are used."""
    heads = {place for at in recovered for place in _places(problems, at, at + 1)}
    misread = {place for at in recovered | lost for place in _places(problems, at, blocks[at].end)} - heads
    kept = []
    for problem in problems.found[known:]:
        place = (problem.span.file, problem.span.line)
        if place in heads:
            kept.append(replace(problem, effect="this block is used nevertheless (as in keepalived)"))
        elif place not in misread or problem.damage:
            kept.append(problem)
    problems.found[known:] = kept
    inside = {index for at in recovered for index in range(at, blocks[at].end)}
    for at in sorted(lost - inside):
        block = blocks[at].statement
        message = f"`{' '.join(block.words)}` is inside an earlier block, which is not closed"
        fix = "add the missing } above this line"
        problems.add(block.line, Severity.ERROR, message, "it is ignored (as in keepalived)", word=0, suggestion=fix)
