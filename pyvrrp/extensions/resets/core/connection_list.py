"""The connections of a busy master, in 16 bytes each (IPv6: 40). As Python objects, each would need several hundred."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final
from zlib import crc32

from pyvrrp.wire.connections import FourTuple

PARTS: Final = 32
RECORDS: Final = {4: Struct("!4s4sHH"), 16: Struct("!16s16sHH")}
"""The format of a connection, by the length of its addresses."""
_RANK: Final = Struct("!I")
"""It precedes each record."""


class ConnectionList:
    """A connection is always in the same part, so that only parts with changes must be sent again."""

    def __init__(self) -> None:
        self.vips: set[bytes] = set()
        """The destinations of the connections."""
        self._parts = {length: [bytearray() for _ in range(PARTS)] for length in RECORDS}
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __contains__(self, flow: object) -> bool:
        if not isinstance(flow, FourTuple):
            return False
        record, part = self._place(flow)
        return record in part

    def __iter__(self) -> Iterator[FourTuple]:
        return (flow for _, flow in self.ranked())

    def add(self, rank: int, flow: FourTuple) -> None:
        """An older connection has a lower rank."""
        record, part = self._place(flow)
        part += _RANK.pack(rank) + record
        self.vips.add(flow.destination)
        self._count += 1

    def _place(self, flow: FourTuple) -> tuple[bytes, bytearray]:
        record = RECORDS[len(flow.source)].pack(*flow)
        return record, self._parts[len(flow.source)][crc32(record) % PARTS]

    def entries(self, number: int, address_length: int) -> list[tuple[int, bytes]]:
        """Return the ranks and records of one IP version in a part."""
        entry = Struct(f"{_RANK.format}{RECORDS[address_length].size}s")
        return list(entry.iter_unpack(self._parts[address_length][number]))

    def ranked(self) -> Iterator[tuple[int, FourTuple]]:
        for length, layout in RECORDS.items():
            for number in range(PARTS):
                for rank, record in self.entries(number, length):
                    yield rank, FourTuple._make(layout.unpack(record))

    def filtered(self, is_wanted: Callable[[FourTuple], bool]) -> ConnectionList:
        result = ConnectionList()
        for rank, flow in self.ranked():
            if is_wanted(flow):
                result.add(rank, flow)
        return result
