"""Changes the real servers of virtual servers: the block server_changes, and `pyvrrp server`.

A change describes the desired state of a server. So it is idempotent, and the order of the lines
does not matter. The last line about a server counts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cached_property

from pyvrrp.config.language.arguments import parse_integer
from pyvrrp.config.language.parser import parse
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line, Source
from pyvrrp.config.language.statement import Statement
from pyvrrp.model.checkers import Checker, NetworkCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServerChange, ServiceKey, VirtualServer
from pyvrrp.model.packed_servers import RealServers
from pyvrrp.model.real_server import WEIGHT_MAX, Forwarding, RealServer
from pyvrrp.net import family

BLOCK = "server_changes"


class ChangeError(ValueError):
    """A change is not possible. The message is for the operator."""


def read_changes(
    root: Statement, virtual_servers: tuple[VirtualServer, ...], problems: Problems
) -> tuple[tuple[VirtualServer, ...], tuple[ServerChange, ...]]:
    """Read and apply all lines of the blocks. A line that cannot be applied is reported and ignored."""
    found: dict[tuple[Endpoint, str], tuple[Statement, ServerChange]] = {}
    for line in _lines(root):
        try:
            change = parse_change(line.words)
        except ChangeError as error:
            problems.error(line.line, str(error), "the line is ignored", removes=line.word)
        else:
            found[change.server, change.virtual_server] = line, change
    lines = {change: line for line, change in found.values()}

    def ignore(change: ServerChange, error: ChangeError) -> None:
        problems.error(lines[change].line, str(error), "the line is ignored", removes=lines[change].word)

    return apply_lines(virtual_servers, lines, ignore)


def apply_lines(
    virtual_servers: tuple[VirtualServer, ...],
    changes: Iterable[ServerChange],
    failed: Callable[[ServerChange, ChangeError], None],
) -> tuple[tuple[VirtualServer, ...], tuple[ServerChange, ...]]:
    """Return the virtual servers with the possible changes, and these changes. `failed` gets each other one."""
    index = PoolIndex(virtual_servers)
    editors: dict[int, PoolEditor] = {}
    applied = []
    # Removals come last, because a virtual server needs a real server at any time.
    for change in sorted(changes, key=lambda change: change.weight is None):
        try:
            place = index.place_of(change)
            if place not in editors:
                editors[place] = PoolEditor(virtual_servers[place])
            editors[place].change(change.server, change.weight)
        except ChangeError as error:
            failed(change, error)
        else:
            applied.append(change)
    changed = (editors[place].pool() if place in editors else same for place, same in enumerate(virtual_servers))
    return tuple(changed), tuple(applied)


def find_changes(source: Source) -> Iterator[tuple[ServerChange, Line]]:
    """The valid lines of the blocks in a configuration."""
    for line in _lines(parse(source, Problems(source))):
        with suppress(ChangeError):
            yield parse_change(line.words), line.line


def _lines(root: Statement) -> Iterator[Statement]:
    return (line for block in root.children if block.word == BLOCK for line in block.children)


def parse_change(words: list[str]) -> ServerChange:
    """Read ``ADDRESS:PORT weight N VIRTUAL_SERVER`` or ``ADDRESS:PORT removed VIRTUAL_SERVER``.

    Raises ChangeError if the line is not valid.
    """
    try:
        server = Endpoint.parse(words[0])
    except ValueError as error:
        raise ChangeError(str(error)) from error
    if words[1:2] == ["removed"] and len(words) > 2:
        return ServerChange(server=server, weight=None, virtual_server=" ".join(words[2:]))
    if words[1:2] == ["weight"] and len(words) > 3:
        weight = parse_integer(words[2], 0, WEIGHT_MAX)
        if isinstance(weight, str):
            raise ChangeError(f"weight: {weight}")
        return ServerChange(server=server, weight=weight, virtual_server=" ".join(words[3:]))
    raise ChangeError("a line is `ADDRESS:PORT weight N VIRTUAL_SERVER` or `ADDRESS:PORT removed VIRTUAL_SERVER`")


def format_change(change: ServerChange) -> str:
    what = "removed" if change.weight is None else f"weight {change.weight}"
    return f"{change.server} {what} {change.virtual_server}"


class PoolIndex:
    """Finds the virtual server that a change is for."""

    def __init__(self, virtual_servers: Iterable[VirtualServer]) -> None:
        self._by_name: defaultdict[str, list[tuple[int, ServiceKey]]] = defaultdict(list)
        for place, virtual in enumerate(virtual_servers):
            self._by_name[str(virtual.key)].append((place, virtual.key))

    def place_of(self, change: ServerChange) -> int:
        """Return its index. Raises ChangeError if there is none."""
        for place, key in self._by_name[change.virtual_server]:
            if not key.fwmark or key.family == family(change.server.address):  # a mark can have one for each family
                return place
        raise ChangeError(f"there is no virtual server {change.virtual_server}")


class PoolEditor:
    """Changes the real servers of one virtual server. A change costs the same in a pool of any size."""

    def __init__(self, virtual: VirtualServer) -> None:
        self._virtual = virtual
        self.servers = {server.endpoint: server for server in virtual.real_servers}

    def change(self, endpoint: Endpoint, weight: int | None) -> None:
        """Give the pool this server with this weight. None removes it. Raises ChangeError if that is not possible."""
        if weight is not None:
            server = self.servers.get(endpoint) or self._new_server(endpoint)
            self.servers[endpoint] = replace(server, weight=weight, zeroed_by_command=weight == 0)
        elif self.servers.keys() == {endpoint}:
            raise ChangeError(f"{endpoint} is the last real server of {self._virtual.key}, which needs one")
        else:
            self.servers.pop(endpoint, None)

    def pool(self) -> VirtualServer:
        return replace(self._virtual, real_servers=RealServers(self.servers.values()))

    @cached_property
    def _model(self) -> RealServer | None:
        """The first real server whose checks fit another address too."""
        for server in self._virtual.real_servers:
            if not server.tracked_checks and all(_checks_itself(server, checker) for checker in server.checkers):
                return server
        return None

    def _new_server(self, endpoint: Endpoint) -> RealServer:
        """A real server with the settings and checks of another one of the same virtual server."""
        model = self._model
        if model is None:
            raise ChangeError(
                f"no real server of {self._virtual.key} has checks that fit {endpoint} too (scripts, files, BFD"
                " sessions and checks of other addresses do not): write a real_server block"
            )
        if model.endpoint.address.version != endpoint.address.version:
            raise ChangeError(f"{endpoint} is not of the same address family as {model.endpoint}")
        if model.forwarding is not Forwarding.NAT and model.endpoint.port != endpoint.port:
            raise ChangeError(f"with {model.forwarding.name} the port is that of the virtual server")
        checkers = tuple(_for_server(checker, model.endpoint, endpoint) for checker in model.checkers)
        return replace(model, endpoint=endpoint, checkers=checkers, snmp_name=None, drained=False)


def _checks_itself(server: RealServer, checker: Checker) -> bool:
    """Whether the check connects to the server's own address."""
    return isinstance(checker, NetworkCheck) and checker.connect.target.address == server.endpoint.address


def _for_server(checker: Checker, old: Endpoint, new: Endpoint) -> Checker:
    """Copy a check of the server's own address for another server."""
    assert isinstance(checker, NetworkCheck)
    target = checker.connect.target
    port = new.port if target.port == old.port else target.port
    return replace(checker, connect=replace(checker.connect, target=Endpoint(new.address, port)))
