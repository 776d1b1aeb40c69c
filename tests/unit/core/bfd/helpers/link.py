"""Hosts with BFD sessions and the link between them, without a socket or a clock."""

from __future__ import annotations

from heapq import heappop, heappush
from ipaddress import ip_address
from itertools import count

from pyvrrp.core.bfd.messages import (
    Action,
    Event,
    PacketReceived,
    Reconfigured,
    ReportSession,
    ReportTransition,
    SendPacket,
    Started,
    StopRequested,
    TimePassed,
)
from pyvrrp.core.bfd.sessions import Sessions
from pyvrrp.core.bfd.snapshot import SessionSnapshot
from pyvrrp.core.notes import Log
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import BfdInstance
from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from pyvrrp.wire.bfd import ControlPacket, SessionState, decode, encode

A, B = ip_address("192.0.2.1"), ip_address("192.0.2.2")


def session(name="S", neighbor=B, **settings) -> BfdInstance:
    given = {"min_tx": 50 * MILLISECOND, "min_rx": 50 * MILLISECOND, "multiplier": 3, **settings}
    return BfdInstance(name=name, neighbor_ip=neighbor, **given)


class Host:
    """A host. It records its actions."""

    def __init__(self, link, address, *sessions, seed=1):
        self.link, self.address = link, address
        self.configs = {session.name: session for session in sessions}
        self.machine = Sessions(seed)
        self.handle = self.machine.handle
        self.actions: list[tuple[Micros, Action]] = []
        self.running = False

    def start(self, previous=None):
        self.running = True
        self.do(Started(self.link.now, Config(bfd_instances=tuple(self.configs.values())), previous))

    def die(self):
        """End without a packet. Returns the snapshot for the next worker."""
        self.running = False
        return self.machine.snapshot()

    def replace(self, snapshot, seed=2):
        self.machine = Sessions(seed)
        self.handle = self.machine.handle
        self.start(snapshot)

    def stop(self):
        self.do(StopRequested(self.link.now))
        self.running = False

    def reload(self, *sessions):
        self.configs = {session.name: session for session in sessions}
        self.do(Reconfigured(self.link.now, Config(bfd_instances=sessions)))

    def do(self, event: Event) -> list[Action]:
        actions = self.handle(event)
        for action in actions:
            self.actions.append((self.link.now, action))
            if isinstance(action, SendPacket):
                self.link.carry(self, self.configs.get(action.session), action.message)
        return actions

    def receive(self, payload, source=B, ttl=255, *, multihop=False, destination=None):
        where = destination or self.address
        return self.do(PacketReceived(self.link.now, source, where, ttl, payload, multihop))

    def view(self, name="S") -> SessionSnapshot:
        return next(session for session in self.machine.sessions() if session.name == name)

    def sent(self, since=0) -> list[tuple[Micros, ControlPacket]]:
        return [(at, decode(a.message)) for at, a in self.actions if isinstance(a, SendPacket) and at >= since]

    def reports(self, since=0) -> list[bool | None]:
        return [a.up for at, a in self.actions if isinstance(a, ReportSession) and at >= since]

    def states(self, since=0) -> list[str]:
        return [a.transition.new for at, a in self.actions if isinstance(a, ReportTransition) and at >= since]

    def texts(self, since=0) -> list[str]:
        return [a.text for at, a in self.actions if isinstance(a, Log) and at >= since]


class Link:
    """Delivers packets between hosts in 0.1 ms, unless it is interrupted."""

    def __init__(self):
        self.now: Micros = 100 * SECOND
        self.up = True
        self.hosts: dict[object, Host] = {}
        self.lose = lambda packet: False
        self._wire = []
        self._serial = count()

    def host(self, address, *sessions, seed=1) -> Host:
        self.hosts[address] = host = Host(self, address, *sessions, seed=seed)
        return host

    def carry(self, sender, config, message):
        if config is not None and self.up and not self.lose(decode(message)):
            item = sender.address, config.neighbor_ip, config.multihop, message
            heappush(self._wire, (self.now + 100, next(self._serial), item))

    def run(self, duration: Micros) -> None:
        end = self.now + duration
        while True:
            due = [(at, 1, host) for host in self.hosts.values() if host.running and (at := host.machine.deadline())]
            arriving = [(self._wire[0][0], 0, None)] if self._wire else []
            at, kind, host = min((*due, *arriving), key=lambda one: one[:2], default=(end + 1, 0, None))
            if at > end:
                self.now = end
                return
            self.now = max(self.now, at)
            if kind:
                host.do(TimePassed(self.now))
                continue
            _, _, (source, destination, multihop, message) = heappop(self._wire)
            receiver = self.hosts.get(destination)
            if receiver is not None and receiver.running:
                receiver.receive(message, source, multihop=multihop)


def pair(ours=None, theirs=None) -> tuple[Link, Host, Host]:
    """Two hosts with a session each, before the start."""
    link = Link()
    a = link.host(A, ours or session(neighbor=B), seed=1)
    b = link.host(B, theirs or session(neighbor=A), seed=2)
    return link, a, b


def connected(ours=None, theirs=None) -> tuple[Link, Host, Host]:
    """Two hosts with a session that is up."""
    link, a, b = pair(ours, theirs)
    a.start()
    b.start()
    link.run(3 * SECOND)
    assert (a.view().state, b.view().state) == ("Up", "Up")
    return link, a, b


def packet(host, state=SessionState.UP, **fields) -> bytes:
    """A packet of the neighbor for the host's session."""
    given = {
        "state": state,
        "multiplier": 3,
        "my_discriminator": host.view().remote.discriminator or 7,
        "your_discriminator": host.view().discriminator,
        "desired_min_tx": 50 * MILLISECOND,
        "required_min_rx": 50 * MILLISECOND,
        **fields,
    }
    return encode(ControlPacket(**given))
