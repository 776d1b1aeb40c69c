"""The network devices as the kernel reports them, and as the router gets them. It also makes the VMAC devices."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.conditions import relevant_devices, without_virtual
from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.kernel.saved_settings import saved_files
from pyvrrp.model.config import Config
from pyvrrp.net import Address
from pyvrrp.workers.vrrp.needed_parts import needs_devices

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.machine import Machine
    from pyvrrp.workers.vrrp.devices import VmacDevices
    from pyvrrp.workers.worker import Worker


class KnownDevices:
    def __init__(self, worker: Worker, changed: Callable[[str, InterfaceFacts], None]) -> None:
        """`changed` is called if a VMAC device must be evaluated again, although the kernel has reported nothing."""
        self._worker = worker
        self._changed = changed
        self.reported: dict[str, InterfaceFacts] = {}
        self.counted: dict[str, InterfaceFacts] = {}
        """Like `reported`, but without VIPs."""
        self.vmacs: VmacDevices | None = None
        """Set if the configuration needs VMACs or kernel settings."""
        self._virtual = self._static = frozenset[Address]()
        self._used = frozenset[str]()
        """Devices that matter to an instance. An empty name means all devices."""

    def adopt(self, previous: VrrpSnapshot | None) -> None:
        """Continue with the VMAC devices and kernel settings of earlier workers."""
        if previous is not None and previous.devices is not None:
            self._get_vmacs().adopt(previous.devices)
        elif saved_files():
            self._get_vmacs()

    def make(self, config: Config) -> Config:
        """Make the VMAC devices. Returns the configuration with their names."""
        return config if self.vmacs is None and not needs_devices(config) else self._get_vmacs().configure(config)

    def _get_vmacs(self) -> VmacDevices:
        if self.vmacs is None:
            from pyvrrp.workers.vrrp.devices import VmacDevices

            self.vmacs = VmacDevices(self._worker, self._vmac_changed)
        return self.vmacs

    def _vmac_changed(self, name: str) -> None:
        if name in self.reported:
            self._changed(name, self.reported[name])

    def configure(self, config: Config) -> None:
        self._virtual = config.vips
        self._static = frozenset(address.address for address in config.static_ipaddress)
        self._used = frozenset[str]().union(*map(relevant_devices, config.vrrp_instances))

    def is_used(self, name: str) -> bool:
        return name in self._used or "" in self._used

    def is_configured(self, address: Address) -> bool:
        """Whether it is a virtual or a static address."""
        return address in self._virtual or address in self._static

    def update(self, name: str, facts: InterfaceFacts | None) -> bool:
        """Note a report of the kernel. Returns whether the router must get the device from `counted`."""
        if self.vmacs is not None and self.vmacs.device_changed(name, facts):
            return False
        if self._worker.options.address_monitoring:
            self._log_addresses(name, self.reported.get(name), facts)
        if facts is None:
            self.reported.pop(name, None)
            self.counted.pop(name, None)
            return True
        self.reported[name] = facts
        before = self.counted.get(name)
        return self.count(name) != before  # our own address changes, of which there may be thousands, do not count

    def count(self, name: str) -> InterfaceFacts:
        """Compute the entry of `counted`."""
        facts = without_virtual(self.reported[name], self._virtual)
        self.counted[name] = facts if self.vmacs is None else self.vmacs.adjust_facts(name, facts, self.reported)
        return self.counted[name]

    def _log_addresses(self, name: str, before: InterfaceFacts | None, after: InterfaceFacts | None) -> None:
        """Log added and removed addresses (--address-monitoring)."""
        old, new = (set() if facts is None else set(facts.addresses) for facts in (before, after))
        for address in sorted(new - old, key=str):
            self._worker.log(Level.INFO, f"Netlink reflector reports IP {address} added to {name}")
        for address in sorted(old - new, key=str):
            self._worker.log(Level.INFO, f"Netlink reflector reports IP {address} removed from {name}")

    def add_source_addresses(self, machines: Iterable[Machine]) -> None:
        """Add the source addresses of advertisements to the VMAC devices."""
        if self.vmacs is not None:
            sources = {machine.config.advert_dev: machine.instance.source for machine in machines}
            self.vmacs.add_source_addresses(self.counted, self._virtual, sources)
