"""What all parts of a simulation share."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from heapq import heappush
from random import Random
from typing import Any, Final

from pyvrrp.model.config import Config
from pyvrrp.time_units import Micros
from pyvrrp.tools.simulate.director import Clock, Director
from pyvrrp.tools.simulate.network import Network, Path
from pyvrrp.tools.simulate.topology import Topology

CHECK: Final = 3
"""The order of events at the same instant: packets, steps, timers, checks."""


class Simulation:
    """The time, the events that will happen, the directors, and their network."""

    def __init__(self, configs: Mapping[str, Config], topology: Topology, path: Path, seed: int) -> None:
        self.now: Micros = 0
        self.random = Random(seed)
        self.owners = {address: port for port, facts in topology.facts.items() for address in facts.addresses}
        """The interface of each address."""
        self.network = Network(topology.segments, self.owners, path)
        self.directors = {
            name: Director(name, config, topology.ports(name), Clock(base=self.random.randrange(1 << 32)))
            for name, config in configs.items()
        }
        self.queue: list[tuple[Micros, int, int, Callable[..., None], tuple[Any, ...]]] = []
        self._sequence = 0

    def put(self, at: Micros, rank: int, call: Callable[..., None], *arguments: object) -> None:
        """Call a function at this time. `rank` is its place among others at the same time."""
        self._sequence += 1
        heappush(self.queue, (at, rank, self._sequence, call, arguments))

    def call_at(self, at: Micros, call: Callable[[], None]) -> None:
        """Call a function at this time, after everything else that happens then."""
        self.put(at, CHECK, call)
