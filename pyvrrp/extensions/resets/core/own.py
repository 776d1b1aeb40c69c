"""The connections of this director's programs to the VIPs, and when they are broken."""

from __future__ import annotations

from collections.abc import Collection, Container
from collections.abc import Set as AbstractSet
from typing import Final

from pyvrrp.extensions.resets.core.connection_list import ConnectionList
from pyvrrp.extensions.resets.core.situation import Situation
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.wire.connections import FourTuple

GRACE_TIME: Final[Micros] = 10 * SECOND
"""If no other director reports that it has the VIP, the connections wait this long for its return."""
_DELIVERY_TIME: Final[Micros] = 10 * SECOND
"""A new master that has been connected for this long has received the whole list."""
_OLDEST: Final = 0


class OwnConnections:
    def __init__(self) -> None:
        self.open = ConnectionList()
        """Those that had a socket at the last listing."""
        self._closed: dict[FourTuple, Micros] = {}
        """Those that have ended while the VIP was gone, and when. Their clients have got no packet about that."""
        self._was_held: frozenset[bytes] = frozenset()
        """The VIPs of which this director was the master at the last listing."""
        self._lost_at: dict[bytes, Micros] = {}
        """Since when each VIP is gone, and neither a drain nor a test keeps its connections."""
        self._taken_at: dict[bytes, Micros] = {}
        """Since when another director reports, without a break, that it is the master of a lost VIP."""
        self.replaced: set[tuple[int, FourTuple]] = set()
        """See `Pause.replaced`. They stay here until they are closed."""

    @property
    def all(self) -> ConnectionList:
        """What a new master must know."""
        if not self._closed:
            return self.open
        connections = self.open.filtered(lambda flow: flow not in self._closed)
        for flow in self._closed:
            connections.add(_OLDEST, flow)
        return connections

    @property
    def vips_in_use(self) -> set[bytes]:
        """The VIPs with connections that are still open."""
        return {flow.destination for flow in self.open if flow not in self._closed}

    def follow(self, at: Micros, situation: Situation, taken: Container[bytes]) -> None:
        """Note which VIPs are gone. Other directors are the masters of those in `taken`."""
        gone = () if situation.is_testing else situation.vips - situation.held - situation.drained
        # The connections to a VIP on lo work until another director attracts their packets.
        lost = [vip for vip in gone if vip in taken or vip not in situation.permanent]
        self._lost_at = {vip: self._lost_at.get(vip, at) for vip in lost}
        self._taken_at = {vip: self._taken_at.get(vip, at) for vip in lost if vip in taken}

    def update(self, at: Micros, situation: Situation, sockets: ConnectionList) -> None:
        """Take a new listing of the kernel. While this director stays the master, no connection is decoded."""
        # A connection that arrives at a backup does not depend on which director is the master.
        on_backup = situation.permanent - situation.held - self._was_held
        self._was_held = situation.held
        gone = situation.vips - situation.held - situation.drained
        known = set(self._open_to(gone | on_backup))
        if ended := {flow for flow in known if flow.destination in gone}:
            ended.difference_update(sockets, self._closed)
            self._closed |= dict.fromkeys(ended, at)

        def breaks_in_a_takeover(flow: FourTuple) -> bool:
            return (flow in known or flow.destination not in on_backup) and not situation.survives_takeover(flow)

        has_exceptions = situation.permanent or situation.balanced_ports
        self.open = sockets.filtered(breaks_in_a_takeover) if has_exceptions else sockets
        if self.replaced:
            self.replaced.intersection_update(self.open.ranked())
        self._closed = {
            flow: closed_at
            for flow, closed_at in self._closed.items()
            if flow.destination in situation.vips and not self._is_delivered(at, flow.destination, closed_at)
        }

    def _is_delivered(self, at: Micros, vip: bytes, closed_at: Micros) -> bool:
        return vip in self._taken_at and at - max(self._taken_at[vip], closed_at) >= _DELIVERY_TIME

    def broken(self, at: Micros, settle_time: Micros) -> list[FourTuple]:
        """Return the open connections that cannot continue. A VIP must have been gone for `settle_time` at least."""
        vips = {
            vip
            for vip, lost_at in self._lost_at.items()
            if at - lost_at >= (settle_time if vip in self._taken_at else GRACE_TIME)
        }
        broken = [*self._open_to(vips), *(flow for _, flow in self.replaced if flow.destination not in vips)]
        return [flow for flow in broken if flow not in self._closed]

    def _open_to(self, vips: AbstractSet[bytes]) -> list[FourTuple]:
        if self.open.vips.isdisjoint(vips):
            return []
        return [flow for flow in self.open if flow.destination in vips]

    def note_closed(self, at: Micros, connections: Collection[FourTuple]) -> None:
        self._closed |= dict.fromkeys(connections, at)
        self.replaced = {(rank, flow) for rank, flow in self.replaced if flow not in self._closed}

    def take_closed(self, vips: Container[bytes]) -> list[FourTuple]:
        """Return the closed connections of VIPs that have come back, and forget them."""
        returned = [flow for flow in self._closed if flow.destination in vips]
        for flow in returned:
            del self._closed[flow]
        return returned
