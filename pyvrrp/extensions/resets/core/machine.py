"""Decides on one director which clients get tickles, and which sockets are closed."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from pyvrrp.extensions.resets.core.connection_list import ConnectionList
from pyvrrp.extensions.resets.core.messages import Report, SharedList
from pyvrrp.extensions.resets.core.others import OtherLists
from pyvrrp.extensions.resets.core.own import OwnConnections
from pyvrrp.extensions.resets.core.pauses import Pause, Pauses
from pyvrrp.extensions.resets.core.schedule import Schedule, Tickle
from pyvrrp.extensions.resets.core.situation import Situation
from pyvrrp.time_units import MILLISECOND, MINUTE, Micros
from pyvrrp.wire.connections import FourTuple

SETTLE_TIME: Final[Micros] = 700 * MILLISECOND
"""Nothing is reset until a VIP has stayed here, or stayed away, for this long. Meanwhile, the gratuitous ARP arrives,
and an old master that still has the VIP can say so."""
_RELEASE_NEWS: Final[Micros] = MINUTE
"""How long a director reports that it has given up a VIP. The link returns within seconds."""


class Resets:
    """Call `update` every second, after each change, and at `settles_at`."""

    def __init__(self) -> None:
        self.situation = Situation()
        self.own = OwnConnections()
        self.others = OtherLists()
        self.shared = SharedList()
        self.schedule = Schedule()
        self.probes = Schedule()
        """The sockets here that must ask their clients whether the connection still exists."""
        self._pauses = Pauses()
        self._released: dict[bytes, Micros] = {}
        self._held_since: dict[bytes, Micros] = {}
        """Since when this director is the master of each VIP, without a drain."""
        self._settled: frozenset[bytes] = frozenset()
        """The VIPs for which this director sends tickles."""
        self._local_clients: list[FourTuple] = []
        self.settles_at: Micros | None = None
        """When the last change of the situation takes effect; None after that."""

    @property
    def report(self) -> Report:
        return Report(
            held=self.situation.held,
            listed=self.shared.vips,
            in_fault=self.situation.in_fault,
            released=frozenset(self._released.items()),
            is_testing=self.situation.is_testing,
        )

    @property
    def may_have_sockets(self) -> bool:
        """An ordinary backup has none, so it need not ask the kernel."""
        return bool(self.situation.held or len(self.shared))

    def update(self, at: Micros, situation: Situation) -> None:
        self._released = {vip: since for vip, since in self._released.items() if at - since < _RELEASE_NEWS}
        self._released |= dict.fromkeys(self.situation.held - situation.held, at)
        if situation != self.situation:
            if self.settles_at is None or situation.held != self.situation.held:
                self.settles_at = at + SETTLE_TIME
            self.situation = situation
        if self.settles_at is not None and at >= self.settles_at:
            self.settles_at = None
        self.own.follow(at, situation, self.others.held(at))
        self._held_since = {vip: self._held_since.get(vip, at) for vip in situation.held - situation.drained}
        stable = frozenset(vip for vip, since in self._held_since.items() if at - since >= SETTLE_TIME)
        before, self._settled = self._settled, stable - self.others.contested(at, self._held_since)
        if not before <= self._settled:
            for schedule in (self.schedule, self.probes):
                schedule.keep(lambda flow: flow.destination in self._settled)
        self._pauses.follow(situation.held, self.own.open, self.others.directors)
        for pause in self._pauses.take(self._settled, self.others.directors):
            self._recover(at, pause)
        broken = self.own.take_closed(self._settled) + self.others.take_broken(at, self._settled)
        self.schedule.add(at, broken)
        self._note_local_clients(broken)
        self.others.expire(at, situation.followed | self._settled)

    def _recover(self, at: Micros, pause: Pause) -> None:
        """Let each connection either work, or end on both sides."""
        if pause.replaced:
            self.own.replaced |= pause.replaced.intersection(self.own.open.ranked())
        closing = {flow for _, flow in self.own.replaced}  # the listening socket would answer their probes
        remote = (flow for flow in self.own.open if flow.source not in self.situation.addresses)
        self.probes.add(at, (flow for flow in remote if flow.destination in pause.vips and flow not in closing))

    def take_probes(self, at: Micros) -> list[FourTuple]:
        """Return the next batch. Only a SYN passes a firewall that knows the sequence numbers."""
        batch = self.probes.take_batch(at)
        return [connection for connection, has_syn, _ in batch if has_syn and connection in self.own.open]

    def list_sockets(self, at: Micros, sockets: ConnectionList) -> dict[int, str]:
        """Take the kernel's sockets. Returns the parts of the list that must be sent."""
        self.own.update(at, self.situation, sockets)
        return self.shared.update(self.own.all)

    def take_tickles(self, at: Micros) -> list[Tickle]:
        """Return the next batch."""
        return [tickle for tickle in self.schedule.take_batch(at) if self._needs_tickle(tickle.connection)]

    def _needs_tickle(self, connection: FourTuple) -> bool:
        if connection in self.own.open:  # the client has connected again from the same port, as those of NFS do
            return False
        if connection.source in self.situation.held:  # the client is on the old master, which closes both ends
            return False
        return not self.situation.is_balanced(connection)

    def broken_sockets(self, at: Micros, *, is_stopping: bool = False) -> list[FourTuple]:
        """Return the sockets to close. Call `note_closed` afterwards."""
        return self.own.broken(at, 0 if is_stopping else SETTLE_TIME)

    def note_closed(self, at: Micros, connections: Collection[FourTuple]) -> None:
        self.own.note_closed(at, connections)
        self._note_local_clients(connections)

    def _note_local_clients(self, broken: Collection[FourTuple]) -> None:
        local = (flow for flow in broken if flow.source in self.situation.addresses)
        self._local_clients += [flow for flow in local if not self.situation.is_balanced(flow)]

    def take_local_clients(self) -> list[FourTuple]:
        """Return the broken connections whose client runs on this director. The caller closes the client's socket.

        A tickle is not enough: on a new master, an IPv6 socket keeps its route to the old one.
        """
        taken, self._local_clients = self._local_clients, []
        return taken
