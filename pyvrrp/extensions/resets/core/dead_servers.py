"""Decides which connections of the pools are broken, because their real server is dead or removed.

A failed check is no proof: an overloaded or stopping server still serves its connections. But its kernel answers ARP.
And silence proves nothing if this master is cut off, so another server of the pool must answer meanwhile: a witness.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from dataclasses import field
from itertools import islice
from typing import Final

from pyvrrp.data_classes import mutable
from pyvrrp.extensions.resets.core.pools import Pools, Server, Standing, Table
from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from pyvrrp.wire.ipvs_connections import Route

LOOK_INTERVAL: Final[Micros] = 500 * MILLISECOND
PATIENCE: Final[Micros] = 11_500 * MILLISECOND
"""A server may be silent for 10 s, as in a live migration. The kernel repeats its question within the rest."""
_MAX_STEP: Final[Micros] = 2 * SECOND
"""A longer time between two looks counts only as this much, because nobody may have asked meanwhile."""
_NEW_ANSWER: Final[Micros] = 1500 * MILLISECOND
"""Only a machine that has been quiet for twice as long is asked. So a younger sign of life is an answer."""
_WITNESS_TIME: Final[Micros] = 5 * SECOND
"""A witness must have answered within this time."""
_REBOOT_TIME: Final[Micros] = 1500 * MILLISECOND
"""A server that was silent for this long may have lost its connections."""
_WITNESSES: Final = 3


@mutable
class _Watch:
    """The connections of a route whose server gets no new ones."""

    records: list[bytes]
    """They outlast the entries that IPVS drops together with a server."""
    witnesses: list[bytes] = field(default_factory=list)
    overdue: Micros = 0
    """For how long the server has been silent or removed, while a witness has answered."""
    was_drained: bool = False
    was_removed: bool = False
    has_failed: bool = False


@mutable
class Decisions:
    broken: dict[Route, Standing] = field(default_factory=dict)
    doubtful: list[bytes] = field(default_factory=list)
    """The records of servers that have returned. A tickle ends only the connections that a reboot has lost."""


class DeadServers:
    """Call `note_table` and `look` in each `LOOK_INTERVAL`, and `note_connections` after a change of the table."""

    def __init__(self) -> None:
        self.drained: Collection[bytes] = ()
        self.sorry_servers: Collection[Server] = ()
        """They are no witnesses, because they often are in another network."""
        self._pools = Pools()
        self._watches: dict[Route, _Watch] = {}
        self._returned: list[bytes] = []
        self._silence: dict[bytes, Micros] = {}
        """For how long each asked address has not answered."""
        self._asked: Collection[bytes] = ()
        """The addresses for which the kernel was asking at the last look."""
        self._looked_at: Micros = 0

    @property
    def is_all_well(self) -> bool:
        """Then no new connection can lead to a server that must be watched."""
        return self._pools.are_all_serving and not self._watches

    @property
    def addresses(self) -> set[bytes]:
        """The machines about which `look` must know."""
        return {address for route, watch in self._watches.items() for address in (route.server, *watch.witnesses)}

    def best_witnesses(self, ages: Mapping[bytes, float]) -> set[bytes]:
        """For each server, the witness that has answered last. Ask them first, because each verdict needs one.

        If all witnesses came first, they could use up a rate limit, and nobody would ask the servers.
        """
        lists = (watch.witnesses for watch in self._watches.values() if watch.witnesses)
        return {min(witnesses, key=lambda address: ages.get(address, math.inf)) for witnesses in lists}

    def note_table(self, at: Micros, table: Table) -> bool:
        """Return whether it has changed."""
        if not self._pools.update(at, table, {route.server for route in self._watches}):
            return False
        for route, watch in list(self._watches.items()):
            if self._pools.standing(route) is not Standing.SERVING:
                watch.witnesses = self._find_witnesses(route)
                continue
            del self._watches[route]
            if watch.was_removed or (watch.has_failed and not watch.was_drained):
                self._returned += watch.records
        return True

    def note_connections(self, routes: Mapping[Route, list[bytes]]) -> None:
        """Take the records of all open connections."""
        before, self._watches = self._watches, {}
        for route, records in routes.items():
            if self._pools.standing(route) is not Standing.SERVING:
                watch = self._watches[route] = before.get(route) or _Watch(records, self._find_witnesses(route))
                watch.records = records

    def standing(self, route: Route) -> Standing:
        return self._pools.standing(route)

    def _find_witnesses(self, route: Route) -> list[bytes]:
        servers = (server for server in self._pools.alternatives(route) if server not in self.sorry_servers)
        return [server.address for server in islice(servers, _WITNESSES)]

    def look(self, at: Micros, ages: Mapping[bytes, float], asked: Collection[bytes]) -> Decisions:
        """`ages` has the time since the last sign of life of each address; infinity if the kernel has given up.

        It lacks those for which ARP proves nothing, such as a server behind a router. For the addresses in `asked`, the
        kernel is asking now.
        """
        elapsed, self._looked_at = at - self._looked_at, at
        step = min(elapsed, _MAX_STEP)
        returned = self._note_answers(ages, elapsed, step)
        decisions = Decisions(doubtful=self._returned)
        self._returned = []
        for route, watch in self._watches.items():
            standing = self._pools.standing(route)
            if route.server in returned:
                decisions.doubtful += watch.records
            is_gone = (standing is Standing.REMOVED and watch.was_removed) or route.server in self._silence
            watch.was_drained |= route.server in self.drained
            watch.was_removed |= standing is Standing.REMOVED
            watch.has_failed |= standing is Standing.WEIGHTLESS
            has_witness = any(ages.get(witness, math.inf) < _WITNESS_TIME for witness in watch.witnesses)
            # After a stall of this process, a witness may only not have been asked yet.
            is_cut_off = not has_witness and all(witness in self._silence for witness in watch.witnesses)
            if not is_gone or is_cut_off:
                watch.overdue = 0
            elif has_witness and (standing is Standing.REMOVED or route.server in ages):
                watch.overdue += step
            # With a rate limit, nobody may have asked the server since its return.
            if watch.overdue >= PATIENCE and (standing is Standing.REMOVED or route.server in self._asked):
                decisions.broken[route], watch.overdue = standing, 0
        self._asked = asked
        for address in asked:
            self._silence.setdefault(address, 0)
        return decisions

    def _note_answers(self, ages: Mapping[bytes, float], elapsed: Micros, step: Micros) -> set[bytes]:
        """Return the addresses that answer again after a silence."""
        returned, addresses = set(), self.addresses
        for address, silence in list(self._silence.items()):
            if address not in addresses:
                del self._silence[address]
            elif ages.get(address, math.inf) < elapsed + _NEW_ANSWER:
                del self._silence[address]
                if silence >= _REBOOT_TIME:
                    returned.add(address)
            elif address in ages:
                self._silence[address] += step
        return returned
