"""Finds work that grows faster than its input: ten times as many entries may cost ten times as much, not a hundred
times."""

from __future__ import annotations

import gc
import time
from collections.abc import Callable, Iterator
from typing import Final, TypeAlias

Life: TypeAlias = Iterator[tuple[str, Callable[[], object]]]
"""Names of steps, and functions that perform them, in order."""

FEW: Final = 100
TIMES: Final = 10
MOST: Final = 2.5 * TIMES
"""The limit of the ratio. Quadratic work has a ratio of 100."""
NOISE: Final = 0.001
"""Seconds of CPU time below which a ratio says nothing."""


def assert_linear(life: Callable[[int], Life], few: int = FEW) -> None:
    """Compare the CPU time of each step with `few` entries and with ten times as many.

    Both are measured in the same moment, so a busy or slow machine changes nothing. What disturbs one measurement does
    not disturb all five.
    """
    best: dict[str, float] = {}
    for _ in range(5):
        small, large = measured(life(few)), measured(life(few * TIMES))
        ratios = {name: large[name] / max(small[name], NOISE) for name in large}
        best = {name: min(ratio, best.get(name, ratio)) for name, ratio in ratios.items()}
        if max(best.values()) < MOST:
            return
    raise AssertionError({name: f"{ratio:.0f} times as much" for name, ratio in best.items() if ratio >= MOST})


def measured(life: Life) -> dict[str, float]:
    """The CPU time of each step, without garbage collections, which come at any moment."""
    taken: dict[str, float] = {}
    gc.collect()
    gc.disable()
    try:
        for name, step in life:
            began = time.thread_time()
            step()
            taken[name] = time.thread_time() - began
    finally:
        gc.enable()
    return taken
