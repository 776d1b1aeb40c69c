"""What a master sends to one backup: first all connections, and then the changes and heartbeats."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.extensions.link.director_link import DirectorLink
from pyvrrp.wire.connections import Kind, frames

_BATCH: Final = 4000
"""The first list is sent in parts of this size, so that changes and messages do not wait behind all of it."""


class Feed:
    def __init__(self, link: DirectorLink, tracked: Sequence[bytes], balanced: OpenConnections) -> None:
        """`tracked` are the records of conntrack, and `balanced` those of IPVS."""
        self._link = link
        self._balanced = balanced
        self._is_complete = False
        self.backlog = [entry.record for entry in balanced][::-1]
        """The IPVS records that are not sent yet, the next one last."""
        self.send([], tracked)

    def send(self, ended: Sequence[bytes], present: Sequence[bytes]) -> None:
        for frame in (*frames(Kind.ENDED, ended), *frames(Kind.PRESENT, present)):
            self._link.send(frame)

    def send_backlog(self) -> None:
        """Send the next part of the first list, without the connections that have ended meanwhile."""
        self.send([], [record for record in reversed(self.backlog[-_BATCH:]) if record in self._balanced])
        del self.backlog[-_BATCH:]

    def send_heartbeat(self, *, is_complete: bool) -> None:
        """At the first COMPLETE, the backup removes each copy that it has not got again. See `IpvsTracker`."""
        self._is_complete |= is_complete and not self.backlog
        self._link.send(bytes((Kind.COMPLETE if self._is_complete else Kind.PARTIAL,)))
