"""Adds and removes VIPs, many at a time.

An address is permanent, or has a lifetime: then the kernel removes it after some seconds, unless it is renewed.
"""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, IPv6Interface
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import NETLINK_ROUTE, NLM_F_CREATE, NLM_F_REPLACE, Message, Netlink, attribute, attributes
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import AF_INET, Address, Interface
from pyvrrp.time_units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.model.lvs import AnnouncedAddress

T = TypeVar("T", bound="VirtualAddress | AnnouncedAddress")
Refused: TypeAlias = list[tuple[VirtualAddress, KernelError]]
"""The addresses that the kernel refused, and why."""
_OURS: Final = 18
"""RTPROT_KEEPALIVED, the protocol that `ip address` shows for our addresses."""
PROTOCOL: Final = attribute(rt.IFA_PROTO, bytes([_OURS]))
_STORES_PROTOCOL: Final = [int(part) for part in re.findall(r"\d+", os.uname().release)[:2]] >= [5, 18]
_MIN_LEASE_SECONDS: Final = 600
"""Seconds. If the kernel stores no protocol, an address with a longer lifetime probably belongs to a DHCP client."""
_FLAGS: Final = {
    "home": rt.IFA_F_HOMEADDRESS,
    "mngtmpaddr": rt.IFA_F_MANAGETEMPADDR,
    "noprefixroute": rt.IFA_F_NOPREFIXROUTE,
    "autojoin": rt.IFA_F_MCAUTOJOIN,
}


@lru_cache(maxsize=4096)
def _body(virtual: VirtualAddress, index: int) -> bytes:
    """What adding and removing share. A backup encodes the removals in advance, so a takeover finds it cached."""
    flags = rt.IFA_F_NODAD if virtual.interface.version == 6 and not virtual.dad else 0
    return rt.address_body(virtual.interface, index, flags, virtual.scope, virtual.peer)


def encode_add(virtual: VirtualAddress, index: int, lifetime: int = rt.FOREVER, age: int = 0) -> Message:
    """Encode RTM_NEWADDR as keepalived does: IPv6 without duplicate address detection, and deprecated with prefix
    length 128. The kernel removes the address after `lifetime` seconds. `age`: the seconds of its `preferred_lft`
    that have passed."""
    return rt.RTM_NEWADDR, 0, _encode_properties(virtual, index) + _encode_lifetime(virtual, lifetime, age)


@lru_cache(maxsize=4096)
def _encode_properties(virtual: VirtualAddress, index: int) -> bytes:
    """The message without lifetimes. It is kept, because thousands may be added or renewed at the same time."""
    parts = [_body(virtual, index), PROTOCOL]
    if virtual.label is not None:
        parts.append(attribute(rt.IFA_LABEL, virtual.label.encode() + b"\0"))
    if virtual.broadcast is not None:
        parts.append(attribute(rt.IFA_BROADCAST, virtual.broadcast.packed))
    flags = sum(flag for name, flag in _FLAGS.items() if getattr(virtual, name))
    if flags:
        if virtual.interface.version == 6 and not virtual.dad:
            flags |= rt.IFA_F_NODAD  # the attribute replaces the field of the header
        parts.append(attribute(rt.IFA_FLAGS, rt.U32.pack(flags)))
    return b"".join(parts)


def _encode_lifetime(virtual: VirtualAddress, lifetime: int, age: int) -> bytes:
    preferred = lifetime
    if virtual.interface.version == 6 and virtual.preferred_lft != rt.FOREVER:
        if virtual.preferred_lft is not None:
            preferred = min(max(0, virtual.preferred_lft - age), lifetime)
        elif virtual.interface.network.prefixlen == 128:
            preferred = 0  # deprecated: not used as a source address
    if preferred == lifetime == rt.FOREVER:
        return b""
    return attribute(rt.IFA_CACHEINFO, rt.CACHEINFO.pack(preferred, lifetime, 0, 0))


@lru_cache(maxsize=4096)
def encode_remove(virtual: VirtualAddress, index: int) -> Message:
    """Encode RTM_DELADDR. It has no label, so that it also removes an address that another program added."""
    return rt.RTM_DELADDR, 0, _body(virtual, index)


def with_cure(virtual: VirtualAddress | AnnouncedAddress, error: KernelError) -> KernelError:
    """Add the fix to an error whose message is misleading."""
    if error.errno != errno.EACCES or virtual.interface.version != 6:
        return error
    setting = f"net.ipv6.conf.{virtual.dev}.disable_ipv6"
    return KernelError(error.errno, error.operation, error.fault, f"IPv6 is disabled there: set sysctl {setting} to 0")


def change_addresses(
    netlink: Netlink, addresses: Sequence[T], encode: Callable[[T, int], Message], *, adding: bool
) -> list[tuple[T, KernelError]]:
    """Add or remove addresses. Returns those that the kernel refused, and why. `encode` gets the index of a device."""

    def operation(address: T) -> str:
        return (
            f"add {address.interface} to {address.dev}" if adding else f"remove {address.interface} from {address.dev}"
        )

    find = netlink.device_index if adding else netlink.former_index
    indexes = {dev: find(dev) for dev in {address.dev for address in addresses}}
    reachable = [address for address in addresses if indexes[address.dev]]
    refused = [
        (address, kernel_error(errno.ENODEV, operation(address))) for address in addresses if not indexes[address.dev]
    ]
    messages = [encode(address, indexes[address.dev]) for address in reachable]
    answers = netlink.transact(messages, lambda position: operation(reachable[position]))
    return refused + [(reachable[position], with_cure(reachable[position], error)) for position, error in answers]


def marked_addresses() -> set[tuple[str, Address]]:
    """The devices and addresses that have our protocol. keepalived 2.2 sets none, and old kernels store none."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        names = {link.index: link.name for link in rt.dump_links(netlink)}
        return {
            (names.get(entry.index, ""), entry.address)
            for entry in rt.dump_addresses(netlink)
            if entry.protocol == _OURS
        }


@contextmanager
def promoting(devices: Iterable[str]) -> Iterator[None]:
    """Let these devices keep their secondary addresses when a primary one is removed. Raises KernelError."""
    from pyvrrp.kernel.sysctl import LinuxSysctls

    sysctls, path = LinuxSysctls(), "net/ipv4/conf/{}/promote_secondaries".format
    with ExitStack() as stack:
        for dev in devices:
            if sysctls.read(path("all")) == sysctls.read(path(dev)) == "0":
                sysctls.write(path(dev), "1")
                stack.callback(sysctls.write, path(dev), "0")
        yield


_Key: TypeAlias = tuple[int, bytes] | tuple[int, bytes, int, bytes]


def _key(body: bytes, found: Mapping[int, bytes]) -> _Key:
    """What the kernel distinguishes addresses by: device and address, and for IPv4 also prefix length and peer."""
    family, length, _, _, index = rt.IFADDRMSG.unpack_from(body)
    other_end = found.get(rt.IFA_ADDRESS, b"")
    local = found.get(rt.IFA_LOCAL, other_end)
    return (index, local, length, other_end) if family == AF_INET else (index, local)


def _as_listed(virtual: VirtualAddress, body: bytes, found: Mapping[int, bytes]) -> VirtualAddress:
    """The address with the options that this message of the kernel has."""
    family, length, flags, scope, _ = rt.IFADDRMSG.unpack_from(body)
    if rt.IFA_FLAGS in found:
        flags = rt.U32.unpack(found[rt.IFA_FLAGS])[0]
    names = ("noprefixroute", "autojoin") if family == AF_INET else _FLAGS
    options: dict[str, Any] = {name: bool(flags & _FLAGS[name]) for name in names}
    if family == AF_INET:
        label = found.get(rt.IFA_LABEL, b"").rstrip(b"\0").decode(errors="replace")
        if virtual.label is not None or (label != virtual.dev and label != rt.main_name(virtual.dev)):
            options["label"] = label
        broadcast = found.get(rt.IFA_BROADCAST, bytes(4))
        if virtual.broadcast is not None or any(broadcast):
            options["broadcast"] = IPv4Address(broadcast)
        if scope != virtual.scope and not virtual.address.is_loopback:  # the kernel sets the scope of those
            options["scope"] = scope
    else:
        options["dad"] = not flags & rt.IFA_F_NODAD
        if length != virtual.interface.network.prefixlen:
            options["interface"] = IPv6Interface((virtual.address, length))
        if (other_end := IPv6Address(found[rt.IFA_ADDRESS])) != (virtual.peer or virtual.address):
            options["peer"] = other_end
    changed = {name: value for name, value in options.items() if value != getattr(virtual, name)}
    return replace(virtual, **changed) if changed else virtual


class LinuxAddresses:
    """Adds and removes addresses, many at a time, in the network namespace in which it is created.

    Indexes of devices are read in every call, because a device may have been replaced. This takes 1 µs for each device.
    """

    def __init__(self) -> None:
        self._socket = Netlink(NETLINK_ROUTE)
        self._expiring: dict[tuple[str, Interface], Micros] = {}
        """Our addresses with a lifetime, by device and address, and when they were added."""

    @property
    def _netlink(self) -> Netlink:
        """A renewal that waits in the thread of `network_lock` comes first: it would add a removed address again."""
        network_lock.finish_requests()
        return self._socket

    @property
    def port(self) -> int:
        """Netlink port number of the socket that adds and removes addresses."""
        return self._socket.port

    def close(self) -> None:
        self._netlink.close()

    def add(self, addresses: Sequence[VirtualAddress], lifetime: int = rt.FOREVER) -> Refused:
        """Add addresses. Returns those that the kernel refused, and why. Existing ones count as added.

        The kernel removes them after `lifetime` seconds, unless they are renewed. The default is forever. Addresses
        that another program has added keep their lifetime, also in the next two methods.
        """
        refused = self._add(addresses, lifetime)
        there = self._find(address for address, error in refused if error.fault is KernelFault.PRESENT)
        # Another program has added them while another director had them.
        dead = [address for address, entry in there.items() if entry.has_failed or not (entry.usable or address.dad)]
        if dead:
            refused += self.remove(dead) + self._add(dead, lifetime)
        refused = [(address, error) for address, error in refused if error.fault is not KernelFault.PRESENT]
        ours = {
            address: lifetime
            for address, entry in there.items()
            if address not in dead and self._adopt(address, entry, lifetime)
        }
        return refused + self._replace(ours)

    def set_lifetimes(self, lifetimes: Mapping[VirtualAddress, int]) -> bool:
        """Set the lifetimes of those addresses that exist. Returns whether one had or gets a finite lifetime."""
        there = self._find(lifetimes)
        ours = {
            address: lifetimes[address]
            for address, entry in there.items()
            if self._adopt(address, entry, lifetimes[address])
        }
        self._replace(ours)
        return bool(ours)

    def renew(self, lifetimes: Mapping[VirtualAddress, int]) -> None:
        """Restart lifetimes. Unlike `set_lifetimes`, it reads nothing, and adds missing addresses again."""
        self._replace(
            {
                address: value
                for address, value in lifetimes.items()
                if (address.dev, address.interface) in self._expiring
            }
        )

    def remove(self, addresses: Sequence[VirtualAddress]) -> Refused:
        """Remove addresses. Returns those that the kernel refused, and why. Missing ones count as removed."""
        if self._expiring:
            expiring = [
                address
                for address in addresses
                if self._expiring.pop((address.dev, address.interface), None) is not None
            ]
            # The kernel removes the route to an IPv6 subnet only if the last address there is permanent.
            there = self._find(address for address in expiring if address.interface.version == 6)
            last = {(address.dev, address.interface.network): address for address in there}
            self._replace(dict.fromkeys(last.values(), rt.FOREVER))
        refused = change_addresses(self._netlink, addresses, encode_remove, adding=False)
        return [(address, error) for address, error in refused if error.fault is not KernelFault.ABSENT]

    def remove_only(self, addresses: Sequence[VirtualAddress]) -> Refused:
        """Like `remove`, but the secondary addresses of their subnets stay, even without promote_secondaries."""
        with ExitStack() as stack:
            for dev in {address.dev for address in addresses if address.interface.version == 4}:
                with suppress(KernelError):  # the device has gone, or a security policy forbids it
                    stack.enter_context(promoting([dev]))
            return self.remove(addresses)

    def update(self, lifetimes: Mapping[VirtualAddress, int]) -> Refused:
        """Set the flags and lifetimes of existing IPv6 addresses. Returns those that the kernel refused, and why."""
        now = monotonic()  # `preferred_lft` starts again
        self._expiring.update(((address.dev, address.interface), now) for address in lifetimes)
        return self._replace(lifetimes)

    def compare(
        self, addresses: Iterable[VirtualAddress], ours: Collection[VirtualAddress] = ()
    ) -> Iterator[tuple[VirtualAddress, VirtualAddress | None]]:
        """Yield each address, and the same one with the options that it has in the kernel; None if it is missing.

        Addresses of other programs count as equal. `ours`: addresses that this daemon has added, which kernels before
        5.18 do not store.
        """
        listed: dict[_Key, tuple[bytes, dict[int, bytes]]] | None = None
        for address in addresses:
            if listed is None:
                parsed = ((body, attributes(body, rt.IFADDRMSG.size)) for body in rt.dump_address_bodies(self._netlink))
                listed = {_key(body, found): (body, found) for body, found in parsed}
            wanted = _body(address, self._netlink.device_index(address.dev))
            entry = listed.get(_key(wanted, attributes(wanted, rt.IFADDRMSG.size)))
            if entry is None:
                yield address, None
            elif entry[1].get(rt.IFA_PROTO) == bytes([_OURS]) or address in ours:
                yield address, _as_listed(address, *entry)
            else:
                yield address, address

    def removal(self, virtual: VirtualAddress) -> Message:
        """Return the message that removes the address. Raises KernelError without its device."""
        index = self._socket.former_index(virtual.dev)
        if not index:
            raise kernel_error(errno.ENODEV, f"find {virtual.dev}")
        return encode_remove(virtual, index)

    def _add(self, addresses: Sequence[VirtualAddress], lifetime: int) -> Refused:
        refused = change_addresses(
            self._netlink, addresses, lambda address, index: encode_add(address, index, lifetime), adding=True
        )
        if lifetime != rt.FOREVER:
            failed, now = {address for address, _ in refused}, monotonic()
            self._expiring.update(
                ((address.dev, address.interface), now) for address in addresses if address not in failed
            )
        return refused

    def _adopt(self, virtual: VirtualAddress, found: rt.AddressMessage, lifetime: int) -> bool:
        """Whether an existing address needs `_replace` to get this lifetime. Those of other programs keep theirs."""
        key = virtual.dev, virtual.interface
        if found.protocol or _STORES_PROTOCOL:
            is_ours = found.protocol == _OURS
        else:
            is_ours = key in self._expiring or found.lifetime <= _MIN_LEASE_SECONDS or lifetime != rt.FOREVER
        if not is_ours or found.lifetime == lifetime == rt.FOREVER:
            self._expiring.pop(key, None)
            return False
        age = found.age
        if virtual.preferred_lft is not None and found.preferred < found.lifetime:
            age = virtual.preferred_lft - found.preferred
        self._expiring.setdefault(key, monotonic() - age * SECOND)
        return True

    def _replace(self, lifetimes: Mapping[VirtualAddress, int]) -> Refused:
        """Set the lifetimes, also to forever. The kernel adds an address that is missing."""
        if not lifetimes:
            return []
        now = monotonic()

        def encode(address: VirtualAddress, index: int) -> Message:
            age = round((now - self._expiring.get((address.dev, address.interface), now)) / SECOND)
            kind, _, body = encode_add(address, index, lifetimes[address], age)
            return kind, NLM_F_CREATE | NLM_F_REPLACE, body

        refused = change_addresses(self._netlink, list(lifetimes), encode, adding=True)
        for address in (address for address, lifetime in lifetimes.items() if lifetime == rt.FOREVER):
            self._expiring.pop((address.dev, address.interface), None)
        return refused

    def _find(self, addresses: Iterable[VirtualAddress]) -> dict[VirtualAddress, rt.AddressMessage]:
        """What the kernel knows of those that exist. An IPv6 address can exist with another prefix length."""
        wanted = list(addresses)
        found = {
            (dev, entry.address, entry.prefix_length if entry.address.version == 4 else None): entry
            for dev in {virtual.dev for virtual in wanted}
            if (index := self._netlink.device_index(dev))
            for entry in rt.dump_addresses(self._netlink, index)
        }
        lengths = (address.interface.network.prefixlen if address.address.version == 4 else None for address in wanted)
        known = (
            (address, found.get((address.dev, address.address, length)))
            for address, length in zip(wanted, lengths, strict=True)
        )
        return {address: entry for address, entry in known if entry is not None}

    def present(self, addresses: Iterable[VirtualAddress]) -> list[VirtualAddress]:
        """The addresses of the list that exist on their devices."""
        return [
            address
            for address, entry in self._find(addresses).items()
            if entry.prefix_length == address.interface.network.prefixlen
        ]
