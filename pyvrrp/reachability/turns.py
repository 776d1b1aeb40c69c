"""Lets the tasks of a command wait for their turns to send ARP or neighbor discovery (`reachability.pacing`)."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from typing import Final

from pyvrrp.model.arp_limits import ArpLimits, LimitKey
from pyvrrp.net import Address
from pyvrrp.reachability.pacing import ASKING_SECONDS, POLL_SECONDS, ArpPace

ATTEMPTS: Final = 3
"""An address counts as silent after this number of requests."""
KERNEL_REQUESTS: Final = 3
"""How often the kernel asks for a neighbor that does not answer."""
_PREFER_ANSWER_SECONDS: Final = 1.2
"""A question waits this long for its turn, although the address was announced. Only an answer shows that ARP works."""


class _Queue:
    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.waited = 0.0
        """Seconds so far, of all tasks together."""


class Turns:
    """The tasks get their turns in the order in which they ask, but a retry goes before all earlier attempts.

    Each attempt has its own queue and its own time. So many addresses cannot use up the time for the retries.
    """

    def __init__(self, limits: ArpLimits, seconds: float = ASKING_SECONDS) -> None:
        """`seconds`: how long all tasks together may wait in one queue."""
        self.pace = ArpPace(limits)
        self._seconds = seconds
        self._queues: defaultdict[LimitKey, list[_Queue]] = defaultdict(lambda: [_Queue() for _ in range(ATTEMPTS)])

    def close(self) -> None:
        self.pace.close()

    def is_limited(self, device: str, address: Address) -> bool:
        limits = self.pace.limits
        return limits.interval(limits.key(device, address.version)) > 0

    async def wait(
        self, device: str, address: Address, *, packets: int = 1, unless_announced: bool = False, attempt: int = 0
    ) -> bool:
        """Wait until the caller may ask for this address. Returns False if the time is used up.

        `packets`: how many will be sent. `unless_announced`: also return False if a machine announces the address.
        `attempt`: how many requests for the address have got no answer.
        """
        queue, *retries = self._queues[self.pace.limits.key(device, address.version)][attempt:]

        def take_turn() -> float:
            if any(retry.lock.locked() for retry in retries):
                return POLL_SECONDS
            return self.pace.take_turn(device, address.version, packets)

        async with queue.lock:
            while delay := take_turn():
                is_announced = unless_announced and self.pace.announcer(device, address) is not None
                if queue.waited >= (_PREFER_ANSWER_SECONDS if is_announced else self._seconds):
                    return False
                began = time.monotonic()
                await asyncio.sleep(delay)
                queue.waited += time.monotonic() - began  # on a busy machine, several times `delay`
        return True
