"""Finds the virtual addresses that look like the machine's own, and those that are left behind.

`check` and `doctor` use this too, so it imports only the model. The router's decision is in `own_or_virtual`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from shlex import quote
from typing import TypeAlias

from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import OWNER_PRIORITY, Address, Interface

DeviceAddress: TypeAlias = tuple[str, Address]
"""A network device, and an address on it."""


def with_own_addresses(
    config: Config, devices: Mapping[str, Collection[Address]], added: Callable[[], Collection[DeviceAddress]]
) -> Config:
    """Set `own_addresses` of the instances, so that nothing removes the addresses by which this machine is reached.

    If a device has only virtual addresses, apart from those that daemons have added, the first one is the machine's.
    `devices` has the primary addresses first. `added` returns those that daemons have added.
    """
    named = {(vip.dev, vip.address) for instance in config.vrrp_instances for vip in _listed(instance)}
    static = {(static.dev, static.address) for static in config.static_ipaddress} - named
    has_static = {(dev, address.version, address.is_link_local) for dev, address in static}
    own: set[DeviceAddress] = set()
    before: Collection[DeviceAddress] | None = None
    for dev in _devices_with_own_addresses(config):
        kinds: dict[tuple[int, bool], list[DeviceAddress]] = {}
        for address in devices.get(dev, ()):
            kinds.setdefault((address.version, address.is_link_local), []).append((dev, address))
        for kind, present in kinds.items():
            if (dev, *kind) not in has_static and not named.isdisjoint(present):
                before = added() if before is None else before
                rest = [address for address in present if address not in before]
                own.update(rest[:1] if named.issuperset(rest) else ())

    def marked(instance: VrrpInstance) -> VrrpInstance:
        is_owner = instance.priority == OWNER_PRIORITY
        found = () if is_owner else tuple(vip.address for vip in _listed(instance) if (vip.dev, vip.address) in own)
        return instance if found == instance.own_addresses else replace(instance, own_addresses=found)

    if not own and not any(instance.own_addresses for instance in config.vrrp_instances):
        return config
    return replace(config, vrrp_instances=tuple(map(marked, config.vrrp_instances)))


def as_virtual(config: Config, addresses: Collection[DeviceAddress]) -> Config:
    """Undo `with_own_addresses` for these addresses."""

    def unmarked(instance: VrrpInstance) -> VrrpInstance:
        kept = tuple(vip.address for vip in marked_as_own(instance) if (vip.dev, vip.address) not in addresses)
        return replace(instance, own_addresses=kept) if instance.own_addresses else instance

    return replace(config, vrrp_instances=tuple(map(unmarked, config.vrrp_instances)))


def marked_as_own(instance: VrrpInstance) -> list[VirtualAddress]:
    own = instance.own_addresses
    return [vip for vip in _listed(instance) if vip.address in own] if own else []


def _devices_with_own_addresses(config: Config) -> set[str]:
    """The devices with virtual addresses that probably have an address of their own, too."""
    instances = [instance for instance in config.vrrp_instances if instance.priority != OWNER_PRIORITY]
    found = {instance.interface for instance in instances if _needs_address(instance)}
    found.update(vip.dev for instance in instances for vip in _listed(instance) if vip.dev != instance.interface)
    return found.difference(vmac.name for instance in instances for vmac in instance.vmacs)


def _needs_address(instance: VrrpInstance) -> bool:
    """Whether its interface must have an address of its own, to advertise from."""
    source = instance.mcast_src_ip
    return source is None or any(vip.address == source for vip in _listed(instance))


def _listed(instance: VrrpInstance) -> tuple[VirtualAddress, ...]:
    """The virtual addresses in the configuration."""
    return instance.virtual_ipaddress + instance.virtual_ipaddress_excluded


def left_addresses(
    instances: Iterable[VrrpInstance], devices: Mapping[str, Collection[Address]]
) -> Iterator[tuple[VrrpInstance, VirtualAddress]]:
    """The virtual addresses that are on their devices before any instance is MASTER. An address owner keeps its own."""
    for instance in instances:
        if instance.priority != OWNER_PRIORITY:
            yield from ((instance, vip) for vip in instance.addresses if vip.address in devices.get(vip.dev, ()))


def removal(address: VirtualAddress, *, promote: bool = False) -> str:
    """The command that removes it. `promote`: otherwise the kernel would remove other addresses with it."""
    keep = f"sysctl -w {quote(f'net/ipv4/conf/{address.dev}/promote_secondaries=1')} && " if promote else ""
    return f"{keep}ip addr del {address.interface} dev {quote(address.dev)}"


def addition(address: VirtualAddress) -> str:
    """The command that adds it."""
    return f"ip addr add {address.interface} dev {quote(address.dev)}"


def has_secondaries(interface: Interface, present: Collection[Address]) -> bool:
    """Whether the kernel removes other addresses with this one, unless promote_secondaries is set.

    `present`: the addresses of its device, in the kernel's order.
    """
    near = [address for address in present if address.version == 4 and address in interface.network]
    return len(near) > 1 and near[0] == interface.ip
