"""Paces gratuitous ARPs and neighbor advertisements, so that they delay no VRRP advertisement."""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable
from typing import Final

from pyvrrp.core.vrrp.messages import SendGratuitousArps
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits, LimitKey
from pyvrrp.model.config import Config
from pyvrrp.time_units import seconds

_AT_ONCE: Final = 64
"""Packets that are sent before other events are handled. Each takes 0.01 to 0.1 ms."""
_PACKETS_PER_CHECK: Final = 8
"""Packets between two checks whether a deadline is due."""
_MASS_TAKEOVER: Final = 16
"""If this many instances take over at once, others probably follow, and need the CPU more than the repeats do."""
_REPEAT_DELAY_SECONDS: Final = 0.03
"""How long the repeats then wait. Instances take over 20 ms apart if their master has advertised in slots."""

Send = Callable[[str, VirtualAddress], None]
"""Sends one packet; the arguments are the instance and the address."""
QueueKey = LimitKey
"""Each limit has its own queue."""


class Announcer:
    """Without an interval packets are sent at once, otherwise one by one from queues."""

    def __init__(self, send: Send, is_deadline_due: Callable[[], bool]) -> None:
        self._send = send
        self._is_deadline_due = is_deadline_due
        self._limits = NO_LIMITS
        self._queued: Counter[tuple[str, VirtualAddress]] = Counter()
        """How often an instance's address is in the queue."""
        self._max_repeats: dict[str, int] = {}
        """How often an instance repeats an address at most. More packets for it are not queued."""
        self._queues: dict[QueueKey, deque[tuple[str, VirtualAddress]]] = {}
        self._first: deque[tuple[str, VirtualAddress]] = deque()
        self._repeats: deque[tuple[str, VirtualAddress]] = deque()
        """What is sent without an interval: each address once, then the repeats."""
        self._repeat_at = 0.0
        """The repeats wait until this time of the event loop."""
        self._next_call: asyncio.Handle | None = None
        """The scheduled call of `_send_some`. It is a timer while only repeats are left, and they must wait."""

    def configure(self, config: Config) -> None:
        self._limits = ArpLimits.of(config)
        self._max_repeats = {
            i.name: max(i.garp.repeat, i.garp.refresh_repeat, i.garp.lower_prio_repeat) for i in config.vrrp_instances
        }

    def announce(self, bursts: Iterable[SendGratuitousArps], takeovers: int = 0) -> None:
        """Send `repeat` rounds over the addresses of each burst, in keepalived's order.

        `takeovers`: how many instances have just added addresses. Their clients wait for the first round.
        """
        for burst in bursts:
            items = [(burst.instance, address) for address in burst.addresses]
            self._first += items
            self._repeats += items * (burst.repeat - 1)
        # In a mass takeover, a deadline is nearly always due. So some packets go out without a check.
        # All instances share this budget: one with many addresses can use all of it.
        for _ in range(min(takeovers * _PACKETS_PER_CHECK, len(self._first))):
            self._announce(*self._first.popleft())
        if takeovers >= _MASS_TAKEOVER:
            self._repeat_at = asyncio.get_running_loop().time() + _REPEAT_DELAY_SECONDS
        if self._next_call is None:
            self._send_some()
        elif self._first and isinstance(self._next_call, asyncio.TimerHandle):
            self._next_call.cancel()
            self._send_some()

    def _send_some(self) -> None:
        """Send a part now and the rest after other events: thousands take longer than an advertisement interval."""
        self._next_call = None
        if not self._first and not self._repeats:
            return
        loop = asyncio.get_running_loop()
        for number in range(1, _AT_ONCE + 1):
            if not self._first and loop.time() < self._repeat_at:
                self._next_call = loop.call_at(self._repeat_at, self._send_some)
                return
            queue = self._first or self._repeats
            if not queue:
                return
            self._announce(*queue.popleft())
            if number % _PACKETS_PER_CHECK == 0 and self._is_deadline_due():
                break
        self._next_call = loop.call_soon(self._send_some)

    def cancel(self, instances: Collection[str]) -> None:
        """Send nothing more for these instances, because they have removed their addresses."""
        for queue in (self._first, self._repeats, *self._queues.values()):
            kept = [item for item in queue if item[0] not in instances]
            queue.clear()
            queue += kept
        for item in [item for item in self._queued if item[0] in instances]:
            del self._queued[item]

    def _announce(self, instance: str, address: VirtualAddress) -> None:
        """Send one packet, or queue it if another one was sent less than an interval ago."""
        key = self._limits.key(address.dev, address.interface.version)
        queue = self._queues.get(key)
        if queue is not None:
            item = instance, address
            if self._queued[item] < self._max_repeats.get(instance, 1):
                self._queued[item] += 1
                queue.append(item)
            return
        self._send(instance, address)
        if self._limits.interval(key):
            self._queues[key] = deque()
            self._start_timer(key)

    def _start_timer(self, key: QueueKey) -> None:
        asyncio.get_running_loop().call_later(seconds(self._limits.interval(key)), self._send_next, key)

    def _send_next(self, key: QueueKey) -> None:
        queue = self._queues[key]
        if not queue:
            del self._queues[key]
            return
        item = queue.popleft()
        self._queued[item] -= 1
        if not self._queued[item]:
            del self._queued[item]
        self._send(*item)
        self._start_timer(key)
