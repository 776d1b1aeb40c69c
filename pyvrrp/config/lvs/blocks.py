"""Finds the block of each virtual server in the parsed file."""

from __future__ import annotations

from collections.abc import Iterable

from pyvrrp.config.language.arguments import read_host
from pyvrrp.config.language.statement import Statement
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer


def service_blocks(root: Statement, servers: Iterable[VirtualServer]) -> dict[str, Statement]:
    """The blocks of these virtual servers, by their `service_name`."""
    groups = {server.key.group: -1 for server in servers}
    named = [(block_name(block, groups), block) for block in root.children if block.word == "virtual_server"]
    return {name: block for name, block in reversed(named) if name is not None}


def service_name(server: VirtualServer) -> str:
    """A name to find the block of a virtual server. A firewall mark can have one for IPv4 and one for IPv6."""
    return f"fwmark {server.key.fwmark}" if server.key.fwmark else str(server.key)


def block_name(block: Statement, groups: dict[str | None, int]) -> str | None:
    """Return the name of the virtual server in a block, or None if it is not valid.

    `groups` has the last number used for each group.
    """
    words = [*block.words[1:], "", ""]
    if words[0] == "group":
        if words[1] not in groups:
            return None
        groups[words[1]] += 1
        return str(ServiceKey(0, None, None, group=words[1], ordinal=groups[words[1]]))
    protocol = Protocol.UDP
    for child in block.children:
        if child.word == "protocol" and str(child.value).upper() in Protocol.__members__:
            protocol = Protocol[str(child.value).upper()]
    if words[0] == "fwmark":
        return f"fwmark {words[1].lstrip('0')}"
    address, _ = read_host(words[0])
    port = words[1].lstrip("0") or "0"
    if address is None or not (port.isascii() and port.isdigit()):
        return None
    return str(ServiceKey.of(Endpoint(address, int(port[:6])), protocol))
