"""Lets the tasks of a command wait for their turns to send ARP or neighbor discovery (`reachability.pacing`)."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from typing import Final

from pyvrrp.model.arp_limits import ArpLimits, LimitKey
from pyvrrp.net import Address
from pyvrrp.reachability.pacing import ASKING_SECONDS, ArpPace

KERNEL_REQUESTS: Final = 3
"""How often the kernel asks for a neighbor that does not answer."""
_PREFER_ANSWER_SECONDS: Final = 1.2
"""A question waits this long for its turn, although the address was announced. Only an answer shows that ARP works."""


class Turns:
    """The tasks get their turns in the order in which they ask."""

    def __init__(self, limits: ArpLimits, seconds: float = ASKING_SECONDS) -> None:
        """`seconds`: how long all tasks together may wait for one limit."""
        self.pace = ArpPace(limits)
        self._seconds = seconds
        self._locks: defaultdict[LimitKey, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._waited: defaultdict[LimitKey, float] = defaultdict(float)

    def close(self) -> None:
        self.pace.close()

    def is_limited(self, device: str, address: Address) -> bool:
        limits = self.pace.limits
        return limits.interval(limits.key(device, address.version)) > 0

    async def wait(self, device: str, address: Address, *, packets: int = 1, unless_announced: bool = False) -> bool:
        """Wait until the caller may ask for this address. Returns False if the time is used up.

        `packets`: how many will be sent. `unless_announced`: also return False if a machine announces the address.
        """
        key = self.pace.limits.key(device, address.version)
        async with self._locks[key]:
            while delay := self.pace.take_turn(device, address.version, packets):
                is_announced = unless_announced and self.pace.announcer(device, address) is not None
                if self._waited[key] >= (_PREFER_ANSWER_SECONDS if is_announced else self._seconds):
                    return False
                began = time.monotonic()
                await asyncio.sleep(delay)
                self._waited[key] += time.monotonic() - began  # on a busy machine, several times `delay`
        return True
