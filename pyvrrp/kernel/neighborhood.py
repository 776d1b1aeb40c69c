"""Probes the network for other machines that have our VIPs, and listens for advertisements."""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final, TypeAlias

from pyvrrp.errors import KernelError
from pyvrrp.kernel.capture import Capture
from pyvrrp.net import Address
from pyvrrp.units import Micros
from pyvrrp.wire import neighbors
from pyvrrp.wire.frames import Advert, Carp, claimed_address, decode, is_virtual_mac

STEADY: Final = 2
"""Advertisements that make a sender a master. A single one may be its last."""
_MAX_PROBES: Final = 250
"""Maximum number of addresses that are probed."""

Place: TypeAlias = tuple[str, Address]
"""A network device, and a VIP that its network knows."""


class Neighborhood:
    def __init__(self, places: Collection[Place], *, all_groups: bool = True) -> None:
        """Raises KernelError if a capability is missing. What arrives from now on is kept for `adverts`."""
        self.answers: dict[Place, bytes] = {}
        """The MAC addresses of other machines that have an address."""
        self.all_answers: dict[Place, set[bytes]] = {}
        """The same with all MAC addresses, not only the first one."""
        self.carp: dict[tuple[str, int], Address] = {}
        """The senders of CARP, by device and virtual host ID."""
        self._places: set[Place] = set()
        self._capture = Capture(None, all_groups=all_groups, own=False)
        self._own = {self._capture.mac(name) for _, name in socket.if_nameindex()}
        self.ask(places)

    def ask(self, places: Collection[Place]) -> None:
        """Ask who has these addresses. `adverts` collects the answers."""
        self._places.update(places)
        for device, address in list(places)[:_MAX_PROBES]:
            with suppress(KernelError):  # the device is down
                if (mac := self._capture.mac(device)) is not None:
                    self._capture.send(device, neighbors.question(mac, address))

    def close(self) -> None:
        self._capture.close()

    def adverts(self, seconds: float) -> Iterator[tuple[Micros, str, Advert]]:
        """Yield the advertisements that arrive in this time, with the time of day and the device."""
        for at, device, frame in self._capture.frames(seconds):
            if isinstance(seen := decode(frame), Advert):
                yield at, device, seen
            elif isinstance(seen, Carp):
                self.carp[device, seen.virtual_host_id] = seen.source
            elif (answer := claimed_address(frame, answers_only=True)) is not None:
                address, mac = answer
                # Another of our interfaces can be in the same network. All masters have the same virtual MAC address.
                if (device, address) in self._places and (mac not in self._own or is_virtual_mac(mac)):
                    self.answers.setdefault((device, address), mac)
                    self.all_answers.setdefault((device, address), set()).add(mac)
