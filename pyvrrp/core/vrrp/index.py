"""Finds instances: the same one before and after a reload, and those that an event concerns."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import count

from pyvrrp.core.vrrp.conditions import relevant_devices
from pyvrrp.core.vrrp.machine import Machine
from pyvrrp.core.vrrp.sync_group import InstanceGroup
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracker
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address

Key = tuple[str, int, int, int]
"""Identifies an instance across reloads, whatever its name: interface, virtual router ID, address family, and a number.

The number distinguishes unicast instances that share the first three but have different peers.
"""
VirtualRouter = tuple[str, int, int]
"""Interface, virtual router ID and address family, by which datagrams are assigned to instances."""


def virtual_router(config: VrrpInstance) -> VirtualRouter:
    return config.advert_dev, config.virtual_router_id, config.family


def instances_by_key(config: Config, before: Mapping[Key, VrrpInstance] = {}) -> dict[Key, VrrpInstance]:
    """The instances of the configuration, in order.

    `before`: those of the configuration until now. If several differ only in the number, names tell which is which.
    """
    former: dict[tuple[VirtualRouter, str], dict[str, Key]] = {}
    for key, instance in before.items():
        former.setdefault((key[:3], instance.interface), {})[instance.name] = key
    names = {(virtual_router(instance), instance.name) for instance in config.vrrp_instances}
    by_key: dict[Key, VrrpInstance] = {}
    numbers: defaultdict[VirtualRouter, Iterator[int]] = defaultdict(count)
    for instance in config.vrrp_instances:
        where = virtual_router(instance)
        same = former.get((where, instance.interface), {})  # a VMAC can keep its name on another interface
        renamed = (name for name in same if (where, name) not in names)
        name = instance.name if instance.name in same else next(renamed, None)
        if name is None:
            key = next(new for number in numbers[where] if (new := (*where, number)) not in before)
        else:
            key = same.pop(name)
        by_key[key] = instance
    return by_key


def known_directors(machines: Iterable[Machine]) -> tuple[str, ...]:
    """The addresses of the unicast peers, and of the masters that the instances follow."""
    found: set[Address] = set()
    for machine in machines:
        found.update(peer for peer in machine.config.unicast_peer if peer != machine.instance.source)
        if machine.follows_master and (advert := machine.instance.current_master.advert) is not None:
            found.add(advert.source)
    return tuple(sorted(map(str, found)))


class Index:
    """The instances and sync groups of a configuration, so that an event needs no search through all of them."""

    def __init__(
        self, config: Config, machines: Mapping[Machine, VrrpInstance], groups: Mapping[str, InstanceGroup]
    ) -> None:
        """`machines`: each with its configuration, which it may not have yet. `groups`: the sync groups until now."""
        self.by_name = {instance.name: machine for machine, instance in machines.items()}
        single = self.by_name.copy()
        self.named_groups: dict[str, InstanceGroup] = {}
        for block in config.vrrp_sync_groups:
            members = [single.pop(name) for name in block.members if name in single]
            group = groups.get(block.name) or InstanceGroup(block.name, members)
            group.members = members
            self.named_groups[block.name] = group
        self.groups = [*self.named_groups.values(), *(InstanceGroup(None, [machine]) for machine in single.values())]
        self.group_of = {machine: group for group in self.groups for machine in group.members}
        self.by_router: defaultdict[VirtualRouter, list[Machine]] = defaultdict(list)
        self.by_device: defaultdict[str, list[Machine]] = defaultdict(list)
        self.by_tracker: defaultdict[tuple[Tracker, str], list[Machine]] = defaultdict(list)
        self.by_address: defaultdict[tuple[str, Address], list[tuple[Machine, VirtualAddress]]] = defaultdict(list)
        """By device and address."""
        self.by_advertised_address: dict[tuple[str, Address], Machine] = {}
        """By interface of the advertisements and address."""
        self.with_routes = [machine for machine, instance in machines.items() if instance.virtual_routes]
        for machine, instance in machines.items():
            self.by_router[virtual_router(instance)].append(machine)
            for address in instance.addresses:
                self.by_address[address.dev, address.address].append((machine, address))
            for address in instance.virtual_ipaddress:
                self.by_advertised_address[instance.advert_dev, address.address] = machine
            for kind, track in instance.tracked:
                self.by_tracker[kind, track.name].append(machine)
            # Any interface may get or lose a configured source address.
            anywhere = set() if instance.mcast_src_ip is None else {""}
            for dev in relevant_devices(instance) | anywhere:
                self.by_device[dev].append(machine)
