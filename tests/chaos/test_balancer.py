"""Random sequences on IPVS, and those that once failed."""

from __future__ import annotations

import time

import pytest

from tests.chaos.helpers.sequences import explore, replay, shorten

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 35
SECONDS = 30
"""For each random sequence."""
SHORTEN = 120
"""Seconds to find the shortest sequence after a failure."""
START = "weight 1 1 1 file; weight 2 2 1 file; set 2 kind group file; set 2 method TUN file; start; judge"
FOUND = {
    "removed while no daemon ran": f"{START}; crash; remove 2 file; start; judge",
    "removed during a restart": f"{START}; restart; remove 2 signal; judge",
    "removed while a worker was missing": f"{START}; restart; kill checkers; remove 2 signal; judge",
}
"""Corrected faults, by what went wrong."""


@pytest.mark.release
@pytest.mark.parametrize("seed", [1, 2])
def test_random_sequence(seed: int) -> None:
    _, failure = explore("balancer", seed, time.monotonic() + SECONDS)
    if failure is not None:
        pytest.fail(str(shorten(failure, time.monotonic() + SHORTEN)), pytrace=False)


@pytest.mark.parametrize("steps", FOUND.values(), ids=FOUND)
def test_corrected_fault(steps: str) -> None:
    failure = replay("balancer", steps.split("; "))
    assert failure is None, f"{failure}\n{failure.report}"
