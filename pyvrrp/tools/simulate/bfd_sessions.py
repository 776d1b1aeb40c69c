"""BFD sessions between simulated directors, with the daemon's own code.

A session with a neighbor outside of the simulation is up until a step changes it. To save time, the packets of a
session are not simulated while it is up and no packet can be lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import field, replace
from typing import Final

from pyvrrp.core.bfd.messages import (
    Event,
    PacketReceived,
    ReportSession,
    SendPacket,
    Started,
    StopRequested,
    TimePassed,
)
from pyvrrp.core.bfd.sessions import TTL, Sessions
from pyvrrp.core.vrrp.messages import TrackerChanged
from pyvrrp.data_classes import mutable
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import BfdInstance, Tracker
from pyvrrp.net import Address
from pyvrrp.tools.simulate.director import Director
from pyvrrp.tools.simulate.simulation import Simulation
from pyvrrp.tools.simulate.topology import Port

_SEEDS: Final = 1 << 32


@mutable(eq=False)
class End:
    """One end of a session."""

    director: Director
    config: BfdInstance
    port: Port
    """Interface that sends its packets."""
    peer: End = field(init=False)
    sessions: Sessions | None = None
    """The state machine. None while the director is off."""
    last: PacketReceived | None = None
    """The last packet that it received."""
    ticket: int = 0
    """Number of the next wake-up. Earlier ones are ignored."""


class BfdSessions:
    def __init__(
        self,
        simulation: Simulation,
        configs: Mapping[str, Config],
        report: Callable[[Director, TrackerChanged], None],
    ) -> None:
        """`report` sends the state of a session to a director."""
        self._simulation = simulation
        self._report = report
        self._ends = list(_pairs(simulation.directors, configs, simulation.owners))
        self._idle: set[End] = set()
        """Ends whose packets are not simulated."""
        self._woken_at = -1

    def start(self, director: Director) -> None:
        """Start the sessions of a director. They are down at first."""
        for end in self._ends_of(director):
            director.findings[Tracker.BFD, end.config.name] = False
            end.sessions = Sessions(self._simulation.random.randrange(_SEEDS))
            self._feed(end, Started(self._now(end), Config(bfd_instances=(end.config,))))

    def stop(self, director: Director, *, orderly: bool) -> None:
        for end in self._ends_of(director):
            if end.sessions is not None and orderly:
                self._feed(end, StopRequested(self._now(end)))
            end.sessions = end.last = None
            end.ticket += 1

    def wake(self) -> None:
        """Simulate the packets of all sessions again, before something changes."""
        idle, self._idle, self._woken_at = self._idle, set(), self._simulation.now
        for end in self._ends:
            if end in idle and end.last is not None:
                self._feed(end, replace(end.last, at=self._now(end)))

    def both_ends(self, director: str, name: str) -> tuple[tuple[str, str], ...]:
        """Directors and names of both ends of a session. One if the neighbor is outside of the simulation."""
        for end in self._ends:
            if (end.director.name, end.config.name) == (director, name):
                return (director, name), (end.peer.director.name, end.peer.config.name)
        return ((director, name),)

    def _ends_of(self, director: Director) -> list[End]:
        return [end for end in self._ends if end.director is director]

    def _now(self, end: End) -> int:
        return end.director.clock.local(self._simulation.now)

    def _feed(self, end: End, event: Event) -> None:
        assert end.sessions is not None
        for action in end.sessions.handle(event):
            if isinstance(action, SendPacket):
                self._send(end, action.message)
            elif isinstance(action, ReportSession) and action.up is not None:
                name = end.config.name
                end.director.findings[Tracker.BFD, name] = action.up
                self._report(end.director, TrackerChanged(event.at, Tracker.BFD, name, action.up, action.detail))
        self._arm(end)

    def _arm(self, end: End) -> None:
        assert end.sessions is not None
        end.ticket += 1
        if self._may_idle(end) and self._may_idle(end.peer):
            self._idle |= {end, end.peer}
            end.peer.ticket += 1
        elif (due := end.sessions.deadline()) is not None:
            at = max(self._simulation.now, end.director.clock.world(due))
            self._simulation.call_at(at, lambda ticket=end.ticket: self._timer_due(end, ticket))  # type: ignore[misc]

    def _may_idle(self, end: End) -> bool:
        path = self._simulation.network.path(end.port, end.peer.port)
        if end.sessions is None or end.director.stalled_until is not None or path is None or path.loss:
            return False
        return end.sessions.is_settled and self._simulation.now > self._woken_at

    def _timer_due(self, end: End, ticket: int) -> None:
        if end.ticket != ticket or end.sessions is None:
            return
        stalled_until = end.director.stalled_until
        if stalled_until is not None:
            # Wait twice, so that packets that arrived at the same time are read first.
            self._simulation.call_at(
                stalled_until, lambda: self._simulation.call_at(stalled_until, lambda: self._timer_due(end, ticket))
            )
        else:
            self._feed(end, TimePassed(self._now(end)))

    def _send(self, end: End, message: bytes) -> None:
        network, peer = self._simulation.network, end.peer
        path = network.path(end.port, peer.port)
        if path is not None:
            packet = PacketReceived(
                0, peer.config.neighbor_ip, end.config.neighbor_ip, TTL, message, end.config.multihop
            )
            for at in network.arrivals(path, self._simulation.now, self._simulation.random):
                self._simulation.call_at(at, lambda: self._arrive(peer, packet))

    def _arrive(self, end: End, packet: PacketReceived) -> None:
        if end.sessions is None or end in self._idle:
            return
        received = replace(packet, at=self._now(end))
        stalled_until = end.director.stalled_until
        if stalled_until is None:
            end.last = received
            self._feed(end, received)
        else:  # after the stall, it reads the packet with its time of arrival
            self._simulation.call_at(stalled_until, lambda: self._read_late(end, received))

    def _read_late(self, end: End, received: PacketReceived) -> None:
        if end.sessions is not None:
            end.last = received
            self._feed(end, received)


def _pairs(
    directors: Mapping[str, Director], configs: Mapping[str, Config], owners: Mapping[Address, Port]
) -> Iterator[End]:
    """Both ends of each session that two directors have with each other."""
    ends: dict[tuple[Port, Port], End] = {}
    for name, config in configs.items():
        for session in config.bfd_instances:
            neighbor = owners.get(session.neighbor_ip)
            if neighbor is None or neighbor[0] == name:
                continue
            for back in configs[neighbor[0]].bfd_instances:
                port = owners.get(back.neighbor_ip)
                if port is not None and port[0] == name and back.multihop == session.multihop:
                    ends[port, neighbor] = End(directors[name], session, port)
    for (port, neighbor), end in ends.items():
        if (neighbor, port) in ends:
            end.peer = ends[neighbor, port]
            yield end
