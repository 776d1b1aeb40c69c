"""Creates virtual MAC and ipvlan devices, changes the kernel settings that they need, and undoes both at the end.

The devices exist in every state, so a takeover only has to add addresses. They stay when a worker is replaced, and are
removed when the daemon stops. This module is imported only if the configuration needs it.
"""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_interface
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.conditions import choose_source
from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.core.vrrp.snapshot import DeviceSnapshot
from pyvrrp.core.vrrp.vmacs import (
    KINDS,
    Purpose,
    choose_names,
    device_families,
    device_settings,
    is_usable,
    purposes,
    saved_purposes,
    vmac_settings,
)
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.devices.vmacs import LinuxVmacs
from pyvrrp.kernel.saved_settings import DRAIN, SavedSettings, read_saved
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.config import Config
from pyvrrp.model.found_device import FoundDevice
from pyvrrp.model.vmac import MIN_MTU, DeviceKind, Vmac
from pyvrrp.net import Address, Interface

if TYPE_CHECKING:
    from pyvrrp.workers.worker import Worker

_LINK_DELAY_SECONDS: Final = 1.0
"""Seconds after which a new device must have its link up. Until then the state of its parent counts."""
_STRICT: Final = "1"
_LOOSE: Final = "2"
"""The modes of rp_filter."""
_ALL: Final = "net/ipv4/conf/all/rp_filter"
_RP_FILTER_POLL_SECONDS: Final = 5.0
"""Seconds between polls of rp_filter, for all devices and for each VMAC. `sysctl --system` and `ufw enable` may set it
again. In strict mode, no client reaches the addresses on a VMAC. In loose mode too, a backup hears no master."""


class _Link(NamedTuple):
    device_index: int
    up: bool
    mtu: int


class VmacDevices:
    """Manages the devices that the configuration needs.

    `facts_changed` is called with the name of a device when its own link state starts to count.
    """

    def __init__(self, worker: Worker, facts_changed: Callable[[str], None]) -> None:
        self._vmacs = LinuxVmacs()
        self._sysctls = LinuxSysctls()
        self._saved_settings = SavedSettings()
        self._worker = worker
        self._facts_changed = facts_changed
        self._config = Config()
        self._wanted: dict[str, Vmac] = {}
        self._purposes: dict[str, Purpose] = {}
        self._adopted: dict[str, str] = {}
        """What earlier workers have saved, until the first configuration."""
        self._families: dict[str, set[int]] = {}
        """IP versions that each device needs."""
        self._by_parent: dict[str, list[Vmac]] = {}
        self._old_groups: dict[str, int | None] = {}
        """The option `group` of each device before the last reload."""
        self._written: dict[str, dict[str, str]] = {}
        """The settings that each device has got. They are not written again, because scripts may have changed them."""
        self._inherited: tuple[str, ...] = ()
        """The devices of the worker before this one."""
        self._vrfs: dict[str, int] = {}
        """Index of the VRF in which the parent of each device was last seen; 0 for none."""
        self._links: dict[str, _Link] = {}
        """The last reports about our devices and their parents."""
        self._made: dict[str, int | None] = {}
        """Devices that exist, and the index of the interface below each; None if it is unknown."""
        self._originals: dict[str, str] = {}
        """Kernel settings before the daemon changed them, by path."""
        self._settings: dict[str, str] = {}
        """Wanted kernel settings of other devices, by path."""
        self._source_addresses: dict[str, Interface] = {}
        """Source addresses of advertisements, by device."""
        self._new: set[str] = set()
        self._refused: set[str] = set()
        """Devices that could not be created; each was logged."""
        self._read_only: set[str] = set()
        """Settings that could not be written, as in some containers. The poll skips them."""
        self._is_frozen = False
        self._rp_filter: str | None = None
        """What `_ALL` was after the last change of settings. None if it does not matter."""
        self._timer: asyncio.TimerHandle | None = None
        self._adopt()

    def _adopt(self) -> None:
        """Take over the devices and settings of a daemon that was killed with all its processes, to undo them at the
        end."""
        try:
            saved = self._adopted = self._saved_settings.adopt()
        except KernelError as error:
            self._log_error(error)
            return
        present = self._vmacs.dump()
        for what, before in saved.items():
            if "/" in what:
                self._originals[what] = before
            elif what in present and present[what].kind in KINDS:
                self._made[what] = None
            else:
                self._saved_settings.forget(what)
        if saved:
            text = f"taking over devices and settings of an earlier process: {', '.join(saved)}"
            self._worker.log(Level.NOTICE, text)

    def freeze(self) -> None:
        """Let another worker take over the devices and settings, and change none until `unfreeze`."""
        self._is_frozen = True
        self._saved_settings.release()

    def unfreeze(self) -> None:
        """The other worker did not take over: correct what has changed meanwhile."""
        self._is_frozen = False
        self.configure(self._config)

    def adopt(self, previous: DeviceSnapshot) -> None:
        """Take over the devices and settings of a crashed worker."""
        self._made |= dict.fromkeys(previous.made)
        self._inherited = previous.made
        self._originals = dict(previous.sysctls) | self._originals

    def configure(self, config: Config) -> Config:
        """Create the wanted devices. Returns the configuration with their final names.

        Call `remove_unwanted` afterwards, when instances of the old configuration have sent their last advertisements.
        """
        present = self._vmacs.dump()
        self._config = config = choose_names(config, present, self._purposes | saved_purposes(self._adopted, config))
        self._purposes = purposes(config)
        self._old_groups = {name: vmac.group for name, vmac in self._wanted.items()}
        self._wanted = {vmac.name: vmac for instance in config.vrrp_instances for vmac in instance.vmacs}
        self._families = device_families(config)
        self._inherit_settings()
        self._by_parent = {}
        for vmac in self._wanted.values():
            self._by_parent.setdefault(vmac.parent, []).append(vmac)
        self._apply_settings()
        if replaced := [
            name for name, v in self._wanted.items() if name in present and not is_usable(v, present[name])
        ]:
            for name in replaced:  # first, because another device may get its MAC address
                self._remove(name)
            present = self._vmacs.dump()
        for vmac in self._wanted.values():
            self._make(vmac, present)
        if self._rp_filter is not None:
            self._check_rp_filter()
        return config

    def _inherit_settings(self) -> None:
        """Note which devices have their settings from the last worker."""
        saved, self._adopted = self._adopted, {}
        for name in self._wanted.keys() & self._inherited:
            if saved.get(name) == str(self._purposes[name]):
                # Without the IP versions of its addresses, because the configuration may have new ones.
                self._written[name] = vmac_settings(self._wanted[name], ())

    def remove_unwanted(self) -> None:
        if leaving := self._unwanted():
            for name in leaving:
                self._remove(name)
            if missing := [vmac for name, vmac in self._wanted.items() if name not in self._made]:
                present = self._vmacs.dump()
                for vmac in missing:
                    self._make(vmac, present)

    def _unwanted(self) -> list[str]:
        return [name for name in self._made if name not in self._wanted]

    @property
    def made(self) -> frozenset[str]:
        return frozenset(self._made)

    @property
    def families(self) -> Mapping[str, Collection[int]]:
        """The IP versions that each wanted device needs."""
        return self._families

    @property
    def borrowed_addresses(self) -> frozenset[tuple[Address, str]]:
        """Link-local addresses that VMACs share with their parents, with the device."""
        return frozenset(
            (address.ip, name) for name, address in self._source_addresses.items() if address.ip.is_link_local
        )

    def snapshot(self) -> DeviceSnapshot:
        return DeviceSnapshot(made=tuple(self._made), sysctls=tuple(self._originals.items()))

    def stop(self) -> None:
        """Remove all devices and restore all settings."""
        self._wanted, self._by_parent, self._settings = {}, {}, {}  # messages about devices can still follow
        if self._timer is not None:
            self._timer.cancel()
        for name in list(self._made):
            self._remove(name)
        for path in list(self._originals):
            self._restore(path)

    def device_changed(self, name: str, facts: InterfaceFacts | None) -> bool:
        """Handle a change of a device, or its removal (None). Returns True if it was one of ours and exists again."""
        if self._is_frozen:
            return False
        if facts is None:
            self._links.pop(name, None)
            self._source_addresses.pop(name, None)
            for path in [path for path in self._originals if f"/conf/{name}/" in path]:
                del self._originals[path]
                self._record(path, None)
        vmac = self._wanted.get(name)
        if vmac is not None and (facts is None or self._is_deleted(name, facts)):
            self._made.pop(name, None)
            self._written.pop(name, None)
            return self._make(vmac, self._vmacs.dump(), again=True)
        if facts is None:
            return False
        vmacs = self._by_parent.get(name, [])
        if vmacs:
            self._apply_settings()
        elif (path := f"net/ipv4/conf/{name}/promote_secondaries") in self._settings:
            self._set(path, self._settings[path])  # the device may be new
        if moved := [vmac for vmac in vmacs if self._made.get(vmac.name) != facts.index]:
            present = self._vmacs.dump()  # two interfaces may have exchanged their names
            for vmac in moved:
                self._make(vmac, present)
        self._link_changed(name, facts)
        return False

    def _link_changed(self, name: str, facts: InterfaceFacts) -> None:
        """Handle another link state or MTU. The kernel sets an interface down and up when it changes its VRF."""
        link = _Link(facts.index, facts.up, facts.mtu)
        if (name not in self._wanted and name not in self._by_parent) or self._links.get(name) == link:
            return
        had_no_ipv6 = self._lacks_ipv6(name)
        self._links[name] = link
        try:
            if had_no_ipv6 and name in self._wanted:  # the kernel has reset the IPv6 settings
                self._written.pop(name, None)
                self._write_settings(self._wanted[name])
            if name in self._by_parent and (parent := self._vmacs.find(facts.index)) is not None:
                self._follow_parent(self._by_parent[name], parent)
        except KernelError as error:
            self._log_error(error)

    def _lacks_ipv6(self, name: str) -> bool:
        return name in self._links and self._links[name].mtu < MIN_MTU[6]

    def _follow_parent(self, vmacs: Iterable[Vmac], parent: FoundDevice) -> None:
        vrf = self._vmacs.vrf_of(parent)
        too_small = []
        for vmac in vmacs:
            if vmac.name in self._made and (found := self._vmacs.find(self._vmacs.index(vmac.name))) is not None:
                self._follow_vrf(vmac.name, found, vrf)
                if self._has_lost_ipv6(vmac, found, parent):
                    too_small.append(vmac)
        if too_small:
            present = self._vmacs.dump()
            for vmac in too_small:
                self._make(vmac, present)

    def _follow_vrf(self, name: str, found: FoundDevice, vrf: int) -> None:
        """Move the device only if its parent has moved: an operator may have put it into another VRF."""
        if vrf not in (self._vrfs.get(name, 0), found.master):
            self._vmacs.set_vrf(name, vrf)
            self._worker.log(Level.INFO, f"{name} follows its interface {'into' if vrf else 'out of'} a VRF")
        self._vrfs[name] = vrf

    def _has_lost_ipv6(self, vmac: Vmac, found: FoundDevice, parent: FoundDevice) -> bool:
        """The kernel lowers the MTU of a macvlan together with that of its parent, but does not raise it again."""
        return 6 in self._families[vmac.name] and found.mtu < MIN_MTU[6] <= parent.mtu

    def _is_deleted(self, name: str, facts: InterfaceFacts) -> bool:
        """Whether the device was deleted. The kernel first reports that it is down."""
        if facts.up or name in self._new:
            return False
        return self._vmacs.index(name) != facts.index

    def adjust_facts(
        self, name: str, facts: InterfaceFacts, interfaces: Mapping[str, InterfaceFacts]
    ) -> InterfaceFacts:
        """Replace the link state of a new device by that of its parent, until its own state is known."""
        if facts.up or name not in self._new:
            return facts
        parent = interfaces.get(self._wanted[name].parent) if name in self._wanted else None
        return replace(facts, up=parent is not None and parent.up)

    def add_source_addresses(
        self,
        interfaces: Mapping[str, InterfaceFacts],
        virtual: Collection[Address],
        current: Mapping[str, Address | None] = {},
    ) -> None:
        """Add the source addresses of advertisements to the devices. For IPv6 it is the parent's link-local address.

        `current`: the source addresses until now, by device.
        """
        sources: dict[str, Interface | None] = {}  # None: the present one stays
        for instance in self._config.vrrp_instances:
            for vmac in instance.address_vmacs:
                if vmac.family == 6:  # the kernel needs one to find neighbors for the packets that it forwards
                    sources.setdefault(vmac.name, _link_local(interfaces.get(vmac.parent)))
            own = instance.vmac
            if own is not None and own.address is not None:
                sources[own.name] = own.address
            elif own is not None and own.mac and instance.family == 6 and not instance.vmac_xmit_base:
                source = choose_source(instance, interfaces, virtual, current.get(own.name))
                sources[own.name] = None if source is None else _on_link(source)
        for name, address in sources.items():
            if address is not None and name in self._made:
                self._set_source_address(name, address)
        for name in (self._source_addresses.keys() & self._wanted.keys()) - sources.keys():
            self._set_source_address(name, None)

    def source_removed(self, name: str, address: Address) -> bool:
        """Handle the removal of an address. Returns True if it was a source address, which must be added again."""
        source = self._source_addresses.get(name)
        if source is None or source.ip != address:
            return False
        del self._source_addresses[name]
        return True

    def _set_source_address(self, name: str, address: Interface | None) -> None:
        old = self._source_addresses.get(name)
        if old == address or (address is not None and address.version == 6 and self._lacks_ipv6(name)):
            return
        try:
            if old is not None:
                self._vmacs.remove_address(name, old)
                del self._source_addresses[name]
            if address is not None:
                self._vmacs.add_address(name, address, preferred=address == self._wanted[name].address)
                self._source_addresses[name] = address
        except KernelError as error:
            self._log_error(error)

    def _make(self, vmac: Vmac, present: Mapping[str, FoundDevice], *, again: bool = False) -> bool:
        """Make sure that the device exists and is up. Returns False if this fails. `present`: all devices."""
        name = vmac.name
        try:
            parent, found = present.get(vmac.parent), present.get(name)
            if parent is None:
                return False
            if found is not None and (not is_usable(vmac, found) or self._has_lost_ipv6(vmac, found, parent)):
                self._vmacs.remove(name)
                found = None
            self._record(name, str(self._purposes[name]))
            vrf = self._vmacs.vrf_of(parent)
            if found is None:
                self._vmacs.make(vmac, parent, vrf)
                self._vrfs[name] = vrf
                self._written.pop(name, None)
                self._expect_link(name)
                self._source_addresses.pop(name, None)
            else:
                self._follow_vrf(name, found, vrf)
            self._links[name] = _Link(0, up=False, mtu=(found or parent).mtu)  # until the kernel reports it
            changed = self._write_settings(vmac)
            if found is not None and changed & {"accept_ra", "autoconf"}:  # keepalived made it
                self._vmacs.remove_autoconfigured(name, self._addresses_on(name))
            group = parent.group if vmac.group is None else vmac.group
            self._vmacs.set_up(name, None if vmac.group == self._old_groups.get(name) else group)
        except KernelError as error:
            # After a reload, an old device may have the same MAC address. It must be removed before the new one can be
            # up.
            if name not in self._refused and not self._unwanted():
                self._refused.add(name)
                self._log_error(error)
            return False
        self._refused.discard(name)
        self._made[name] = parent.index
        if found is None:
            text = (
                f"{name} was removed by another program; creating it again"
                if again
                else f"created {name} on {vmac.parent}"
            )
            self._worker.log(Level.WARNING if again else Level.INFO, text)
        self._worker.state_changed()
        return True

    def _write_settings(self, vmac: Vmac) -> set[str]:
        """Write the settings that the device has not got yet. Returns the names of those that had another value."""
        before = self._written.get(vmac.name, {})
        settings = self._written[vmac.name] = vmac_settings(vmac, self._families[vmac.name])
        rp_filter = f"net/ipv4/conf/{vmac.name}/rp_filter"
        if rp_filter in settings:
            settings[rp_filter] = self._rp_filter_of_vmacs()
        new = ((path, value) for path, value in settings.items() if before.get(path) != value)
        return {path.rpartition("/")[2] for path, value in new if self._write(path, value)}

    def _rp_filter_of_vmacs(self) -> str:
        """A strict filter drops all clients. If `all` must keep it, the loose one replaces it: its value is higher."""
        stays_strict = self._sysctls.read(_ALL) == _STRICT and self._sysctls.is_read_only()
        return _LOOSE if stays_strict else "0"

    def _addresses_on(self, name: str) -> set[Address]:
        virtual = (address for instance in self._config.vrrp_instances for address in instance.addresses)
        return {address.address for address in (*self._config.static_ipaddress, *virtual) if address.dev == name}

    def _expect_link(self, name: str) -> None:
        self._new.add(name)
        asyncio.get_running_loop().call_later(_LINK_DELAY_SECONDS, self._check_link, name)

    def _check_link(self, name: str) -> None:
        if name in self._new:
            self._new.discard(name)
            self._facts_changed(name)

    def _remove(self, name: str) -> None:
        self._made.pop(name, None)
        self._vrfs.pop(name, None)
        self._written.pop(name, None)
        self._source_addresses.pop(name, None)
        try:
            self._vmacs.remove(name)
        except KernelError as error:
            self._log_error(error)
        else:
            self._record(name, None)

    def _record(self, what: str, value: str | None) -> None:
        """Save the purpose of a device or the original value of a setting. None deletes the record."""
        try:
            self._saved_settings.update({what: value})
        except KernelError as error:
            if "saved settings" not in self._refused:
                self._refused.add("saved settings")
                self._log_error(error)

    # Settings of other devices.

    def _apply_settings(self) -> None:
        wanted = self._settings = device_settings(self._config)
        moved = self._move_rp_filter()
        for path in [path for path in self._originals if path not in wanted and path not in moved]:
            self._restore(path)
        before_drain: dict[str, str] = {}
        if wanted.keys() - self._originals.keys():
            with suppress(OSError):
                before_drain = read_saved(DRAIN)
        for path, value in wanted.items():
            self._set(path, value, before_drain.get(path))
        self._rp_filter = self._sysctls.read(_ALL) if moved else None

    def _check_rp_filter(self) -> None:
        """Correct rp_filter if another program has changed it, now and at intervals."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(_RP_FILTER_POLL_SECONDS, self._check_rp_filter)
        if self._is_frozen:
            return
        if self._rp_filter not in (None, self._sysctls.read(_ALL)):
            self._apply_settings()
        wanted = self._rp_filter_of_vmacs()
        for name, settings in self._written.items():
            path = f"net/ipv4/conf/{name}/rp_filter"
            if path not in settings or path in self._read_only:
                continue
            previous, settings[path] = settings[path], wanted
            if self._write(path, wanted) and previous == wanted:
                text = f"another program turned on rp_filter for {name}, which blocks its packets: turning it off again"
                self._worker.log(Level.NOTICE, text)

    def _move_rp_filter(self) -> set[str]:
        """Move rp_filter from `all` to each device, because `all` would apply to VMACs too. Returns all affected
        settings."""
        if not any(v.family == 4 and v.kind is DeviceKind.MACVLAN for v in self._wanted.values()):
            return set()
        value = self._sysctls.read(_ALL)
        names = [name for name in self._sysctls.devices() if name not in self._wanted]
        paths = [f"net/ipv4/conf/{name}/rp_filter" for name in names]
        # With a read-only /proc/sys, only the host can change `all`. `missing_rights` tells the operator so.
        if value is not None and value != "0" and not self._sysctls.is_read_only():
            self._worker.log(
                Level.NOTICE,
                f"rp_filter {value} for all devices would block VMACs: setting it for each other device instead",
            )
            for path in paths:
                # An unreadable value counts as 0, so that `_write` reports it.
                own = int(self._sysctls.read(path) or 0)
                if own < int(value):
                    self._set(path, value)
            self._set(_ALL, "0")
        return {_ALL, *paths}

    def _set(self, path: str, value: str, original: str | None = None) -> None:
        """`original`: the value to restore, if the present one is temporary, as during a drain."""
        before = self._sysctls.read(path)
        if before == value:
            return
        if before is not None:
            self._record(path, self._originals.setdefault(path, original or before))
            self._worker.state_changed()
        self._write(path, value)

    def _restore(self, path: str) -> None:
        self._write(path, self._originals.pop(path))
        self._record(path, None)

    def _write(self, path: str, value: str) -> bool:
        """Returns whether the setting has changed."""
        before = self._sysctls.read(path)
        if before is None:
            self._report_unreadable(path, value)
            return False
        if before == value:
            return False
        try:
            self._sysctls.write(path, value)
        except KernelError as error:
            if error.fault is not KernelFault.ABSENT:
                self._read_only.add(path)
            if error.errno != errno.EROFS:  # `missing_rights` reports those that matter, with their effect
                self._log_error(error)
            return False
        return True

    def _report_unreadable(self, path: str, value: str) -> None:
        file = f"/proc/sys/{path}"
        if not os.path.exists(file):
            return  # the device is gone, or this kernel lacks the setting
        self._read_only.add(path)
        text = f"cannot read {file}: allow access to it, or set it to {value} yourself"
        self._worker.log(Level.ERROR, text)

    def _log_error(self, error: KernelError) -> None:
        unsupported = "; this kernel does not support it" if error.fault is KernelFault.UNSUPPORTED else ""
        self._worker.log(Level.ERROR, f"{error}{unsupported}")


def _link_local(device: InterfaceFacts | None) -> Interface | None:
    addresses = () if device is None else device.addresses
    return next((_on_link(address) for address in addresses if address.version == 6 and address.is_link_local), None)


def _on_link(address: Address) -> Interface:
    return ip_interface(f"{address}/{64 if address.version == 6 else 32}")
