"""Applies the orders of `pyvrrp drain` and `pyvrrp undrain`, and merges those that directors share.

A command takes the same path on its own director and on the others. Only its `Protection` differs.

With `share_drains`, each director keeps the last order for each real server, and for each value of
`--from`. In a pool, the latest order that covers it wins. So directors that know the same orders
agree, in whatever sequence and however often they have received them.

After a start, orders do not wait for the first health checks, because a server in maintenance would
get clients meanwhile. But an order that has had to wait for another server waits until that one has passed its checks.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import Final, NamedTuple

from pyvrrp.core.lvs.serving import Members, ServerState
from pyvrrp.core.lvs.snapshot import DrainOrder
from pyvrrp.data_classes import frozen
from pyvrrp.sentences import listing
from pyvrrp.time_units import Micros

MAX_ORDERS: Final = 10_000
"""A director forgets older orders. Their drains stay in effect."""
NOT_CONFIGURED: Final = "the configuration does not have this server"
_UNKNOWN_HEALTH: Final = "the checkers worker does not answer, so the health of the other servers is unknown"
_LAST: Final = "it is the last server of"
NOT_PROVEN: Final = "no other server has passed its health checks yet"
_STATE_WORDS: Final = {
    ServerState.DOWN: "is down",
    ServerState.DRAINED: "is drained",
    ServerState.DOUBTED: "accepts no connections",
    ServerState.WEIGHTLESS: "has weight 0",
}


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


@frozen(eq=False)
class Pool:
    name: str
    aliases: frozenset[str]
    """All values of `--from` that mean this pool, including its name."""
    servers: tuple[str, ...]
    weighted: frozenset[str]
    """The servers whose weight is above 0."""
    up: frozenset[str] | None
    """None while the checkers worker does not answer."""
    fail_open: bool = False
    sorry_server: str | None = None
    unproven: frozenset[str] = frozenset()
    """The servers that count as up, although a check has no result yet, or is being retried."""
    is_suspended: bool = False
    """Whether `ha_suspend` has stopped its checks, so that their results may be old."""
    doubted: frozenset[str] = frozenset()
    """The servers that count as up, although their ports accept no connections."""

    def members(self) -> Members:
        """Its servers without their drains. While their health is unknown, all count as up."""
        up = self.servers if self.up is None else self.up
        return Members(self.servers, self.weighted, up, fail_open=self.fail_open, doubted=self.doubted)


class Protection(Enum):
    """Which server an order must leave in a pool. No pool is protected from a command that names all its servers."""

    NONE = auto()
    """For `drain --force` on this director: the operator may empty a pool."""
    KNOWN_LAST = auto()
    """For a plain `drain`: the last server that takes new connections, if that is certain, and no sorry server
    replaces it."""
    LAST_SERVING = auto()
    """For `drain --unless-last`: the last server that takes new connections."""
    LAST_AVAILABLE = auto()
    """For other orders of other directors: also the last undrained server, even if it is down.
    Nobody waits for such an order, so the pool would stay empty when the server is up again."""
    LAST_PROVEN = auto()
    """For an order that has had to wait for another server: also the last one that has passed its checks.
    After a start, a dead server counts as up until its first check."""


class Outcome(NamedTuple):
    orders: tuple[DrainOrder, ...]
    """Those that are still pending have a `refusal`."""
    drained: dict[str, list[str]]


def is_for_unknown_server(order: DrainOrder) -> bool:
    """Whether the order is pending only because the director lacks the server, so that it has no clients there."""
    if order.lacks_server is None:  # earlier releases say that only in words
        return order.refusal is not None and order.refusal.startswith(NOT_CONFIGURED)
    return order.lacks_server


def _has_waited(order: DrainOrder) -> bool:
    """Whether the order is pending because a pool needed its server."""
    return order.refusal is not None and order.refusal.startswith((_LAST, NOT_PROVEN))


def apply_pending(
    orders: Sequence[DrainOrder],
    drained: Mapping[str, list[str]],
    pools: Sequence[Pool],
    protections: Mapping[Micros, Protection] | None = None,
) -> Outcome:
    """Apply the pending orders, as far as their protection allows.

    `drained` has the drained servers, each with the pools to which that is limited.
    `protections` is by the time of an order. The default is LAST_AVAILABLE, or LAST_PROVEN.
    """
    drains = Drains(drained, pools)
    decided = _decided_pools(orders, drains)
    commands: defaultdict[tuple[Micros, str], dict[DrainOrder, list[Pool]]] = defaultdict(dict)
    applied: defaultdict[tuple[Micros, str], set[str]] = defaultdict(set)
    for order in orders:
        if order.is_pending and order.drains:
            commands[order.time, order.director][order] = decided[order]
        elif order.is_pending:  # these come first, because they can make room for a drain
            drains.undrain(order, decided[order])
        elif order.drains:
            applied[order.time, order.director].add(order.server)
    refusals: dict[DrainOrder, str] = {}
    for (time, director), command in commands.items():
        default = Protection.LAST_PROVEN if any(map(_has_waited, command)) else Protection.LAST_AVAILABLE
        protection = (protections or {}).get(time, default)
        refusals |= drains.drain(command, protection, applied[time, director])
    results = []
    for order in orders:
        refusal = refusals.get(order)
        if order.is_pending:
            lacks_server = bool(refusal) and not drains.has_server_of(order)
            order = replace(order, is_pending=bool(refusal), refusal=refusal, lacks_server=lacks_server)
        results.append(order)
    return Outcome(tuple(results), drains.saved_form(orders))


def _decided_pools(orders: Sequence[DrainOrder], drains: Drains) -> defaultdict[DrainOrder, list[Pool]]:
    """Return for each order the pools in which it is the latest one for its server."""
    by_subject = {subject_of(order): order for order in orders}
    decided: defaultdict[DrainOrder, list[Pool]] = defaultdict(list)
    for server in {order.server for order in orders if order.is_pending}:
        for pool in drains.pools_of[server]:
            subjects = [Subject(server, name) for name in (None, *pool.aliases)]
            covering = [by_subject[subject] for subject in subjects if subject in by_subject]
            if covering:
                decided[max(covering, key=rank)].append(pool)
    return decided


class Drains:
    """Which servers are drained in which pools."""

    def __init__(self, saved: Mapping[str, list[str]], pools: Sequence[Pool]) -> None:
        self._saved = dict(saved)
        self._limits: defaultdict[str, set[str | None]] = defaultdict(set)
        """For each server, the values of `--from` with which it was saved. None stands for all pools."""
        for server, limits in saved.items():
            self._limits[server].update(limits or [None])
        self._changed: set[str] = set()
        self._members: dict[Pool, Members] = {}
        self.pools_of: defaultdict[str, list[Pool]] = defaultdict(list)
        self._subjects: set[Subject] = set()
        """All that an order can name on this director."""
        for pool in pools:
            self._add(pool)

    def _add(self, pool: Pool) -> None:
        members = self._members[pool] = pool.members()
        names = (None, *pool.aliases)
        for server in pool.servers:
            self.pools_of[server].append(pool)
            self._subjects.update(Subject(server, name) for name in names)
            if not self._limits[server].isdisjoint(names):
                members.drain(server)

    def has_server_of(self, order: DrainOrder) -> bool:
        return subject_of(order) in self._subjects

    def is_drained(self, server: str, pool: Pool) -> bool:
        return self._members[pool].state_of(server) is ServerState.DRAINED

    def why_last(self, servers: Collection[str], pools: Iterable[Pool], protection: Protection) -> str | None:
        """Say why a command must keep these servers in one of the pools. None: all can spare them."""
        for pool in pools:
            leaving = {server for server in pool.servers if server in servers}
            refusal = self._refusal(leaving, pool, protection)
            if refusal is None:
                continue
            if refusal == _UNKNOWN_HEALTH:
                return refusal
            state_of = self._members[pool].state_of
            others = [f"{other} {_STATE_WORDS[state_of(other)]}" for other in pool.servers if other not in leaving]
            return f"{refusal}: {listing(others, short=True)}"
        return None

    def _refusal(self, leaving: set[str], pool: Pool, protection: Protection) -> str | None:
        """Say why the pool cannot spare these servers of its own. None: it can."""
        members = self._members[pool]
        if protection is Protection.NONE or len(leaving) == len(pool.servers):
            return None
        if leaving.isdisjoint(members.available):
            return None
        last = f"{_LAST} {pool.name} that takes new connections"
        is_last_available = members.available <= leaving
        is_last_serving = bool(members.serving) and members.serving <= leaving
        if protection is Protection.KNOWN_LAST:
            has_substitute = pool.sorry_server is not None and pool.sorry_server not in leaving
            is_last = is_last_available if pool.is_suspended else is_last_serving
            return last if is_last and not has_substitute else None
        if pool.up is None:
            return NOT_PROVEN if protection is Protection.LAST_PROVEN else _UNKNOWN_HEALTH
        if is_last_serving or (is_last_available and protection is not Protection.LAST_SERVING):
            return last
        if protection is Protection.LAST_PROVEN and not leaving.isdisjoint(members.serving):
            return NOT_PROVEN if members.serving - leaving <= pool.unproven else None
        return None

    def drain(
        self, command: Mapping[DrainOrder, list[Pool]], protection: Protection, applied: set[str]
    ) -> dict[DrainOrder, str]:
        """Apply each order of one command in those of its pools that can spare the server. Returns the refusals.

        The orders of a command can arrive apart. `applied` has the servers of those that have arrived earlier.
        """
        refusals: dict[DrainOrder, str] = {}
        orders_in: defaultdict[Pool, list[DrainOrder]] = defaultdict(list)
        for order, pools in command.items():
            if not self.has_server_of(order):
                where = " in that virtual server" if self.pools_of[order.server] else ""
                refusals[order] = f"{NOT_CONFIGURED}{where}"
                continue
            self._forget_replaced_limits(order)
            for pool in pools:
                orders_in[pool].append(order)
        for pool, orders in orders_in.items():
            leaving = {order.server for order in orders} | (applied & self._members[pool].drained)
            refusal = self._refusal(leaving, pool, protection)
            for order in orders:
                if refusal is None:
                    self._members[pool].drain(order.server)
                else:
                    refusals[order] = refusal
        return refusals

    def undrain(self, order: DrainOrder, pools: Iterable[Pool]) -> None:
        self._forget_replaced_limits(order)
        for pool in pools:
            self._members[pool].undrain(order.server)

    def _forget_replaced_limits(self, order: DrainOrder) -> None:
        self._changed.add(order.server)
        if order.virtual_server is None:
            self._limits[order.server].clear()
        else:
            self._limits[order.server].discard(order.virtual_server)

    def saved_form(self, orders: Iterable[DrainOrder]) -> dict[str, list[str]]:
        """Return the drained servers, each with its limits.

        A limit stays as the operator has typed it, so that it also covers the pools that a reload adds.
        If the server is not drained in all pools of a limit, the names of the drained pools replace it.
        """
        limits = {server: set(self._limits[server]) for server in self._changed}
        for order in orders:
            if order.drains and order.server in limits and subject_of(order) in self._subjects:
                limits[order.server].add(order.virtual_server)
        saved = dict(self._saved)
        for server in sorted(limits):
            complete = self._complete_limits(server, limits[server])
            if None in complete:
                saved[server] = []
            elif complete:
                saved[server] = sorted(map(str, complete))
            else:
                saved.pop(server, None)
        return saved

    def _complete_limits(self, server: str, limits: set[str | None]) -> set[str | None]:
        """Return limits that cover exactly the pools in which the server is drained."""
        kept = set(limits)
        drained_in = []
        for pool in self.pools_of[server]:
            if self.is_drained(server, pool):
                drained_in.append(pool)
            else:
                kept -= {None, *pool.aliases}
        return kept | {pool.name for pool in drained_in if kept.isdisjoint(pool.aliases)}
