"""Pools with `slow_start`, and a balancer with a kernel."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from pyvrrp.core.lvs.messages import (
    Action,
    Event,
    Started,
    TableRead,
)
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.observe.codec import from_json, to_json
from pyvrrp.time_units import SECOND
from pyvrrp.workers.checkers.notes import notes_of
from tests.fakes.ipvs import FakeIpvs
from tests.unit.core.lvs.helpers.samples import (
    RS1,
    RS2,
    RS3,
    Driver,
    config,
    endpoint,
    real_server,
    virtual_server,
)

RS4 = endpoint("10.0.0.4:80")
DURATION = 90
"""Seconds. A step takes ten of them."""


def server(at: Endpoint, *, alpha: bool = False, **options: Any) -> RealServer:
    return real_server(at, timing={"delay_loop": SECOND, "retry": 0, "warmup": 0, "alpha": alpha}, **options)


A, B, C = server(RS1), server(RS2), server(RS3)


def slow(virtual: VirtualServer, seconds: int = DURATION) -> VirtualServer:
    return replace(virtual, scheduler="wrr", slow_start=seconds * SECOND)


def pool(*servers: RealServer, seconds: int = DURATION, **options: Any) -> Config:
    return config(slow(virtual_server(*(servers or (A, B, C)), **options), seconds))


def drained(real: RealServer) -> RealServer:
    return replace(real, drained=True)


class BalancerWithKernel(Driver):
    """A balancer with a kernel. After each event, the kernel must have the wanted table."""

    def __init__(self, configuration: Config) -> None:
        self.kernel = FakeIpvs()
        self.history: list[Action] = []
        super().__init__(configuration)
        self.handle(TableRead(self.at, {}))

    def handle(self, event: Event) -> list[Action]:
        self.history += super().handle(event)
        assert self.kernel.apply(self.operations) == []
        assert not self.balancer.ready or self.kernel.table() == self.balancer.wanted()
        return self.actions

    def wait(self, seconds: int) -> list[int]:
        """Returns the weights at the end."""
        self.run_until(self.at + seconds * SECOND)
        return self.in_kernel()

    def only_down(self, *dead: Endpoint) -> list[int]:
        self.dead = set(dead)
        return self.wait(3)

    def restart(self, configuration: Config, previous: LvsSnapshot | None = None) -> list[int]:
        previous = previous or from_json(LvsSnapshot, to_json(self.balancer.snapshot(None)))
        self.balancer = type(self.balancer)(seed=2)
        self.handle(Started(self.at, configuration, previous))
        self.handle(TableRead(self.at, self.kernel.table()))
        return self.in_kernel()

    def load(self, configuration: Config) -> list[int]:
        self.reload(configuration)
        return self.in_kernel()

    def in_kernel(self) -> list[int]:
        """The weights in the first service, in the order of the addresses."""
        _, entries = next(iter(self.kernel.table().values()))
        return [entries[place].weight for place in sorted(entries, key=str)]

    @property
    def events(self) -> list[tuple[str, str, str]]:
        return [(note.subject, note.text, note.why) for note in notes_of(self.history) if "slow start" in note.text]
