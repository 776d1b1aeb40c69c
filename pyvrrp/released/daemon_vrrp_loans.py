"""Renews the virtual addresses, which are on loan: the kernel removes them soon after the whole daemon was killed.

The kernel cannot tell a killed daemon from one that stands still. So the loans are short only if another director is
known that would take over.

The kernel may make a renewal wait for 50 ms while containers come and go. Advertisements must not wait for it, so a few
addresses are renewed at a time, and if possible long before the next deadline.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from time import thread_time
from typing import Any, Final

from pyvrrp.core.vrrp.timing import LOWEST_PRIORITY, master_down_interval
from pyvrrp.errors import KernelError
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.released.kernel_addresses import LONGEST_LOAN
from pyvrrp.units import MILLISECOND, MINUTE, SECOND, Micros, seconds

_PAUSE: Final = 3 * SECOND
"""From one renewal to the next. With the default interval, a dead director loses its addresses before the new MASTER
announces them for the second time, 5 s after its takeover."""
_ALONE: Final = 27 * SECOND
"""How long a director may stand still if it knows no other one. If there is one, both have the addresses of a killed
daemon for about this time."""
_SHARE: Final = 100
"""Renewals use at most one part in 100 of a processor. The kernel needs 0.2 s for a thousand IPv6 addresses."""
_FOR_OTHERS: Final = 300 * MILLISECOND
"""The pause is at least as long as this for each call of `Addresses.renew`, because other programs read about renewals.
With a thousand addresses, NetworkManager then needs about 1 % of a processor."""
_LONGEST_PAUSE: Final = LONGEST_LOAN * SECOND // 2
_WAIT: Final = 50 * MILLISECOND
"""How long the kernel may make a renewal wait."""
_PATIENCE: Final = SECOND
"""How long to look for a moment without a deadline in the next `_WAIT`."""
_HANDOVER: Final = MINUTE
"""The shortest loan while another worker takes over: a slow processor needs long to start it."""
_FOR_EACH: Final = 10 * MILLISECOND
"""The first loan is as long as this for each new address, because it is not known yet how long their renewal takes."""


class Loans:
    def __init__(
        self,
        addresses: Any,
        time_left: Callable[[], Micros],
        read_links: Callable[[], None],
        is_alone: Callable[[], bool],
        *,
        without: bool = False,
    ) -> None:
        """`time_left` returns the time until the next deadline. `read_links` handles the removals by other programs,
        because a renewal adds a missing address again. `without`: the addresses stay when the daemon is killed."""
        self._addresses = addresses
        self._without = without
        self._time_left = time_left
        self._read_links = read_links
        self._is_alone = is_alone
        self._standstill: Micros = 0
        self._silence: Micros = 0
        """The time without advertisements after which another director has taken over. A loan lasts longer."""
        self._shortest_pause = self._pause = _PAUSE
        self._timer: asyncio.TimerHandle | None = None
        self._began: Micros = 0
        """When the present round of renewals began, or the last one."""
        self._took: Micros = 0
        """Its processor time."""
        self._calls = 0
        self._ends: Micros = 0
        """When the kernel removes the first address, without another renewal."""
        self._is_handing_over = False

    def configure(self, config: Config) -> None:
        silences = [
            master_down_interval(instance.version, LOWEST_PRIORITY, instance.advert_int, instance.down_timer_adverts)
            for instance in config.vrrp_instances
        ]
        self._silence = max(_PAUSE + SECOND, *silences, 0)
        # With very short intervals, another director would take over while the kernel makes a renewal wait.
        self._shortest_pause = _PAUSE if min(silences, default=SECOND) > 4 * _WAIT else MINUTE
        self._pause = max(self._pause, self._shortest_pause)

    def add(self, addresses: Sequence[VirtualAddress]) -> list[tuple[VirtualAddress, KernelError]]:
        # From an address with mngtmpaddr, the kernel derives others, which would expire with it.
        lasting = [address for address in addresses if self._without or address.mngtmpaddr]
        refused: list[tuple[VirtualAddress, KernelError]] = self._addresses.add(lasting) if lasting else []
        if len(lasting) == len(addresses):
            return refused
        loan = self._seconds(_FOR_EACH * len(addresses))
        if self._timer is None:
            self._ends = monotonic() + loan * SECOND
            self._timer = asyncio.get_running_loop().call_later(seconds(self._pause), self._begin)
        return [*refused, *self._addresses.add([address for address in addresses if address not in lasting], loan)]

    @property
    def have_expired(self) -> bool:
        """Whether this process did not run for so long that the kernel has removed addresses."""
        return self._timer is not None and monotonic() > self._ends

    def hand_over(self, value: bool) -> None:
        """Renew all loans now: for long if another worker takes over, otherwise as usual."""
        self._is_handing_over = value
        if self._timer is not None:
            self._timer.cancel()
            self._begin()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _seconds(self, shortest: Micros) -> int:
        return min(LONGEST_LOAN, -(-max(shortest, self._pause + max(self._silence, self._standstill)) // SECOND))

    def _begin(self) -> None:
        self._began, self._took, self._calls = monotonic(), 0, 0
        self._renew_some()

    def _renew_some(self) -> None:
        loop, now, left = asyncio.get_running_loop(), monotonic(), self._time_left()
        if left <= 0 or (left < _WAIT and now < self._began + _PATIENCE and not self._is_handing_over):
            self._timer = loop.call_later(seconds(max(left, 0) + MILLISECOND), self._renew_some)
            return
        began = thread_time()
        if not self._calls:
            self._standstill = _ALONE if self._is_alone() else 0
        self._read_links()
        loan, has_more = self._seconds(_HANDOVER if self._is_handing_over else 0), False
        with suppress(KernelError):  # the next round tries again
            has_more = self._addresses.renew(loan)
        self._took += round((thread_time() - began) * SECOND)
        self._calls += 1
        if has_more:
            self._timer = loop.call_later(0, self._renew_some)
            return
        self._ends = self._began + loan * SECOND
        self._timer = loop.call_later(seconds(self._pause), self._begin)
        wanted = max(_SHARE * self._took, _FOR_OTHERS * self._calls)
        self._pause = max(self._shortest_pause, min(wanted, _LONGEST_PAUSE))
