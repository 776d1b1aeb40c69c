"""Answers the questions of `track_gateway`. The daemon's own code plans them, and decides.

Each segment has a router, which is the default gateway. A director answers for its addresses, also during a stall.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import field
from itertools import count
from random import Random
from typing import Final, NamedTuple

from pyvrrp.core.vrrp.gateway_tracker import ANSWER_TIME
from pyvrrp.core.vrrp.gateways import Gateways
from pyvrrp.core.vrrp.messages import DefaultGatewaysFound, Event, NeighborsProbed
from pyvrrp.data_classes import mutable
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address, Place
from pyvrrp.time_units import Micros
from pyvrrp.tools.simulate.director import Director
from pyvrrp.tools.simulate.network import Path
from pyvrrp.tools.simulate.simulation import CHECK, Simulation
from pyvrrp.tools.simulate.topology import Port

_ROUTER_MAC: Final = "02:00:00:01:00:00"


class _Answer(NamedTuple):
    arrival: Micros
    place: Place
    mac: str


@mutable(eq=False)
class _Rounds:
    """The rounds of one interface."""

    director: Director
    interface: str
    gateways: Gateways
    default_gateways: tuple[Address, ...]
    number: int = 0
    began: Micros = 0
    """By the director's clock."""
    sent: list[Place] = field(default_factory=list)
    answers: list[_Answer] = field(default_factory=list)
    announced: set[Place] = field(default_factory=set)


class GatewayProbes:
    """The probes of all directors."""

    def __init__(self, world: Simulation, seed: int, handle: Callable[[Director, Event], None]) -> None:
        self._world = world
        self._handle = handle
        self._random = Random(f"probes {seed}")
        """Its own, so that a seed loses the same advertisements with and without the keyword."""
        self._rounds: dict[str, dict[str, _Rounds]] = {}
        """By director and interface."""

    def configure(self, director: Director) -> None:
        """Start the rounds of a new worker, or adapt them after a reload."""
        running = self._rounds.pop(director.name, {})
        if director.router is None or (gateways := director.router.gateways) is None:
            return
        wanted = self._rounds[director.name] = {}
        for interface in gateways.interfaces:
            rounds = running.get(interface)
            if rounds is None:
                rounds = _Rounds(director, interface, gateways, self._choose_default_gateways(director, interface))
                self._schedule(rounds, self._world.now, self._begin)
            rounds.gateways = gateways
            wanted[interface] = rounds

    def stop(self, director: Director) -> None:
        self._rounds.pop(director.name, None)

    def announce(self, sender: Director, vips: Iterable[VirtualAddress]) -> None:
        """Deliver gratuitous ARPs to the other directors."""
        if not self._rounds:
            return
        network = self._world.network
        for vip in vips:
            port = sender.name, vip.dev
            for name, device in network.neighbors(port):
                if self._arrival(network.path(port, (name, device))) is not None:
                    for rounds in self._rounds.get(name, {}).values():
                        rounds.announced.add((device, vip.address))

    def _choose_default_gateways(self, director: Director, interface: str) -> tuple[Address, ...]:
        """For each family, take the next free address after the director's own."""
        taken = director.virtual.union(self._world.owners)
        found: dict[int, Address] = {}
        for own in director.own[interface].addresses:
            size = 1 << own.max_prefixlen
            following = (type(own)(number % size) for number in count(int(own)))
            found.setdefault(own.version, next(address for address in following if address not in taken))
        return tuple(found.values())

    # The steps of a round.

    def _schedule(self, rounds: _Rounds, at: Micros, step: Callable[[_Rounds], None]) -> None:
        self._world.put(max(at, self._world.now), CHECK, self._run, rounds, step)

    def _run(self, rounds: _Rounds, step: Callable[[_Rounds], None]) -> None:
        director = rounds.director
        if self._rounds.get(director.name, {}).get(rounds.interface) is not rounds:
            return
        if director.stalled_until is None:
            step(rounds)
        else:
            self._schedule(rounds, director.stalled_until, step)

    def _begin(self, rounds: _Rounds) -> None:
        director = rounds.director
        rounds.began = director.clock.local(self._world.now)
        self._handle(director, DefaultGatewaysFound(rounds.began, rounds.interface, rounds.default_gateways))
        questions = rounds.gateways.questions(rounds.interface, rounds.number)
        rounds.sent = [(device, address) for device, address in questions if director.own[device].up]
        for device, address in rounds.sent:
            for mac, arrival in self._ask((director.name, device), address):
                if arrival is not None:
                    rounds.answers.append(_Answer(arrival, (device, address), mac))
        self._schedule(rounds, director.clock.world(rounds.began + ANSWER_TIME), self._finish)

    def _finish(self, rounds: _Rounds) -> None:
        """Answers that are still on their way count in the next round."""
        now, clock = self._world.now, rounds.director.clock
        arrived = [answer for answer in rounds.answers if answer.arrival <= now]
        rounds.answers = [answer for answer in rounds.answers if answer.arrival > now]
        macs = {place: tuple(answer.mac for answer in arrived if answer.place == place) for place in rounds.sent}
        announced = frozenset(rounds.announced)
        rounds.announced.clear()
        rounds.number += 1
        event = NeighborsProbed(clock.local(now), rounds.interface, rounds.began, macs, announced)
        self._handle(rounds.director, event)
        self._schedule(rounds, clock.world(rounds.began + rounds.gateways.interval(rounds.interface)), self._begin)

    # The network.

    def _ask(self, port: Port, address: Address) -> Iterator[tuple[str, Micros | None]]:
        """Yield the MAC address of each other machine with the address, and the time at which its answer arrives."""
        network, directors = self._world.network, self._world.directors
        if address not in directors[port[0]].virtual and address not in self._world.owners:
            path = network.router_path(port)
            yield _ROUTER_MAC, self._arrival(path, path)
            return
        for neighbor in network.neighbors(port):
            name, device = neighbor
            if directors[name].has_address(device, address):
                mac = directors[name].own[device].mac.hex(":")
                yield mac, self._arrival(network.path(port, neighbor), network.path(neighbor, port))

    def _arrival(self, *paths: Path | None) -> Micros | None:
        """Return the time at which a packet has passed all paths; None if it is lost."""
        at = self._world.now
        for path in paths:
            if path is None or not (arrivals := self._world.network.arrivals(path, at, self._random)):
                return None
            at = min(arrivals)
        return at
