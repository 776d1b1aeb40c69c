"""Finds instances that a NAT pool needs on one director, although no sync group keeps them together."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import cache
from socket import AF_INET6
from typing import NamedTuple

from pyvrrp.model.config import Config
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Network


class Sides(NamedTuple):
    outer: str
    """The instance with the address of the virtual server."""
    inner: str
    """The instance with the gateway of the real servers."""


def separate_sides(config: Config, subnets: Mapping[str, Collection[Network]]) -> dict[Sides, set[Address]]:
    """Returns such instances, with the real servers that need both. `subnets` are those of each device."""
    group_of = {name: group.members[0].name for name, group in config.groups_by_member().items()}
    if len(set(group_of.values())) < 2:
        return {}
    owners = {vip.address: instance.name for instance in config.vrrp_instances for vip in instance.addresses}
    gateways: dict[Network, dict[str, str]] = {}
    by_version: dict[int, dict[str, str]] = {4: {}, 6: {}}
    for instance in config.vrrp_instances:
        for network in _networks(instance, subnets):
            gateways.setdefault(network, {})[group_of[instance.name]] = instance.name
    for address, name in owners.items():
        by_version[address.version][group_of[name]] = name

    @cache
    def inner_instance(server: Address) -> str | None:
        """With VIPs of several groups in its network, the gateway of the server is not known."""
        near = {group: name for net, names in gateways.items() if server in net for group, name in names.items()}
        return next(iter(near.values())) if len(near) == 1 else None

    found: dict[Sides, set[Address]] = {}
    for pool in config.virtual_servers:
        outers: set[str] = set()
        for key in pool.services():
            if key.endpoint is None:  # only the firewall knows the VIP of a mark, unless there is no choice
                choices = by_version[6 if key.family == AF_INET6 else 4]
                outers.update(choices.values() if len(choices) == 2 else ())
            elif key.endpoint.address in owners:
                outers.add(owners[key.endpoint.address])
        for server in (real.endpoint.address for real in pool.real_servers if real.forwarding is Forwarding.NAT):
            if (inner := inner_instance(server)) is not None:
                for outer in sorted(name for name in outers if group_of[name] != group_of[inner]):
                    found.setdefault(Sides(outer, inner), set()).add(server)
    return found


def _networks(instance: VrrpInstance, subnets: Mapping[str, Collection[Network]]) -> Iterator[Network]:
    """Yields the networks whose machines can use a VIP of the instance as their gateway."""
    parents = instance.vmac_parents
    for vip in instance.addresses:
        for network in (vip.interface.network, *subnets.get(parents.get(vip.dev, vip.dev), ())):
            is_near = vip.address in network or (vip.address.is_link_local and network.version == vip.address.version)
            if is_near and network.num_addresses > 1:
                yield network
