"""Reads the network devices, routes and kernel settings of this machine."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ipaddress import ip_address, ip_interface
from socket import AF_INET, AF_INET6, if_indextoname
from typing import Any, Final, TypeVar

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink.rtnl import ifinfmsg

from pyvrrp.daemon.stray_addresses import added_before
from pyvrrp.errors import KernelError
from pyvrrp.kernel.config_files import Files
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.net import Address, Interface
from pyvrrp.tools.diagnosis.facts import Device, Host, Route

_SINGLE_LOOKUPS: Final = 200
"""Each lookup takes a millisecond, but listing the routes of a BGP router takes far longer than this many lookups."""
K = TypeVar("K")
V = TypeVar("V")


class Asked(dict[K, V]):
    """Values that are read on demand, because the examinations do not declare which ones they need."""

    def __init__(self, ask: Callable[[K], V | None]) -> None:
        super().__init__()
        self._ask = ask

    def __missing__(self, key: K) -> V | None:
        value = self._ask(key)
        self[key] = value  # type: ignore[assignment]
        return value

    def __contains__(self, key: object) -> bool:
        return True

    def get(self, key: K, default: Any = None) -> Any:
        value = self[key]
        return default if value is None else value


class _Routes(Asked[Address, Route]):
    """The route to each address. Of thousands, only one is looked up for each set of routes and rules that match."""

    def __init__(self) -> None:
        super().__init__(self._find)
        self._prefixes: dict[tuple[int, int], set[int]] | None = None
        """The destinations of all routes and rules, by IP version and by the number of their host bits."""
        self._found: dict[tuple[tuple[int, int, int], ...], Route | None] = {}

    def _find(self, address: Address) -> Route | None:
        if len(self) < _SINGLE_LOOKUPS:
            return find_route(address)
        if self._prefixes is None:
            self._prefixes = {(4, 32): {0}, (6, 128): {0}}
            with _netlink() as netlink:
                entries = [e for f in (AF_INET, AF_INET6) for e in (*netlink.get_routes(f), *netlink.get_rules(f))]
            for entry in (entry for entry in entries if entry["dst_len"]):
                destination = ip_address(entry.get("dst"))
                bits = destination.max_prefixlen - entry["dst_len"]
                self._prefixes.setdefault((destination.version, bits), set()).add(int(destination) >> bits)
        key = tuple(
            (version, bits, int(address) >> bits)
            for (version, bits), known in self._prefixes.items()
            if version == address.version and int(address) >> bits in known
        )
        if key not in self._found:
            self._found[key] = find_route(address)
        return self._found[key]


@contextmanager
def _netlink() -> Iterator[IPRoute]:
    """Raises KernelError."""
    try:
        with IPRoute() as netlink:
            yield netlink
    except (NetlinkError, OSError) as error:
        code = error.code if isinstance(error, NetlinkError) else error.errno
        raise kernel_error(code or 0, "read the network settings") from error


def read_network() -> Host:
    """The facts about the current network namespace that need no privileges. KernelError if it refuses."""
    held: dict[int, list[Interface]] = {}
    with _netlink() as netlink:
        links = list(netlink.get_links())
        for entry in netlink.get_addr():
            if entry["family"] in (AF_INET, AF_INET6):
                address = entry.get_attr("IFA_LOCAL") or entry.get_attr("IFA_ADDRESS")
                held.setdefault(entry["index"], []).append(ip_interface((address, entry["prefixlen"])))
    # pyroute2 returns bytes for a name that is not UTF-8.
    names = {link["index"]: os.fsdecode(link.get("ifname")) for link in links}
    devices = {
        names[link["index"]]: Device(
            name=names[link["index"]],
            up=bool(link["flags"] & ifinfmsg.IFF_UP),
            carrier=bool(link["flags"] & ifinfmsg.IFF_RUNNING),
            loopback=bool(link["flags"] & ifinfmsg.IFF_LOOPBACK),
            arp=not link["flags"] & ifinfmsg.IFF_NOARP,
            kind=link.get(("linkinfo", "kind")) or "",
            master=names.get(link.get("master"), ""),
            mtu=link.get("mtu"),
            mac=link.get("address") or "",
            addresses=tuple(held.get(link["index"], ())),
        )
        for link in links
    }
    return Host(
        devices=devices,
        sysctls=Asked(_sysctl),
        routes=_Routes(),
        added_addresses=lambda: _added_addresses(devices),
        read_key=Files().read_key if os.geteuid() == 0 else None,
    )


def find_route(address: Address) -> Route | None:
    """The route from this machine to an address; None if there is none."""
    try:
        with _netlink() as netlink:
            route, *_ = netlink.route("get", dst=str(address))
            gateway = route.get("gateway")
            return Route(device=if_indextoname(route.get("oif") or 0), gateway=gateway and ip_address(gateway))
    except KernelError:
        return None


def find_mac(device: str) -> str | None:
    """The MAC address of an Ethernet device of this machine."""
    found = read_network().devices.get(device)
    return found.mac if found is not None and not found.loopback and re.fullmatch("..(:..){5}", found.mac) else None


def _sysctl(path: str) -> int | None:
    """A sysctl by its path below /proc/sys; of several numbers, the last one. None if it has none."""
    try:
        with open(f"/proc/sys/{path}", encoding="ascii") as file:
            return int(file.read().split()[-1])
    except (OSError, ValueError, IndexError):  # for example without IPVS
        return None


def _added_addresses(devices: dict[str, Device]) -> frozenset[tuple[str, Address]]:
    """The addresses that daemons have added to devices. Without root, all could be."""
    try:
        return frozenset(added_before())
    except PermissionError:
        return frozenset((name, held.ip) for name, device in devices.items() for held in device.addresses)
