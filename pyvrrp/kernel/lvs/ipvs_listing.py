"""Lists the connection table of IPVS, within limits on rows and time. No other module opens that table.

The kernel returns one page for each `read`. Older kernels, such as Linux 6.1, search for that page from the start of
the table, so the time grows with the square of the rows. They also walk the entries of all network namespaces: a
listing can be slow although the counters of this namespace are small. One `read` walks the table at most once.

The rows come in the order of a hash of the client, so an incomplete listing is a random sample. If the table changes
between two pages, even a complete listing can repeat or miss some rows.
"""

from __future__ import annotations

import math
import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from ipaddress import ip_address
from time import monotonic
from typing import Final, NamedTuple

from pyvrrp.model.endpoint import Endpoint

_TABLE: Final = "/proc/thread-self/net/ip_vs_conn"
_READ_BYTES: Final = 65536
"""The largest page size."""
_FULL_PAGE_BYTES: Final = 3600
"""A shorter page is the last one. Another `read` would walk the whole table again."""
_ORIGIN: Final = 8
"""The index of the column with the origin. Without it, the last column of a `Row` has this index."""


class Listing(NamedTuple):
    lines: Sequence[bytes]
    """The rows, without the header and without line ends."""
    is_complete: bool = True


class Row(NamedTuple):
    """A row of the table, in the kernel's spelling. Parsing its addresses is slow, so see `parse_endpoint` for that."""

    protocol: str
    client: str
    client_port: str
    vip: str
    vip_port: str
    real: str
    real_port: str
    state: str
    expires: str
    """The seconds until the entry expires."""
    origin: str
    """LOCAL, or SYNC for a copy from another director. It is empty unless the table was listed `with_origin`."""

    @property
    def is_template(self) -> bool:
        """An entry without a client port is no connection: it keeps a client with its server (persistence_timeout)."""
        return self.client_port == "0000"

    @property
    def is_copy(self) -> bool:
        return self.origin == "SYNC"


def parse_rows(lines: Iterable[bytes]) -> Iterator[Row]:
    """Split the lines of a listing into their columns, and skip incomplete ones."""
    for line in lines:
        columns = line.decode(errors="replace").split()
        origin = columns.pop(_ORIGIN) if len(columns) > _ORIGIN and columns[_ORIGIN] in ("LOCAL", "SYNC") else ""
        if len(columns) > _ORIGIN:
            yield Row._make([*columns[: _ORIGIN + 1], origin])


def parse_endpoint(address: str, port: str) -> Endpoint:
    """Parse an address and a port of a `Row`. Raises ValueError."""
    return Endpoint(ip_address(address.strip("[]") if ":" in address else int(address, 16)), int(port, 16))


def count_buckets() -> int:
    """Return the size of the hash table, or 0 without IPVS."""
    with suppress(OSError, ValueError), open(_TABLE.removesuffix("_conn"), "rb") as file:
        return int(file.readline().partition(b"size=")[2].partition(b")")[0])
    return 0


def read_connections(*, max_rows: float, max_seconds: float, with_origin: bool = False) -> Listing:
    """List the table in one step. See `ConnectionReader`. Raises OSError."""
    with closing(ConnectionReader(max_rows=max_rows, max_seconds=max_seconds, with_origin=with_origin)) as reader:
        return Listing(reader.read(), reader.is_complete)


class ConnectionReader:
    """Lists the table in steps, so that an event loop can run between them. Its methods raise OSError."""

    def __init__(self, *, max_rows: float, max_seconds: float, with_origin: bool = False) -> None:
        """The limits apply to the sum of all steps, and can be `math.inf`. Without IPVS, the table is empty.

        `with_origin` adds a column before the last one: LOCAL, or SYNC for a copy from another director.
        """
        self._rows_left, self._max_seconds = max_rows, max_seconds
        self._partial_line = b""
        self._is_at_header = True
        self._descriptor: int | None = None
        self.seconds = 0.0
        """The time that all steps have taken so far."""
        self.is_complete = False
        """Whether the end of the table was reached."""
        try:
            self._descriptor = os.open(f"{_TABLE}_sync" if with_origin else _TABLE, os.O_RDONLY)
        except FileNotFoundError:
            self.is_complete = True

    @property
    def has_ended(self) -> bool:
        """Whether the end of the table or a limit was reached. The reader has then closed itself."""
        return self._descriptor is None

    def read(self, seconds: float = math.inf) -> list[bytes]:
        """Return the next rows. A step reads at least one page, and stops at the first page after `seconds`."""
        lines: list[bytes] = []
        start, earlier = monotonic(), self.seconds
        while self._descriptor is not None:
            page = os.read(self._descriptor, _READ_BYTES)
            lines += self._split(page)
            elapsed = monotonic() - start
            self.seconds = earlier + elapsed
            self.is_complete = len(page) < _FULL_PAGE_BYTES and self._rows_left >= 0
            if self.is_complete or self._rows_left < 0 or self.seconds >= self._max_seconds:
                self.close()
            elif elapsed >= seconds:
                break
        return lines

    def _split(self, page: bytes) -> list[bytes]:
        *lines, self._partial_line = (self._partial_line + page).split(b"\n")
        if self._is_at_header and lines:
            self._is_at_header = False
            del lines[0]
        self._rows_left -= len(lines)
        return lines if self._rows_left >= 0 else lines[: int(self._rows_left)]

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
