"""One fault of the table in tests/faults/README.md. `python -m tests.faults` runs all of them."""

from __future__ import annotations

import pytest

from tests.faults.catalog import BY_NAME
from tests.faults.measure import measure
from tests.topology.helpers.daemons import OURS

pytestmark = pytest.mark.root


def test_clients_reach_the_master_after_a_partition() -> None:
    """During the partition they have learnt the MAC address of the other director."""
    outcome = measure(BY_NAME["cut-off"], OURS)
    assert outcome.normal is not None
    assert outcome.takeover is not None
