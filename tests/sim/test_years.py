"""A short run of `python -m tests.faults.years`, which uses internals of the simulator."""

from __future__ import annotations

import pytest

from tests.faults.years import SETUPS, Tally, live


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(len(SETUPS)))
def test_each_year_ends_with_one_master(seed: int) -> None:
    tally = Tally()
    assert live(seed, 2, tally) == []
    assert tally.takeovers > 0
