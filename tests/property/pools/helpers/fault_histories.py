"""Generates histories in which faults of the network meet faults of the pool."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import product
from math import inf
from random import Random
from typing import NamedTuple

from tests.property.pools.helpers.cluster import TIMERS_OF_INIT, Fault, Settings

ALL = "all"
DURATIONS = (1, 4, 8, 13, 20, 35, inf)
"""Seconds of a fault: around the takeover time, the time of the checks and the hold time."""
DELAYS = (0, 3, 7, 12, 18, 30, 45)
"""Seconds between the starts of two faults."""
ONE_WAY = (Fault.DEAF, Fault.MUTE, Fault.FIREWALL)
OF_SERVERS = (Fault.TIMEOUT, Fault.REFUSAL)


class Arrangement(NamedTuple):
    settings: Settings
    priorities: tuple[int, ...]

    @property
    def names(self) -> str:
        """One letter for each director. `a` is master before the first fault."""
        return "abc"[: len(self.priorities)]


PREEMPT = "higher_prio_send_advert"
"""`pyvrrp init` writes this or keep_connections. Otherwise a split brain can leave a stale ARP entry."""
NOPREEMPT = f"{PREEMPT}\nnopreempt"
CHECKS_OF_INIT = "delay_loop 2\nconnect_timeout 2\nretry 1\ndelay_before_retry 1"
DEFAULT_TIMERS = Settings(instance=NOPREEMPT, virtual=CHECKS_OF_INIT, urls=1, pools=((1,),))
INIT = replace(DEFAULT_TIMERS, timers=TIMERS_OF_INIT)
SITES = {
    "pair": Arrangement(INIT, (100, 90)),
    "pair-preempt": Arrangement(replace(INIT, instance=PREEMPT), (100, 90)),
    "lower-master": Arrangement(INIT, (90, 100)),
    "three": Arrangement(DEFAULT_TIMERS, (100, 90, 80)),
    "three-preempt": Arrangement(replace(DEFAULT_TIMERS, instance=PREEMPT), (100, 90, 80)),
    "group": Arrangement(replace(DEFAULT_TIMERS, members=2), (100, 90)),
    "group-preempt": Arrangement(replace(DEFAULT_TIMERS, members=2, instance=PREEMPT), (100, 90)),
}


class Step(NamedTuple):
    """One fault of a history. The times are in seconds."""

    fault: Fault
    target: str
    """The name of a director, or `ALL`."""
    start: float = 0
    duration: float = inf

    def __str__(self) -> str:
        return f"{self.fault} {self.target} at {self.start:g} for {self.duration:g}"

    @classmethod
    def parse(cls, text: str) -> Step:
        fault, target, _, start, _, duration = text.split()
        return cls(Fault(fault), target, float(start), float(duration))

    @property
    def fails_all_servers(self) -> bool:
        return self.fault in OF_SERVERS and self.target == ALL


class History(NamedTuple):
    """As text: ``pair 7, gap a at 0 for 9, timeout a at 40 for inf``."""

    site: str
    seed: int
    steps: tuple[Step, ...]

    def __str__(self) -> str:
        return ", ".join([f"{self.site} {self.seed}", *map(str, self.steps)])

    @classmethod
    def parse(cls, text: str) -> History:
        head, *steps = text.split(",")
        site, seed = head.split()
        history = cls(site, int(seed), tuple(map(Step.parse, steps)))
        if site not in SITES or not steps:
            raise ValueError(f"a history needs one of the sites {list(SITES)}, and a fault")
        if any(step.target not in (ALL, *SITES[site].names) for step in history.steps):
            raise ValueError(f"the site {site} has no such director")
        return history

    @property
    def has_one_way_loss(self) -> bool:
        return any(step.fault in ONE_WAY for step in self.steps)


class Generator:
    """The same site and seed always give the same histories."""

    def __init__(self, site: str, seed: int) -> None:
        self.site = site
        self.random = Random(f"{site} {seed}")
        self.names = SITES[site].names
        self.kinds = [Step(fault, name) for fault in Fault for name in self.names]
        self.kinds += [Step(fault, ALL) for fault in (Fault.GAP, *OF_SERVERS)]

    def _history(self, *steps: Step) -> History:
        """A history in which each step is up to a second later and longer."""
        varied = (step._replace(start=self._vary(step.start), duration=self._vary(step.duration)) for step in steps)
        return History(self.site, self.random.randrange(1000), tuple(varied))

    def _vary(self, seconds: float) -> float:
        return round(seconds + self.random.random(), 2)

    def single_faults(self) -> Iterator[History]:
        for kind, duration in product(self.kinds, DURATIONS):
            yield self._history(kind._replace(duration=duration))

    def after_a_gap(self) -> Iterator[History]:
        """The master has a gap. When the site has settled, a second fault begins."""
        for kind in self.kinds:
            # Which director hears the other one first is chance, and matters most for a lost pool.
            repeats = 4 if kind.fault in OF_SERVERS and kind.target == "a" else 1
            for _ in range(repeats):
                gap = Step(Fault.GAP, "a", duration=self.random.randint(7, 16))
                yield self._history(gap, kind._replace(start=45))

    def in_a_split_brain(self) -> Iterator[History]:
        """A backup has heard no advertisements for long. Then the servers fail for a while."""
        causes = product((Fault.DEAF, Fault.FIREWALL), self.names[1:])
        for (cause, backup), target, duration in product(causes, ("a", ALL), (8, 20, 35)):
            failure = Step(self.random.choice(OF_SERVERS), target, 20, duration)
            yield self._history(Step(cause, backup), failure)

    def combinations(self, count: int) -> Iterator[History]:
        """Two or three random faults, which may overlap."""
        for _ in range(count):
            steps, start = [], 0
            for kind in self.random.choices(self.kinds, k=self.random.choice((2, 2, 3))):
                steps.append(kind._replace(start=start, duration=self.random.choice(DURATIONS)))
                start += self.random.choice(DELAYS)
            yield self._history(*steps)

    def standard(self) -> Iterator[History]:
        """The histories that must have all properties."""
        yield from self.single_faults()
        yield from self.after_a_gap()
        yield from self.in_a_split_brain()
