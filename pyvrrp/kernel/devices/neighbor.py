"""Uses the kernel's neighbor table (ARP): to probe whether a neighbor is reachable, and to keep its entry."""

from __future__ import annotations

import math
import os
from collections.abc import Collection
from contextlib import closing, suppress
from ipaddress import IPv4Address, ip_address
from struct import Struct
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.netlink import NETLINK_ROUTE, NLM_F_CREATE, NLM_F_REPLACE, Netlink, attribute, attributes
from pyvrrp.kernel.routes.route_lookups import Packet, next_neighbors
from pyvrrp.net import Address, family
from pyvrrp.time_units import SECOND

_RTM_NEWNEIGH, _RTM_DELNEIGH, _RTM_GETNEIGH = 28, 29, 30
_MESSAGE: Final = Struct("=BxxxiHBB")
"""Family, index of the device, state, flags, type."""
_DESTINATION, _MAC, _CACHE_INFO, _PROTOCOL, _MORE_FLAGS = 1, 2, 3, 12, 15
_TIMES: Final = Struct("=I4xI4x")
"""struct nda_cacheinfo: the clock ticks since the last sign of life, and since the last change of the state."""
_LOOPBACK: Final = 1
_OUR_PROTOCOL: Final = bytes((18,))
"""It marks the pinned entries, so that the next worker can remove them. `ip` shows it as keepalived."""
_NONE, _INCOMPLETE, _STALE, _FAILED, _NO_ARP, _PERMANENT = 0, 0x01, 0x04, 0x20, 0x40, 0x80
_PROBE: Final = 0x10
"""State: probe the machine now. Packets to it do not wait for the answer."""
_KNOWN: Final = 0xDE
"""Bits of the states in which the MAC address is known."""
_USE: Final = 1
"""Flag: look for the machine, as if there were a packet for it."""
_PINNED: Final = 0x10
"""Flag extern_learn: the kernel never evicts the entry. Since Linux 5.0, it does not count for the limit either."""
_ROUTER: Final = 0x80
_CALLS_PER_PROBE: Final = 10
"""Number of calls between probes."""
_MAX_MISSES: Final = 5
"""Number of calls without an answer after which the machine is silent."""


class _Entry(NamedTuple):
    state: int = _NONE
    flags: int = 0
    details: dict[int, bytes] = {}  # noqa: RUF012
    """Its attributes."""


def _message(index: int, address: Address, state: int = _NONE, flags: int = 0) -> bytes:
    return _MESSAGE.pack(family(address), index, state, flags, 0) + attribute(_DESTINATION, address.packed)


def _read_entry(netlink: Netlink, index: int, address: Address) -> _Entry:
    """Return an empty one if the table has none."""
    operation = f"look for {address}"
    try:
        found = netlink.get(_RTM_GETNEIGH, 0, _message(index, address), operation)
    except KernelError as error:
        if error.fault is KernelFault.ABSENT:
            return _Entry()
        if error.fault is not KernelFault.UNSUPPORTED:
            raise
        # Kernels before 5.0 only list the whole table.
        found = netlink.dump(_RTM_GETNEIGH, 0, _MESSAGE.pack(family(address), 0, 0, 0, 0), operation)
    for body in found:
        _, device, state, flags, _ = _MESSAGE.unpack_from(body)
        if device == index and (details := attributes(body, _MESSAGE.size)).get(_DESTINATION) == address.packed:
            return _Entry(state, flags, details)
    return _Entry()


class NeighborEntries:
    """Reads and pins entries. Unlike a permanent entry, a pinned one still follows a change of the MAC address."""

    def __init__(self) -> None:
        self._pinned: set[tuple[int, Address]] = set()

    def resolve(self, index: int, address: Address, *, pin: bool) -> bytes | None:
        """Return the MAC address of a neighbor, if it is known. Unless it is fresh, the kernel asks for it.

        Raises KernelError.
        """
        with closing(Netlink(NETLINK_ROUTE)) as netlink:
            state, flags, details = _read_entry(netlink, index, address)
            mac = details.get(_MAC) if state & _KNOWN else None
            if details.get(_PROTOCOL) == _OUR_PROTOCOL and flags & _PINNED:
                self._pinned.add((index, address))
            elif state & _PERMANENT or flags & _PINNED or _MORE_FLAGS in details:
                return mac  # it belongs to the operator, or to another program
            bodies = []
            if pin and not flags & _PINNED:
                flags = flags & _ROUTER | _PINNED
                state = _NO_ARP if address.is_multicast or state & _NO_ARP else _STALE if mac else _NONE
                bodies.append(_message(index, address, state, flags) + attribute(_PROTOCOL, _OUR_PROTOCOL))
                self._pinned.add((index, address))
            if state in (_NONE, _STALE, _FAILED):
                bodies.append(_message(index, address, _NONE, flags & _PINNED | _USE))
            changes = [(_RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, body) for body in bodies]
            netlink.transact(changes, f"look for {address}")
        return mac

    def unpin_all(self, version: int) -> None:
        """Remove the pinned entries of an IP version. The kernel creates ordinary ones when it needs them."""
        pinned = {(index, address) for index, address in self._pinned if address.version == version}
        self._pinned -= pinned
        with suppress(KernelError), closing(Netlink(NETLINK_ROUTE)) as netlink:
            ours = [place for place in pinned if _read_entry(netlink, *place).flags & _PINNED]
            netlink.transact([(_RTM_DELNEIGH, 0, _message(*place)) for place in ours], "remove a neighbor entry")


class Sign(NamedTuple):
    """What the table says about a neighbor. The times are microseconds."""

    device: int
    state: int
    confirmed: float
    """Since it last answered ARP, neighbor discovery, or a TCP connection. Infinity without a known MAC address."""
    changed: float
    """Since the state has changed. Infinity without an entry."""

    @property
    def is_missing(self) -> bool:
        return self.state == _NONE

    @property
    def is_being_asked(self) -> bool:
        return self.state in (_INCOMPLETE, _PROBE)

    @property
    def is_unresolved(self) -> bool:
        return self.state == _INCOMPLETE

    @property
    def has_failed(self) -> bool:
        """Whether the kernel has given up."""
        return self.state == _FAILED


def read_signs(addresses: Collection[bytes], *, device: int = 0, mark: int = 0) -> dict[bytes, Sign]:
    """The result lacks this machine, those behind a router, and static entries. Raises KernelError.

    The addresses are packed. `device` and `mark` select the route.
    """
    signs: dict[bytes, Sign] = {}
    if not addresses:
        return signs
    tick = SECOND / os.sysconf("SC_CLK_TCK")
    packets = [Packet(ip_address(address), mark=mark, output_device=device) for address in addresses]
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        for packet, hop in zip(packets, next_neighbors(packets), strict=True):
            if hop is None or hop[1] != packet.destination or hop[0] == _LOOPBACK:
                continue
            state, flags, details = _read_entry(netlink, hop[0], packet.destination)
            if not state & (_NO_ARP | _PERMANENT) and not flags & _PINNED:
                confirmed, changed = _TIMES.unpack(details[_CACHE_INFO]) if state != _NONE else (math.inf, math.inf)
                confirmed = confirmed if state & _KNOWN else math.inf
                signs[packet.destination.packed] = Sign(hop[0], state, confirmed * tick, changed * tick)
    return signs


def ask_for(address: bytes, sign: Sign) -> None:
    """Let the kernel ask for a neighbor. Raises KernelError.

    A refusal, as by a full table, leaves no entry. So it does not look like silence.
    """
    body = _message(sign.device, ip_address(address), *((_PROBE, 0) if sign.state & _KNOWN else (_NONE, _USE)))
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        netlink.transact([(_RTM_NEWNEIGH, NLM_F_CREATE, body)], "ask for a neighbor")


class Neighbor:
    """A monitored neighbor. `is_silent` must be called once a second."""

    def __init__(self, address: IPv4Address, device: str) -> None:
        self.address, self.device = address, device
        self._netlink = Netlink(NETLINK_ROUTE)
        self._calls = self._misses = 0

    def close(self) -> None:
        self._netlink.close()

    def is_silent(self) -> bool:
        """Whether it has not answered for some seconds."""
        index, state = self._netlink.device_index(self.device), _NONE
        with suppress(KernelError):
            state = _read_entry(self._netlink, index, self.address).state
        self._calls += 1
        self._misses = 0 if state & _KNOWN else self._misses + 1
        if not state & _KNOWN or self._calls % _CALLS_PER_PROBE == 0:
            wanted = (_PROBE, 0) if state & _KNOWN else (0, _USE)
            body = _message(index, self.address, *wanted)
            self._netlink.transact([(_RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, body)], f"probe {self.address}")
        return self._misses >= _MAX_MISSES
