"""Reloads of generated files with pools, on real IPVS."""

from __future__ import annotations

import time

import pytest

from tests.chaos.reloads.runs import play, shortest

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 70
SHORTEN = 120
"""Seconds to find the shortest sequence after a failure."""


@pytest.mark.parametrize("reloads", [2, pytest.param(4, marks=pytest.mark.release)])
def test_random_edits(reloads: int) -> None:
    if (failure := play("pools", 1, reloads)) is not None:
        pytest.fail(f"{failure.report}\n{shortest(failure, time.monotonic() + SHORTEN)}", pytrace=False)
