"""Reloads of generated files with instances, and those that once failed."""

from __future__ import annotations

import time

import pytest

from tests.chaos.reloads.instance_files import ROLES
from tests.chaos.reloads.runs import play, shortest

pytestmark = pytest.mark.root
RELOADS = 6
SHORTEN = 120
"""Seconds to find the shortest sequence after a failure."""


@pytest.mark.parametrize("seed", range(len(ROLES)), ids=ROLES)
def test_random_edits(seed: int) -> None:
    if (failure := play("instances", seed, RELOADS)) is not None:
        pytest.fail(f"{failure.report}\n{shortest(failure, time.monotonic() + SHORTEN)}", pytrace=False)
