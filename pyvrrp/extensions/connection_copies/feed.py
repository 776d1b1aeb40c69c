"""What a master sends to one backup: first all connections, and then the changes and heartbeats."""

from __future__ import annotations

from collections.abc import Sequence
from time import monotonic
from typing import Final

from pyvrrp.extensions.connection_copies.moving import COPY_TIMEOUT_SECONDS, MAX_CONNECTIONS
from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.extensions.link.director_link import DirectorLink
from pyvrrp.wire.connections import Kind, frames, key

_BATCH: Final = 4000
"""The first list is sent in parts of this size, so that changes and messages do not wait behind all of it."""
_OLD_BACKUP_WAIT_SECONDS: Final = COPY_TIMEOUT_SECONDS / 2
"""A backup before 0.7.0 renews its copies only after a complete list, so it cannot wait longer for one."""


class Feed:
    def __init__(self, link: DirectorLink, tracked: Sequence[bytes], balanced: OpenConnections) -> None:
        """`tracked` are the records of conntrack, and `balanced` those of IPVS."""
        self._link = link
        self._balanced = balanced
        self._began_at = monotonic()
        self._is_complete = False
        self.backlog = [entry.record for entry in balanced][::-1]
        """The IPVS records that are not sent yet, the next one last."""
        self._sent: set[bytes] = set()
        """For a backup before 0.7.0, the keys of its copies."""
        self.withheld: dict[bytes, bytes] = {}
        """For such a backup, the records that exceed its limit, by their keys."""
        self.send([], tracked)

    def send(self, ended: Sequence[bytes], present: Sequence[bytes]) -> None:
        if not self._link.takes_large_lists:
            present = self._within_limit(ended, present)
        kind = Kind.WHOLE if self._link.is_newer else Kind.PRESENT
        for frame in (*frames(Kind.ENDED, ended), *frames(kind, present)):
            self._link.send(frame)

    def send_backlog(self) -> None:
        """Send the next part of the first list, without the connections that have ended meanwhile."""
        self.send([], [record for record in reversed(self.backlog[-_BATCH:]) if record in self._balanced])
        del self.backlog[-_BATCH:]

    def send_heartbeat(self, *, is_complete: bool, has_polled: bool) -> None:
        """At the first COMPLETE, the backup removes each copy that it has not got again. See `IpvsTracker`."""
        kind = Kind.PARTIAL
        if not self._link.takes_large_lists:
            kind = Kind.PRESENT  # without records, it only keeps the link open
            is_complete |= has_polled or monotonic() - self._began_at > _OLD_BACKUP_WAIT_SECONDS
        self._is_complete |= is_complete and not self.backlog
        self._link.send(bytes((Kind.COMPLETE if self._is_complete else kind,)))

    def _within_limit(self, ended: Sequence[bytes], present: Sequence[bytes]) -> list[bytes]:
        """Return the records for which the backup has room."""
        for name in map(key, ended):
            self._sent.discard(name)
            self.withheld.pop(name, None)
        admitted = []
        for record in present:
            if (name := key(record)) in self._sent or len(self._sent) < MAX_CONNECTIONS:
                self._sent.add(name)
                self.withheld.pop(name, None)
                admitted.append(record)
            else:
                self.withheld[name] = record
        while self.withheld and len(self._sent) < MAX_CONNECTIONS:
            name, record = self.withheld.popitem()
            self._sent.add(name)
            admitted.append(record)
        return admitted
