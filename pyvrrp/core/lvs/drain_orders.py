"""Merges and applies the orders of `pyvrrp drain` and `pyvrrp undrain` that directors share.

Each director keeps the last order for each real server, and for each value of `--from`. In a pool,
the latest order that covers it wins. So directors that know the same orders agree, in whatever
sequence and however often they have received them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from pyvrrp.core.lvs.snapshot import DrainOrder
from pyvrrp.units import Micros

MAX_ORDERS: Final = 10_000
"""A director forgets older orders. Their drains stay in effect."""
_NOT_CONFIGURED: Final = "the configuration does not have this server"
_UNKNOWN_HEALTH: Final = "the checkers worker does not answer, so the health of the other servers is unknown"


class Subject(NamedTuple):
    """What an order is about."""

    server: str
    virtual_server: str | None


def subject_of(order: DrainOrder) -> Subject:
    return Subject(order.server, order.virtual_server)


def rank(order: DrainOrder) -> tuple[Micros, bool, str, str, str]:
    """Sort orders by time. All directors break a tie in the same way."""
    return order.time, order.drains, order.director, order.server, order.virtual_server or ""


def next_time(known: Iterable[DrainOrder], now: Micros) -> Micros:
    """Return the time for a new order. It is later than all known ones, even with a wrong clock."""
    latest = max((order.time for order in known), default=0)
    return max(now, latest + 1)


def merge(known: Iterable[DrainOrder], new: Iterable[DrainOrder]) -> tuple[DrainOrder, ...]:
    """Return the orders that no later one has replaced, oldest first. Repeats change nothing."""
    latest: dict[Subject, DrainOrder] = {}
    for order in sorted((*known, *new), key=rank, reverse=True):  # it keeps `known` before its repeats
        if Subject(order.server, None) not in latest:
            latest.setdefault(subject_of(order), order)
    newest = list(latest.values())[:MAX_ORDERS]
    return tuple(reversed(newest))


def still_valid(orders: Iterable[DrainOrder], drained: Mapping[str, list[str]]) -> list[DrainOrder]:
    """Leave out the drains that have ended without an order, for example during a downgrade."""
    return [order for order in orders if not order.drains or order.is_pending or order.server in drained]


@dataclass(frozen=True, slots=True, eq=False)
class Pool:
    name: str
    aliases: frozenset[str]
    """All values of `--from` that mean this pool, including its name."""
    servers: tuple[str, ...]
    weighted: frozenset[str]
    """The servers whose weight is above 0."""
    up: frozenset[str] | None
    """None while the checkers worker does not answer."""


class Outcome(NamedTuple):
    orders: tuple[DrainOrder, ...]
    """Those that are still pending have a `refusal`."""
    drained: dict[str, list[str]]


def apply_pending(orders: Sequence[DrainOrder], drained: Mapping[str, list[str]], pools: Sequence[Pool]) -> Outcome:
    """Apply the orders of other directors, but never drain the last server of a pool.

    `drained` has the drained servers, each with the pools to which that is limited.
    """
    drains = _Drains(drained, pools)
    decided = _decided_pools(orders, drains.pools_of)
    pending = [order for order in orders if order.is_pending]
    refusals: dict[DrainOrder, str | None] = {}
    for order in pending:  # these come first, because they can make room for a drain
        if not order.drains:
            drains.undrain(order, decided[order])
    for order in pending:
        if order.drains:
            refusals[order] = drains.drain(order, decided[order])
    results = []
    for order in orders:
        refusal = refusals.get(order)
        results.append(replace(order, is_pending=bool(refusal), refusal=refusal) if order.is_pending else order)
    return Outcome(tuple(results), drains.saved_form())


def _decided_pools(
    orders: Sequence[DrainOrder], pools_of: Mapping[str, list[Pool]]
) -> defaultdict[DrainOrder, list[Pool]]:
    """Return for each order the pools in which it is the latest one for its server."""
    by_subject = {subject_of(order): order for order in orders}
    decided: defaultdict[DrainOrder, list[Pool]] = defaultdict(list)
    for server in {order.server for order in orders if order.is_pending}:
        for pool in pools_of.get(server, ()):
            subjects = [Subject(server, name) for name in (None, *pool.aliases)]
            covering = [by_subject[subject] for subject in subjects if subject in by_subject]
            if covering:
                decided[max(covering, key=rank)].append(pool)
    return decided


class _Drains:
    """Which servers are drained in which pools."""

    def __init__(self, saved: Mapping[str, list[str]], pools: Sequence[Pool]) -> None:
        self._saved = dict(saved)
        self._unlimited = {server for server, limits in saved.items() if not limits}
        """The servers whose drain also covers the pools that a reload adds."""
        self._changed: set[str] = set()
        self._drained_in: defaultdict[str, set[Pool]] = defaultdict(set)
        self._available = {pool: set(pool.weighted) for pool in pools}
        self._serving = {pool: set(pool.weighted.intersection(pool.up or ())) for pool in pools}
        self.pools_of: defaultdict[str, list[Pool]] = defaultdict(list)
        self._servers_by_alias: defaultdict[str, set[str]] = defaultdict(set)
        """For each value of `--from`, the servers in its pools."""
        limits = {server: set(names) for server, names in saved.items()}
        for pool in pools:
            for alias in pool.aliases:
                self._servers_by_alias[alias].update(pool.servers)
            for server in pool.servers:
                self.pools_of[server].append(pool)
                if server in self._unlimited or not pool.aliases.isdisjoint(limits.get(server, ())):
                    self._take_out(server, pool)

    def undrain(self, order: DrainOrder, pools: Iterable[Pool]) -> None:
        server = order.server
        if order.virtual_server is None:
            self._changed.add(server)
            self._unlimited.discard(server)
        for pool in pools:
            self._changed.add(server)
            self._drained_in[server].discard(pool)
            if server in pool.weighted:
                self._available[pool].add(server)
                if pool.up is not None and server in pool.up:
                    self._serving[pool].add(server)

    def drain(self, order: DrainOrder, pools: Iterable[Pool]) -> str | None:
        """Drain the server in those pools that can spare it. Returns why another one cannot."""
        server, refusal = order.server, None
        if server not in self.pools_of:
            return _NOT_CONFIGURED
        if order.virtual_server is None:
            self._unlimited.add(server)
        elif server not in self._servers_by_alias[order.virtual_server]:
            return f"{_NOT_CONFIGURED} in that virtual server"
        self._changed.add(server)
        for pool in pools:
            if {server} in (self._available[pool], self._serving[pool]):
                refusal = f"it is the last server of {pool.name} that takes new connections"
            elif pool.up is None and server in self._available[pool]:
                refusal = _UNKNOWN_HEALTH
            else:
                self._take_out(server, pool)
        return refusal

    def _take_out(self, server: str, pool: Pool) -> None:
        self._drained_in[server].add(pool)
        self._available[pool].discard(server)
        self._serving[pool].discard(server)

    def saved_form(self) -> dict[str, list[str]]:
        saved = dict(self._saved)
        for server in sorted(self._changed):
            pools = self._drained_in[server]
            if not pools:
                saved.pop(server, None)
            elif server in self._unlimited and pools.issuperset(self.pools_of[server]):
                saved[server] = []
            else:
                saved[server] = sorted({pool.name for pool in pools})
        return saved
