"""Changes the real servers of virtual servers: the block server_changes, and `pyvrrp server`.

A change describes the desired state of a server. So it is idempotent, and the order of the lines
does not matter. The last line about a server counts.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace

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
            problems.error(line.line, str(error), "the line is ignored")
        else:
            found[change.server, change.virtual_server] = line, change
    changes = []
    # Removals come last, because a virtual server needs a real server at any time.
    for line, change in sorted(found.values(), key=lambda entry: entry[1].weight is None):
        try:
            virtual_servers = apply_changes(virtual_servers, (change,))
        except ChangeError as error:
            problems.error(line.line, str(error), "the line is ignored")
        else:
            changes.append(change)
    return virtual_servers, tuple(changes)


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


def apply_changes(
    virtual_servers: tuple[VirtualServer, ...], changes: Iterable[ServerChange]
) -> tuple[VirtualServer, ...]:
    """The virtual servers with these changes. Raises ChangeError if one is not possible."""
    changed = list(virtual_servers)
    for change in changes:
        place = place_of(changed, change)
        virtual = changed[place]
        changed[place] = replace(virtual, real_servers=RealServers(_changed(virtual, change)))
    return tuple(changed)


def place_of(virtual_servers: Iterable[VirtualServer], change: ServerChange) -> int:
    """The index of the virtual server that the change is for. Raises ChangeError if there is none."""
    for place, virtual in enumerate(virtual_servers):
        if _applies_to(virtual.key, change):
            return place
    raise ChangeError(f"there is no virtual server {change.virtual_server}")


def _applies_to(key: ServiceKey, change: ServerChange) -> bool:
    """Whether the change is for this virtual server. A firewall mark can have one for each address family."""
    same_family = not key.fwmark or key.family == family(change.server.address)
    return same_family and str(key) == change.virtual_server


def _changed(virtual: VirtualServer, change: ServerChange) -> tuple[RealServer, ...]:
    servers, weight = virtual.real_servers, change.weight
    others = tuple(server for server in servers if server.endpoint != change.server)
    if weight is None:
        if not others:
            raise ChangeError(f"{change.server} is the last real server of {virtual.key}, which needs one")
        return others
    if len(others) == len(servers):
        return (*servers, with_weight(new_server(virtual, change.server), weight))
    return tuple(with_weight(server, weight) if server.endpoint == change.server else server for server in servers)


def with_weight(server: RealServer, weight: int) -> RealServer:
    return replace(server, weight=weight, zeroed_by_command=weight == 0)


def new_server(virtual: VirtualServer, endpoint: Endpoint) -> RealServer:
    """A real server with the settings and checks of another one of the same virtual server."""
    for model in virtual.real_servers:
        checkers = [_for_server(checker, model.endpoint, endpoint) for checker in model.checkers]
        kept = tuple(checker for checker in checkers if checker is not None)
        if model.tracked_checks or len(kept) < len(checkers):
            continue
        if model.endpoint.address.version != endpoint.address.version:
            raise ChangeError(f"{endpoint} is not of the same address family as {model.endpoint}")
        if model.forwarding is not Forwarding.NAT and model.endpoint.port != endpoint.port:
            raise ChangeError(f"with {model.forwarding.name} the port is that of the virtual server")
        return replace(model, endpoint=endpoint, checkers=kept, snmp_name=None, drained=False)
    raise ChangeError(
        f"no real server of {virtual.key} has checks that fit {endpoint} too (scripts, files, BFD sessions and checks"
        " of other addresses do not): write a real_server block"
    )


def _for_server(checker: Checker, old: Endpoint, new: Endpoint) -> Checker | None:
    """Copy a check for another server. Returns None if it does not check the server's own address."""
    if not isinstance(checker, NetworkCheck) or checker.connect.target.address != old.address:
        return None
    target = checker.connect.target
    port = new.port if target.port == old.port else target.port
    return replace(checker, connect=replace(checker.connect, target=Endpoint(new.address, port)))
