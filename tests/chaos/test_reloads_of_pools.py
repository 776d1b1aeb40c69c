"""Reloads of generated files with pools, on real IPVS."""

from __future__ import annotations

import time

import pytest

from tests.chaos.reloads.runs import play, shortest

pytestmark = [pytest.mark.uml, pytest.mark.root]
SHORTEN = 120
"""Seconds to find the shortest sequence after a failure."""


@pytest.mark.release
def test_random_edits() -> None:
    if (failure := play("pools", 1, 4)) is not None:
        pytest.fail(f"{failure.report}\n{shortest(failure, time.monotonic() + SHORTEN)}", pytrace=False)
