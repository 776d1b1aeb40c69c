"""Plays the sequence of a seed, and shortens it after a failure."""

from __future__ import annotations

import time
from itertools import pairwise

from tests.chaos.helpers.sequences import JUDGE, Failure, replay, shorten
from tests.chaos.reloads import instance_files, pool_files, route_files
from tests.chaos.reloads.edits import STOP

_SEQUENCES = {"instances": instance_files.sequence, "pools": pool_files.sequence, "routes": route_files.sequence}


def play(kind: str, seed: int, reloads: int) -> Failure | None:
    return replay(f"reloads.{kind}", _SEQUENCES[kind](seed, reloads))


def edits_in(steps: list[str]) -> int:
    """The number of edited files that these steps reload."""
    last_steps = [step for step, following in pairwise(steps) if following == JUDGE][1:]
    return sum(step != STOP and not step.startswith("machine.") for step in last_steps)


def shortest(failure: Failure, end: float) -> Failure:
    """Like `sequences.shorten`. It first tries the last reload alone, which is usually enough."""
    places = [place for place, step in enumerate(failure.steps) if step == JUDGE]
    if len(places) > 2 and time.monotonic() < end:
        first_file = [step for step in failure.steps[: places[-2]] if step != JUDGE]
        shorter = replay(failure.system, first_file + failure.steps[places[-2] :])
        if shorter is not None and shorter.kind == failure.kind:
            failure = shorter
    return shorten(failure, end)
