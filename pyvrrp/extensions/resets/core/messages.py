"""The messages about resets: the parts of a director's list of connections, and its report about itself.

A part has two words in base64: the records for IPv4, and those for IPv6. A report is a JSON object.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Collection, Container, Iterable
from math import inf
from struct import error
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.extensions.resets.core.connection_list import PARTS, RECORDS, ConnectionList
from pyvrrp.time_units import Micros
from pyvrrp.wire.connections import FourTuple

PART_SIZE: Final = 2000
"""The limit of the connections in one part. With IPv6, that is almost the longest message that a master relays."""
MAX_CONNECTIONS: Final = 50_000
"""With that many, a part has about 1,560."""


def encode_part(records: Collection[bytes]) -> str:
    by_version = ([record for record in records if len(record) == layout.size] for layout in RECORDS.values())
    return " ".join(b64encode(b"".join(found)).decode() for found in by_version)


def decode_part(text: str) -> list[FourTuple]:
    """A damaged part has no connections."""
    connections: list[FourTuple] = []
    try:
        for record, word in zip(RECORDS.values(), text.split(" "), strict=True):
            connections += map(FourTuple._make, record.iter_unpack(b64decode(word, validate=True)))
    except (ValueError, error):
        return []
    return connections[:PART_SIZE]


def decode_parts(texts: Iterable[str], vips: Container[bytes]) -> list[FourTuple]:
    """Return the connections to these VIPs."""
    return [flow for text in texts for flow in decode_part(text) if flow.destination in vips]


@frozen(kw_only=True)
class Report:
    """A director sends it every second."""

    held: frozenset[bytes] = frozenset()
    """The VIPs of which it is the master."""
    listed: frozenset[bytes] = frozenset()
    """The VIPs that have connections in its list."""
    in_fault: frozenset[bytes] = frozenset()
    """The VIPs that it cannot take over."""
    released: frozenset[tuple[bytes, Micros]] = frozenset()
    """The VIPs that it has given up recently, and when, by its own clock."""
    is_testing: bool = False

    def encode(self, number: int) -> str:
        """The link sends only a text that differs from the last one, so each has another `number`."""
        held, listed, in_fault = (sorted(vip.hex() for vip in vips) for vips in (self.held, self.listed, self.in_fault))
        fields = {"held": held, "listed": listed, "in_fault": in_fault, "is_testing": self.is_testing}
        released = {vip.hex(): at for vip, at in sorted(self.released)}
        return json.dumps({"number": number, **fields, "released": released})

    @classmethod
    def decode(cls, text: str) -> Report | None:
        """Return None if the text is damaged."""
        try:
            fields = json.loads(text)
            return cls(
                held=frozenset(map(bytes.fromhex, fields["held"])),
                listed=frozenset(map(bytes.fromhex, fields["listed"])),
                in_fault=frozenset(map(bytes.fromhex, fields["in_fault"])),
                released=frozenset((bytes.fromhex(vip), at) for vip, at in dict(fields["released"]).items()),
                is_testing=bool(fields["is_testing"]),
            )
        except (ValueError, TypeError, KeyError, RecursionError):
            return None


class SharedList:
    """The texts of this director's list."""

    def __init__(self) -> None:
        self._texts = [""] * PARTS
        """The first update changes all of them, and so replaces the parts of an earlier process."""
        self._count = 0
        self.vips: frozenset[bytes] = frozenset()
        self.left_out = 0
        """The number of connections beyond the limit."""

    def __len__(self) -> int:
        return self._count

    def update(self, connections: ConnectionList) -> dict[int, str]:
        """List the oldest of these connections. Returns the texts of the parts that have changed."""
        last_rank = _last_rank(connections)
        changed: dict[int, str] = {}
        self._count = 0
        for number in range(PARTS):
            entries = sorted(entry for length in RECORDS for entry in connections.entries(number, length))
            records = [record for rank, record in entries[:PART_SIZE] if rank <= last_rank]
            self._count += len(records)
            if (text := encode_part(records)) != self._texts[number]:
                changed[number] = self._texts[number] = text
        self.vips, self.left_out = frozenset(connections.vips), len(connections) - self._count
        return changed


def _last_rank(connections: ConnectionList) -> float:
    """Return the rank of the newest connection that is within the limit."""
    if len(connections) <= MAX_CONNECTIONS:
        return inf
    return sorted(rank for rank, _ in connections.ranked())[MAX_CONNECTIONS - 1]
