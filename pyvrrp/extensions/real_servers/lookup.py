"""Finds the real servers that a command names."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import ip_address
from typing import TYPE_CHECKING

from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.selection import is_address_of
from pyvrrp.supervision.command_names import describe_known
from pyvrrp.supervision.reload.overrides import has_name

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.net import Address


def server_name(text: str) -> str:
    """Return the name of a real server as `pyvrrp show` has it. Raises BadRequestError if it is no address and port."""
    try:
        return str(Endpoint.parse(text))
    except ValueError as error:
        raise BadRequestError(str(error)) from error


def machine_or_server_name(text: str) -> str:
    """Return the name of a real server, or the address of a machine, which stands for its real servers on all ports.

    Raises BadRequestError if the text is neither.
    """
    try:
        return str(ip_address(text.removeprefix("[").removesuffix("]")))
    except ValueError:
        return server_name(text)


def find(config: Config, server: str, virtual_name: str | None) -> Iterator[tuple[VirtualServer, RealServer]]:
    """The real servers with that name or address, perhaps only those of one virtual server."""
    try:
        address = _address_in(server)
    except ValueError:
        return
    for virtual in config.virtual_servers:
        if virtual.real_servers.has_address(address) and (virtual_name is None or has_name(virtual, virtual_name)):
            yield from ((virtual, real) for real in virtual.real_servers if is_address_of(server, str(real.endpoint)))


def _address_in(server: str) -> Address:
    """Raises ValueError if the text is neither an address nor the name of a real server."""
    try:
        return ip_address(server)
    except ValueError:
        return Endpoint.parse(server).address


def pools_with(config: Config, servers: Collection[str]) -> list[VirtualServer]:
    """The virtual servers that have one of these real servers."""
    return [
        virtual
        for virtual in config.virtual_servers
        if any(str(endpoint) in servers for endpoint, _ in virtual.real_servers.places())
    ]


def check_server(config: Config, server: str, virtual_name: str | None) -> list[tuple[VirtualServer, RealServer]]:
    """Return the real servers with that name or address. Raises BadRequestError if there is none."""
    found = list(find(config, server, virtual_name))
    if found:
        return found
    virtuals = [
        virtual for virtual in config.virtual_servers if virtual_name is None or has_name(virtual, virtual_name)
    ]
    if not virtuals and virtual_name is not None:
        names = [str(virtual.key.endpoint or virtual.key) for virtual in config.virtual_servers]
        raise BadRequestError(f"there is no virtual server {virtual_name}; {describe_known(names)}")
    known = dict.fromkeys(str(real.endpoint) for virtual in virtuals for real in virtual.real_servers)
    where = "" if virtual_name is None else f" in virtual server {virtual_name}"
    raise BadRequestError(f"there is no real server {server}{where}; {describe_known(known)}")
