"""Waits until the packet counters of IPVS stop increasing, for `pyvrrp drain`."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

_POLL_SECONDS: Final = 1.0
_COUNTER_DELAY_SECONDS: Final = 2.0
"""The kernel updates the counters every two seconds, unless its estimator is turned off."""
MIN_SILENCE_SECONDS: Final = 3.0
"""In a shorter time, the counters can remain unchanged although packets arrive."""


class Measurement(NamedTuple):
    packets: int
    seconds: float

    def __str__(self) -> str:
        return f"in the last {self.seconds:.0f} s: {self.packets}"


def wait_for_silence(
    read_counters: Callable[[], Mapping[str, int]],
    silences: Mapping[str, float],
    deadline: float | None,
) -> Measurement:
    """Wait until each counter has not changed for its time in `silences`, and return 0 packets.

    If a packet arrives after the deadline, return the packets of the whole wait instead.
    Without a deadline, the first packet ends the wait.
    """
    before = dict(read_counters())
    began = previous_reading = time.monotonic()
    silent_since = dict.fromkeys(silences, began)
    total = 0
    while True:
        time.sleep(_POLL_SECONDS)
        counters, now = read_counters(), time.monotonic()
        arrived = 0
        for name in silences.keys() & counters.keys():  # a failed server has no counter
            if increase := _increase(before.get(name, 0), counters[name]):
                arrived += increase
                silent_since[name] = now
        total += arrived
        # Just after the deadline, a counter still rises because of packets that came in time.
        is_late = deadline is None or previous_reading >= deadline + _COUNTER_DELAY_SECONDS
        if arrived and is_late:
            return Measurement(total, now - began)
        if all(now - silent_since[name] >= silence for name, silence in silences.items()):
            return Measurement(0, now - max(silent_since.values(), default=began))
        before.update(counters)
        previous_reading = now


def _increase(before: int, now: int) -> int:
    """A counter begins at 0 again after `ipvsadm --zero`, and when a server returns to the table."""
    return now - before if now >= before else now
