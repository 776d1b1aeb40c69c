"""Adds addresses that the kernel removes after some seconds, unless they are renewed.

So an address does not outlive the processes that renew it, even if all of them are killed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from ipaddress import IPv4Address, IPv4Interface, ip_interface
from typing import Final, TypeAlias

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.devices.addresses import PROTOCOL, change_addresses
from pyvrrp.kernel.netlink import (
    NETLINK_ROUTE,
    NLM_F_CREATE,
    NLM_F_EXCL,
    NLM_F_REPLACE,
    Message,
    Netlink,
    attribute,
    attributes,
)
from pyvrrp.kernel.routes.route_messages import encode_remove_route
from pyvrrp.model.lvs import AnnouncedAddress
from pyvrrp.model.routing import MAIN, Route
from pyvrrp.net import Address

LIFETIME: Final = 9
"""Seconds."""
_OVERDUE: Final = 5
"""An address with this remaining lifetime or less has missed a renewal, in seconds."""
_BY_KERNEL: Final = 2
"""RTPROT_KERNEL, the protocol of routes that the kernel has added for an address."""
_SUBNET_METRIC: Final = 256
"""Metric of the route to the subnet of an IPv6 address."""

_Key: TypeAlias = tuple[Address, int]
"""Address and prefix length."""
Refused: TypeAlias = list[tuple[AnnouncedAddress, KernelError]]


@frozen
class Renewal:
    """The result of `ExpiringAddresses.renew`."""

    added: tuple[AnnouncedAddress, ...]
    """They were missing."""
    foreign: tuple[AnnouncedAddress, ...]
    """They have a longer lifetime, so another program has added them. They are left as they are."""
    refused: tuple[tuple[AnnouncedAddress, KernelError], ...]


_NOTHING: Final = Renewal((), (), ())


class ExpiringAddresses:
    """The addresses of the network namespace in which it is created."""

    def __init__(self) -> None:
        self._socket = Netlink(NETLINK_ROUTE)

    @property
    def _netlink(self) -> Netlink:
        """A renewal that waits in the thread of `network_lock` comes first: it would add a removed address again."""
        network_lock.finish_requests()
        return self._socket

    def close(self) -> None:
        self._netlink.close()

    def add(self, addresses: Sequence[AnnouncedAddress]) -> Renewal:
        """Add addresses that are probably missing. With thousands of other addresses, this is faster than `renew`."""
        answers = change_addresses(self._netlink, addresses, partial(_encode_add, NLM_F_EXCL), adding=True)
        present = [address for address, error in answers if error.fault is KernelFault.PRESENT]
        refused = [(address, error) for address, error in answers if error.fault is not KernelFault.PRESENT]
        known = self.renew(present) if present else _NOTHING
        failed = {address for address, _ in answers}
        added = (*(address for address in addresses if address not in failed), *known.added)
        return Renewal(added, known.foreign, (*refused, *known.refused))

    def renew(self, addresses: Sequence[AnnouncedAddress], *, all_ours: bool = False) -> Renewal:
        """Give the addresses a full lifetime again, and add those that are missing. `all_ours`: also those of other
        programs."""
        lifetimes = self._read(address.dev for address in addresses)
        foreign = [
            address for address in addresses if not all_ours and lifetimes[address.dev].get(_key(address), 0) > LIFETIME
        ]
        ours = [address for address in addresses if address not in foreign]
        refused = change_addresses(self._netlink, ours, partial(_encode_add, NLM_F_REPLACE), adding=True)
        failed = {address for address, _ in refused}
        added = (
            address for address in addresses if _key(address) not in lifetimes[address.dev] and address not in failed
        )
        return Renewal(tuple(added), tuple(foreign), tuple(refused))

    def renew_overdue(self, addresses: Sequence[AnnouncedAddress]) -> Refused:
        """Renew those of the addresses that will expire soon. Missing ones are not added."""
        lifetimes = self._read(address.dev for address in addresses)
        overdue = [address for address in addresses if lifetimes[address.dev].get(_key(address), LIFETIME) <= _OVERDUE]
        return change_addresses(self._netlink, overdue, partial(_encode_add, NLM_F_REPLACE), adding=True)

    def remove(self, addresses: Sequence[AnnouncedAddress]) -> Refused:
        """Remove addresses. Returns those that the kernel refused, and why. Missing ones count as removed."""
        refused = change_addresses(self._netlink, addresses, _encode_remove, adding=False)
        routes = [
            _encode_remove_route(address, self._netlink) for address in addresses if address.interface.version == 6
        ]
        self._netlink.transact(routes, "remove routes")  # most are absent, depending on the kernel
        return [(address, error) for address, error in refused if error.fault is not KernelFault.ABSENT]

    def leased(self, devices: Iterable[str]) -> dict[AnnouncedAddress, int]:
        """The IPv4 addresses of these devices that expire, and their remaining lifetimes in seconds."""
        return {
            AnnouncedAddress(IPv4Interface((address, length)), dev): seconds
            for dev, found in self._read(devices).items()
            for (address, length), seconds in found.items()
            if isinstance(address, IPv4Address) and seconds != rt.FOREVER
        }

    def _read(self, devices: Iterable[str]) -> dict[str, dict[_Key, int]]:
        """The remaining lifetimes of all addresses of these devices, in seconds."""
        return {dev: self._read_device(self._netlink.device_index(dev)) for dev in set(devices)}

    def _read_device(self, index: int) -> dict[_Key, int]:
        if not index:
            return {}
        found: dict[_Key, int] = {}
        for body in rt.dump_address_bodies(self._netlink, index):
            message = rt.parse_address(body)
            if message is not None and message.index == index:  # old kernels list all devices
                times = attributes(body, rt.IFADDRMSG.size).get(rt.IFA_CACHEINFO)
                valid = rt.FOREVER if times is None else rt.CACHEINFO.unpack(times)[1]
                found[message.address, message.prefix_length] = valid
        return found


def _key(address: AnnouncedAddress) -> _Key:
    return address.interface.ip, address.interface.network.prefixlen


def _encode_add(flags: int, address: AnnouncedAddress, index: int) -> Message:
    six = address.interface.version == 6
    # A deprecated IPv6 address is not used as the source of connections: their answers could reach another director.
    preferred = 0 if six else LIFETIME
    lifetime = attribute(rt.IFA_CACHEINFO, rt.CACHEINFO.pack(preferred, LIFETIME, 0, 0))
    body = rt.address_body(address.interface, index, rt.IFA_F_NODAD if six else 0, 0) + PROTOCOL + lifetime
    return rt.RTM_NEWADDR, NLM_F_CREATE | flags, body


def _encode_remove(address: AnnouncedAddress, index: int) -> Message:
    return rt.RTM_DELADDR, 0, rt.address_body(address.interface, index, 0, 0)


def _encode_remove_route(address: AnnouncedAddress, netlink: Netlink) -> Message:
    """Remove the route to the subnet of an IPv6 address. The kernel keeps it until the address would have expired."""
    network = ip_interface(address.interface.network)
    route = Route(destination=network, dev=address.dev, protocol=_BY_KERNEL, metric=_SUBNET_METRIC)
    return encode_remove_route(route, netlink.device_index, MAIN)
