"""Directors exchange the orders of `share_drains`: late, repeatedly, out of order, and with wrong clocks."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest

from pyvrrp.core.lvs.drain_orders import MAX_ORDERS, Pool, apply_pending, merge, next_time, rank, still_valid
from pyvrrp.core.lvs.snapshot import DrainOrder


def pool(name: str, servers: str, *, down: str = "", weightless: str = "") -> Pool:
    everyone = frozenset(servers)
    return Pool(name, frozenset((name, "vip")), tuple(servers), everyone - set(weightless), everyone - set(down))


def order(server: str, time: int = 1, virtual_server: str | None = None, *, drains: bool = True) -> DrainOrder:
    return DrainOrder(
        server=server, virtual_server=virtual_server, drains=drains, time=time, director="far", is_pending=True
    )


POOLS = [pool("http", "abcd"), pool("https", "abd")]


def covered(command: DrainOrder) -> set[tuple[str, str]]:
    pools = [each for each in POOLS if command.virtual_server in (None, *each.aliases)]
    return {(each.name, command.server) for each in pools if command.server in each.servers}


def after(drains: set[tuple[str, str]], command: DrainOrder) -> set[tuple[str, str]]:
    return drains | covered(command) if command.drains else drains - covered(command)


class Director:
    def __init__(self, name: str, clock_error: int) -> None:
        self.name, self.clock_error = name, clock_error
        self.orders: tuple[DrainOrder, ...] = ()
        self.saved: dict[str, list[str]] = {}

    @property
    def drains(self) -> set[tuple[str, str]]:
        found = set()
        for server, limits in self.saved.items():
            for limit in limits or [None]:
                found |= covered(order(server, virtual_server=limit))
        return found

    def empty_pools(self) -> set[str]:
        return {each.name for each in POOLS if all((each.name, server) in self.drains for server in each.servers)}

    def run(self, command: DrainOrder, now: int) -> DrainOrder:
        time = next_time(self.orders, now + self.clock_error)
        given = replace(command, time=time, director=self.name, is_pending=False)
        drains, self.saved = after(self.drains, given), {}
        for name, server in sorted(drains):
            self.saved.setdefault(server, []).append(name)
        self.orders = merge(self.orders, [given])
        assert self.orders[-1] == given, "a new order wins, whatever the clock says"
        return given

    def message(self) -> list[DrainOrder]:
        return [replace(known, is_pending=True, refusal=None) for known in still_valid(self.orders, self.saved)]

    def receive(self, message: list[DrainOrder]) -> None:
        empty = self.empty_pools()
        self.orders, self.saved = apply_pending(merge(self.orders, message), self.saved, POOLS)
        assert self.empty_pools() <= empty, "a received order has emptied a pool"


def play(seed: int, servers: str, clock_error: int) -> tuple[list[Director], list[DrainOrder]]:
    random = Random(seed)
    directors = [Director(name, random.randint(-clock_error, clock_error)) for name in "xyz"]
    commands, messages = [], []
    for step in range(30):
        present = directors[:2] if seed % 2 and step > 10 else directors
        director = random.choice(present)
        if not messages or random.random() < 0.5:
            limit = random.choice([None, None, "vip", "http"])
            command = order(random.choice(servers), virtual_server=limit, drains=random.random() < 0.6)
            commands.append(director.run(command, 1_000_000 + 100 * step))
        else:
            message = random.choice(messages)
            director.receive(random.sample(message, random.randint(0, len(message))))
        messages.append(director.message())
    for sender in 2 * directors:
        for receiver in directors:
            receiver.receive(sender.message())
    return directors, commands


@pytest.mark.parametrize("clock_error", [0, 100_000], ids=["right clocks", "wrong clocks"])
@pytest.mark.parametrize("servers", ["abc", "abcd"], ids=["one server stays", "pools can become empty"])
def test_directors_end_with_the_last_order_for_each_server(servers: str, clock_error: int) -> None:
    refusals = 0
    for seed in range(100):
        directors, commands = play(seed, servers, clock_error)
        expected: set[tuple[str, str]] = set()
        for command in sorted(commands, key=rank) if clock_error else commands:
            expected = after(expected, command)
        for director in directors:
            refused = {known.server for known in director.orders if known.refusal}
            refusals += len(refused)
            assert director.drains <= expected, seed
            assert {server for _, server in expected - director.drains} == refused, seed
    assert bool(refusals) == (servers == "abcd")


def test_merging_does_not_depend_on_sequence_or_repeats() -> None:
    random = Random(1)
    for _ in range(200):
        orders = [
            order(random.choice("ab"), random.randint(1, 4), random.choice([None, "http"]), drains=bool(number % 2))
            for number in range(8)
        ]
        known: tuple[DrainOrder, ...] = ()
        for arrived in random.sample(2 * orders, 16):
            known = merge(known, [arrived])
        assert known == merge((), orders)


def test_only_the_newest_orders_are_kept() -> None:
    kept = merge((), (order(str(time), time) for time in range(MAX_ORDERS + 5)))
    assert (len(kept), kept[0].time) == (MAX_ORDERS, 5)


@pytest.mark.parametrize(
    ("pools", "saved", "is_refused"),
    [
        ([pool("http", "ab")], {"a": []}, False),
        ([pool("http", "ab", down="ab")], {"a": []}, False),
        ([pool("http", "ab", down="b")], {}, True),
        ([pool("http", "ab", weightless="b")], {}, True),
        ([pool("http", "a", down="a")], {}, True),
        ([pool("http", "ab"), pool("https", "a")], {"a": ["http"]}, True),
        ([pool("http", "bc")], {}, True),
    ],
)
def test_a_pool_keeps_its_last_server(pools: list[Pool], saved: dict[str, list[str]], is_refused: bool) -> None:
    outcome = apply_pending([order("a")], {}, pools)
    assert outcome.drained == saved
    assert outcome.orders[0].is_pending == is_refused


def test_an_order_changes_only_what_it_names() -> None:
    outcome = apply_pending([order("a", virtual_server="http", drains=False)], {"a": [], "director": []}, POOLS)
    assert outcome.drained == {"a": ["https"], "director": []}


def test_a_drain_that_ended_during_a_downgrade_is_not_spread() -> None:
    assert still_valid([replace(order("a"), is_pending=False)], {}) == []
