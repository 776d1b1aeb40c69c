"""Collects the virtual routers of a network: their masters, and which router ids are free."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field

from pyvrrp.data_classes import mutable
from pyvrrp.net import Address
from pyvrrp.time_units import Micros
from pyvrrp.wire.frames import Advert, Carp

Key = tuple[int, int, int]
"""VLAN (-1 without), address family, virtual router id."""


@mutable(kw_only=True)
class Router:
    """A virtual router on the network."""

    virtual_router_id: int
    family: int
    vlan: int | None
    version: int = 0
    sender: Address | None = None
    """Source of the last advertisement."""
    master: Address | None = None
    """Address of the master. None if it has stopped (priority 0)."""
    priority: int = 0
    interval: Micros = 0
    auth: str = ""
    addresses: tuple[Address, ...] = ()
    cut: bool = False
    """The capture may lack some addresses."""
    adverts: int = 0
    refused: int = 0
    """Number of refused advertisements."""
    senders: dict[Address, int] = field(default_factory=dict)
    """Number of advertisements from each source."""
    last: Micros = 0
    changes: int = 0
    """Number of times that the source changed."""


class RouterTable:
    def __init__(self) -> None:
        self._routers: dict[Key, Router] = {}
        self.carp: dict[int, Address] = {}
        """Sources of CARP packets, by virtual host id."""

    def note(self, at: Micros, advert: Advert, *, refused: bool) -> None:
        family = advert.source.version
        key = (-1 if advert.vlan is None else advert.vlan, family, advert.virtual_router_id)
        router = self._routers.get(key)
        if router is None:
            router = self._routers[key] = Router(
                virtual_router_id=advert.virtual_router_id, family=family, vlan=advert.vlan
            )
        router.adverts += 1
        router.refused += refused
        router.senders[advert.source] = router.senders.get(advert.source, 0) + 1
        if router.sender not in (None, advert.source):
            router.changes += 1
        router.sender = advert.source
        router.master = advert.source if advert.priority else None
        router.priority, router.interval, router.version = advert.priority, advert.interval, advert.version
        router.addresses, router.auth, router.last, router.cut = advert.addresses, advert.auth, at, advert.cut

    def note_carp(self, packet: Carp) -> None:
        self.carp[packet.virtual_host_id] = packet.source

    def routers(self) -> list[Router]:
        """All virtual routers, sorted by VLAN, family and id."""
        return [self._routers[key] for key in sorted(self._routers)]

    def free(self) -> str:
        """The unused router ids, as ranges: ``1-50, 52-255``. CARP uses the same virtual MAC addresses."""
        used = {router.virtual_router_id for router in self._routers.values()} | self.carp.keys()
        return ranges(number for number in range(1, 256) if number not in used)


def ranges(numbers: Iterable[int]) -> str:
    found: list[list[int]] = []
    for number in numbers:
        if found and found[-1][1] == number - 1:
            found[-1][1] = number
        else:
            found.append([number, number])
    return ", ".join(str(low) if low == high else f"{low}-{high}" for low, high in found) or "none"
