"""Removes invalid lines from a configuration, so that `pyvrrp config` shows what the daemon uses.

This module does not know the rules of the keywords. It removes a line with an error, or only the wrong word or its end,
and checks that the `Config` stays the same.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import field
from typing import Final, TypeAlias

from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.words import word_spans
from pyvrrp.config.loaded import Loaded
from pyvrrp.data_classes import mutable
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.config import Config

LOADS_MAX: Final = 200
"""Maximum number of times that the configuration is read. After that, the other lines stay."""
LINES_MAX: Final = 200_000
"""Maximum total number of lines that are read."""


@mutable(eq=False)
class Node:
    """A line of the output, with the lines of its block."""

    text: str
    origin: str
    word: str
    opens: bool = False
    children: list[Node] = field(default_factory=list)
    statement: Statement | None = None
    """The statement in the file; None for a default."""
    before: str = ""
    """The text before it was shortened."""


Read: TypeAlias = Callable[[list[Node]], tuple[Loaded, Sequence[Node]]]
"""Writes the nodes as a configuration and loads it. The second value has the node of each line."""


def drop_refused(nodes: list[Node], config: Config, read: Read) -> None:
    """Remove lines and words with errors from the nodes, if they still load to `config` without them."""
    _Cleaner(nodes, config, read).run()


class _Cleaner:
    def __init__(self, nodes: list[Node], config: Config, read: Read) -> None:
        self.nodes = nodes
        self.config = config
        self.read = read
        self.loads = 0
        self.lines = 0
        self.needed: set[int] = set()
        """Nodes that cannot be changed, by identity."""
        self.latest: tuple[Loaded, Sequence[Node]] | None = None
        """The result of loading the current nodes; None if it is unknown."""

    def run(self) -> None:
        while errors := self._errors():
            if not self._drop([node for node, _ in errors]):
                for node, problem in errors:
                    self._shorten(node, problem)

    def _load(self) -> tuple[Loaded, Sequence[Node]] | None:
        """Load the current nodes. Returns None after the maximum number of times."""
        if self.loads >= LOADS_MAX or self.lines >= LINES_MAX:
            return None
        loaded, nodes = self.read(self.nodes)
        self.loads += 1
        self.lines += len(nodes)
        return loaded, nodes

    def _errors(self) -> list[tuple[Node, ConfigProblem]]:
        """The first error of each node that can be changed."""
        result = self.latest or self._load()
        if result is None:
            return []
        loaded, nodes = result
        found: dict[int, tuple[Node, ConfigProblem]] = {}
        for problem in loaded.problems:
            if problem.severity is Severity.ERROR and problem.span.line:
                node = nodes[problem.span.line - 1]
                if id(node) not in self.needed:
                    found.setdefault(id(node), (node, problem))
        return list(found.values())

    def _is_same(self) -> bool:
        result = self._load()
        same = result is not None and result[0].config == self.config
        self.latest = result if same else None
        return same

    def _drop(self, nodes: Sequence[Node]) -> bool:
        """Remove those of the nodes that the configuration does not need. Returns whether there were any."""
        dropped = {id(node) for node in nodes}
        saved = [(block, block.copy()) for block in _blocks(self.nodes)]
        for block, _ in saved:
            block[:] = [node for node in block if id(node) not in dropped]
        if self._is_same():
            return True
        for block, before in saved:
            block[:] = before
        if len(nodes) == 1:
            return False
        half = len(nodes) // 2
        first = self._drop(nodes[:half])
        return self._drop(nodes[half:]) or first

    def _shorten(self, node: Node, problem: ConfigProblem) -> None:
        """Remove the wrong word, or its end. Keywords and names of blocks are not changed."""
        text = node.text
        is_data = node.statement is not None and node.statement.row is None
        indent = len(problem.span.text) - len(problem.span.text.lstrip())
        first = 0 if is_data else 1
        arguments = () if node.opens else word_spans(text)[first:]
        for start, length in arguments:
            if start != problem.span.column - 1 - indent:
                continue
            for shorter in _shorter(text[start : start + length]):
                before = text[:start] + shorter if shorter else text[:start].rstrip()
                node.text = f"{before}{text[start + length :]}".strip()
                if self._is_same():
                    node.before = node.before or text
                    return
        node.text = text
        self.needed.add(id(node))


def _blocks(nodes: list[Node]) -> Iterator[list[Node]]:
    """The list, and the lists of all blocks in it."""
    yield nodes
    for node in nodes:
        if node.children:
            yield from _blocks(node.children)


def _shorter(word: str) -> Iterator[str]:
    """Shorter forms of a word to try: its valid beginning, and finally an empty string."""
    address, slash, mask = word.partition("/")
    if slash and re.search("[.:]", mask):
        yield f"{address}/{128 if ':' in address else 32}"
    for pattern in (r"[^/]+/[0-9]+", r"[+-]?[0-9]+(?!.*[./:])", r".{8}"):
        match = re.match(pattern, word)
        if match is not None and match[0] != word:
            yield match[0]
    yield ""
