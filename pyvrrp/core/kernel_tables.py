"""How full the kernel's conntrack table and neighbor tables are, and what to say about it."""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple

from pyvrrp.core.notes import Kind, Level, Log, Note
from pyvrrp.data_classes import frozen

CONNTRACK: Final = "conntrack"
NEIGHBORS: Final = {4: "neighbor_ipv4", 6: "neighbor_ipv6"}
"""By IP version."""

_CALM: Final = 0.7
"""Below this share of its limit, the warnings about a table end."""
_NEARLY_FULL: Final = 0.8
_FULL: Final = 0.95
"""A table that is at its limit loses some entries again and again: the kernel frees conntrack entries down to 95 %."""

TCP_INFO: Final = Struct("=2xB33xI")
"""The beginning of struct tcp_info: the attempts to retransmit, and the repeated segments that are on their way."""


def has_syn_left(tcp_info: bytes) -> bool | None:
    """Whether the last SYN of a socket has left this machine. None in its first second: the kernel tells it only about
    a repeated SYN."""
    attempts, on_their_way = TCP_INFO.unpack_from(tcp_info)
    return on_their_way > 0 if attempts else None


class _Words(NamedTuple):
    title: str
    sysctl: str
    effect: str


_WORDS: Final = {
    CONNTRACK: _Words("conntrack table", "net.netfilter.nf_conntrack_max", "new connections fail"),
    NEIGHBORS[4]: _Words("IPv4 neighbor table", "net.ipv4.neigh.default.gc_thresh3", "some hosts are unreachable"),
    NEIGHBORS[6]: _Words("IPv6 neighbor table", "net.ipv6.neigh.default.gc_thresh3", "some hosts are unreachable"),
}


@frozen
class KernelTable:
    """A table of the kernel that has a limit. When it is full, the kernel drops packets."""

    name: str
    """`CONNTRACK`, or one of `NEIGHBORS`."""
    entries: int
    limit: int

    @property
    def is_nearly_full(self) -> bool:
        """Also true if it is full."""
        return self.entries >= _NEARLY_FULL * self.limit

    @property
    def is_full(self) -> bool:
        return self.entries >= _FULL * self.limit

    @property
    def title(self) -> str:
        return _WORDS[self.name].title

    @property
    def sysctl(self) -> str:
        return _WORDS[self.name].sysctl

    @property
    def state(self) -> str:
        """``the conntrack table is nearly full (430 of 512 entries)``."""
        fullness = "full" if self.is_full else "nearly full"
        return f"the {self.title} is {fullness} ({self.entries:,} of {self.limit:,} entries)"

    @property
    def effect(self) -> str:
        effect = _WORDS[self.name].effect
        return effect if self.is_full else f"at its limit, {effect}"

    @property
    def warning(self) -> str | None:
        return f"{self.state}: {self.effect}. Raise the sysctl {self.sysctl}" if self.is_nearly_full else None

    @property
    def drop_reason(self) -> str:
        """Why a packet was not sent. It has no numbers, because a reason is logged again if it changes."""
        return f"the {self.title} of this machine is full (raise the sysctl {self.sysctl})"


class TableWarnings:
    """Logs when a table gets nearly full, and when it gets full. Each line comes once until the table has room."""

    def __init__(self) -> None:
        self._was_full: dict[str, bool] = {}
        """For each table with a warning."""

    def is_active(self, name: str) -> bool:
        return name in self._was_full

    def update(self, table: KernelTable) -> list[Log]:
        was_full = self._was_full.get(table.name)
        if table.warning is not None and (was_full is None or (table.is_full and not was_full)):
            self._was_full[table.name] = table.is_full
            level, text = Level.WARNING, table.warning
        elif was_full is not None and table.entries < _CALM * table.limit:
            del self._was_full[table.name]
            level, text = Level.NOTICE, f"the {table.title} has room again"
        else:
            return []
        return [Log(level, text, Note(kind=Kind.KERNEL, subject="", text=text))]
