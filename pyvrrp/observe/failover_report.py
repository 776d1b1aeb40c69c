"""What answered after `pyvrrp failover`, and the result of `pyvrrp failover --test`. The daemon sends it as JSON."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Final, TypeAlias

from pyvrrp.data_classes import frozen
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.net import Address
from pyvrrp.observe.layout import Column, Line, Piece, Row, Style, table, words
from pyvrrp.reachability.answers import Port, describe_result
from pyvrrp.sentences import listing
from pyvrrp.time_units import SECOND, Micros, seconds

COMMAND: Final = "failover-test"
"""Its name on the control socket."""
CHECK_COMMAND: Final = "failover-check"
"""With this command, the caller of a test learns when to run its check, and reports the result."""
DEFAULT_TIMEOUT: Final[Micros] = 10 * SECOND
MAX_TIMEOUT: Final[Micros] = 600 * SECOND
Named: TypeAlias = tuple[Address | None, Port]
"""A value of --port. None: on each VIP."""
_MAX_ROWS: Final = 40
_MAX_LISTED: Final = 6


def check_limit(timeout: Micros | None) -> float:
    """Return the time limit for one run of the check, in seconds."""
    return seconds(DEFAULT_TIMEOUT if timeout is None else max(timeout, SECOND))


def parse_named(text: str) -> Named:
    """Read ``443``, ``53/udp``, ``192.0.2.10:443`` or ``[2001:db8::10]:53/udp``. Raises ValueError."""
    if ":" not in text:
        return None, Port.parse(text)
    host, _, port = text.rpartition(":")
    return Endpoint.parse(f"{host}:{port.partition('/')[0]}").address, Port.parse(port)


class Verdict(StrEnum):
    """What the answer of one port means. The worst comes first."""

    DEAD = "dead"
    """A failure: the port does not answer, or not as on this director."""
    HIDDEN = "hidden"
    """A failure too, but a firewall may keep only this director out."""
    IGNORED = "ignored"
    """Not tested: the port does not answer, but nothing shows that it served clients before the handover."""
    UNKNOWN = "unknown"
    """Not tested: this director cannot connect to the port."""
    OPEN = "open"
    """Not tested: a UDP port with an unknown protocol, which has not refused an empty datagram."""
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


@frozen(kw_only=True)
class PortRow:
    """The result of one port."""

    address: str
    """The VIP."""
    port: str
    """``80/tcp``; empty for the address itself (ARP or neighbor discovery)."""
    before: str
    """What this director answered before the handover, such as ``answers`` or ``refused``."""
    after: str
    """What the new master answered."""
    verdict: Verdict
    """What that means."""
    note: str = ""
    """Why the port has this verdict."""

    @property
    def is_ipv6(self) -> bool:
        return ":" in self.address

    @property
    def label(self) -> str:
        return self.port or ("ND" if self.is_ipv6 else "ARP")


class Stage(StrEnum):
    """When the operator's check runs."""

    BEFORE = "before the handover"
    OTHER = "on the other director"
    BACK = "after the way back"


@frozen(kw_only=True)
class CheckRun:
    """One run of the operator's check."""

    stage: Stage
    """When it ran."""
    failure: str
    """Such as ``exit status 22``; empty if the command succeeded."""
    output: tuple[str, ...] = ()
    """The last lines that it printed."""


@frozen(kw_only=True)
class Report:
    """The result of a failover test."""

    ending: Ending
    """Whether it passed."""
    reason: str
    """Why it ended like this, as the end of a sentence."""
    master: str | None = None
    """The director that took over."""
    gap: Micros | None = None
    """From the moment when this director gave up the addresses to the first advertisement of the other one."""
    sources: tuple[str, ...] = ()
    """The addresses of this machine from which the ports were tested."""
    rows: tuple[PortRow, ...] = ()
    """The result of each VIP and each port on the new master."""
    is_guessed: bool = False
    """No port is known to belong to a VIP, so those of all programs were tested."""
    is_back: bool = False
    """Whether this director is master again."""
    only_connected: bool = False
    """The test passed without a check: TCP ports accepted connections, but got no request."""
    checks: tuple[CheckRun, ...] = ()
    """The last run of the check in each stage. The caller adds them."""
    drain: str | None = None
    """With --drain: the id of the drain that continues after the test (`Status.drains`)."""
    has_gateway_followed: bool | None = None
    """Whether the default gateway has sent all VIPs to the other director, and then back. None: it is not known."""
    gateway_note: str = ""
    """One sentence that says which VIPs the gateway has followed, and why clients of the others were not tested."""
    forwarding_note: str = ""
    """If the directors are a gateway: sentences that say what the other one forwards, and what was not tested."""
    unseen_units: tuple[str, ...] = ()
    """The units of `run_unit` whose state on the other director the test could not see."""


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


def _style(verdict: Verdict) -> Style:
    if verdict.is_failure:
        return Style.BAD
    return Style.GOOD if verdict is Verdict.GOOD else Style.WARN


def row_lines(rows: Sequence[PortRow], width: int | None, *, with_before: bool) -> list[Line]:
    """The table. Of many rows it has the worst ones."""
    order = list(Verdict)
    worst = sorted(range(len(rows)), key=lambda number: order.index(rows[number].verdict))[:_MAX_ROWS]
    headers = ("address", "port", "before", "after") if with_before else ("address", "port", "now")
    shown = []
    for row in (rows[number] for number in sorted(worst)):
        before, after = describe_result(row.before), describe_result(row.after)
        cells = [Piece(row.address), Piece(row.label), Piece(before), Piece(after, _style(row.verdict))]
        if not with_before:
            del cells[2]
        shown.append(Row(cells, [words(row.note)] if row.note else []))
    # Some words of the cells have a space, so the columns need a wider gap.
    sizes = [max(len(header), *(len(row.cells[i].text) for row in shown)) for i, header in enumerate(headers)]
    columns = [Column(header.upper(), least=size + 1) for header, size in zip(headers, sizes, strict=True)]
    rest = [[Piece(f"and {len(rows) - len(shown)} more", Style.FAINT)]] if len(rows) > len(shown) else []
    return [*table(columns, shown, width), *rest]
