"""Deprecates IPv6 VIPs during a drain, so that local programs connect from an own address of the director.

The kernel can choose an IPv6 VIP as the source of a proxy's connections to its servers. Each one has a new port, but
the new master forwards only the ports in the offer.

The VRRP worker makes the change, as if the VIP had `preferred_lft 0`. No other process may do it: the kernel would add
the VIP again if the worker had just removed it. Nothing is saved, because the flag goes with the address.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import closing, suppress
from ipaddress import IPv6Network
from typing import TYPE_CHECKING, Final, TypeAlias

from pyvrrp.errors import KernelError
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.net import Address

if TYPE_CHECKING:
    from pyvrrp.extensions.director_drain.network import Network

Deprecate: TypeAlias = Callable[[frozenset[Address]], Awaitable[object]]
"""Has the VRRP worker deprecate exactly these VIPs."""
_RETRY_SECONDS: Final = 1.0
_MAX_RETRIES: Final = 10


class Deprecation:
    """The VIPs that the drains of this director have deprecated."""

    def __init__(self, deprecate: Deprecate) -> None:
        self._deprecate = deprecate
        self._wanted = self._applied = frozenset[Address]()
        self._changed: set[Address] = set()
        """The VIPs that may be deprecated in the kernel because of a drain."""
        self._task: asyncio.Task[None] | None = None

    def choose(self, network: Network) -> frozenset[Address]:
        """Return the VIPs of a drain that should be deprecated. Raises KernelError."""
        if all(vip.version == 4 for vip in network.links):
            return frozenset()
        return replaceable_sources(network, _read_addresses(), self._changed)

    def request(self, vips: frozenset[Address]) -> None:
        """Begin to deprecate these VIPs, and to restore all others."""
        self._wanted = vips
        if vips != self._applied and (self._task is None or self._task.done()):
            self._task = asyncio.get_running_loop().create_task(self._reconcile())

    def has_deprecated(self, vips: frozenset[Address]) -> bool:
        return vips <= self._applied

    async def _reconcile(self) -> None:
        retries = 0
        while self._applied != self._wanted:
            await self._apply(self._wanted)
            with suppress(KernelError):
                self._changed &= self._applied | {entry.address for entry in _read_addresses() if not entry.preferred}
            # If the worker has crashed meanwhile, its successor keeps the VIPs as they are. It must see a change.
            if self._changed != self._applied and retries < _MAX_RETRIES:
                retries += 1
                await asyncio.sleep(_RETRY_SECONDS)
                await self._apply(self._wanted | self._changed)

    async def _apply(self, vips: frozenset[Address]) -> None:
        self._changed |= vips
        self._applied &= vips
        await self._deprecate(vips)
        self._applied = vips


def replaceable_sources(
    network: Network, addresses: Sequence[rt.AddressMessage], changed: Collection[Address]
) -> frozenset[Address]:
    """Return the preferred VIPs whose device has a preferred address in their prefix that is no VIP.

    Without such an address, the kernel may choose one of another network, to which the servers cannot reply. The VIPs
    in `changed` count as preferred, because an earlier drain has deprecated them.
    """
    own = [entry for entry in addresses if entry.address not in network.virtual and entry.usable and entry.preferred]
    found = set()
    for vip in addresses:
        if vip.address in network.links and (vip.preferred or vip.address in changed):
            device, prefix = network.links[vip.address].device, IPv6Network((vip.address, vip.prefix_length), False)
            if any(network.names.get(entry.index) == device and entry.address in prefix for entry in own):
                found.add(vip.address)
    return frozenset(found)


def _read_addresses() -> list[rt.AddressMessage]:
    """Return the IPv6 addresses, except those on lo, where a drain has deprecated copies of the VIPs."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        loopback = netlink.device_index("lo")
        return [entry for entry in rt.dump_addresses(netlink) if entry.address.version == 6 and entry.index != loopback]
