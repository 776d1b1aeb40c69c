"""Manages the nftables rules of instances with no_accept or VMACs.

Packets to the addresses of instances with no_accept are dropped, and so are packets that VMACs must not send. If the
kernel or the library does not support this, it is logged once and VRRP runs without the rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from ipaddress import ip_interface
from typing import TYPE_CHECKING, Final

from pyvrrp.core.nft import FAMILIES, table_name
from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.firewall import (
    TABLE,
    DeviceAddress,
    Table,
    element_changes,
    is_writable_name,
    ruleset,
    same_rules,
)
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.model.config import Config
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.workers.nft_tables import NftTables

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.messages import AddAddresses, RemoveAddresses
    from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
    from pyvrrp.workers.vrrp.devices import VmacDevices
    from pyvrrp.workers.worker import Worker

_WITHOUT: Final = ": packets to addresses with no_accept are accepted, and VMACs send their own group reports"


class VrrpFirewall:
    """Updates the nftables tables when addresses and devices change."""

    def __init__(self, make: Callable[[], LinuxFirewall], worker: Worker) -> None:
        """`make` opens the connection to nftables. It may raise KernelError."""
        self._config = Config()
        self._no_accept: frozenset[DeviceAddress] = frozenset()
        """Addresses of instances with no_accept."""
        self._addresses: set[DeviceAddress] = set()
        """Addresses of MASTERs."""
        self._present: Table | None = None
        self._tables = NftTables(make, worker.log, "vrrp", _WITHOUT)
        self._is_stopped = False

    def adopt(self, previous: VrrpSnapshot) -> None:
        """Note the addresses that are there already, of a crashed worker or from before a reload."""
        for instance in previous.instances:
            self._addresses.update((ip_interface(a.address).ip, a.dev) for a in instance.addresses if a.present)

    def watch(self) -> None:
        self._tables.watch(self._restore)

    def freeze(self) -> None:
        """Let another worker replace the tables."""
        self._tables.stop_watching()

    def unfreeze(self) -> None:
        self.watch()
        self._restore()

    def configure(self, config: Config, devices: VmacDevices | None) -> None:
        self._config = config
        self._no_accept = frozenset(
            (address.address, address.dev)
            for instance in config.vrrp_instances
            if not instance.accept
            for address in instance.addresses
        )
        firewall = config.global_defs.firewall
        if firewall is not None and (firewall.vrrp_iptables or firewall.vrrp_ipsets is not None):
            self._tables.log_once(
                "vrrp_iptables and vrrp_ipsets have no effect: an nftables table is used instead", Level.NOTICE
            )
        self.refresh(devices)

    def addresses_added(self, actions: Iterable[AddAddresses]) -> None:
        """Add rules for new addresses. Call this before the addresses are added."""
        for action in actions:
            self._addresses.update((address.address, address.dev) for address in action.addresses)
        self._apply(self._wanted(self._present))

    def addresses_removed(self, actions: Iterable[RemoveAddresses]) -> None:
        """Remove rules for removed addresses. Call this after the addresses were removed."""
        for action in actions:
            self._addresses.difference_update((address.address, address.dev) for address in action.addresses)
        self._apply(self._wanted(self._present))

    def refresh(self, devices: VmacDevices | None) -> None:
        """Update the rules for VMACs, after devices were created or removed."""
        made = frozenset[str]() if devices is None else devices.made
        families = {} if devices is None else devices.families
        vmacs = frozenset(
            (vmac.name, vmac.parent, family)
            for instance in self._config.vrrp_instances
            for vmac in instance.vmacs
            for family in families.get(vmac.name, ())
            if vmac.kind is DeviceKind.MACVLAN
            and vmac.name in made
            and is_writable_name(vmac.name)
            and is_writable_name(vmac.parent)
        )
        names = {name for name, _, _ in vmacs}
        shared = () if devices is None else devices.borrowed_addresses
        borrowed = frozenset((address, device) for address, device in shared if device in names)
        defined = self._config.global_defs.firewall
        guarded = frozenset(
            address.address.version
            for instance in self._config.vrrp_instances
            if not instance.accept
            for address in instance.addresses
        )
        table = Table(
            name=table_name(None if defined is None else defined.nftables, TABLE),
            priority=-1 if defined is None else defined.nftables_priority,
            counters=defined is not None and defined.nftables_counters,
            vmacs=vmacs,
            guarded_families=guarded,
            borrowed=borrowed,
            drops_probes=any(i.options is not None and i.options.keep_connections for i in self._config.vrrp_instances),
        )
        self._apply(self._wanted(table))

    def stop(self) -> None:
        self._tables.stop_watching()
        self._tables.keep("", ())
        self._is_stopped = True  # removing the devices afterwards must not create the tables again

    def _wanted(self, table: Table | None) -> Table:
        return replace(table or Table(), dropped=self._no_accept & self._addresses)

    def _apply(self, wanted: Table) -> None:
        before = self._present
        if self._is_stopped or wanted == before:
            return
        self._present = wanted
        if before is not None and same_rules(before, wanted):
            changes = (element_changes(before, wanted, family) for family in wanted.families)
            if all(map(self._tables.run, changes)):
                return
        self._restore()

    def _restore(self) -> None:
        if (wanted := self._present) is None:
            return
        run = self._tables.run
        self._tables.keep(wanted.name, wanted.families)
        for family in wanted.families:
            if run(ruleset(wanted, family), None if wanted.vmacs else _WITHOUT) or not wanted.vmacs:
                continue
            # The rules for VMACs need more features of the kernel than the others.
            without_vmacs = replace(wanted, vmacs=frozenset())
            if run(ruleset(without_vmacs, family) if family in without_vmacs.families else ""):
                text = f"this kernel cannot send the {FAMILIES[family]} group reports of VMACs from their parents"
                effect = "switches may learn the virtual MAC address from a BACKUP"
                self._tables.log_once(f"{text}: {effect}", Level.WARNING)
            else:
                run(ruleset(wanted, family), _WITHOUT)
