"""Which real servers the kernel may ask for, and how often, with a simulated neighbor table."""

from __future__ import annotations

import math
from collections import Counter
from itertools import pairwise

import pytest

from pyvrrp.extensions.resets.core.dead_servers import LOOK_INTERVAL, DeadServers
from pyvrrp.extensions.resets.core.pools import Server, Service
from pyvrrp.kernel.devices import question_rate, silent_neighbors
from pyvrrp.kernel.devices.neighbor import Sign
from pyvrrp.kernel.devices.question_rate import QuestionRate
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits
from pyvrrp.time_units import SECOND
from pyvrrp.wire.ipvs_connections import Route
from pyvrrp.workers import worker
from tests.unit.config.helpers.files import loaded

MISSING, INCOMPLETE, REACHABLE, FAILED = 0, 0x01, 0x02, 0x20


class Table:
    """A living server answers at once. For a dead one, the kernel asks three times in three seconds."""

    def __init__(
        self, monkeypatch: pytest.MonkeyPatch, count: int, limits: ArpLimits = NO_LIMITS, size: int = 4
    ) -> None:
        self.at = 1000 * SECOND
        self.servers = [number.to_bytes(size) for number in range(count)]
        self.dead: set[bytes] = set()
        self.asked_at = dict.fromkeys(self.servers, 0)
        self.questions: list[tuple[int, bytes]] = []
        rate = QuestionRate()
        rate.limits = limits
        monkeypatch.setattr(silent_neighbors, "RATE", rate)
        monkeypatch.setattr(silent_neighbors, "monotonic", lambda: self.at)
        monkeypatch.setattr(silent_neighbors, "ask_for", self._ask_for)
        monkeypatch.setattr(
            silent_neighbors, "read_signs", lambda wanted, **_: {one: self._sign(one) for one in wanted}
        )

    def _sign(self, server: bytes) -> Sign:
        if server not in self.asked_at:
            return Sign(1, MISSING, math.inf, math.inf)
        age = self.at - self.asked_at[server]
        if server not in self.dead:
            return Sign(1, REACHABLE, age, age)
        return Sign(1, INCOMPLETE, math.inf, age) if age < 3 * SECOND else Sign(1, FAILED, math.inf, age - 3 * SECOND)

    def _ask_for(self, server: bytes, _: Sign) -> None:
        self.asked_at[server] = self.at
        self.questions.append((self.at, server))

    def run(self, seconds: int, first: tuple[bytes, ...] = ()) -> Counter[bytes]:
        for _ in range(2 * seconds):
            self.at += SECOND // 2
            silent_neighbors.SignsOfLife(self.servers).ask(first=first)
        return Counter(server for _, server in self.questions)


def test_a_server_that_answers_is_asked_rarely(monkeypatch: pytest.MonkeyPatch) -> None:
    assert Table(monkeypatch, 1).run(60).total() == 20


@pytest.mark.parametrize("state", ["alive", "dead", "missing"])
def test_many_servers_cause_no_flood_and_all_get_their_turns(monkeypatch: pytest.MonkeyPatch, state: str) -> None:
    table = Table(monkeypatch, 100)
    witness, *others = table.servers
    table.dead = set(others) if state == "dead" else set()
    table.asked_at = {} if state == "missing" else table.asked_at
    questions = table.run(100, first=(witness,))
    assert len(questions) == 100
    assert questions[witness] >= 25
    assert sum(count * (3 if server in table.dead else 1) for server, count in questions.items()) <= 5 * 100 + 3


@pytest.mark.parametrize(
    ("limits", "size", "pause"),
    [
        (ArpLimits(intervals=[SECOND, 0]), 4, 2 * SECOND),
        (ArpLimits(intervals=[SECOND, 0]), 16, 0),
        (ArpLimits(intervals=[0, SECOND]), 16, 2 * SECOND),
        (ArpLimits(group_intervals=[[SECOND // 2, 0]], groups={"lo": 0}), 4, SECOND),
        (ArpLimits(group_intervals=[[SECOND, 0]], groups={"eth9": 0}), 4, 0),
    ],
)
def test_the_configured_limits(monkeypatch: pytest.MonkeyPatch, limits: ArpLimits, size: int, pause: int) -> None:
    table = Table(monkeypatch, 20, limits, size)
    assert len(table.run(60)) == 20
    assert min(later - earlier for (earlier, _), (later, _) in pairwise(table.questions)) == pause


@pytest.mark.parametrize(("pools", "interval", "seconds"), [(2, SECOND // 1000, 20), (1, SECOND, 35), (8, 0, 35)])
def test_witnesses_leave_turns_for_the_dead_servers(
    monkeypatch: pytest.MonkeyPatch, pools: int, interval: int, seconds: int
) -> None:
    """Each pool has a dead server and three others. No check or client makes the kernel ask for them."""
    table, machine, vip = Table(monkeypatch, 4 * pools, ArpLimits(intervals=[interval, 0])), DeadServers(), bytes(4)
    table.dead, table.asked_at = set(table.servers[::4]), dict.fromkeys(table.servers, table.at - 10 * SECOND)
    members = {1 + number: table.servers[4 * number : 4 * number + 4] for number in range(pools)}
    weights = {
        port: {Server(address, 80): address not in table.dead for address in addresses}
        for port, addresses in members.items()
    }
    machine.note_table(table.at, {Service(vip, port): servers for port, servers in weights.items()})
    machine.note_connections({Route(6, vip, port, 0, addresses[0], 80): [b""] for port, addresses in members.items()})
    broken = set()
    for _ in range(seconds * SECOND // LOOK_INTERVAL):
        table.at += LOOK_INTERVAL
        signs = silent_neighbors.SignsOfLife(machine.addresses)
        asked = signs.ask(first=machine.best_witnesses(signs.ages))
        broken |= {route.server for route in machine.look(table.at, signs.ages, asked).broken}
    assert broken == table.dead


def test_a_worker_follows_the_limits_through_reloads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(question_rate, "RATE", rate := QuestionRate())
    limited, free = (loaded(f"global_defs {{\n{line}\n}}\n").config for line in ("vrrp_gna_interval 1", ""))
    worker._limit_questions(free, limited)
    assert rate.limits.longest == SECOND
    worker._limit_questions(limited, free)
    assert rate.limits.longest == 0
