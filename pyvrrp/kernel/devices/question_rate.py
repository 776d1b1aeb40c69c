"""Limits how often this process lets the kernel ask for real servers, with ARP or neighbor discovery."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final

from pyvrrp.model.arp_limits import NO_LIMITS, LimitKey
from pyvrrp.time_units import MILLISECOND, Micros

_INTERVAL: Final[Micros] = 200 * MILLISECOND
"""Switches with ARP inspection can close a port that sends more than 15 requests a second. Three processes can ask."""
_BURST_TIME: Final[Micros] = 500 * MILLISECOND
"""The questions of this much time may leave together, because the callers do not ask all the time."""
_CONFIGURED_INTERVALS: Final = 2
"""The pause with a configured limit. It leaves half of that rate to other senders."""


class QuestionRate:
    def __init__(self) -> None:
        self.limits = NO_LIMITS
        self._busy_until: Micros = 0
        self._limited_until: dict[LimitKey, Micros] = {}

    def take_turn(self, at: Micros, device: int, version: int, requests: int) -> bool:
        """Whether the kernel may begin to ask on this device now. It is going to send this number of requests."""
        if at < self._busy_until - _BURST_TIME:
            return False
        if self.limits.longest:
            with suppress(OSError):  # the device has gone
                key = self.limits.key(socket.if_indextoname(device), version)
                if at < self._limited_until.get(key, 0):
                    return False
                self._limited_until[key] = at + requests * _CONFIGURED_INTERVALS * self.limits.interval(key)
        self._busy_until = max(self._busy_until, at) + requests * _INTERVAL
        return True


RATE: Final = QuestionRate()
