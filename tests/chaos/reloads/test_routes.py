"""Reloads of generated files with routes, beside routes of other programs."""

from __future__ import annotations

import pytest

from tests.chaos.reloads.runs import play

pytestmark = pytest.mark.root


@pytest.mark.parametrize("seed", range(2))
def test_random_edits(seed: int) -> None:
    failure = play("routes", seed, reloads=4)
    assert failure is None, f"{failure}\n{failure.report}"
