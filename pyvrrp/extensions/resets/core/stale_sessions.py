"""Ends the sessions that a real server keeps after its clients have got a reset, when it answers again.

The master restores their entries in IPVS, and sends the server a probe in the name of each client. The server answers
the client with the right sequence numbers, and the client resets that answer. IPVS then closes the entry.

No step may harm a client that has just connected again from the same port. So all records are inactive, because those
replace no entry that leads to another server. And the first probe is a plain ACK, for which IPVS chooses no server.
A firewall on the server drops that ACK, so a SYN follows where the entry is still open.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Mapping
from dataclasses import field, replace
from enum import Enum, auto
from typing import Final, Protocol

from pyvrrp.data_classes import mutable
from pyvrrp.extensions.resets.core.pools import Pools, Server, Standing, Table
from pyvrrp.extensions.resets.core.schedule import BATCH_INTERVAL, BATCH_SIZE
from pyvrrp.time_units import MILLISECOND, MINUTE, SECOND, Micros
from pyvrrp.wire import ipvs_connections as ipvs
from pyvrrp.wire.connections import FourTuple

LIMIT: Final = 200_000
"""The number of sessions. Beyond it, the oldest ones are forgotten."""
_EXPIRY_TIME: Final[Micros] = 1500 * MILLISECOND
"""An entry that has refused its client expires a second after `ipvs.ended`."""
_POLL_TIME: Final[Micros] = 2 * SECOND
"""Within this time, the master usually learns that an entry has appeared or has closed."""
_PAUSES: Final[tuple[Micros, ...]] = (10 * SECOND, 30 * SECOND, 150 * SECOND)
"""Between the attempts. The entry of a later connection from the same port is in the way for two minutes."""
_BUSY_PAUSE: Final[Micros] = MINUTE
"""The time until the next look at ports that their clients use for other servers."""
_TIME_PER_SESSION: Final[Micros] = 2 * BATCH_INTERVAL // BATCH_SIZE
"""With two probes for each, this is the rate of the tickles."""


class Connections(Protocol):
    """The open connections of IPVS, as far as the master knows them."""

    def knows(self, record: bytes) -> bool: ...

    def has_same_server(self, record: bytes) -> bool: ...


class _Step(Enum):
    RESTORE = auto()
    ACK = auto()
    SYN = auto()
    FINISH = auto()


@mutable(eq=False)
class _Batch:
    """Up to `BATCH_SIZE` sessions of one route."""

    route: ipvs.Route
    records: list[bytes]
    silent_at: Micros
    """Only a later answer of the server counts."""
    step: _Step = _Step.RESTORE
    due_at: Micros = 0
    attempts: int = 0
    had_weight: bool = True
    """Whether the last attempt could use a SYN. Without a weight, IPVS may send it to another server."""
    restored: set[bytes] = field(default_factory=set)
    """The records whose entries were seen after this master had restored them."""


@mutable
class Work:
    refused: list[FourTuple] = field(default_factory=list)
    """The connections whose entries must no longer refuse their clients."""
    records: list[bytes] = field(default_factory=list)
    """They must be written to IPVS."""
    acks: list[FourTuple] = field(default_factory=list)
    syns: list[FourTuple] = field(default_factory=list)
    told: Counter[Server] = field(default_factory=Counter)
    """For how many sessions each server has got its first probes. It is empty until all that were due have."""


class StaleSessions:
    """Call `note_table` and `note_answers` regularly while it is not empty, and `take_work` at `due_at`."""

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._pools = Pools()
        self._waiting = deque[_Batch]()
        """They wait for their server, or for their next attempt. The oldest are first."""
        self._ready = deque[_Batch]()
        self._running: list[_Batch] = []
        self._start_at: Micros = 0
        self._count = 0
        self._told = Counter[Server]()
        self.being_told: set[FourTuple] = set()
        """These clients must get no tickle now, because the answer would prolong the refusal."""

    def __len__(self) -> int:
        return self._count

    def add(self, at: Micros, records: list[bytes]) -> int:
        """The clients of these connections get a reset. Returns how many sessions had to be forgotten."""
        for route, of_route in ipvs.by_route(records).items():
            parts = (of_route[start : start + BATCH_SIZE] for start in range(0, len(of_route), BATCH_SIZE))
            self._waiting.extend(_Batch(route, part, at) for part in parts)
        self._count = count = self._count + len(records)
        while self._count > LIMIT and self._waiting:
            self._count -= len(self._waiting.popleft().records)
        return count - self._count

    def keep(self, vips: Mapping[bytes, object]) -> None:
        """Forget the sessions of other VIPs. Their clients' answers go to another director."""
        self._waiting = deque(batch for batch in self._waiting if batch.route.vip in vips)
        self._ready = deque(batch for batch in self._ready if batch.route.vip in vips)
        self._running = [batch for batch in self._running if batch.route.vip in vips]
        self._count = sum(len(batch.records) for batch in (*self._waiting, *self._ready, *self._running))
        self.being_told = {flow for flow in self.being_told if flow.destination in vips}

    def note_table(self, at: Micros, table: Table) -> None:
        self._pools.update(at, table, ())

    def awaited(self, at: Micros) -> set[bytes]:
        """The servers about which `note_answers` must know."""
        return {batch.route.server for batch in self._waiting if self._is_due(at, batch)}

    def note_answers(self, at: Micros, ages: Mapping[bytes, float]) -> None:
        """`ages` has the time since the last sign of life. If ARP proves nothing, a weight must be enough."""
        waiting, self._waiting = self._waiting, deque()
        for batch in waiting:
            age = ages.get(batch.route.server, 0 if self._has_weight(batch) else math.inf)
            is_ready = age < at - batch.silent_at and self._is_due(at, batch)
            (self._ready if is_ready else self._waiting).append(batch)

    def _is_due(self, at: Micros, batch: _Batch) -> bool:
        """A removed server must get no packet: a client that has missed its reset would continue to use it."""
        standing = self._pools.standing(batch.route)
        if standing is Standing.SERVING:
            return at >= batch.due_at or not batch.had_weight
        return standing is Standing.WEIGHTLESS and at >= batch.due_at and batch.attempts <= len(_PAUSES)

    def _has_weight(self, batch: _Batch) -> bool:
        return self._pools.standing(batch.route) is Standing.SERVING

    @property
    def due_at(self) -> Micros | None:
        times = [batch.due_at for batch in self._running]
        return min([*times, self._start_at] if self._ready else times, default=None)

    def take_work(self, at: Micros) -> Work:
        work = Work()
        if self._ready and at >= self._start_at:
            size = 0
            while self._ready and size < BATCH_SIZE:
                size += len(self._ready[0].records)
                self._begin(at, self._ready.popleft(), work)
            self._start_at = at + size * _TIME_PER_SESSION
        for batch in [batch for batch in self._running if at >= batch.due_at]:
            self._continue(at, batch, work)
        if not self._ready and not self._running:
            work.told, self._told = self._told, Counter()
        return work

    def _begin(self, at: Micros, batch: _Batch, work: Work) -> None:
        free, busy = [], []
        for record in batch.records:
            if not self._connections.knows(record):
                free.append(record)
            elif not self._connections.has_same_server(record):
                busy.append(record)
            elif record in batch.restored:
                free.append(record)
            else:  # the client has connected to this server again, which has ended the old session
                self._count -= 1
        if busy:
            self._waiting.append(_Batch(batch.route, busy, batch.silent_at, due_at=at + _BUSY_PAUSE))
        if not free:
            return
        if not batch.had_weight and self._has_weight(batch):
            batch.attempts = 1
        self._running.append(replace(batch, records=free, step=_Step.RESTORE, due_at=at + _EXPIRY_TIME))
        flows = list(map(flow_of, free))
        self.being_told.update(flows)
        work.refused += flows
        work.records += (ipvs.ended(ipvs.refusing(*flow)) for flow in flows)

    def _continue(self, at: Micros, batch: _Batch, work: Work) -> None:
        batch.due_at = at + _POLL_TIME
        still_open = list(filter(self._connections.has_same_server, batch.records))
        if batch.step is _Step.RESTORE:
            if self._pools.standing(batch.route) not in (Standing.SERVING, Standing.WEIGHTLESS):
                self._end(batch, batch.records)
                return
            work.records += (self._restoring(batch, record) for record in batch.records)
            batch.step = _Step.ACK
        elif batch.step is _Step.ACK:
            batch.restored = set(still_open)
            work.acks += map(flow_of, batch.records)  # in a large table, the master learns late of an entry
            if not batch.attempts:
                self._told[Server(batch.route.server, batch.route.server_port)] += len(batch.records)
            batch.step = _Step.SYN
        elif batch.step is _Step.SYN:
            batch.had_weight = self._has_weight(batch)
            work.syns += map(flow_of, still_open if batch.had_weight else ())
            batch.step = _Step.FINISH
        else:
            # The probes have made these entries active, but no drain must wait for them.
            work.records += (self._restoring(batch, record) for record in still_open)
            remaining = still_open + [
                record
                for record in batch.records
                if record not in batch.restored and not self._connections.has_same_server(record)
            ]
            batch.restored, batch.due_at = set(still_open), at + _PAUSES[min(batch.attempts, len(_PAUSES) - 1)]
            batch.attempts += 1
            self._end(batch, [] if batch.attempts > len(_PAUSES) and batch.had_weight else remaining)

    def _restoring(self, batch: _Batch, record: bytes) -> bytes:
        """A tunnel needs the real server of its pool, and the kernel's list of connections has no marks."""
        if ipvs.is_tunneled(record) and not ipvs.mark(record):
            record = ipvs.with_mark(record, self._pools.mark(batch.route))
        return ipvs.restored(record)

    def _end(self, batch: _Batch, remaining: list[bytes]) -> None:
        self._running.remove(batch)
        self.being_told.difference_update(map(flow_of, batch.records))
        self._count -= len(batch.records) - len(remaining)
        if remaining:
            self._waiting.append(replace(batch, records=remaining))


def flow_of(record: bytes) -> FourTuple:
    return FourTuple(*ipvs.client_and_vip(record))
