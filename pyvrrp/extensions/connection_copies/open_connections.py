"""The open IPVS connections that a master knows, and the changes that it has not sent yet. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from socket import IPPROTO_UDP

from pyvrrp.data_classes import mutable
from pyvrrp.extensions.connection_copies.moving import MAX_IPVS_CONNECTIONS
from pyvrrp.wire import ipvs_connections as ipvs


@mutable
class Entry:
    record: bytes
    seen_at: float
    """When the kernel last listed or reported it."""
    expires_at: float
    """When the kernel has certainly removed it, unless it is seen again."""


class OpenConnections:
    def __init__(self, limit: int = MAX_IPVS_CONNECTIONS) -> None:
        self._limit = limit
        self._ranks: tuple[dict[bytes, Entry], ...] = ({}, {}, {})
        """The entries by `ipvs.flow`: TCP and SCTP, persistence templates, and UDP. The last ones give way first."""
        self._count = 0
        self._added: set[bytes] = set()
        self._ended: list[bytes] = []
        self.overflow: Entry | None = None
        """The last connection for which there was no room."""

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Entry]:
        """Iterate over the entries, the most important ones first."""
        return chain.from_iterable(entries.values() for entries in self._ranks)

    def __contains__(self, record: bytes) -> bool:
        entry = self._ranks[_rank(record)].get(ipvs.flow(record))
        return entry is not None and entry.record == record

    def knows(self, record: bytes) -> bool:
        """Whether its flow is known, with any timeout and server."""
        return ipvs.flow(record) in self._ranks[_rank(record)]

    def has_same_server(self, record: bytes) -> bool:
        """Whether its flow is known, and leads to its real server."""
        entry = self._ranks[_rank(record)].get(ipvs.flow(record))
        return entry is not None and ipvs.has_same_server(entry.record, record)

    @property
    def established(self) -> int:
        """The number of TCP and SCTP connections."""
        return len(self._ranks[0])

    @property
    def established_entries(self) -> Iterable[Entry]:
        return self._ranks[0].values()

    def add(self, record: bytes, now: float, expires_at: float) -> None:
        """Add an open connection, or confirm a known one."""
        rank, flow = _rank(record), ipvs.flow(record)
        entries = self._ranks[rank]
        if (entry := entries.get(flow)) is not None:
            if ipvs.has_same_server(entry.record, record):
                entry.seen_at, entry.expires_at = now, expires_at
                return
            self._note_end(entries.pop(flow))  # the client uses its port again
        entry = Entry(record, now, expires_at)
        if self._count >= self._limit:
            self.overflow = entry
            lower = next(filter(None, reversed(self._ranks[rank + 1 :])), None)
            if lower is None:
                return
            self._note_end(lower.popitem()[1])
        entries[flow] = entry
        self._count += 1
        self._added.add(record)

    def end(self, record: bytes, *, even_if_unknown: bool = False) -> None:
        """Remove a connection. `even_if_unknown` always passes its end on: a backup may have an older copy."""
        entries, flow = self._ranks[_rank(record)], ipvs.flow(record)
        if (entry := entries.get(flow)) is None:
            if even_if_unknown:
                self._ended.append(record)
        elif ipvs.has_same_server(entry.record, record):
            self._note_end(entries.pop(flow))

    def remove(self, entries: Iterable[Entry]) -> None:
        for entry in list(entries):
            self.end(entry.record)

    def trim(self, active: int) -> None:
        """Make room at the limit, if the kernel counts far fewer `active` connections than are known.

        The stream does not report the resets of NAT servers, and those connections must not keep new ones out. Nobody
        knows which ones they are, so those that have been silent for the longest time go.
        """
        surplus = self.established - active
        if self._count > 0.9 * self._limit and surplus > 0.25 * self._limit:
            oldest = sorted(self._ranks[0].values(), key=lambda entry: entry.seen_at)
            self.remove(oldest[: surplus // 2])

    def take_changes(self) -> tuple[list[bytes], list[bytes]]:
        """Return the records that have ended since the last call, and the new ones. Apply them in this order."""
        changes = self._ended, list(self._added)
        self._ended, self._added = [], set()
        return changes

    def _note_end(self, entry: Entry) -> None:
        self._count -= 1
        if entry.record in self._added:  # it was never sent
            self._added.remove(entry.record)
        else:
            self._ended.append(entry.record)


def _rank(record: bytes) -> int:
    if ipvs.is_template(record):
        return 1
    return 2 if ipvs.protocol(record) == IPPROTO_UDP else 0
