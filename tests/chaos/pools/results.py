"""The verdicts, and the file in which a long run keeps them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from enum import StrEnum
from pathlib import Path


class Verdict(StrEnum):
    SERVED = "served"
    REPAIRED = "reported and repaired"
    UNTESTED = "could not test"
    FALSE_ALARM = "WRONG: false alarm"
    MISSED = "WRONG: not reported"
    NOT_REPAIRED = "WRONG: not repaired"
    OPENED = "WRONG: stranger admitted"
    ERROR = "WRONG: error"

    @property
    def is_wrong(self) -> bool:
        return self.startswith("WRONG")


def result_line(label: str, verdict: Verdict, setup: str) -> str:
    return f"{label} | {verdict} | {setup}"


def read_results(path: Path | None) -> dict[str, Verdict]:
    """Return the last verdict of each setup in the file."""
    lines = path.read_text().splitlines() if path is not None and path.exists() else []
    return {setup: Verdict(verdict) for _, verdict, setup in (line.split(" | ") for line in lines)}


def summary(verdicts: Collection[Verdict]) -> str:
    counts = Counter(verdicts)
    return f"{len(verdicts)} setups: " + ", ".join(f"{counts[kind]} {kind}" for kind in Verdict if counts[kind])
