"""Finds other machines with the addresses of a MASTER: python -m pyvrrp.extensions.split_brain.neighborhood

It reads each `Master`, the seconds that it has and the `Pacing` from its standard input, and writes
what it finds, both as JSON. Packets can come from anybody, so it is no copy of the supervisor: it knows no password
or key.
"""

from __future__ import annotations

import json
import sys
from collections import Counter
from collections.abc import Collection
from contextlib import closing, suppress
from dataclasses import field
from typing import NamedTuple

from pyvrrp.data_classes import mutable
from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.rights import change_to_nobody, give_up_all
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits
from pyvrrp.net import Address, Place
from pyvrrp.reachability.neighborhood import STEADY, Neighborhood
from pyvrrp.reachability.places import Master, places_of


class Other(NamedTuple):
    """Another machine with an address of a MASTER."""

    name: str
    """Of the instance."""
    is_master: bool
    """It advertises."""
    text: str
    addresses: list[str]
    """The VIPs of the instance that other machines have."""


@mutable
class Pacing:
    """How a search keeps the limits of the configuration. If it cannot ask for all addresses, the next one goes on."""

    limits: ArpLimits = NO_LIMITS
    seconds: float = 0.0
    """The time for the questions."""
    first: list[str] = field(default_factory=list)
    """The addresses to begin with. `look` replaces them by those for the next search."""
    unasked: list[str] = field(default_factory=list)
    """The addresses for which the search had no time."""

    def in_order(self, places: Collection[Place]) -> list[Place]:
        ranks = {address: rank for rank, address in enumerate(self.first)}
        return sorted(places, key=lambda place: ranks.get(str(place[1]), len(ranks)))

    def prepare_next(self, places: list[Place], neighborhood: Neighborhood) -> None:
        """The next search begins with the conflicts, and then with the addresses that have waited longest."""
        ordered = dict.fromkeys([*neighborhood.answers, *neighborhood.unasked, *places])
        self.first = [str(address) for _, address in ordered] if self.limits.longest else []
        self.unasked = [str(address) for _, address in neighborhood.unasked]


def look(masters: list[Master], seconds: float, pacing: Pacing | None = None) -> list[Other]:
    """The other machines with addresses of these instances, one for each instance. Masters come first."""
    places = places_of(masters)
    virtual: dict[str, set[Address]] = {master.name: set() for master in masters}
    for (_, address), name in places.items():
        virtual[name].add(address)
    routers: dict[tuple[str, int], list[Master]] = {}
    for master in masters:
        routers.setdefault((master.interface, master.virtual_router_id), []).append(master)
    adverts: Counter[tuple[str, Address]] = Counter()
    clones: dict[tuple[str, bytes], Address] = {}
    """The senders of advertisements from our own address, which the kernel drops, by instance and MAC address."""
    pacing = pacing or Pacing()
    questions = pacing.in_order(places)
    neighborhood = Neighborhood(questions, all_groups=False, limits=pacing.limits, asking_seconds=pacing.seconds)
    with closing(neighborhood):
        with suppress(OSError):  # as far as the service or the container allows it
            change_to_nobody()
        with suppress(KernelError):
            give_up_all()
        for _, device, seen in neighborhood.adverts(seconds):
            if not seen.priority:
                continue
            for master in routers.get((device, seen.virtual_router_id), ()):
                if str(seen.source) == master.source_address:
                    clones[master.name, seen.mac] = seen.source
                elif not virtual[master.name].isdisjoint(seen.addresses):
                    adverts[master.name, seen.source] += 1
    pacing.prepare_next(questions, neighborhood)
    why = "is MASTER too, but this machine drops its advertisements: run pyvrrp doctor here"
    vips = {master.name: [address for _, address in master.vips] for master in masters}
    steady = [sender for sender, count in adverts.items() if count >= STEADY]
    found = {name: Other(name, True, f"{source} {why}", vips[name]) for name, source in steady}
    for (device, address), mac in neighborhood.answers.items():
        text = f"another machine has {address}, too: its MAC address is {mac.hex(':')}"
        if (own := clones.get((places[device, address], mac))) not in (None, address):
            text += f". It also has {own}, the own address of this machine: give one of them another address"
        other = found.setdefault(places[device, address], Other(places[device, address], False, text, []))
        if not other.is_master:
            other.addresses.append(str(address))
    return list(found.values())


def main() -> None:
    masters, seconds, limits, asking_seconds, first = json.load(sys.stdin)
    pacing = Pacing(ArpLimits(**limits), asking_seconds, first)
    found: list[Other] = []
    with suppress(KernelError):  # a capability is missing
        found = look(list(map(Master._make, masters)), seconds, pacing)
    sys.stdout.write(json.dumps((found, pacing.first, pacing.unasked)))


if __name__ == "__main__":
    main()
