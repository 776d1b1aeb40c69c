"""Two histories on one pair: the first master polls, and the second one changes to the stream."""

from __future__ import annotations

import pytest

from tests.chaos.connections.histories import generate
from tests.chaos.connections.pair import play

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.timeout(1800)]
SEEDS = (11, 3)
"""They have no reload and no restart, which a daemon refuses if it gets almost no CPU time."""


@pytest.mark.release
def test_two_histories() -> None:
    results = list(play("inet=NAT inet6=DR failure=remove", map(generate, SEEDS)))
    assert [holds for holds, _ in results] == [True, True], results[-1][1]
