"""Simulate thousands of years with faults in minutes. The simulator skips the time in which nothing happens.

    nice .venv/bin/python -m tests.faults.years --years 10000

Each year has about ten random faults within ten minutes, some at the same time, and all are repaired. Then each address
must have one master. Nothing is left that could change this, because the directors only repeat their advertisements, so
the simulator moves its clock to the next year. The directors' own clocks do not notice.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracked
from pyvrrp.model.vrrp import SyncGroup
from pyvrrp.time_units import MINUTE, SECOND, Micros
from pyvrrp.tools.simulate.chaos import random_faults
from pyvrrp.tools.simulate.steps import Step
from pyvrrp.tools.simulate.summary import describe_violations, measure
from pyvrrp.tools.simulate.topology import build_topology
from pyvrrp.tools.simulate.world import World
from tests.conformance.helpers.play import vip
from tests.unit.tools.simulate.helpers.stage import config, instance, pair

YEAR: Micros = 365 * 24 * 60 * MINUTE
TROUBLE: Micros = 10 * MINUTE
"""The part of each year that has faults."""
REST: Micros = 20 * SECOND
"""Time after the last repair until the year is judged."""
CENTURY = 100
"""Years of one simulation."""


def _group() -> dict[str, Config]:
    """Two addresses that move together, and a script that can fail."""
    group = SyncGroup(name="G", members=("VI_1", "VI_2"))
    return {
        name: config(
            instance("VI_1", priority=priority, track_script=(Tracked(name="fit"),)),
            instance(
                "VI_2", priority=priority, interface="eth1", virtual_ipaddress=(vip("198.51.100.100/24", "eth1"),)
            ),
            groups=(group,),
        )
        for name, priority in (("a", 150), ("b", 100))
    }


def _three() -> dict[str, Config]:
    """Three directors that do not preempt."""
    return {
        name: config(instance(priority=priority, version=3, preempt=False))
        for name, priority in (("a", 150), ("b", 100), ("c", 50))
    }


SETUPS: tuple[Callable[[], Mapping[str, Config]], ...] = (pair, _group, _three)
"""The simulations use them in turn."""


class Calendar(World):
    """A world that can skip quiet time."""

    def skip(self, duration: Micros) -> None:
        """Move the clock. The directors and everything that is planned stay as they are."""
        self.queue[:] = [(at + duration, *rest) for at, *rest in self.queue]
        self.now += duration
        for director in self.directors.values():
            director.clock._since += duration

    def plan(self, at: Micros, step: Step) -> None:
        self.call_at(at, lambda: self.take(step))


@dataclass(slots=True)
class Tally:
    """Times in seconds."""

    years: int = 0
    faults: int = 0
    adverts: int = 0
    takeovers: int = 0
    none: float = 0
    """Without a master, for all addresses together."""
    two: float = 0
    addresses: int = 0
    """Years multiplied by addresses."""


def live(seed: int, years: int, tally: Tally) -> list[str]:
    """Run one simulation. Returns the violations as text."""
    configs = SETUPS[seed % len(SETUPS)]()
    topology = build_topology(configs)
    world = Calendar(configs, topology=topology, seed=seed)
    unrest = []
    for year in range(years):
        faults = random_faults(seed * CENTURY + year, configs, topology, TROUBLE, MINUTE)
        for fault in faults:
            world.plan(world.now + fault.at, fault.step)
        tally.faults += len(faults)
        world.run(world.now + TROUBLE + REST)
        unrest += [
            f"year {year}: {watched.results.addresses} has masters {watched.holders} after repair"
            for watched in world.monitor._watched
            if len(watched.holders) != 1
        ]
        world.skip(YEAR - TROUBLE - REST)
    results = world.finish()
    tally.years += years
    tally.adverts += results.adverts
    for service in results.services:
        figures = measure(service)
        tally.takeovers += service.takeovers
        tally.none += figures.none / SECOND
        tally.two += figures.two / SECOND
        tally.addresses += years
    return [f"seed {seed}: {text}" for text in (*unrest, *describe_violations(results))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--years", type=int, default=300)
    parser.add_argument("--first", type=int, default=0, metavar="CENTURY", help="begin with this century")
    options = parser.parse_args()
    tally, problems = Tally(), 0
    for number in range(options.first, options.first + -(-options.years // CENTURY)):
        began = time.process_time()
        left = options.years - (number - options.first) * CENTURY
        for problem in live(number, min(left, CENTURY), tally):
            problems += 1
            print(problem)
        print(f"century {number}: {time.process_time() - began:.0f} s", file=sys.stderr)
    share = 1 - tally.none * SECOND / YEAR / tally.addresses
    print(
        f"{tally.years} years: {tally.faults} steps of faults and repairs, {tally.adverts} advertisements, "
        f"{tally.takeovers} takeovers, {problems} violations; an address had a master {100 * share:.5f} % of the time"
    )
    sys.exit(problems > 0)


if __name__ == "__main__":
    main()
