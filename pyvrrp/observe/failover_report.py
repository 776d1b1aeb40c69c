"""What answered after `pyvrrp failover`, and the result of `pyvrrp failover --test`. The daemon sends it as JSON."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, TypeAlias

from pyvrrp.checkers.ask.answers import Port
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.net import Address
from pyvrrp.observe.layout import Column, Line, Piece, Row, Style, table, words
from pyvrrp.sentences import listing
from pyvrrp.units import SECOND, Micros

COMMAND: Final = "failover-test"
"""Its name on the control socket."""
DEFAULT_TIMEOUT: Final[Micros] = 10 * SECOND
MAX_TIMEOUT: Final[Micros] = 600 * SECOND
Named: TypeAlias = tuple[Address | None, Port]
"""A value of --port. None: on each VIP."""
_MAX_ROWS: Final = 40
_MAX_LISTED: Final = 6


def parse_named(text: str) -> Named:
    """Read ``443``, ``53/udp``, ``192.0.2.10:443`` or ``[2001:db8::10]:53/udp``. ValueError."""
    if ":" not in text:
        return None, Port.parse(text)
    host, _, port = text.rpartition(":")
    return Endpoint.parse(f"{host}:{port.partition('/')[0]}").address, Port.parse(port)


class Verdict(StrEnum):
    """What the answer of one port means. The worst comes first."""

    DEAD = "dead"
    HIDDEN = "hidden"
    """It is dead, unless a firewall keeps only this director out."""
    IGNORED = "ignored"
    """It did not answer in the same way before the handover."""
    UNKNOWN = "unknown"
    """It cannot be asked."""
    OPEN = "open"
    """A UDP port that cannot be asked, and has not refused a datagram."""
    GOOD = "good"

    @property
    def is_failure(self) -> bool:
        return self in (Verdict.DEAD, Verdict.HIDDEN)


class Ending(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    INCONCLUSIVE = "inconclusive"
    INTERRUPTED = "interrupted"

    @property
    def verb(self) -> str:
        """What follows "the test"."""
        return self.value if self in (Ending.PASSED, Ending.FAILED) else f"was {self.value}"


@dataclass(frozen=True, slots=True, kw_only=True)
class PortRow:
    address: str
    port: str
    """``80/tcp``; empty for the address itself (ARP or neighbor discovery)."""
    before: str
    after: str
    verdict: Verdict
    note: str = ""

    @property
    def label(self) -> str:
        return self.port or ("ND" if ":" in self.address else "ARP")


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    ending: Ending
    reason: str
    """Why it ended like this, as the end of a sentence."""
    master: str | None = None
    """The director that took over."""
    gap: Micros | None = None
    """From the moment when this director gave up the addresses to the first advertisement of the other one."""
    sources: tuple[str, ...] = ()
    """The addresses of this machine from which the ports were asked."""
    rows: tuple[PortRow, ...] = ()
    is_guessed: bool = False
    """No port is known to belong to a VIP, so those of all programs were asked."""
    is_back: bool = False
    """Whether this director is master again."""


def describe_rows(rows: Iterable[PortRow]) -> str:
    """``192.0.2.100 80/tcp and 443/tcp``. The row of an address stands for its ports too."""
    names, last = [], ""
    whole = set()
    for row in rows:
        if not row.port:
            whole.add(row.address)
            names.append(row.address)
        elif row.address not in whole:
            names.append(row.port if row.address == last else f"{row.address} {row.port}")
        last = row.address
    if len(names) > _MAX_LISTED:
        names[_MAX_LISTED - 1 :] = [f"{len(names) - _MAX_LISTED + 1} more"]
    return listing(names)


def row_lines(rows: Sequence[PortRow], width: int | None, *, with_before: bool) -> list[Line]:
    """The table. Of many rows it has the worst ones."""
    order = list(Verdict)
    worst = sorted(range(len(rows)), key=lambda number: order.index(rows[number].verdict))[:_MAX_ROWS]
    headers = ("address", "port", "before", "after") if with_before else ("address", "port", "now")
    shown = []
    for row in (rows[number] for number in sorted(worst)):
        style = Style.BAD if row.verdict.is_failure else Style.GOOD if row.verdict is Verdict.GOOD else Style.WARN
        cells = [Piece(row.address), Piece(row.label), *[Piece(row.before)] * with_before, Piece(row.after, style)]
        shown.append(Row(cells, [words(row.note)] if row.note else []))
    # Some words of the cells have a space, so the columns need a wider gap.
    sizes = [max(len(header), *(len(row.cells[i].text) for row in shown)) for i, header in enumerate(headers)]
    columns = [Column(header.upper(), least=size + 1) for header, size in zip(headers, sizes, strict=True)]
    rest = [[Piece(f"and {len(rows) - len(shown)} more", Style.FAINT)]] if len(rows) > len(shown) else []
    return [*table(columns, shown, width), *rest]
