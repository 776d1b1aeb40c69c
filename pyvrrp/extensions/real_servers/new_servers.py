"""Finds the virtual servers and the ports for `pyvrrp server add`."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address
from typing import TYPE_CHECKING

from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.control import BadRequestError
from pyvrrp.supervision.command_names import describe_known
from pyvrrp.supervision.reload.overrides import has_name

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.net import Address


def new_places(config: Config, server: str, virtual_name: str | None) -> list[tuple[VirtualServer, Endpoint]]:
    """Return each virtual server that gets a real server, with that real server. Raises BadRequestError.

    `server` is the name of a real server, or the address of a machine. `virtual_name` is the value of --to.
    """
    virtuals = [
        virtual for virtual in config.virtual_servers if virtual_name is not None and has_name(virtual, virtual_name)
    ]
    if not virtuals:
        names = [str(virtual.key.endpoint or virtual.key) for virtual in config.virtual_servers]
        raise BadRequestError(f"there is no virtual server {virtual_name}; {describe_known(names)}")
    try:
        machine = ip_address(server)
    except ValueError:
        if len(virtuals) > 1:
            raise _choose_one(f"{virtual_name} has several virtual servers", virtuals) from None
        places = [(virtuals[0], Endpoint.parse(server))]
    else:
        # A web server must not join the mail pool of the same VIP.
        if len({_machines(virtual) | {machine} for virtual in virtuals}) > 1:
            raise _choose_one(f"the virtual servers of {virtual_name} have different machines", virtuals)
        places = [(virtual, _with_port_of_pool(machine, virtual)) for virtual in virtuals]
    missing = [(virtual, endpoint) for virtual, endpoint in places if endpoint not in _endpoints(virtual)]
    if not missing:
        raise BadRequestError(f"{server} is a real server of {virtuals[0].key} already")
    return missing


def _endpoints(virtual: VirtualServer) -> list[Endpoint]:
    return [endpoint for endpoint, _ in virtual.real_servers.places()]


def _machines(virtual: VirtualServer) -> frozenset[Address]:
    return frozenset(endpoint.address for endpoint in _endpoints(virtual))


def _with_port_of_pool(machine: Address, virtual: VirtualServer) -> Endpoint:
    ports = {endpoint.port for endpoint in _endpoints(virtual)}
    if len(ports) != 1:
        raise BadRequestError(
            f"the real servers of {virtual.key} have no common port, so nothing was changed."
            f" Write {machine} with its port, and add it to one virtual server at a time"
        )
    return Endpoint(machine, ports.pop())


def _choose_one(reason: str, virtuals: Sequence[VirtualServer]) -> BadRequestError:
    names = [str(virtual.key.endpoint or virtual.key) for virtual in virtuals]
    if len(set(names)) < len(names):  # they differ only in the protocol
        names = [str(virtual.key) for virtual in virtuals]
    return BadRequestError(f"{reason}, so nothing was changed. Choose one: {', '.join(names)}")
