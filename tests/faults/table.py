"""The table of outcomes in README.md."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.faults.catalog import Fault
from tests.faults.measure import Outcome
from tests.topology.helpers.daemons import KEEPALIVED, OURS

HEAD = (
    "| fault | both have it | neither has it | lost connections | normal after | next takeover |",
    "|---|---|---|---|---|---|",
)
_BEGIN, _END = "<!-- faults -->", "<!-- end -->"


def _seconds(value: float | None) -> str:
    return "never" if value is None else f"{value:.1f}" if value >= 0.1 else "0"


def _cells(outcome: Outcome | None) -> list[str]:
    if outcome is None:
        return ["?"] * 5
    takeover = "–" if outcome.takeover == 0 else _seconds(outcome.takeover)
    two, none, normal = map(_seconds, (outcome.two, outcome.none, outcome.normal))
    return [two, none, str(outcome.lost), normal, takeover]


def rows(
    faults: Sequence[Fault], outcomes: Mapping[tuple[str, str], Outcome], *, complete: bool = False
) -> dict[str, str]:
    """The rows by the names of the measured faults. Each cell has pyvrrpd's value and keepalived's.

    `complete`: only faults that were measured with both.
    """
    found = {}
    for fault in faults:
        ours, theirs = (outcomes.get((fault.name, program)) for program in (OURS, KEEPALIVED))
        if (ours and theirs) or (not complete and (ours or theirs)):
            pairs = zip(_cells(ours), _cells(theirs), strict=True)
            found[fault.name] = f"| {fault.text} | " + " | ".join(f"{a} / {b}" for a, b in pairs) + " |"
    return found


def write(page: Path, faults: Sequence[Fault], new: Mapping[str, str]) -> None:
    """Replace the rows of these faults in the page. The others stay."""
    before, rest = page.read_text().split(f"{_BEGIN}\n", 1)
    old, after = rest.split(_END, 1)
    lines = []
    for fault in faults:
        kept = [line for line in old.splitlines() if line.startswith(f"| {fault.text} |")]
        lines += [new[fault.name]] if fault.name in new else kept
    page.write_text("\n".join([f"{before}{_BEGIN}", *HEAD, *lines, f"{_END}{after}"]))
