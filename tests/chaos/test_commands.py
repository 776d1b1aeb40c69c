"""A random operator against a model: see `tests/chaos/commands`."""

from __future__ import annotations

import pytest

from tests.chaos.commands.site import play
from tests.topology.helpers.lab import Lab

pytestmark = [pytest.mark.root, pytest.mark.parametrize("lab", [{"directors": 1}], indirect=True, ids=[""])]
COST = 40


@pytest.mark.parametrize(
    ("seed", "steps"), [(1, 60), *(pytest.param(seed, 300, marks=pytest.mark.release) for seed in range(2, 8))]
)
def test_the_status_follows_the_model(lab: Lab, seed: int, steps: int) -> None:
    play(lab, seed, steps)


@pytest.mark.uml
@pytest.mark.parametrize(
    ("seed", "steps"), [(8, 8), *(pytest.param(seed, 150, marks=pytest.mark.release) for seed in (9, 10))]
)
def test_the_ipvs_table_follows_the_model(lab: Lab, seed: int, steps: int) -> None:
    play(lab, seed, steps, has_ipvs=True)
