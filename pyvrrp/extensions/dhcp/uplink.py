"""Lets several directors use the same MAC address on the line to the provider, one at a time.

Only one may send: the switch to the provider leads all answers to the last sender. On the others, the kernel drops all
packets of the interface. That ends with this process, so the interface must send nothing without it either: it has no
address, does not use IPv6, and answers ARP for its own addresses only.
"""

from __future__ import annotations

import errno
import os
from contextlib import closing, suppress
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.extensions.dhcp.silence import silence
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.devices.vmacs import LinuxVmacs
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Monitor, Netlink, attribute
from pyvrrp.kernel.saved_settings import SavedSettings
from pyvrrp.kernel.sysctl import LinuxSysctls

_NO_IPV6: Final = "net/ipv6/conf/{}/disable_ipv6"
_ARP_IGNORE: Final = "net/ipv4/conf/{}/arp_ignore"
_PORT, _WAS_DOWN, _MAC = "port", "down", "mac "
"""Saved entries that are no sysctls: the name of the interface, whether it was down, and the prefix for the original
MAC address of a device."""
_LOCAL_UNICAST: Final = b"\2"
"""First byte of a MAC address that no vendor uses."""


class Uplink:
    """The interface to the provider (`port`). Methods raise KernelError. `restore` undoes their changes."""

    def __init__(self, port: str, mac: bytes, saved: SavedSettings) -> None:
        """`saved` gets the original settings."""
        self.name = port
        self.problem = ""
        """Why packets of other programs can leave a BACKUP."""
        self._mac = mac
        self._saved = saved
        self._netlink, self._vmacs = Netlink(NETLINK_ROUTE), LinuxVmacs()
        self._link_changes = Monitor(NETLINK_ROUTE, rt.RTMGRP_LINK)
        self._silence: Netlink | None = None
        self._state: tuple[int, bool] | None = None
        """Index of the port, and whether it is in use."""
        self._save(_PORT, port)

    def close(self) -> None:
        for resource in (self._netlink, self._vmacs, self._link_changes):
            resource.close()

    def prepare(self, *, use: bool) -> bool:
        """Give the interface the MAC address, and let packets pass, or none. Returns whether it has a connection."""
        is_first = self._state is None
        is_urgent = self._state is not None and self._state[1] != use  # a takeover waits for nothing else
        port = _get(self._netlink, self.name)
        state = port.index, use
        is_new = state != self._state
        if is_new:
            self._state = None
            if not use:
                self._drop_all()
            self._set_sysctls(use=use)
        if is_first or port.mac != self._mac or (not is_urgent and any(self._link_changes.read())):
            self._separate_vlans(port)
        if port.mac != self._mac:
            self._save(_MAC + port.name, port.mac.hex())
            _set_mac(self._netlink, port, self._mac)
        if not port.flags & rt.IFF_UP:
            if is_first:
                self._save(_WAS_DOWN, "")
            _set_up(self._netlink, port, up=True)
        if is_new:
            if use:
                self._let_pass()
            self._state = None if self.problem else state
        return bool(port.flags & rt.IFF_RUNNING)

    def remove(self) -> None:
        """Let others use the interface."""
        self._let_pass()

    def switch_on(self, path: str) -> None:
        """Set a sysctl to 1 if it is 0. A container may not allow it."""
        if LinuxSysctls().read(path) == "0":
            self._save(path, "0")
            with suppress(KernelError):
                LinuxSysctls().write(path, "1")

    def _save(self, name: str, value: str) -> None:
        with suppress(KernelError):  # this process still knows it
            self._saved.save(name, value)

    # ---- Silence.

    def _drop_all(self) -> None:
        self._let_pass()
        try:
            self._silence = silence(self.name)
        except KernelError as error:
            self.problem = (
                f"other programs must not use {self.name}, because this machine cannot block its packets: {error}"
            )

    def _let_pass(self) -> None:
        if self._silence is not None:
            self._silence.close()
        self._silence, self.problem = None, ""

    def _set_sysctls(self, *, use: bool) -> None:
        """Keep the interface from sending without this process. In use, it has IPv6 if it had it before."""
        no_ipv6 = _NO_IPV6.format(self.name)
        self.switch_on(_ARP_IGNORE.format(self.name))
        if use:
            _restore_sysctl(self._saved, no_ipv6)
        else:
            self.switch_on(no_ipv6)

    def _separate_vlans(self, port: rt.LinkMessage) -> None:
        """Keep the shared MAC address off the VLANs. A VLAN follows its port until its address is set."""
        own = bytes.fromhex(self._saved.entries.get(_MAC + port.name, port.mac.hex()))
        for name, vlan in self._vmacs.dump().items():
            if (vlan.kind, vlan.parent) != ("vlan", port.name) or vlan.mac not in (port.mac, self._mac):
                continue
            mac = own if vlan.mac == self._mac else vlan.mac
            if mac == self._mac:  # the provider knows the own address of this machine
                self._save(_MAC + name, mac.hex())
                mac = _LOCAL_UNICAST + os.urandom(5)
            with suppress(KernelError):  # it was removed meanwhile
                _set_mac(self._netlink, _get(self._netlink, name), mac)


# ---- The original settings.


def restore(saved: SavedSettings, in_use: str | None = None) -> None:
    """Undo the changes of an `Uplink`, also of one in a killed process, unless its port is still `in_use`."""
    entries = dict(saved.entries)
    if not entries or entries.get(_PORT, "") == in_use:
        return
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        if _WAS_DOWN in entries:
            with suppress(KernelError):  # here and below: the device is gone
                _set_down_if_unused(netlink, _get(netlink, entries[_PORT]))
        for name, value in entries.items():
            if name.startswith(_MAC):
                with suppress(KernelError):
                    _set_mac(netlink, _get(netlink, name.removeprefix(_MAC)), bytes.fromhex(value))
    for name in entries:  # last, because IPv6 sends packets at once
        if "/" in name:
            _restore_sysctl(saved, name)
    with suppress(KernelError):
        saved.update(dict.fromkeys(entries))


def _restore_sysctl(saved: SavedSettings, path: str) -> None:
    """Undo `Uplink.switch_on`, unless another program has set another value since."""
    with suppress(KernelError):
        if path in saved.entries and LinuxSysctls().read(path) == "1":
            LinuxSysctls().write(path, saved.entries[path])
        saved.forget(path)


def _set_down_if_unused(netlink: Netlink, port: rt.LinkMessage) -> None:
    """Meanwhile, the operator may have given it a VLAN, a bridge or an address."""
    with closing(LinuxVmacs()) as vmacs:
        devices = vmacs.dump()
    # The parent of a veth is its peer, whose index may be that of another namespace.
    has_children = any(device.parent == port.name and device.kind != "veth" for device in devices.values())
    is_member = any(device.index == port.index and device.master for device in devices.values())
    has_address = any(
        entry.index == port.index and not entry.address.is_link_local for entry in rt.dump_addresses(netlink)
    )
    if not (has_children or is_member or has_address):
        _set_up(netlink, port, up=False)


# ---- Devices.


def _get(netlink: Netlink, name: str) -> rt.LinkMessage:
    index = netlink.device_index(name)
    if not index:
        raise kernel_error(errno.ENODEV, f"find {name}")
    return rt.parse_link(_read(netlink, index))


def _read(netlink: Netlink, index: int) -> bytes:
    (body,) = netlink.get(rt.RTM_GETLINK, 0, rt.IFINFOMSG.pack(0, 0, index, 0, 0), "read the state of a device")
    return body


def _set_mac(netlink: Netlink, device: rt.LinkMessage, mac: bytes) -> None:
    body = rt.IFINFOMSG.pack(0, 0, device.index, 0, 0) + attribute(rt.IFLA_ADDRESS, mac)
    operation = f"give {device.name} the MAC address {mac.hex(':')}"
    try:
        _change(netlink, body, operation)
    except KernelError as error:
        if error.errno != errno.EBUSY:
            raise
        _set_up(netlink, device, up=False)  # the driver can only do it while the device is down
        _change(netlink, body, operation)
        _set_up(netlink, device, up=True)


def _set_up(netlink: Netlink, device: rt.LinkMessage, *, up: bool) -> None:
    body = rt.IFINFOMSG.pack(0, 0, device.index, rt.IFF_UP if up else 0, rt.IFF_UP)
    _change(netlink, body, f"set {device.name} {'up' if up else 'down'}")


def _change(netlink: Netlink, body: bytes, operation: str) -> None:
    for _, error in netlink.transact([(rt.RTM_NEWLINK, 0, body)], operation):
        raise error.copy()
