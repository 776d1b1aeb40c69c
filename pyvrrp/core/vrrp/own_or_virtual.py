"""Decides which virtual addresses are the machine's own, and which a killed daemon has left.

A configuration may name the address by which the machine is reached. If that were removed like a VIP, nobody could log
in and correct the mistake. docs/reference/own-address.md describes the rules for operators.

The decision is `VrrpInstance.own_addresses`. Such addresses are missing in `VrrpInstance.addresses`, so no other part
of the worker adds or removes them. These modules only provide facts, or remove what a worker is known to have added:

- `core.vrrp.own_addresses` has the first step, which needs no running instance.
- `workers.vrrp.address_watch` reports the addresses in the kernel as events.
- `workers.vrrp.resource_record` saves what a worker adds, and `workers.vrrp.stray_addresses.added_before` reads it.
- `supervision.processes.orphaned_addresses` removes the VIPs of a crashed worker.
- `tools.leftovers` and `tools.diagnosis` tell the operator.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level, Log
from pyvrrp.core.vrrp.messages import Action, AddressesListed
from pyvrrp.core.vrrp.own_addresses import DeviceAddress, addition, as_virtual, marked_as_own, with_own_addresses
from pyvrrp.core.vrrp.resources import Static, actions_to_add, actions_to_remove, addresses_of, routing_of
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State, describe_own_address
from pyvrrp.time_units import MILLISECOND, SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.machine import Machine

_REVIEW_INTERVAL: Final[Micros] = SECOND
_UNDECIDED_INTERVAL: Final[Micros] = 100 * MILLISECOND
_BOOT_FAULT_TIME: Final[Micros] = 3 * SECOND
"""A FAULT of this length is usual at a boot, while links and link-local addresses come up."""


class OwnAddresses:
    """The router's decision, in two steps: `marked` finds the addresses that look like the machine's own, and `review`
    finds the leftovers among them, from the states of the instances and the advertisements of the master."""

    __slots__ = ("leftovers", "other_prefix", "review_at", "undecided")

    def __init__(self) -> None:
        self.undecided: set[VirtualAddress] = set()
        """Marked addresses that were there at the start, so that a killed daemon may have left them."""
        self.leftovers: set[VirtualAddress] = set()
        """Addresses that were marked, and count as virtual ones now."""
        self.other_prefix: set[VirtualAddress] = set()
        """Addresses that are on their device with another prefix length. They stay there, as with keepalived."""
        self.review_at: Micros | None = None

    @staticmethod
    def marked(config: Config, listed: AddressesListed, machines: Iterable[Machine]) -> Config:
        """The configuration with its `own_addresses`."""
        return with_own_addresses(config, listed.devices, lambda: listed.added.union(present_addresses(machines)))

    def note_prefixes(self, config: Config, listed: AddressesListed, machines: Iterable[Machine]) -> list[Action]:
        """Update `other_prefix`, and log the new ones. While a MASTER has an address, it is not in `listed`."""
        before, held = self.other_prefix, present_addresses(machines) if self.other_prefix else ()
        self.other_prefix = {*listed.other_prefix, *(vip for vip in before if (vip.dev, vip.address) in held)}
        new = self.other_prefix - before
        if not new:
            return []
        return [
            Log(Level.WARNING, f"({instance.name}) {describe_other_prefix(vip)}")
            for instance in config.vrrp_instances
            for vip in instance.addresses
            if vip in new
        ]

    def with_warnings(self, machine: Machine, snapshot: InstanceSnapshot) -> InstanceSnapshot:
        if not self.other_prefix or machine.may_have_addresses:
            return snapshot
        texts = (describe_other_prefix(vip) for vip in machine.config.addresses if vip in self.other_prefix)
        return replace(snapshot, warnings=(*snapshot.warnings, *texts))

    def start(self, at: Micros, config: Config, masters: Collection[str]) -> list[Action]:
        """`masters`: the instances that had addresses in the worker before. It has decided for them."""
        others = (instance for instance in config.vrrp_instances if instance.name not in masters)
        self.undecided = {vip for instance in others for vip in marked_as_own(instance)} - self.other_prefix
        return self.report(at, config)

    def report(self, at: Micros, config: Config) -> list[Action]:
        """Log the machine's own addresses after `marked`, and schedule `review`."""
        marked = [(instance.name, vip) for instance in config.vrrp_instances for vip in marked_as_own(instance)]
        self.review_at = at + _UNDECIDED_INTERVAL if marked else None
        return [_log_own(name, vip) for name, vip in marked if vip not in self.undecided]

    def review(self, at: Micros, config: Config, machines: Collection[Machine]) -> tuple[Config, list[Action]]:
        """Returns the configuration in which the leftovers are virtual addresses, and the actions that follow.

        The source address of advertisements always stays.
        """
        sources, before = {machine.instance.source for machine in machines}, self.undecided
        self.undecided, self.review_at = set(), None
        leftovers: dict[VirtualAddress, str] = {}
        actions: list[Action] = []
        for machine in machines:
            for vip in marked_as_own(machine.config):
                stays = vip.address in sources or vip in self.other_prefix
                verdict = not stays and counts_as_leftover(at, machine, vip, since_start=vip in before)
                if verdict:
                    leftovers[vip] = machine.config.name
                    continue
                if verdict is None:
                    self.undecided.add(vip)
                elif vip in before:
                    actions.append(_log_own(machine.config.name, vip))
                self.review_at = at + (_UNDECIDED_INTERVAL if self.undecided else _REVIEW_INTERVAL)
        if not leftovers:
            return config, actions
        self.leftovers.update(leftovers)
        found = {(vip.dev, vip.address) for vip in leftovers}
        holders = (machine for machine in machines if machine.state is State.MASTER)
        needed = {(vip.dev, vip.address) for machine in holders for vip in marked_as_own(machine.config)}
        for vip, name in leftovers.items():
            if (vip.dev, vip.address) in needed:
                what = f"{vip.interface} was already on {vip.dev}, and will be removed when the instance leaves MASTER"
            else:
                what = f"removing {vip.interface} from {vip.dev}: only the MASTER has virtual addresses"
                actions += actions_to_remove(name, (vip,))
            fix = f"If it is this machine's own, delete it from the configuration, and restore it: {addition(vip)}"
            actions.append(Log(Level.WARNING, f"({name}) {what}. {fix}"))
        return as_virtual(config, found), actions


def _log_own(name: str, vip: VirtualAddress) -> Log:
    return Log(Level.WARNING, f"({name}) {describe_own_address(vip.address, vip.dev)}")


def describe_other_prefix(vip: VirtualAddress) -> str:
    """Describe an address of `OwnAddresses.other_prefix`, and the fix."""
    found = f"{vip.dev} has {vip.address} with another prefix length than /{vip.interface.network.prefixlen}"
    return f"{found}, so it stays there while this machine is not master: delete it from the network configuration"


def counts_as_leftover(at: Micros, machine: Machine, address: VirtualAddress, *, since_start: bool) -> bool | None:
    """Whether an address that is marked as the machine's own counts as a virtual one after all. None: not known yet.

    It does if the master advertises it. `since_start`: a killed daemon may have left it, and nothing has been decided
    yet. Then it also does if no advertisement can decide, as in keepalived.
    """
    if machine.state is State.MASTER or (
        machine.state is State.FAULT and at > machine.instance.since + _BOOT_FAULT_TIME
    ):
        return since_start
    if (advert := machine.instance.current_master.advert) is None:
        return None if since_start else False
    # No master advertises its excluded addresses. If it has the same other ones, it probably has these too.
    return address.address in advert.addresses or (since_start and not machine.instance.differs(advert))


def present_addresses(machines: Iterable[Machine]) -> Collection[DeviceAddress]:
    """The addresses that this worker has added, or has from the worker before."""
    return {(vip.dev, vip.address) for machine in machines for vip in addresses_of(machine.present_resources)}


def static_addresses(static: Static, config: Config) -> Collection[DeviceAddress]:
    """The static addresses that this worker has added. Those that count as the machine's own were there before."""
    added = {(address.dev, address.address) for address in addresses_of(static.present)}
    if not added:
        return added
    return added - {(vip.dev, vip.address) for instance in config.vrrp_instances for vip in marked_as_own(instance)}


def restore_primaries(machines: Iterable[Machine], displacing: Collection[VirtualAddress]) -> list[Action]:
    """Remove these VIPs and add them again, so that the machine's own address is the primary one of their subnet."""
    actions: list[Action] = []
    for machine in machines:
        present = machine.instance.resources.present_in_order
        name, moved = machine.config.name, [resource for resource in present if resource in displacing]
        if moved:  # the kernel drops the routes that have them as source
            actions += actions_to_remove(name, moved) + actions_to_add(name, (*moved, *routing_of(present)))
    return actions
