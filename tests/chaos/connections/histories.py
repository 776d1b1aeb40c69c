"""Generates the steps of a history. They are methods of `pair.Pair`."""

from __future__ import annotations

from random import Random

from tests.kernel.helpers.traffic_bed import FAMILIES, NAMES

TABLES = ("small", "small", "calm", "large", "huge")
"""The master's table in the seeds of a series. "calm" becomes large, and then small again.

The histories of a series share one pair and its clients, because a new pair costs more CPU time than a history.
"""
_METHODS = ("inet=NAT inet6=DR", "inet=DR inet6=NAT", "inet=NAT inet6=NAT", "inet=DR inet6=DR")
_FAILURES = ("power", "stop", "fault", "servers")
OPENING = ("start", *(f"open {kind} {family}" for kind in ("tcp", "udp", "sticky") for family in FAMILIES))


def series_of(seed: int) -> int:
    return seed // len(TABLES)


def settings_of(seed: int) -> str:
    """Twelve series in a row have all combinations."""
    series = series_of(seed)
    return f"{_METHODS[series % 4]} failure={('expire', 'remove', 'inhibit')[series % 3]}"


def generate(seed: int) -> list[str]:
    random, table = Random(seed), TABLES[seed % len(TABLES)]

    def family() -> str:
        return random.choice(list(FAMILIES))

    server, role = random.choice(NAMES), random.choice(("master", "backup"))
    waits = [f"half-open {family()}", f"short-udp {family()}", f"come-back {family()}", "idle 25"]
    maintenance = [[f"reload {role}"], [f"restart {role}"], [f"lose-backup {random.choice(_FAILURES[:3])}", "start"]]
    threads = [
        *([step] for step in random.sample(waits, 3 if table == "huge" else 1)),
        *([f"open {random.choice(('tcp', 'udp', 'sticky'))} {family()}"] for _ in range(3)),
        *([random.choice(("close fin", "close reset", "talk", "idle 2"))] for _ in range(4)),
        [f"fail {server}", f"open sticky {family()}", f"recover {server}"],
        random.choice(maintenance),
        {"large": ["flood large"], "calm": ["flood large", "calm"]}.get(table, []),
    ]
    turns = [thread for thread in threads for _ in thread]
    random.shuffle(turns)  # each thread keeps its own order
    steps = [thread.pop(0) for thread in turns]
    return [*OPENING, *["flood huge"] * (table == "huge"), *steps, f"takeover {random.choice(_FAILURES)}"]
