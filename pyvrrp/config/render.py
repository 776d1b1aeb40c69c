"""Writes the effective configuration as a keepalived.conf that loads to the same `Config`.

The lines are those of the parsed file, with effective values from the model.
Missing keywords are added with their defaults.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from pyvrrp.config.effective_values import effective_lines
from pyvrrp.config.expand import expand
from pyvrrp.config.language.arguments import read_host
from pyvrrp.config.language.parser import parse
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.schema import schema, secret_words
from pyvrrp.config.language.secret_lines import SECRET_BLOCKS, mask_line
from pyvrrp.config.language.source import Line, Source
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.words import CODE, split_words
from pyvrrp.config.load import load
from pyvrrp.config.loaded import Loaded
from pyvrrp.config.lvs.blocks import block_name, service_name
from pyvrrp.config.lvs.checkers import NETWORK_CHECKS
from pyvrrp.config.normal_form import spell
from pyvrrp.config.refused_lines import Node, drop_refused
from pyvrrp.errors import Severity
from pyvrrp.model.checkers import NetworkCheck
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.terminal import printable
from pyvrrp.url_passwords import hide_url_passwords

INDENT: Final = "    "
COLUMN: Final = 50
"""Column of the comments with the origin of each line."""
POSITIONED: Final = frozenset({"mcast_dst_ip", "lb_algo", "lb_kind", "lvs_method", "weight"})
"""Keywords whose lines stay as they are, because others depend on their position."""
MASK: Final = "********"
DEFAULT: Final = "default"
NO_LINE: Final = Line(0, 0, 0, "", "")


def render(source: Source, *, show_secrets: bool = False, origins: bool = False) -> str:
    """The effective configuration as text. With `show_secrets`, it loads to the same `Config`.

    With `origins`, a comment after each line has the origin of its value.
    """
    renderer = _Renderer(source)
    nodes = renderer.nodes()
    if renderer.has_errors:
        drop_refused(nodes, renderer.config, renderer.read)
        nodes = [node for node in nodes if node.children or node.word != "global_defs"]
    text = "".join(line for line, _ in _lines(nodes, 0, show_secrets, origins))
    return text if show_secrets else hide_url_passwords(text)


class _Text:
    """A configuration in memory (implements `pyvrrp.config.language.source.FileReader`)."""

    def __init__(self, text: str) -> None:
        self.text = text

    def glob(self, pattern: str) -> list[str]:
        return [pattern]

    def read(self, path: str) -> bytes:
        return self.text.encode("utf-8", "surrogateescape")

    def directory(self) -> str:
        return ""


class _Renderer:
    def __init__(self, source: Source) -> None:
        self.source = source
        self.root = parse(source, Problems(source))
        loaded = load(source)
        self.config: Config = loaded.config
        self.before: dict[int, str] = {}
        """The original text of shortened lines, by the identity of the statement."""
        self.has_errors = any(problem.severity is Severity.ERROR for problem in loaded.problems)
        if self.has_errors:
            self._clean_tree()
        self.global_words: dict[str, Line] = {}
        for block in self.root.children:
            if block.word == "global_defs":
                self.global_words |= {child.word: child.line for child in block.children if child.value is not None}

    def _clean_tree(self) -> None:
        """Remove invalid lines from the tree, before defaults are added for missing keywords."""
        nodes = [self._node(child) for child in self.root.children]
        drop_refused(nodes, self.config, self.read)
        self._keep(self.root, nodes)

    def _keep(self, block: Statement, nodes: Iterable[Node]) -> None:
        """Reduce the block to the statements of these nodes."""
        block.children = []
        for node in nodes:
            statement = node.statement
            assert statement is not None
            if node.before:
                statement.line = statement.line._replace(text=node.text)
                statement.words = split_words(node.text)[0]
                self.before[id(statement)] = node.before
            self._keep(statement, node.children)
            block.children.append(statement)

    def read(self, nodes: list[Node]) -> tuple[Loaded, Sequence[Node]]:
        """Write the nodes as a configuration and load it. The second value has the node of each line."""
        lines = list(_lines(nodes, 0, show=True, origins=False))
        source = expand("", _Text("".join(line for line, _ in lines)), "", {})
        source.names = self.source.names
        return load(source), [node for line, node in lines for _ in range(line.count("\n"))]

    def nodes(self) -> list[Node]:
        definitions = self.config.global_defs
        instances = {instance.name: instance for instance in self.config.vrrp_instances}
        servers: dict[str | None, VirtualServer | None] = {}
        for server in self.config.virtual_servers:
            servers[service_name(server)] = None if service_name(server) in servers else server
        global_blocks = [block for block in self.root.children if block.word == "global_defs"]
        if not global_blocks:
            made = Statement(schema()["/"]["global_defs"], ["global_defs"], NO_LINE)
            self.root.children.insert(0, made)
            global_blocks = [made]
        nodes = []
        groups = {server.key.group: -1 for server in self.config.virtual_servers}
        for child in self.root.children:
            if child.word == "global_defs":
                last = child is global_blocks[-1]
                node = self._block(child, definitions) if last else self._node(child)
                if node.children:
                    nodes.append(node)
            elif child.word == "vrrp_instance" and len(child.words) == 2 and child.words[1] in instances:
                nodes.append(self._block(child, instances.pop(child.words[1])))
            elif child.word == "virtual_server":
                pool = servers.pop(block_name(child, groups), None)
                nodes.append(self._node(child) if pool is None else self._virtual_server(child, pool))
            else:
                nodes.append(self._node(child))
        return self._fill(nodes, self.root, definitions)

    def _virtual_server(self, block: Statement, server: VirtualServer) -> Node:
        node = self._block(block, server)
        waiting = list(server.real_servers)
        blocks = [child for child in block.children if child.word == "real_server"]
        nodes = [child for child in node.children if child.word == "real_server"]
        for child, inner in zip(blocks, nodes, strict=True):
            if waiting and _is(child, waiting[0], server):
                self._real_server(child, inner, waiting.pop(0), block)
        return node

    def _real_server(self, block: Statement, node: Node, server: RealServer, pool: Statement) -> None:
        node.children = self._fill(node.children, block, server, pool)
        checks = [child for child in block.children if child.word in NETWORK_CHECKS]
        nodes = [child for child in node.children if child.word in NETWORK_CHECKS]
        if len(checks) != len(server.checkers):
            return
        for child, inner, checker in zip(checks, nodes, server.checkers, strict=True):
            alone = all(grandchild.word != "host" for grandchild in child.children)
            if alone and isinstance(checker, NetworkCheck):  # beside host blocks, a target would be an additional one
                inner.children = self._fill(inner.children, child, checker.connect, block, pool)
            inner.children = self._fill(inner.children, child, checker.timing, block, pool)

    # ---- one block

    def _block(self, block: Statement, model: object) -> Node:
        node = self._node(block)
        node.children = self._fill(node.children, block, model)
        return node

    def _node(self, statement: Statement) -> Node:
        row = statement.row
        opens = row is not None and row.opens is not None
        text = spell(statement)
        origin = self._place(statement.line)
        if id(statement) in self.before and not (row is not None and row.secret):
            origin += f", written as `{self.before[id(statement)]}`"
        node = Node(text, origin, statement.word, opens, statement=statement)
        usable = [child for child in statement.children if _usable(child)]
        node.children = [self._node(child) for child in usable]
        return node

    def _fill(self, nodes: list[Node], block: Statement, model: object, *around: Statement) -> list[Node]:
        """Put effective values into the lines of a block, and add defaults before its first inner block."""
        path = block.row.opens if block.row is not None and block.row.opens is not None else "/"
        added = []
        for words, line in effective_lines(path, model):
            written = [node for node in nodes if node.word in words and not node.opens]
            if not written:
                added.append(Node(line, self._inherited(words, around, block), words[0]))
            elif words[0] not in POSITIONED:
                last = written[-1]
                if last.text.split() != line.split():
                    last.origin += f", written as `{last.text}`"
                last.text, last.word = line, words[0]
                nodes = [node for node in nodes if node is last or node not in written[:-1]]
        at = next((index for index, node in enumerate(nodes) if node.opens), len(nodes))
        return nodes[:at] + added + nodes[at:]

    def _inherited(self, words: tuple[str, ...], around: tuple[Statement, ...], block: Statement) -> str:
        for outer in around:
            found = [child.line for child in outer.children if child.word in words and _usable(child)]
            if found:
                return self._place(found[-1])
        if block.word == "vrrp_instance":
            for word in (*words, *(f"vrrp_{word}" for word in words), "vrrp_mcast_group4"):
                if word in self.global_words and (word != "vrrp_mcast_group4" or "mcast_dst_ip" in words):
                    return self._place(self.global_words[word])
        return DEFAULT

    def _place(self, line: Line) -> str:
        if line.number == 0:
            return DEFAULT
        place = self.source.places[line.place]
        return ", ".join((f"{place.file}:{line.number}", *reversed(place.origin)))


def _is(statement: Statement, server: RealServer, pool: VirtualServer) -> bool:
    words = statement.words
    if len(words) < 2 or read_host(words[1])[0] != server.endpoint.address:
        return False
    ports = {0, pool.key.endpoint.port if pool.key.endpoint is not None else 0}
    if len(words) > 2 and words[2].isascii() and words[2].isdigit():
        ports.add(int(words[2]))
    return server.endpoint.port in ports


def _usable(statement: Statement) -> bool:
    """Whether the reader has accepted the arguments, and uses them."""
    row = statement.row
    if row is None:
        return True
    return not row.is_ignored and (row.read is None or statement.value is not None)


def _lines(nodes: Iterable[Node], depth: int, show: bool, origins: bool) -> Iterator[tuple[str, Node]]:
    """Each line with its node."""
    for node in nodes:
        text = node.text if show else _masked(node)
        if node.opens and text.count('"') % 2:
            text = text[: text.rindex('"')].rstrip()  # an unclosed quote would include the brace
        line = INDENT * depth + text + (" {" if node.opens else "")
        if origins and _closed(line):
            line = f"{line.ljust(COLUMN)}  # {printable(node.origin)}"
        yield line + "\n", node
        if node.opens:
            yield from _lines(node.children, depth + 1, show, origins)
            yield INDENT * depth + "}\n" + ("\n" if depth == 0 else ""), node


def _closed(line: str) -> bool:
    """Whether a comment can follow: no quote is open, and the line does not end with a backslash."""
    match = CODE.match(line)
    return line.count('"') % 2 == 0 and not line.endswith("\\") and match is not None and match.end() == len(line)


def _masked(node: Node) -> str:
    row = None if node.statement is None else node.statement.row
    if row is None:  # a line of data; after a missing brace, it can be any line
        return mask_line(node.text) if node.word in secret_words() else node.text
    if row.secret is None:  # the content of a block can be in its first line by mistake
        return mask_line(node.text) if node.word in SECRET_BLOCKS else node.text
    # If an argument is missing, the secret comes earlier.
    return " ".join([row.word, *split_words(node.text)[0][1:-1][: row.secret - 1], MASK])
