"""When each client gets which tickle. All get their first one before any gets a second."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from pyvrrp.wire.connections import FourTuple


class _Attempt(NamedTuple):
    delay: Micros
    """The time since the attempt before."""
    has_syn: bool


_ATTEMPTS: Final = (
    _Attempt(0, has_syn=True),
    _Attempt(600 * MILLISECOND, has_syn=False),
    _Attempt(1400 * MILLISECOND, has_syn=True),
    _Attempt(8 * SECOND, has_syn=True),
)
"""A NAT router with Linux passes a wrong sequence number only in a SYN-ACK. Other firewalls may pass only a plain ACK.
A Linux client answers one tickle in 0.5 s. The last one follows the repeated gratuitous ARP (`garp_master_delay`)."""
BATCH_SIZE: Final = 200
BATCH_INTERVAL: Final[Micros] = 40 * MILLISECOND
"""Together, they allow 5,000 packets a second."""
_RETRY_INTERVAL: Final[Micros] = 2 * SECOND


class Tickle(NamedTuple):
    connection: FourTuple
    has_syn: bool
    is_first: bool


class Schedule:
    def __init__(self) -> None:
        self._queues = [deque[tuple[Micros, FourTuple]]() for _ in _ATTEMPTS]
        """For each attempt, the connections that wait for it, and when they are due."""
        self._retries = deque[tuple[Micros, FourTuple]]()
        """The same for the connections whose first tickle has not left."""
        self._waiting: set[FourTuple] = set()
        self._paused_until: Micros = 0

    def add(self, at: Micros, connections: Iterable[FourTuple]) -> None:
        for flow in connections:
            if flow not in self._waiting:
                self._waiting.add(flow)
                self._queues[0].append((at, flow))

    def retry(self, at: Micros, connections: Iterable[FourTuple]) -> None:
        """Repeat the first tickle of these connections. The other attempts can be over long before it leaves."""
        self._retries.extend((at + _RETRY_INTERVAL, flow) for flow in connections)

    def keep(self, is_wanted: Callable[[FourTuple], bool]) -> None:
        self._waiting = set(filter(is_wanted, self._waiting))
        self._queues = [deque(entry for entry in queue if entry[1] in self._waiting) for queue in self._queues]
        self._retries = deque(entry for entry in self._retries if is_wanted(entry[1]))

    @property
    def has_untold(self) -> bool:
        """Whether a client still waits for its first tickle."""
        return bool(self._queues[0] or self._retries)

    @property
    def due_at(self) -> Micros | None:
        times = [queue[0][0] for queue in (*self._queues, self._retries) if queue]
        return max(min(times), self._paused_until) if times else None

    def take_batch(self, at: Micros) -> list[Tickle]:
        batch: list[Tickle] = []
        if at < self._paused_until:
            return batch
        for number, queue in enumerate(self._queues):
            while queue and queue[0][0] <= at and len(batch) < BATCH_SIZE:
                _, flow = queue.popleft()
                batch.append(Tickle(flow, _ATTEMPTS[number].has_syn, is_first=number == 0))
                if number + 1 < len(_ATTEMPTS):
                    self._queues[number + 1].append((at + _ATTEMPTS[number + 1].delay, flow))
                else:
                    self._waiting.remove(flow)
        while self._retries and self._retries[0][0] <= at and len(batch) < BATCH_SIZE:
            batch.append(Tickle(self._retries.popleft()[1], _ATTEMPTS[0].has_syn, is_first=True))
        if batch:
            self._paused_until = at + BATCH_INTERVAL
        return batch
