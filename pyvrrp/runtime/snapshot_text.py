"""Collects the JSON of a worker's snapshot.

With thousands of real servers it has megabytes of repeated text, and the supervisor keeps the last one in case the
worker ends. So a large snapshot is compressed while it is written.
"""

from __future__ import annotations

import zlib  # not later: a worker without a free file descriptor could not load it
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from zlib import _Compress


PLAIN: Final = 1 << 16
"""Maximum size in bytes of a snapshot that is not compressed."""


class SnapshotText:
    def __init__(self, *, compress: bool) -> None:
        self._compress = compress
        self._compressor: _Compress | None = None
        self._text = bytearray()

    def add(self, piece: str) -> None:
        data = piece.encode()
        if self._compressor is not None:
            self._text += self._compressor.compress(data)
            return
        self._text += data
        if self._compress and len(self._text) > PLAIN:
            self._compressor = zlib.compressobj(1)
            self._text = bytearray(self._compressor.compress(self._text))

    def finish(self) -> bytearray:
        if self._compressor is not None:
            self._text += self._compressor.flush()
        return self._text


def plain(snapshot: bytes | None) -> bytes | None:
    """The JSON of a snapshot, which may be compressed."""
    if snapshot is None or snapshot.startswith(b"{"):
        return snapshot
    return zlib.decompress(snapshot)
