"""Makes and undoes the changes of drains in the kernel: VIPs on lo, ARP settings, and nftables tables.

The VIPs and the forwarding expire unless they are renewed. All changes are saved before they are made, so that the next
daemon removes the rest after a crash.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Collection, Iterable, Mapping
from contextlib import closing, suppress
from functools import partial
from ipaddress import ip_address, ip_interface
from typing import Final

from pyvrrp.core.drain.rules import ForwardingTable, VmacAddress, VmacFilter, arp_filter, removal
from pyvrrp.errors import KernelError
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.devices.addresses import change_addresses, encode_add, encode_remove
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.kernel.netlink import NETLINK_ROUTE, NLM_F_CREATE, NLM_F_REPLACE, Message, Netlink
from pyvrrp.kernel.routes.route_lookups import has_local_ranges
from pyvrrp.kernel.saved_settings import DRAIN, SavedSettings
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.addresses import Scope, VirtualAddress
from pyvrrp.net import Address

_LOOPBACK: Final = "lo"
_ADDRESS, _TABLE, _ARP_TABLE, _SYSCTL = "address ", "table ", "arp table ", "net/"
"""The prefixes of the saved entries."""
_ARP_SETTINGS: Final = {"arp_ignore": (1, "3"), "arp_announce": (2, "2")}
"""Each setting has its lowest sufficient value, and the value that is set otherwise.

The VIPs on lo have the scope host. With these values, the kernel answers no ARP request for them, and never uses them
as the sender of a request. It still answers for all other addresses. IPv6 needs no setting.

With arp_ignore, it does not answer for the ranges of `ip route add local` either. A machine with such a range gets an
nftables filter instead. The setting is better elsewhere: it follows the VIP at once, and survives `nft flush ruleset`.
"""
_EXPIRY_DELAY_SECONDS: Final = 2
"""The kernel can remove an expired address this late."""


class KernelChanges:
    """The changes that all drains have made in the kernel. Its methods raise KernelError."""

    def __init__(self) -> None:
        self._saved = SavedSettings(suffix=DRAIN)
        self._sysctls = LinuxSysctls()
        self._firewall: LinuxFirewall | None = None
        self._needs_filter: bool | None = None
        """Whether ARP requests need the nftables filter. It is None while no IPv4 VIP is on lo."""
        self._vmac_filter = VmacFilter(f"pyvrrp_drain_vmac_{os.getpid()}", frozenset())
        self._has_vmac_filter = False

    def remove_left(self) -> None:
        """Undo the changes of daemons that were killed."""
        self._saved.adopt()
        self.keep_addresses({}, 0)
        self.keep_tables(())

    def keep_addresses(
        self, devices: Mapping[Address, Collection[str]], seconds: int, held: Collection[Address] = ()
    ) -> None:
        """Have these VIPs on lo for this long, and remove the others.

        `devices` has the devices of the clients of each VIP. This director is the master of the VIPs in `held`.
        """
        ipv4_devices = {name for vip, names in devices.items() if vip.version == 4 for name in names}
        hidden = [vip for vip in devices if vip.version == 4 and vip not in held]
        has_filter = bool(ipv4_devices) and self._filter_arp(hidden, seconds)
        names = ["arp_announce"] if has_filter else list(_ARP_SETTINGS)
        settings = {self._hide_from_arp(device, name) for device in ipv4_devices for name in names}
        ours = {ip_address(name.removeprefix(_ADDRESS)) for name in self._entries(_ADDRESS)}
        with closing(Netlink(NETLINK_ROUTE)) as netlink:
            present = {entry.address for entry in rt.dump_addresses(netlink, netlink.device_index(_LOOPBACK))}
            wanted = devices.keys() - (present - ours)  # a real server with direct routing has the VIP on lo anyway
            self._saved.update({f"{_ADDRESS}{vip}": "" for vip in wanted})
            refused = change_addresses(netlink, _on_loopback(wanted), partial(_encode_renewal, seconds), adding=True)
            refused += change_addresses(netlink, _on_loopback(ours - wanted), encode_remove, adding=False)
        for _, error in refused:
            if error.errno != errno.EADDRNOTAVAIL:  # it has expired
                raise error.copy()
        self._saved.update({f"{_ADDRESS}{vip}": None for vip in ours - wanted})
        for path in set(self._entries(_SYSCTL)) - settings:
            # The device may be gone, or a new VMAC or another program may have changed the setting.
            if self._sysctls.read(path) == _ARP_SETTINGS[path.rpartition("/")[2]][1]:
                self._sysctls.write(path, self._saved.entries[path])
            self._saved.forget(path)
        if not ipv4_devices:
            self._needs_filter = None
        for entry in () if has_filter else self._entries(_ARP_TABLE):
            self._saved.forget(entry)
            with suppress(KernelError):  # the kernel has refused the table too
                self.run(removal(entry.removeprefix(_ARP_TABLE), "arp"))

    def _filter_arp(self, vips: Iterable[Address], seconds: int) -> bool:
        """Drop ARP requests for these VIPs. Returns False if the filter is not needed, or not possible."""
        if self._needs_filter is None:
            self._needs_filter = has_local_ranges()
        if self._needs_filter:
            name = f"pyvrrp_drain_{os.getpid()}"
            self._saved.save(f"{_ARP_TABLE}{name}", "")
            try:
                self.run(arp_filter(name, vips, seconds))
            except KernelError:
                self._needs_filter = False
        return self._needs_filter

    def _hide_from_arp(self, device: str, name: str) -> str:
        """Raise an ARP setting of the device if it is too low. Returns the path of the setting."""
        path, (sufficient, value) = f"net/ipv4/conf/{device}/{name}", _ARP_SETTINGS[name]
        own, common = self._sysctls.read(path), self._sysctls.read(f"net/ipv4/conf/all/{name}")
        if own is not None and max(int(own), int(common or 0)) < sufficient:
            self._saved.save(path, own)
            try:
                self._sysctls.write(path, value)
            except BaseException:
                self._saved.forget(path)
                raise
        return path

    def filter_vmacs(self, addresses: frozenset[VmacAddress], seconds: int, *, renew: bool) -> None:
        """Ignore the frames for these VIPs that a switch floods. After an error, it tries again at the next change.

        `seconds`: the lifetime of the VIPs on lo. After a crash, the filter must not expire before they do.
        """
        seconds += _EXPIRY_DELAY_SECONDS
        before = self._vmac_filter
        table = self._vmac_filter = VmacFilter(before.name, addresses)
        if table == before:
            if not (renew and self._has_vmac_filter):
                return
            with suppress(KernelError):  # another program has removed the table
                self.run(table.renewal(seconds))
                return
        self._has_vmac_filter = False
        if addresses:
            self._create(table.name, table.creation() + table.renewal(seconds))
            self._has_vmac_filter = True
        elif f"{_TABLE}{table.name}" in self._saved.entries:
            self._remove(table.name)

    def create_table(self, table: ForwardingTable) -> None:
        self._create(table.name, table.creation())

    def _create(self, name: str, commands: str) -> None:
        self.run("")  # without the library, nothing must be saved
        self._saved.save(f"{_TABLE}{name}", "")
        self.run(commands)

    def _remove(self, name: str) -> None:
        try:
            self.run(removal(name))
        finally:  # if the kernel has refused the table, it refuses its removal too
            self._saved.forget(f"{_TABLE}{name}")

    def keep_tables(self, names: Collection[str]) -> None:
        """Remove all other tables, except the present filter of `filter_vmacs`."""
        names = {*names, self._vmac_filter.name} if self._has_vmac_filter else names
        for entry in self._entries(_TABLE):
            if (name := entry.removeprefix(_TABLE)) not in names:
                self._remove(name)
        if self._firewall is not None and not names:
            self._firewall.close()
            self._firewall = None

    def run(self, commands: str) -> None:
        """Run commands of nftables."""
        if self._firewall is None:
            self._firewall = LinuxFirewall()
        if commands:
            self._firewall.apply(commands)

    def _entries(self, prefix: str) -> list[str]:
        return [name for name in self._saved.entries if name.startswith(prefix)]


def _on_loopback(vips: Iterable[Address]) -> list[VirtualAddress]:
    """The kernel does not choose these addresses as the source of connections to other machines."""
    return [
        VirtualAddress(interface=ip_interface(vip), dev=_LOOPBACK, scope=Scope.HOST, noprefixroute=vip.version == 6)
        for vip in vips
    ]


def _encode_renewal(seconds: int, address: VirtualAddress, index: int) -> Message:
    kind, _, body = encode_add(address, index, seconds)
    return kind, NLM_F_CREATE | NLM_F_REPLACE, body
