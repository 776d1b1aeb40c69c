"""Decides which clients get a tickle, so that `pyvrrp drain --wait` can count them after a takeover.

A new master does not know which of its copies have ended during the takeover, so IPVS counts none until its next
packet. A client answers a tickle with an ACK if its connection is open, and otherwise with a reset.
IPVS sees both.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from pyvrrp.wire.ipvs_connections import Route

_LISTINGS: Final[tuple[Micros, ...]] = (0, 5 * SECOND)
"""Times after the takeover. The second listing has the connections whose packets passed both directors."""
_ANSWER_TIME: Final[Micros] = 2500 * MILLISECOND
"""It includes the second tickle."""
_HANDSHAKE_TIME, _HANDSHAKE_INTERVAL = 90 * SECOND, 4 * SECOND
"""A handshake whose packets passed both directors fails, but counts as active for a minute after its last packet."""


class Recount:
    def __init__(self, taken_over_at: Micros | None) -> None:
        self._listings = [] if taken_over_at is None else [taken_over_at + delay for delay in _LISTINGS]
        self._records: dict[bytes, list[bytes]] = {}
        """The connections from the time of the takeover, by the address of their real server."""
        self._asked: set[bytes] = set()
        self._answered_at: Micros = 0
        self._handshakes_at: Micros = 0
        self._handshakes_until = 0 if taken_over_at is None else taken_over_at + _HANDSHAKE_TIME

    @property
    def uncounted(self) -> set[bytes]:
        """The servers whose counters may lack open connections."""
        return self._records.keys() | self._asked

    def is_done(self, at: Micros) -> bool:
        return not self._listings and not self.uncounted and at >= self._handshakes_until

    def must_find_handshakes(self, at: Micros, drained: Collection[bytes]) -> bool:
        """Return True once in each interval, while failed handshakes of the takeover can hold up a drain."""
        if not drained or not self._handshakes_at <= at < self._handshakes_until:
            return False
        self._handshakes_at = at + _HANDSHAKE_INTERVAL
        return True

    def needs_connections(self, at: Micros) -> bool:
        return bool(self._listings) and at >= self._listings[0]

    def note_connections(self, routes: Mapping[Route, list[bytes]]) -> None:
        del self._listings[0]
        self._records = {}
        for route, records in routes.items():
            self._records.setdefault(route.server, []).extend(records)

    def take_doubtful(self, at: Micros, drained: Collection[bytes], *, is_sending: bool) -> list[bytes]:
        """Return the records of newly drained servers. `is_sending`: some of the last ones wait for their tickles."""
        due = self._records.keys() & drained
        self._asked |= due
        if due or is_sending:
            self._answered_at = at + _ANSWER_TIME
        elif at >= self._answered_at:
            self._asked.clear()
        return [record for address in due for record in self._records.pop(address)]

    def forget(self) -> None:
        """Each connection has had a packet since the takeover, or has expired."""
        self._records = {}
