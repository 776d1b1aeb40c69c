"""Finds VIPs in the wrong place: on a machine that is not MASTER, or missing on the MASTER.

A daemon that was killed has left them, or another program has added or removed them. `core.vrrp.own_or_virtual` decides
whether one is the machine's own.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from ipaddress import ip_interface
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level, Log
from pyvrrp.core.vrrp.own_addresses import DeviceAddress, left_addresses
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.machine import Machine
    from pyvrrp.core.vrrp.messages import InterfaceFacts
    from pyvrrp.core.vrrp.snapshot import VrrpSnapshot


def added_before(previous: VrrpSnapshot | None = None) -> Collection[DeviceAddress]:
    """Return the addresses that workers in this network namespace have added. `previous`: the state of the last one.

    Raises PermissionError without root.
    """
    from pyvrrp.kernel.devices.addresses import marked_addresses
    from pyvrrp.kernel.saved_settings import read_saved
    from pyvrrp.workers.vrrp.resource_record import SUFFIX, read_description

    instances = () if previous is None else previous.instances
    present = {
        (vip.dev, ip_interface(vip.address).ip) for instance in instances for vip in instance.addresses if vip.present
    }
    return present.union(filter(None, map(read_description, read_saved(SUFFIX).values())), marked_addresses())


def describe_removal(
    instances: Iterable[VrrpInstance], devices: Mapping[str, InterfaceFacts], kept: Collection[VirtualAddress] = ()
) -> list[Log]:
    """The log lines about VIPs that are removed because their instances start now.

    `devices` has all present addresses. `kept`: those that stay.
    """
    found: dict[tuple[str, str], list[Address]] = {}
    virtual: set[tuple[str, Address]] = set()
    interfaces: dict[str, str] = {}
    for instance, vip in left_addresses(instances, {name: facts.addresses for name, facts in devices.items()}):
        if vip in kept:
            continue
        found.setdefault((instance.name, vip.dev), []).append(vip.address)
        virtual.add((vip.dev, vip.address))
        interfaces[instance.name] = instance.interface
    lines: list[Log] = []
    for (name, dev), addresses in found.items():
        names = ", ".join(map(str, addresses))
        text = f"({name}) removing VIPs: {names} on {dev}; only the MASTER has virtual addresses"
        lines.append(Log(Level.NOTICE, text))
        remaining = [address for address in devices[dev].addresses if (dev, address) not in virtual]
        if dev == interfaces[name] and not any(_reaches(interface, addresses[0]) for interface in remaining):
            version = addresses[0].version
            text = (
                f"({name}) {dev} has no IPv{version} address of its own left, so this machine may be unreachable:"
                f" virtual_ipaddress names {names}. Give {dev} another address, or remove it there"
            )
            lines.append(Log(Level.WARNING, text))
    return lines


def _reaches(remaining: Address, removed: Address) -> bool:
    """Whether the host can be reached by one address instead of the other."""
    return remaining.version == removed.version and remaining.is_link_local == removed.is_link_local


CHECK_AFTER_SECONDS: Final = 1.0
"""Seconds from a change of an interface, or of our addresses, until the check."""


def misplaced_addresses(
    machines: Iterable[Machine], devices: Mapping[str, InterfaceFacts]
) -> Iterable[tuple[str, Address, bool]]:
    """Device and address, and whether it is there although it should not be."""
    machines = list(machines)
    expected = {
        (vip.dev, vip.address) for machine in machines if machine.may_have_addresses for vip in machine.config.addresses
    }
    present: dict[str, frozenset[Address]] = {}
    for machine in machines:
        for virtual in machine.config.addresses:
            facts = devices.get(virtual.dev)
            if virtual.dev not in present:
                present[virtual.dev] = frozenset(() if facts is None else facts.addresses)
            is_there = virtual.address in present[virtual.dev]
            has_failed = facts is not None and virtual.address in facts.failed
            if (is_there or has_failed) and (virtual.dev, virtual.address) not in expected:
                yield virtual.dev, virtual.address, True
            # With duplicate address detection, an address is not usable at once.
            elif (has_failed or not (is_there or virtual.dad)) and virtual in machine.present_resources:
                yield virtual.dev, virtual.address, False
