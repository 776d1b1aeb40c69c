"""Reloads of generated files with routes, beside routes of other programs."""

from __future__ import annotations

import pytest

from tests.chaos.reloads.route_programs import compare
from tests.chaos.reloads.runs import play
from tests.topology.helpers.daemons import KEEPALIVED

pytestmark = pytest.mark.root


@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.release)])
def test_random_edits(seed: int) -> None:
    failure = play("routes", seed, reloads=4)
    assert failure is None, f"{failure}\n{failure.report}"


@pytest.mark.keepalived
def test_random_changes_beside_keepalived() -> None:
    differences = compare(seed=0, steps=12, others=[KEEPALIVED])
    assert [difference for difference in differences if difference.step == "takeover"] == []
