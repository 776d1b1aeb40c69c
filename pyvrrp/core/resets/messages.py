"""The messages about resets: the parts of a director's list of connections, and its report about itself.

A part has two words in base64: the records for IPv4, and those for IPv6. A report is a JSON object.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from itertools import islice
from struct import Struct, error
from typing import Final

from pyvrrp.wire.connections import Way

PART_SIZE: Final = 2000
"""The connections in one part. With IPv6, that is almost the longest message that a master relays."""
PARTS: Final = 25
MAX_CONNECTIONS: Final = PARTS * PART_SIZE
_RECORDS: Final = {4: Struct("!4s4sHH"), 16: Struct("!16s16sHH")}
"""By the length of an address."""


def encode_part(connections: Collection[Way]) -> str:
    words = []
    for length, record in _RECORDS.items():
        records = [record.pack(*connection) for connection in connections if len(connection.source) == length]
        words.append(b64encode(b"".join(records)).decode())
    return " ".join(words)


def decode_part(text: str) -> list[Way]:
    """A damaged part has no connections."""
    connections: list[Way] = []
    try:
        for record, word in zip(_RECORDS.values(), text.split(" "), strict=True):
            connections += map(Way._make, record.iter_unpack(b64decode(word, validate=True)))
    except (ValueError, error):
        return []
    return connections[:PART_SIZE]


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """A director sends it every second."""

    held: frozenset[bytes] = frozenset()
    """The VIPs of which it is the master."""
    listed: frozenset[bytes] = frozenset()
    """The VIPs that have connections in its list."""
    parts: int = 0
    """The number of parts in its list. Further ones are from an earlier process."""
    is_testing: bool = False

    def encode(self, number: int) -> str:
        """The link sends only a text that differs from the last one, so each has another `number`."""
        held, listed = (sorted(vip.hex() for vip in vips) for vips in (self.held, self.listed))
        fields = {"held": held, "listed": listed, "parts": self.parts, "is_testing": self.is_testing}
        return json.dumps({"number": number, **fields})

    @classmethod
    def decode(cls, text: str) -> Report | None:
        """Return None if the text is damaged."""
        try:
            fields = json.loads(text)
            return cls(
                held=frozenset(map(bytes.fromhex, fields["held"])),
                listed=frozenset(map(bytes.fromhex, fields["listed"])),
                parts=int(fields["parts"]),
                is_testing=bool(fields["is_testing"]),
            )
        except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
            return None


class SharedList:
    """The list of this director. A connection stays in its part, so that only parts with changes are sent again."""

    def __init__(self) -> None:
        self._parts: list[list[Way]] = []
        self._listed: set[Way] = set()
        self.vips: frozenset[bytes] = frozenset()
        self.left_out = 0
        """The number of connections beyond the limit."""

    def __len__(self) -> int:
        return len(self._listed)

    @property
    def parts(self) -> int:
        return len(self._parts)

    def update(self, connections: Collection[Way]) -> dict[int, str]:
        """List these connections, which begin with the oldest. Returns the texts of the parts that have changed."""
        ended = self._listed.difference(connections)
        self._listed -= ended
        new = [connection for connection in connections if connection not in self._listed]
        changed = self._remove(ended) | self._add(new)
        self.left_out = len(connections) - len(self._listed)
        if changed:
            self.vips = frozenset(connection.destination for connection in self._listed)
        return {number: encode_part(self._parts[number]) for number in sorted(changed)}

    def _remove(self, ended: set[Way]) -> set[int]:
        changed = {number for number, part in enumerate(self._parts) if ended and not ended.isdisjoint(part)}
        for number in changed:
            self._parts[number] = [connection for connection in self._parts[number] if connection not in ended]
        return changed

    def _add(self, connections: Iterable[Way]) -> set[int]:
        changed = set()
        waiting = iter(connections)
        for number in range(PARTS):
            part = self._parts[number] if number < len(self._parts) else []
            if added := list(islice(waiting, PART_SIZE - len(part))):
                self._parts[number : number + 1] = [part + added]
                self._listed.update(added)
                changed.add(number)
        return changed
