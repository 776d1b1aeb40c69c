"""Reads the network devices, routes and kernel settings of this machine.

`pyvrrp check` needs them, so this module uses the netlink code of the daemon: pyroute2 takes 0.2 s to import.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from functools import cache, cached_property
from ipaddress import ip_interface
from socket import if_indextoname, if_nametoindex
from typing import Final, TypeVar

from pyvrrp.errors import KernelError
from pyvrrp.kernel.config_files import Files
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink, attributes
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.net import Address, Interface
from pyvrrp.tools.diagnosis.facts import Device, Host, Route

_SINGLE_LOOKUPS: Final = 200
"""Up to this number of lookups, listing the routes saves no time."""
_IFLA_IPTUN_PROTO: Final = 9
_IFLA_LINK: Final = 5
_IFLA_LINK_NETNSID: Final = 37
_IFLA_BOND_MODE: Final = 1
_IFLA_BOND_MIIMON: Final = 3
_IFLA_BOND_ARP_INTERVAL: Final = 7
K = TypeVar("K")
V = TypeVar("V")


class LazyMapping(Mapping[K, V]):
    """Reads each value at its first use. Its length and its iterator cover only the values that have been read."""

    def __init__(self, read: Callable[[K], V]) -> None:
        """`read` raises KeyError if there is no such value."""
        self._read = read
        self._values: dict[K, V] = {}

    def __getitem__(self, key: K) -> V:
        if key not in self._values:
            self._values[key] = self._read(key)
        return self._values[key]

    def __iter__(self) -> Iterator[K]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)


class _Routes(LazyMapping[Address, Route | None]):
    """The route to each address. Of thousands, only one is looked up for each set of routes and rules that match."""

    def __init__(self) -> None:
        super().__init__(self._find)
        self._found: dict[tuple[tuple[int, int, int], ...], Route | None] = {}

    @cached_property
    def _prefixes(self) -> dict[tuple[int, int], set[int]] | None:
        """The destinations of all routes and rules, by IP version and host bits. None if there are too many."""
        from pyvrrp.kernel.routes.route_lookups import destinations

        if (listed := destinations()) is None:
            return None
        prefixes = {(4, 32): {0}, (6, 128): {0}}
        for destination, length in listed:
            bits = destination.max_prefixlen - length
            prefixes.setdefault((destination.version, bits), set()).add(int(destination) >> bits)
        return prefixes

    def _find(self, address: Address) -> Route | None:
        if len(self) < _SINGLE_LOOKUPS or self._prefixes is None:
            return find_route(address)
        key = tuple(
            (version, bits, int(address) >> bits)
            for (version, bits), known in self._prefixes.items()
            if version == address.version and int(address) >> bits in known
        )
        if key not in self._found:
            self._found[key] = find_route(address)
        return self._found[key]


def read_network() -> Host:
    """Returns the facts about the current network namespace that need no privileges. Raises KernelError."""
    held: dict[int, list[Interface]] = {}
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        bodies = netlink.dump(rt.RTM_GETLINK, 0, rt.IFINFOMSG.pack(0, 0, 0, 0, 0), "list links")
        for entry in rt.dump_addresses(netlink):
            held.setdefault(entry.index, []).append(ip_interface((entry.address, entry.prefix_length)))
    links = [(rt.parse_link(body), attributes(body, rt.IFINFOMSG.size)) for body in bodies]
    names = {link.index: link.name for link, _ in links}
    devices = {
        link.name: Device(
            name=link.name,
            up=bool(link.flags & rt.IFF_UP),
            carrier=bool(link.flags & rt.IFF_RUNNING),
            loopback=bool(link.flags & rt.IFF_LOOPBACK),
            arp=not link.flags & rt.IFF_NOARP,
            kind=rt.link_info(more)[0],
            master=names.get(int.from_bytes(more.get(rt.IFLA_MASTER, b""), sys.byteorder), ""),
            mtu=link.mtu,
            mac=link.mac.hex(":"),
            addresses=tuple(held.get(link.index, ())),
            tunnel_protocol=_tunnel_protocol(*rt.link_info(more)),
            parent=names.get(_parent_index(more), ""),
            bond_mode=_bond_mode(*rt.link_info(more)),
            monitors_ports=_monitors_ports(*rt.link_info(more)),
        )
        for link, more in links
    }
    return Host(
        devices=devices,
        sysctls=LazyMapping(_sysctl),
        routes=_Routes(),
        route_from=lambda source, address: find_route(address, source),
        route_precedence=_route_precedence,
        default_gateways=cache(lambda name: _default_gateways(devices[name])),
        added_addresses=lambda: _added_addresses(devices),
        read_key=Files().read_key if os.geteuid() == 0 else None,
    )


def _parent_index(link: Mapping[int, bytes]) -> int:
    kind, _ = rt.link_info(link)
    if kind not in ("vlan", "macvlan", "ipvlan") or _IFLA_LINK_NETNSID in link:
        return 0
    return int.from_bytes(link.get(_IFLA_LINK, b""), sys.byteorder)


def _bond_mode(kind: str, settings: bytes) -> int | None:
    mode = attributes(settings).get(_IFLA_BOND_MODE) if kind == "bond" else None
    return mode[0] if mode else None


def _monitors_ports(kind: str, settings: bytes) -> bool:
    if kind != "bond":
        return True
    found = attributes(settings)
    return any(found.get(interval) != bytes(4) for interval in (_IFLA_BOND_MIIMON, _IFLA_BOND_ARP_INTERVAL))


def _default_gateways(device: Device) -> tuple[Address, ...]:
    from pyvrrp.kernel.routes.route_lookups import default_gateways_on

    try:
        return default_gateways_on(if_nametoindex(device.name), [address.ip for address in device.addresses])
    except OSError:  # the device has gone
        return ()


def _tunnel_protocol(kind: str, settings: bytes) -> int:
    return attributes(settings).get(_IFLA_IPTUN_PROTO, b"\0")[0] if kind in ("ipip", "sit", "ip6tnl") else 0


def find_route(address: Address, source: Address | None = None) -> Route | None:
    """The route from this machine to an address; None if there is none."""
    from pyvrrp.kernel.routes import route_lookups

    try:
        device, gateway, table = route_lookups.look_up(address, source)
        return Route(device=if_indextoname(device), gateway=gateway, table=table)
    except (KernelError, OSError):
        return None


def _route_precedence(source: Address, address: Address) -> tuple[int, int] | None:
    from pyvrrp.kernel.routes import route_lookups

    try:
        return route_lookups.precedence(address, source)
    except KernelError:
        return None


def find_mac(device: str) -> str | None:
    """The MAC address of an Ethernet device of this machine."""
    found = read_network().devices.get(device)
    return found.mac if found is not None and not found.loopback and re.fullmatch("..(:..){5}", found.mac) else None


def _sysctl(path: str) -> int:
    """A sysctl by its path below /proc/sys; of several numbers, the last one. Raises KeyError if it has none."""
    try:
        return int((LinuxSysctls().read(path) or "").split()[-1])
    except (ValueError, IndexError):  # for example without IPVS
        raise KeyError(path) from None


def _added_addresses(devices: dict[str, Device]) -> frozenset[tuple[str, Address]]:
    """The addresses that daemons have added to devices. Without root, all could be."""
    from pyvrrp.workers.vrrp.stray_addresses import added_before

    try:
        return frozenset(added_before())
    except PermissionError:
        return frozenset((name, held.ip) for name, device in devices.items() for held in device.addresses)
