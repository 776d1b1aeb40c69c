"""The blocks of a configuration as its author wrote them, with the new errors of each line.

The parser's tree has only what the daemon uses. A reload also needs the lines that errors have removed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import field
from difflib import get_close_matches
from ipaddress import ip_address
from typing import TYPE_CHECKING

from pyvrrp.data_classes import mutable
from pyvrrp.errors import ConfigProblem, ProblemClass

if TYPE_CHECKING:
    from pyvrrp.config.language.source import Source
    from pyvrrp.model.lvs import VirtualServer


@mutable
class Row:
    """A logical line of the file."""

    words: list[str]
    """With addresses in their normal form, and without prefix lengths."""
    parent: Row | None
    errors: Sequence[ConfigProblem]
    """Only the new ones."""
    opens_block: bool = False
    removed_by: ConfigProblem | None = None
    """The error, in this line or in its block, that removes this statement."""
    misread_by: ConfigProblem | None = None
    """An unknown block before this line. Its ``}`` ends the block around it, so the lines after it are misread."""

    @property
    def cause(self) -> ConfigProblem | None:
        """The new error because of which the daemon lacks this statement."""
        return self.removed_by or (self.parent and self.parent.cause) or self.misread_by

    @property
    def is_unknown(self) -> bool:
        return any(map(is_unknown_keyword, self.errors))

    @property
    def meant(self) -> str:
        """Its keyword, or the one that an unknown word probably stands for. Empty if there is none."""
        return next((error.meant for error in self.errors if is_unknown_keyword(error)), self.words[0])

    @property
    def is_undefined_parameter(self) -> bool:
        """Such a line may stand for any text. A mistyped definition does not."""
        return bool(self.errors) and self.words[0].startswith("$") and "=" not in self.words[0]

    @property
    def hides_text(self) -> bool:
        """Whether the line stands for other lines, which are missing because of its error."""
        return self.is_undefined_parameter or (self.is_unknown and resembles(self.words[0], "include"))

    def stands_for(self, *keywords: str) -> bool:
        """Whether the line has one of these keywords, or a typo of one."""
        if self.is_unknown and "".join(self.words[:2]) in keywords:
            return True
        return self.meant in keywords if self.meant else any(resembles(self.words[0], word) for word in keywords)

    def may_be(self, *keywords: str) -> bool:
        """Whether the line has one of these keywords, or a word that the parser does not know in this place."""
        return self.words[0] in keywords or self.is_unknown


@mutable
class Outline:
    blocks: list[list[Row]] = field(default_factory=list)
    """Each statement outside of blocks, followed by all lines in its block."""
    failed_command: ConfigProblem | None = None
    """An error in a line such as ``~SEQ``, which has produced no text. It may have removed anything."""
    _children: defaultdict[int, list[Row]] = field(default_factory=lambda: defaultdict(list))
    """By the identity of their parent. A list in each row would be a reference cycle."""

    def children(self, rows: Iterable[Row]) -> list[Row]:
        """The statements directly in these blocks."""
        return [child for row in rows for child in self._children.get(id(row), ())]

    @classmethod
    def of(cls, source: Source, errors: Sequence[ConfigProblem]) -> Outline:
        outline = cls(list(_blocks(source, errors)))
        shown: set[int] = set()
        for block in outline.blocks:
            _mark_removed(block)
            for row in block:
                shown.update(map(id, row.errors))
                if row.parent is not None:
                    outline._children[id(row.parent)].append(row)
        commands = (error for error in errors if error.span.text.lstrip().startswith(("$", "~")))
        outline.failed_command = next((error for error in commands if id(error) not in shown), None)
        return outline


def _blocks(source: Source, errors: Iterable[ConfigProblem]) -> Iterator[list[Row]]:
    """Split the text by its braces."""
    by_place: defaultdict[tuple[str, int, str], list[ConfigProblem]] = defaultdict(list)
    for error in errors:
        by_place[error.span.file, error.span.line, _code(error.span.statement)].append(error)
    block: list[Row] = []
    open_rows: list[Row] = []
    for line in source.lines:
        if line.text == "{":
            if block:
                block[-1].opens_block = True
                open_rows.append(block[-1])
        elif line.text == "}":
            del open_rows[-1:]
        elif words := _words(line.text):
            if block and not open_rows:
                yield block
                block = []
            file = source.places[line.place].file
            # A line of the file can have many statements. An error without a statement is about all of them.
            found = [
                *by_place.get((file, line.number, _code(line.text)), ()),
                *by_place.get((file, line.number, ""), ()),
            ]
            block.append(Row(words, open_rows[-1] if open_rows else None, found))
    if block:
        yield block


def _mark_removed(block: Iterable[Row]) -> None:
    unknown_block = None
    for row in block:
        row.misread_by = unknown_block
        for error in row.errors:
            if (removed := _removed_row(row, error)) is not None:
                removed.removed_by = removed.removed_by or error
            if row.opens_block and is_unknown_keyword(error):
                unknown_block = unknown_block or error


def _removed_row(row: Row | None, error: ConfigProblem) -> Row | None:
    """The statement that an error in this row removes."""
    word = _words(error.removes)[:1]
    if not word or error.minor:
        return None
    while row is not None and row.words[:1] != word:
        row = row.parent
    return row


def _code(statement: str) -> str:
    """The parser can find a comment in a statement that has passed the first search."""
    return statement.partition("#")[0].partition("!")[0].strip()


def _words(text: str) -> list[str]:
    return [_normal(word) for word in text.replace('"', " ").split()]


def _normal(word: str) -> str:
    address = word.partition("/")[0]
    if ":" in address:
        with suppress(ValueError):
            return str(ip_address(address))
    return address or word


def is_unknown_keyword(error: ConfigProblem) -> bool:
    return error.kind is ProblemClass.UNKNOWN_KEYWORD


def resembles(word: str, other: str) -> bool:
    return bool(get_close_matches(word.lower(), [other.lower()], cutoff=0.75))


def is_address(word: str) -> bool:
    try:
        ip_address(word)
    except ValueError:
        return False
    return True


def with_port(words: Sequence[str]) -> tuple[str, ...]:
    """The first two words. An address without a port has port 0."""
    return (*words, "0")[:2]


def pool_arguments(pool: VirtualServer) -> tuple[str, ...]:
    """The words after `virtual_server`. Pools for TCP and UDP can have the same."""
    key = pool.key
    if key.group is not None:
        return "group", key.group
    if key.endpoint is None:
        return "fwmark", str(key.fwmark)
    return str(key.endpoint.address), str(key.endpoint.port)
