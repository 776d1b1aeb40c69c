"""The VIPs that `track_gateway` asks for, and the router that comes with them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Place
from pyvrrp.time_units import Micros

KEYWORD: Final = "track_gateway"
_MAX_OTHER_INTERFACES: Final = 3
"""Each one costs a question in every round."""


class Sides(NamedTuple):
    """The networks in which an instance and its sync group have VIPs."""

    front: Place | None
    """A VIP on the interface of the instance."""
    others: tuple[Place, ...]
    """One VIP on each other interface."""
    takeover_time: Micros
    """The longest one in the sync group."""
    advertises_elsewhere: bool
    """Whether a member of the sync group advertises on another interface."""
    virtual_router: Address | None = None
    """The gateway of a default route in `virtual_routes`, on the interface of the instance."""

    @property
    def places(self) -> tuple[Place, ...]:
        """All these VIPs. It is empty if one side has none, because the keyword cannot act then."""
        return (self.front, *self.others) if self.front and self.others else ()


def find_sides(config: Config) -> Iterator[tuple[VrrpInstance, Sides]]:
    """Yield each instance with its sides. The members of a sync group share their VIPs."""
    parents = config.vmac_parents
    for group in config.failover_groups:
        members = group.members
        places = _first_vips(members, parents)
        takeover_time = max(member.longest_takeover for member in members)
        routers = _virtual_routers(members, parents)
        advertises_elsewhere = len({member.interface for member in members}) > 1
        for member in members:
            elsewhere = (place for interface, place in places.items() if interface != member.interface)
            others = tuple(islice(elsewhere, _MAX_OTHER_INTERFACES))
            front, router = places.get(member.interface), routers.get(member.interface)
            yield member, Sides(front, others, takeover_time, advertises_elsewhere, router)


def _virtual_routers(members: Sequence[VrrpInstance], parents: dict[str, str]) -> dict[str, Address]:
    """Return the first gateway of a default route on each interface. Without `dev`, a VIP's network shows it."""
    found: dict[str, Address] = {}
    routes = (route for member in members for route in member.virtual_routes if not route.destination.network.prefixlen)
    for route in routes:
        for via, dev in [(route.via, route.dev), *((hop.via, hop.dev) for hop in route.nexthops)]:
            if via is not None and (device := dev or _device_of_network(members, via)):
                found.setdefault(parents.get(device, device), via)
    return found


def _device_of_network(members: Iterable[VrrpInstance], address: Address) -> str | None:
    vips = (vip for member in members for vip in member.addresses)
    return next((vip.dev for vip in vips if address in vip.interface.network), None)


def _first_vips(members: Iterable[VrrpInstance], parents: dict[str, str]) -> dict[str, Place]:
    found: dict[str, Place] = {}
    for member in members:
        for vip in member.addresses:
            interface = parents.get(vip.dev, vip.dev)
            if interface != "lo":
                found.setdefault(interface, (interface, vip.address))
    return found
