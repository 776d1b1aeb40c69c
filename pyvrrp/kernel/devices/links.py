"""Reports changes of network devices and their addresses.

Normally the kernel's messages are enough. The lists of devices and addresses are read at the start, after lost
messages, and after this process has added addresses. This takes seconds if other programs change thousands of addresses
at the same time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import field, replace
from ipaddress import IPv6Address
from itertools import chain, takewhile
from typing import Final, TypeAlias

from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.data_classes import mutable
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.devices.rtnetlink import AddressMessage
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Monitor, Netlink
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros

_Key: TypeAlias = tuple[bytes, int]
"""Address and prefix length. The hash of an `ip_address` takes ten times as long."""


class AddressList:
    """The addresses of a device: IPv4 in the kernel's order (primary ones first), IPv6 from oldest to newest."""

    def __init__(self, dumped: Iterable[AddressMessage] = ()) -> None:
        """`dumped` has the addresses in the order in which the kernel lists them."""
        messages = list(dumped)
        self._four = {_key(message): message for message in messages if message.address.version == 4}
        # The kernel lists the newest IPv6 address first.
        self._six = {_key(message): message for message in reversed(messages) if message.address.version == 6}

    def __contains__(self, address: Address) -> bool:
        """Whether the device has the address, with any prefix length."""
        known, packed = self._four if address.version == 4 else self._six, address.packed
        return any((packed, length) in known for length in range(address.max_prefixlen + 1))

    def has(self, message: AddressMessage) -> bool:
        """Whether the device has the address with all these properties."""
        known = (self._four if message.address.version == 4 else self._six).get(_key(message))
        return known is not None and (known.scope, known.lasting_flags) == (message.scope, message.lasting_flags)

    @property
    def all(self) -> frozenset[Address]:
        """All addresses, including tentative ones."""
        return frozenset(message.address for message in chain(self._four.values(), self._six.values()))

    @property
    def usable(self) -> tuple[Address, ...]:
        """Usable addresses, in the order of `InterfaceFacts.addresses`."""
        four = sorted((message for message in self._four.values() if message.usable), key=lambda entry: entry.scope)
        six = sorted((message for message in self._six.values() if message.usable), key=lambda entry: not entry.lasting)
        return tuple(message.address for message in chain(four, six))

    @property
    def failed(self) -> tuple[IPv6Address, ...]:
        """Addresses that another machine has too."""
        return tuple(
            entry.address for entry in self._six.values() if entry.has_failed and isinstance(entry.address, IPv6Address)
        )

    def remove(self, message: AddressMessage) -> None:
        (self._four if message.address.version == 4 else self._six).pop(_key(message), None)

    def add(self, message: AddressMessage) -> None:
        """Add an address, or update its properties."""
        key = _key(message)
        if message.address.version == 6:
            self._six[key] = message
            return
        known = self._four.get(key)
        if known is not None and known.is_secondary == message.is_secondary:
            self._four[key] = message
            return
        self._four.pop(key, None)
        # The kernel adds a secondary address at the end. A primary one comes behind the last primary one with the same
        # or a wider scope.
        behind = (
            []
            if message.is_secondary
            else list(
                takewhile(
                    lambda item: item[1].is_secondary or item[1].scope < message.scope, reversed(self._four.items())
                )
            )
        )
        for other, _ in behind:
            del self._four[other]
        self._four[key] = message
        self._four.update(reversed(behind))


def _key(message: AddressMessage) -> _Key:
    return message.address.packed, message.prefix_length


Changed = Callable[[str, InterfaceFacts | None], None]
Removed = Callable[[str, Address], None]

_REPORT_THROTTLE: Final = Throttle(factor=20, maximum=2.0)
"""The pause after a report about a device that was expensive."""
_CHEAP_REPORT_SECONDS: Final = 0.001
_GROUPS = rt.RTMGRP_LINK | rt.RTMGRP_IPV4_IFADDR | rt.RTMGRP_IPV6_IFADDR


@mutable
class _Device:
    name: str
    facts: InterfaceFacts
    addresses: AddressList = field(default_factory=AddressList)
    throttled_until: Micros = 0
    """Until then, address changes are collected. A report about thousands of addresses takes long."""


def _facts(link: rt.LinkMessage, addresses: AddressList) -> InterfaceFacts:
    return InterfaceFacts(
        index=link.index,
        up=link.flags & (rt.IFF_UP | rt.IFF_RUNNING) == rt.IFF_UP | rt.IFF_RUNNING,
        mac=link.mac if len(link.mac) == 6 and any(link.mac) else b"",
        addresses=addresses.usable,
        failed=addresses.failed,
        arp=not link.flags & (rt.IFF_NOARP | rt.IFF_LOOPBACK),
        mtu=link.mtu,
    )


class LinuxLinks:
    """Reports the devices and their addresses in the network namespace in which it is created."""

    def __init__(self, own: int | None = None) -> None:
        """`own` is the netlink port of the socket that adds our addresses. Its messages are dropped, and `touch`
        replaces them."""
        # The monitor receives messages from now on, so changes between `dump` and `watch` are not lost.
        self._monitor = Monitor(NETLINK_ROUTE, _GROUPS, None if own is None else (rt.RTM_NEWADDR, own))
        self._netlink = Netlink(NETLINK_ROUTE)
        self._known: dict[int, _Device] = {}
        self._touched: dict[str, None] = {}
        """Devices whose addresses must be read again."""
        self._unreported: dict[int, None] = {}
        """Devices whose address changes were not reported yet."""
        self._changed: Changed | None = None
        self._removed: Removed | None = None

    def close(self) -> None:
        self._monitor.close()
        self._netlink.close()

    def dump(self) -> Mapping[str, InterfaceFacts]:
        """All devices by name. Changes since the last call before `watch` will be reported."""
        if self._changed is None:
            self._monitor.read()  # older messages may be about a device of the same name that has gone
        present = self._devices()
        if self._changed is None:
            self._known = present
        return {device.name: device.facts for device in present.values()}

    def watch(self, changed: Changed, removed: Removed) -> int:
        """Call `changed` for each device that changes or is removed (None), and `removed` for each removed address.

        Returns a file descriptor that becomes readable when `read` must be called. After lost messages everything is
        read again, so no change is missed.
        """
        if not self._known:
            self._known = self._devices()
        self._changed, self._removed = changed, removed
        return self._monitor.fileno()

    def read(self) -> bool:
        """Handle waiting messages. Returns whether some changes were postponed: `catch_up` reports them."""
        messages, lost = self._monitor.read()
        removed: dict[int, set[Address]] = {}
        """Removed addresses by device. Devices with other address changes have an empty set."""
        for kind, body in messages:
            if kind in (rt.RTM_NEWLINK, rt.RTM_DELLINK):
                link = rt.parse_link(body)
                if link.family == 0 and kind == rt.RTM_NEWLINK:
                    self._link_changed(link)
                elif link.family == 0 and link.index in self._known:
                    self._forget(link.index, removed.pop(link.index, ()))
            elif kind in (rt.RTM_NEWADDR, rt.RTM_DELADDR):
                message = rt.parse_address(body)
                device = None if message is None else self._known.get(message.index)
                if message is None or device is None:
                    continue
                if kind == rt.RTM_NEWADDR and device.addresses.has(message):
                    continue  # only its lifetime is new: the kernel reports each renewal of an IPv6 address
                gone_addresses = removed.setdefault(message.index, set())
                if kind == rt.RTM_NEWADDR:
                    device.addresses.add(message)
                else:
                    device.addresses.remove(message)
                    gone_addresses.add(message.address)
        if lost:
            self._compare(self._devices(), removed)
            return False
        for index, gone_addresses in removed.items():
            if gone_addresses and self._known[index].name in self._touched:  # this process may have added it again
                self._read_addresses(index, gone_addresses)
            else:
                self._addresses_changed(index, gone_addresses)
        return bool(self._unreported)

    def touch(self, devices: Iterable[str]) -> None:
        """Note that this process added addresses to these devices. The kernel does not report them; `catch_up` reads
        them."""
        self._touched |= dict.fromkeys(devices)

    def catch_up(self) -> bool:
        """Report postponed changes and read the addresses of one touched device. Returns whether some are left."""
        self.read()  # older messages must not be applied to a newer list
        for index in list(self._unreported):
            self._report_addresses(index)
        for index, device in self._known.items():
            if device.name in self._touched:
                self._read_addresses(index)
                return bool(self._touched)
        self._touched.clear()
        return False

    def _devices(self) -> dict[int, _Device]:
        # The addresses are read first. If a device appears in between, the kernel still reports its addresses
        # afterwards.
        by_index: dict[int, list[rt.AddressMessage]] = {}
        for message in rt.dump_addresses(self._netlink):
            by_index.setdefault(message.index, []).append(message)
        devices: dict[int, _Device] = {}
        for link in rt.dump_links(self._netlink):
            addresses = AddressList(by_index.get(link.index, ()))
            devices[link.index] = _Device(link.name, _facts(link, addresses), addresses)
        return devices

    def _link_changed(self, link: rt.LinkMessage) -> None:
        old = self._known.get(link.index)
        if old is None:
            self._update(link.index, _Device(link.name, _facts(link, AddressList())))
        else:
            facts = replace(_facts(link, AddressList()), addresses=old.facts.addresses, failed=old.facts.failed)
            self._update(link.index, _Device(link.name, facts, old.addresses))

    def _read_addresses(self, index: int, removed: Iterable[Address] = ()) -> None:
        """Read the addresses of a device again. `removed` are those that the kernel reported as removed."""
        device = self._known[index]
        self._touched.pop(device.name, None)
        before = device.addresses.all.union(removed)
        device.addresses = AddressList(rt.dump_addresses(self._netlink, index))
        self._addresses_changed(index, before)

    def _addresses_changed(self, index: int, before: Iterable[Address]) -> None:
        """Report the present addresses of a device, and each address of `before` that was removed."""
        device = self._known[index]
        if monotonic() < device.throttled_until:
            self._unreported[index] = None
        else:
            self._report_addresses(index)
        if self._removed is not None:
            for address in before:
                if address not in device.addresses:
                    self._removed(device.name, address)

    def _report_addresses(self, index: int) -> None:
        self._unreported.pop(index, None)
        device = self._known[index]
        timer = CpuTimer()
        facts = replace(device.facts, addresses=device.addresses.usable, failed=device.addresses.failed)
        self._update(index, replace(device, facts=facts))
        used = timer.seconds()
        if used > _CHEAP_REPORT_SECONDS and index in self._known:
            self._known[index].throttled_until = monotonic() + round(_REPORT_THROTTLE.pause(used) * SECOND)

    def _compare(self, present: dict[int, _Device], removed: Mapping[int, set[Address]]) -> None:
        """Report the differences after lost messages. `removed`: addresses by device in the messages that arrived."""
        # Old names come first, because another device may have such a name now.
        names = {index: device.name for index, device in present.items()}
        for index in [index for index, device in self._known.items() if device.name != names.get(index)]:
            self._forget(index)
        for index, device in present.items():
            before = self._known[index].addresses.all if index in self._known else frozenset()
            self._update(index, device)
            self._addresses_changed(index, before | removed.get(index, set()))

    def _update(self, index: int, new: _Device) -> None:
        old = self._known.get(index)
        self._known[index] = new
        if self._changed is None:
            return
        if old is not None and old.name != new.name:
            self._changed(old.name, None)
        if old is None or old.name != new.name or old.facts != new.facts:
            self._changed(new.name, new.facts)

    def _forget(self, index: int, removed: Iterable[Address] = ()) -> None:
        """Report that a device was removed. `removed` are addresses that were removed before."""
        old = self._known.pop(index)
        self._unreported.pop(index, None)
        if self._changed is None or self._removed is None:
            return
        self._changed(old.name, None)
        for address in old.addresses.all.union(removed):
            self._removed(old.name, address)
