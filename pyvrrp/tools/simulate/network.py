"""The simulated network: which packets arrive, and when."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from random import Random

from pyvrrp.data_classes import frozen, mutable
from pyvrrp.net import Address
from pyvrrp.time_units import MILLISECOND, Micros
from pyvrrp.tools.simulate.steps import Cut, Partition, Quality
from pyvrrp.tools.simulate.topology import Port

CERTAIN = 1_000_000
REORDER_DELAY_MAX: Micros = 50 * MILLISECOND
"""Maximum extra delay of a reordered packet."""


@frozen
class Path:
    """The quality of the connection between two directors. Probabilities are in millionths."""

    loss: int = 0
    duplicate: int = 0
    reorder: int = 0
    delay: Micros = 200
    jitter: Micros = 0
    """Maximum random time that is added to the delay."""

    @property
    def longest(self) -> Micros:
        """Maximum delay of a packet."""
        return self.delay + self.jitter + (REORDER_DELAY_MAX if self.reorder else 0)


@mutable(eq=False)
class Route:
    """A receiver of packets from one interface."""

    receiver: str
    interface: str
    path: Path | None
    """None: packets do not arrive."""


class Network:
    def __init__(self, segments: Mapping[Port, str], addresses: Mapping[Address, Port], usual: Path) -> None:
        """`addresses`: the interface that has each address. `usual`: quality at the start."""
        self._segments = segments
        self._addresses = addresses
        self._initial = usual
        self._default = usual
        self._overrides: dict[tuple[str, str], Path] = {}
        self._partitions: list[Partition] = []
        self._down: set[Port] = set()
        self._cannot_send: set[Port] = set()
        self._cannot_receive: set[Port] = set()
        self.is_router_up = True
        self._routes: dict[tuple[Port, Address | None], list[Route]] = {}
        self.directors = list(dict.fromkeys(name for name, _ in segments))

    # Changes.

    def link(self, port: Port, up: bool) -> None:
        (self._down.discard if up else self._down.add)(port)
        self._routes.clear()

    def is_up(self, port: Port) -> bool:
        return port not in self._down

    def partition(self, step: Partition) -> None:
        self._partitions.append(step)
        self._routes.clear()

    def cut(self, step: Cut) -> None:
        port = step.director, step.interface
        if step.direction != "in":
            self._cannot_send.add(port)
        if step.direction != "out":
            self._cannot_receive.add(port)
        self._routes.clear()

    def heal(self) -> None:
        """End partitions and cuts, and restore the initial quality. Links and the router do not change."""
        self._cannot_send.clear()
        self._cannot_receive.clear()
        self._partitions.clear()
        self._overrides.clear()
        self._default = self._initial
        self._routes.clear()

    def change(self, step: Quality) -> None:
        change = {step.what: step.value}
        if step.path is None:
            self._default = replace(self._default, **change)
            self._overrides = {path: replace(old, **change) for path, old in self._overrides.items()}
        else:
            self._overrides[step.path] = replace(self._overrides.get(step.path, self._default), **change)
        self._routes.clear()

    # Queries.

    @property
    def longest(self) -> Micros:
        """Maximum delay of a packet on any path."""
        return max(path.longest for path in (self._default, *self._overrides.values()))

    def routes(self, port: Port, destination: Address) -> list[Route]:
        """Find the receivers of a packet to `destination`."""
        key = (port, None if destination.is_multicast else destination)
        known = self._routes.get(key)
        if known is None:
            known = self._routes[key] = [
                Route(name, dev, self.path(port, (name, dev))) for name, dev in self._targets(port, destination)
            ]
        return known

    def path(self, sender: Port, receiver: Port) -> Path | None:
        """The connection between two interfaces. None if no packets arrive."""
        if not self.can_send(sender) or not self.can_receive(receiver):
            return None
        segment = self._segments[sender] if self._segments[sender] == self._segments[receiver] else None
        for partition in self._partitions:
            if partition.segment in (None, segment) and _are_separated(partition, sender[0], receiver[0]):
                return None
        path = self._overrides.get((sender[0], receiver[0]), self._default)
        return None if path.loss >= CERTAIN else path

    def can_send(self, port: Port) -> bool:
        return port not in self._down and port not in self._cannot_send

    def can_receive(self, port: Port) -> bool:
        return port not in self._down and port not in self._cannot_receive

    def is_connected(self, port: Port) -> bool:
        """Whether it reaches the machines that are not directors. A partition separates only directors."""
        return self.can_send(port) and self.can_receive(port)

    def router_path(self, port: Port) -> Path | None:
        """The connection between an interface and its router. None unless packets pass in both directions."""
        return self._default if self.is_router_up and self.is_connected(port) else None

    def neighbors(self, port: Port) -> list[Port]:
        """The interfaces of other directors on the same segment."""
        segment = self._segments[port]
        return [other for other, where in self._segments.items() if where == segment and other[0] != port[0]]

    def owner(self, address: Address) -> str | None:
        """The director with this address. Virtual addresses are not considered."""
        port = self._addresses.get(address)
        return None if port is None else port[0]

    def arrivals(self, path: Path, at: Micros, random: Random) -> Iterable[Micros]:
        """The times at which a packet arrives: none if it is lost, two if it is duplicated."""
        if path.loss and random.randrange(CERTAIN) < path.loss:
            return ()
        first = at + path.delay + (random.randint(0, path.jitter) if path.jitter else 0)
        if path.reorder and random.randrange(CERTAIN) < path.reorder:
            first += random.randint(0, REORDER_DELAY_MAX)
        if path.duplicate and random.randrange(CERTAIN) < path.duplicate:
            return first, at + path.delay + (random.randint(0, path.jitter) if path.jitter else 0)
        return (first,)

    def _targets(self, port: Port, destination: Address) -> list[Port]:
        if not destination.is_multicast:
            owner = self._addresses.get(destination)
            return [] if owner is None or owner[0] == port[0] else [owner]
        return self.neighbors(port)


def _are_separated(partition: Partition, first: str, other: str) -> bool:
    def side(name: str) -> int:
        return next((n for n, members in enumerate(partition.sides) if name in members), -1)

    return side(first) != side(other)
