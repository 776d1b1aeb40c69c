"""Compares the addresses in the kernel with those of the instances, and reports the differences as events.

The router decides what follows (`core.vrrp.own_or_virtual`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.messages import AddressAdded, AddressesListed, Event, InterfaceFacts, PrimaryDisplaced
from pyvrrp.core.vrrp.own_addresses import DeviceAddress
from pyvrrp.core.vrrp.own_or_virtual import present_addresses, static_addresses
from pyvrrp.core.vrrp.router import Router
from pyvrrp.errors import KernelError
from pyvrrp.kernel.devices.addresses import LinuxAddresses, promoting
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.workers.vrrp.link_reader import RETRY_SECONDS, LinkReader
from pyvrrp.workers.vrrp.primary_addresses import PrimaryAddresses
from pyvrrp.workers.vrrp.reports import WriteLog
from pyvrrp.workers.vrrp.stray_addresses import CHECK_AFTER_SECONDS, describe_removal, misplaced_addresses


class AddressWatch:
    def __init__(
        self,
        router: Router,
        addresses: LinuxAddresses,
        links: LinkReader,
        devices: Mapping[str, InterfaceFacts],
        log: WriteLog,
        handle_event: Callable[[Event], None],
        removed: Callable[[str, Address], None],
        is_deadline_due: Callable[[], bool],
    ) -> None:
        """`devices` has all addresses, and is updated by the caller. `removed` is called for a missing VIP."""
        self._router = router
        self._addresses = addresses
        self._links = links
        self._devices = devices
        self._log = log
        self._handle_event = handle_event
        self._removed = removed
        self._is_deadline_due = is_deadline_due
        self._primaries = PrimaryAddresses()
        self._is_scheduled = False
        self.is_frozen = False
        """Whether another worker takes over, so that nothing is reported."""

    def list_addresses(self, config: Config, added: Callable[[], Collection[DeviceAddress]] = tuple) -> AddressesListed:
        """Look for virtual addresses that this worker has not added. `added` returns those of earlier workers."""
        instances = [instance for instance in config.vrrp_instances if not instance.is_owner]
        vips = [vip for i in instances for vip in i.virtual_ipaddress + i.virtual_ipaddress_excluded]
        names = {vip.dev for vip in vips}.intersection(self._devices)
        foreign = {(dev, address) for dev in names for address in self._devices[dev].addresses}
        foreign.difference_update(present_addresses(self._router.machines))
        found = [vip for vip in vips if (vip.dev, vip.address) in foreign]
        earlier = frozenset((*added(), *self._static_addresses()) if found else ())
        found = [vip for vip in found if (vip.dev, vip.address) not in earlier]
        exact = {(vip.dev, vip.address) for vip in self._addresses.present(found)}
        devices = {vip.dev: self._devices[vip.dev].addresses for vip in found}
        return AddressesListed(
            monotonic(),
            devices,
            frozenset((dev, address) for dev, address in earlier if dev in devices),
            frozenset(vip for vip in found if (vip.dev, vip.address) not in exact),
        )

    def _static_addresses(self) -> Collection[DeviceAddress]:
        return static_addresses(self._router.static, self._router.config)

    def log_removals(self, instances: Iterable[VrrpInstance], listed: AddressesListed) -> None:
        """Log the VIPs that are removed because these instances start now."""
        for line in describe_removal(instances, self._devices, listed.other_prefix):
            self._log(line.level, line.text)

    def addresses_added(self, devices: Iterable[str]) -> None:
        """Schedule a read of devices that got VIPs."""
        self._links.touch(devices)
        self.check_later()

    def check_later(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_later(CHECK_AFTER_SECONDS, self._check)

    def _check(self) -> None:
        """Report VIPs that another program has added or removed without notice."""
        if self._is_deadline_due():
            asyncio.get_running_loop().call_later(RETRY_SECONDS, self._check)
            return
        self._is_scheduled = False
        self._links.read()
        if self._links.has_more:
            self.check_later()
        elif not self.is_frozen:
            misplaced = self._misplaced()
            if any(is_there for _, _, is_there in misplaced):  # the machine may have got its own address just now
                self._handle_event(self.list_addresses(self._router.config))
                misplaced = self._misplaced()
            for dev, address, is_there in misplaced:
                if is_there:
                    self._handle_event(AddressAdded(monotonic(), dev, address))
                else:
                    self._removed(dev, address)
            self.check_primaries()

    def _misplaced(self) -> list[tuple[str, Address, bool]]:
        """Like `misplaced_addresses`. A VIP that is a static address too may be there in any state."""
        static = self._static_addresses()
        found = misplaced_addresses(self._router.machines, self._devices)
        return [
            (dev, address, is_there) for dev, address, is_there in found if not (is_there and (dev, address) in static)
        ]

    def check_primaries(self) -> None:
        """Report VIPs that have made the machine's own address a secondary one since the last call."""
        machines = self._router.machines
        vips = [vip for machine in machines for vip in machine.config.addresses]
        displacing = self._primaries.displacing(vips, {vip.address for vip in vips}, self._devices)
        if not displacing or all(displacing.isdisjoint(machine.present_resources) for machine in machines):
            return
        devices = sorted({vip.dev for vip in displacing})
        text = f"This machine's own address on {', '.join(devices)} has become a secondary address"
        try:
            with promoting(devices):
                self._handle_event(PrimaryDisplaced(monotonic(), frozenset(displacing)))
        except KernelError as error:
            self._log(Level.WARNING, f"{text}, and will be removed with the virtual addresses: {error}")
        else:
            self._log(Level.NOTICE, f"{text}; added the virtual addresses again after it")
