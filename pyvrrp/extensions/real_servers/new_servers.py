"""Finds the virtual servers, the ports and the weights for `pyvrrp server add`."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from ipaddress import ip_address
from shlex import quote
from typing import TYPE_CHECKING, Final

from pyvrrp.extensions.real_servers.pools import read_health, serving_members
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.control import BadRequestError
from pyvrrp.supervision.command_names import describe_known
from pyvrrp.supervision.reload.overrides import has_name

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.net import Address
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig

_BY_PRIORITY: Final = frozenset({"fo", "ovf"})
"""The schedulers that choose the server with the highest weight. Of equal ones, IPVS takes the newest."""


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


async def default_weights(
    running: RunningConfig, places: Sequence[tuple[VirtualServer, Endpoint]]
) -> tuple[list[int], list[JSON]]:
    """Return the weight for each new server, and warnings. A server of the file gets its weight from there."""
    files, keys = running.from_files, {virtual.key for virtual, _ in places}
    in_file = {
        (virtual.key, endpoint): real.weight
        for virtual in (*files.unchanged_pools, *files.config.virtual_servers)
        if virtual.key in keys
        for endpoint, real in virtual.real_servers.places()
    }
    has_priorities = any(virtual.scheduler in _BY_PRIORITY for virtual, _ in places)
    health = await read_health(running) if has_priorities else None
    weights: list[int] = []
    warnings: list[JSON] = []
    for virtual, server in places:
        if (virtual.key, server) in in_file:
            weight = in_file[virtual.key, server]
        elif health is None or virtual.scheduler not in _BY_PRIORITY:
            weight = _lowest_weight(virtual) or 1
        elif not (weight := _standby_weight(virtual, serving_members(health, virtual))):
            warnings.append(
                f"{server} has weight 0 and gets no connections: {virtual.key.endpoint or virtual.key} uses lb_algo"
                f" {virtual.scheduler}, and with weight 1 it would replace a server that has weight 1. Raise the"
                f" weights of the other servers, then run: pyvrrp server weight {quote(str(server))} 1"
            )
        weights.append(weight)
    return weights, warnings


def _lowest_weight(virtual: VirtualServer) -> int | None:
    return min((real.weight for real in virtual.real_servers.kinds() if real.weight), default=None)


def _standby_weight(virtual: VirtualServer, serving: Collection[str]) -> int:
    """The weight for the last place in the order. If 1 is taken, it is shared only while a better server is active."""
    lowest = _lowest_weight(virtual)
    if lowest is None:
        return 1
    if lowest > 1:
        return lowest - 1
    return int(any(real.weight > 1 and str(endpoint) in serving for endpoint, real in virtual.real_servers.places()))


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
