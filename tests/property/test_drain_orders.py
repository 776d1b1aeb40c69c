"""Directors exchange the orders of `share_drains`: late, repeatedly, out of order, and with wrong clocks."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from pyvrrp.core.lvs.drain_orders import MAX_ORDERS, Pool, Subject, apply_pending, merge, rank, still_valid
from pyvrrp.core.lvs.snapshot import DrainOrder
from pyvrrp.extensions.real_servers.drains import saved
from pyvrrp.extensions.real_servers.orders import decide
from pyvrrp.extensions.real_servers.pools import Health
from pyvrrp.model.config import Config
from pyvrrp.supervision.reload.overrides import renamed_values
from tests.unit.config.helpers.files import loaded


def pool(name: str, servers: str, *, down: str = "", weightless: str = "") -> Pool:
    everyone = frozenset(servers)
    return Pool(name, frozenset((name, "vip")), tuple(servers), everyone - set(weightless), everyone - set(down))


def order(server: str, time: int = 1, virtual_server: str | None = None, *, drains: bool = True) -> DrainOrder:
    return DrainOrder(
        server=server, virtual_server=virtual_server, drains=drains, time=time, director="far", is_pending=True
    )


POOLS = [pool("http", "abcd"), pool("https", "abd")]


A, B, C, D = (f"10.0.0.{number}:80" for number in range(1, 5))
VIP = "192.0.2.10"


def configuration(pools: dict[int, tuple[str, ...]]) -> Config:
    text = ""
    for port, servers in pools.items():
        blocks = "".join(f"real_server {server.replace(':', ' ')} {{\n}}\n" for server in servers)
        text += f"virtual_server {VIP} {port} {{\nprotocol TCP\nlb_algo rr\nlb_kind NAT\n{blocks}}}\n"
    return loaded(text).config


FIRST_FILE = {80: (A, B, C, D), 443: (A, B, D)}
SECOND_FILE = {**FIRST_FILE, 8080: (A, C, D)}
FIRST_CONFIG, SECOND_CONFIG = configuration(FIRST_FILE), configuration(SECOND_FILE)


def covered(server: str, limit: str | None, file: dict[int, tuple[str, ...]]) -> set[tuple[int, str]]:
    ports = [port for port in file if limit in (None, VIP, f"{VIP}:{port}", f"[{VIP}]:tcp:{port}")]
    return {(port, server) for port in ports if server in file[port]}


def after(drains: set[tuple[int, str]], command: DrainOrder) -> set[tuple[int, str]]:
    named = covered(command.server, command.virtual_server, FIRST_FILE)
    return drains | named if command.drains else drains - named


class OrderKeeper:
    """Stands for `RunningConfig` and for `SharedDrains`."""

    def __init__(self, name: str, clock_error: int) -> None:
        self.own_name, self.clock_error = name, clock_error
        self.orders: tuple[DrainOrder, ...] = ()
        self.overrides = SimpleNamespace(values={"drain": {}})
        self.file, self.config = FIRST_FILE, FIRST_CONFIG
        self.pools = Health(runs_checks=False).pools(self.config.virtual_servers)

    @property
    def drains(self) -> set[tuple[int, str]]:
        found = set()
        for server, limits in saved(self).items():
            for limit in limits or [None]:
                found |= covered(server, limit, self.file)
        return found

    def empty_pools(self) -> set[int]:
        drains = self.drains
        return {port for port, servers in SECOND_FILE.items() if all((port, server) in drains for server in servers)}

    def run(self, subject: Subject, now: int, *, drains: bool) -> DrainOrder:
        with patch("time.time_ns", lambda: 1000 * (now + self.clock_error)):
            (given,), self.overrides.values["drain"] = decide(self, self, [subject], drains=drains)
        self.orders = merge(self.orders, [given])
        assert self.orders[-1] == given, "a new order wins, whatever the clock says"
        return given

    def add_pool(self) -> None:
        self.overrides.values = renamed_values(self.overrides.values, FIRST_CONFIG, SECOND_CONFIG)
        self.file, self.config = SECOND_FILE, SECOND_CONFIG
        self.pools = Health(runs_checks=False).pools(self.config.virtual_servers)

    def message(self) -> list[DrainOrder]:
        return [replace(known, is_pending=True, refusal=None) for known in still_valid(self.orders, saved(self))]

    def receive(self, message: list[DrainOrder]) -> None:
        empty = self.empty_pools()
        outcome = apply_pending(merge(self.orders, message), saved(self), self.pools)
        self.orders, self.overrides.values["drain"] = outcome
        assert self.empty_pools() <= empty, "a received order has emptied a pool"


def play(seed: int, servers: tuple[str, ...], clock_error: int) -> tuple[list[OrderKeeper], list[DrainOrder]]:
    random = Random(seed)
    directors = [OrderKeeper(name, random.randint(-clock_error, clock_error)) for name in "xyz"]
    commands, messages = [], []
    for step in range(30):
        present = directors[:2] if seed % 2 and step > 10 else directors
        director = random.choice(present)
        if not messages or random.random() < 0.5:
            subject = Subject(random.choice(servers), random.choice([None, None, VIP, f"{VIP}:80"]))
            commands.append(director.run(subject, 1_000_000 + 100 * step, drains=random.random() < 0.6))
        else:
            message = random.choice(messages)
            director.receive(random.sample(message, random.randint(0, len(message))))
        messages.append(director.message())
    exchange_all(directors)
    return directors, commands


def exchange_all(directors: list[OrderKeeper]) -> None:
    for sender in 2 * directors:
        for receiver in directors:
            receiver.receive(sender.message())


@pytest.mark.slow
@pytest.mark.parametrize("clock_error", [0, 100_000], ids=["right clocks", "wrong clocks"])
@pytest.mark.parametrize("servers", [(A, B, C), (A, B, C, D)], ids=["one server stays", "pools can become empty"])
def test_directors_end_with_the_last_order_for_each_server(servers: tuple[str, ...], clock_error: int) -> None:
    refusals = 0
    for seed in range(100):
        directors, commands = play(seed, servers, clock_error)
        expected: set[tuple[int, str]] = set()
        for command in sorted(commands, key=rank) if clock_error else commands:
            expected = after(expected, command)
        for director in directors:
            refused = {known.server for known in director.orders if known.refusal}
            refusals += len(refused)
            assert director.drains <= expected, seed
            assert {server for _, server in expected - director.drains} == refused, seed
    assert bool(refusals) == (D in servers)


@pytest.mark.slow
def test_directors_still_agree_after_a_reload_adds_a_pool() -> None:
    new_drains = 0
    for seed in range(60):
        directors, _ = play(seed, (A, B, C), 100_000)
        before = directors[0].drains
        for director in directors:
            director.add_pool()
        exchange_all(directors)
        assert directors[0].drains == directors[1].drains == directors[2].drains >= before, seed
        new_drains += len(directors[0].drains - before)
    assert new_drains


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
    ("pools", "drained", "is_refused"),
    [
        ([pool("http", "ab")], {"a": []}, False),
        ([pool("http", "ab", down="ab")], {"a": []}, False),
        ([pool("http", "ab", down="b")], {}, True),
        ([pool("http", "ab", weightless="b")], {}, True),
        ([pool("http", "ab", down="a", weightless="b")], {}, True),
        ([pool("http", "ab"), pool("https", "ac", down="c")], {"a": ["http"]}, True),
        ([pool("http", "a", down="a")], {"a": []}, False),
        ([pool("http", "ab"), pool("https", "a")], {"a": []}, False),
        ([pool("http", "bc")], {}, True),
    ],
)
def test_a_pool_keeps_its_last_server(pools: list[Pool], drained: dict[str, list[str]], is_refused: bool) -> None:
    outcome = apply_pending([order("a")], {}, pools)
    assert outcome.drained == drained
    assert outcome.orders[0].is_pending == is_refused


def test_an_undrained_server_that_is_down_makes_no_room() -> None:
    outcome = apply_pending([order("b", 1, drains=False), order("a", 2)], {"b": []}, [pool("http", "ab", down="b")])
    assert outcome.drained == {}
    assert outcome.orders[1].is_pending


def test_an_order_changes_only_what_it_names() -> None:
    outcome = apply_pending([order("a", virtual_server="http", drains=False)], {"a": [], "director": []}, POOLS)
    assert outcome.drained == {"a": ["https"], "director": []}


def test_a_drain_that_ended_during_a_downgrade_is_not_spread() -> None:
    assert still_valid([replace(order("a"), is_pending=False)], {}) == []
