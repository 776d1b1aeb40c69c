"""Measures how a fault of a pair of directors affects the network and the client."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise

from tests.faults.catalog import Fault
from tests.faults.stage import Stage
from tests.faults.watch import EVERY

PATIENCE = 45.0
"""Seconds after the fault until "never"."""
CALM = 6.0
"""Everything must have been normal for this number of seconds."""
BRIEF = 0.1
"""Seconds. A master that takes the address back may have it so long together with the other director."""
TAKEOVER = 15.0
"""Seconds that the takeover at the end may take."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """Seconds, and the number of lost connections. None: never."""

    two: float
    """Longest time with two owners of the address."""
    none: float
    """Longest time without an owner."""
    lost: int
    normal: float | None
    """From the beginning of the fault until everything was as before."""
    takeover: float | None
    """Time of a takeover after the fault. 0 if only one director is left."""


def measure(fault: Fault, program: str, accounts: list[str] | None = None) -> Outcome:
    """`accounts` gets the logs of the directors."""
    stage = Stage(program, fault.needs)
    try:
        stage.begin()
        stage.until(lambda: fault.is_whole(stage), "everything is there")
        _await_advert(stage)
        began = time.monotonic()
        fault.act(stage)
        normal = _settle(stage, fault, began)
        end = time.monotonic()
        two = _longest(stage, began, end, lambda owners: owners > 1)
        none = _longest(stage, began, end, lambda owners: owners == 0)
        lost = len(stage.watch.lost(began))
        return Outcome(two, none, lost, normal, 0 if fault.ends_alone else _takeover(stage))
    finally:
        if accounts is not None:
            accounts.append(stage.describe())
        stage.close()


def _await_advert(stage: Stage) -> None:
    """Let each measurement begin at the same moment of the advertisement interval: a takeover then takes 3.6 s."""
    stage.until(lambda: time.monotonic() - stage.watch.advert_at < 0.05, "the master advertises")


def _longest(stage: Stage, begin: float, end: float, counts: Callable[[int], bool]) -> float:
    longest = run = 0.0
    for span in stage.watch.spans(begin, end):
        run = run + span.end - span.begin if counts(len(span.owners)) else 0
        longest = max(longest, run)
    return longest


def _settle(stage: Stage, fault: Fault, began: float) -> float | None:
    """Wait until nothing has been wrong for some time, and d1 has the address again. Returns when it began, or None."""
    mended = time.monotonic()
    incomplete = began
    returned = [("d1",), ("d2",)] if fault.needs.reference else [("d2",) if fault.ends_alone else ("d1",)]
    while (now := time.monotonic()) < mended + PATIENCE:
        if not fault.is_whole(stage):
            incomplete = now
        spans = stage.watch.spans(began, now)
        wrong = [span.end for span in spans if len(span.owners) != 1 and span.end - span.begin > BRIEF]
        last = max(began, incomplete, *wrong, *_interruptions(stage.watch.lost(began)))
        if now - max(last, mended) > CALM and stage.watch.owners() in returned:
            return last - began
        time.sleep(0.2)
    return None


def _interruptions(lost: Sequence[tuple[float, float]]) -> list[float]:
    """The ends of lost connections. A single one, such as when the master takes the address back, does not count."""
    ordered = sorted(lost)
    return [max(one[1], other[1]) for one, other in pairwise(ordered) if other[0] - one[0] < 3 * EVERY]


def _takeover(stage: Stage) -> float | None:
    """The owner loses power. Returns how long it took until the other one served the client, or None."""
    owners = stage.watch.owners()
    if len(owners) != 1:
        return None
    _await_advert(stage)
    began = time.monotonic()
    stage.power_off(owners[0])
    while (now := time.monotonic()) < began + TAKEOVER:
        if len(stage.watch.owners()) == 1 and stage.watch.owners() != owners:
            return now - began
        time.sleep(0.02)
    return None
