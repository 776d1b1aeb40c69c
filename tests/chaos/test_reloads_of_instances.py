"""Reloads of generated files with instances, and those that once failed."""

from __future__ import annotations

import time

import pytest

from tests.chaos.helpers.sequences import replay
from tests.chaos.reloads.instance_files import ROLES
from tests.chaos.reloads.runs import play, shortest

pytestmark = pytest.mark.root
RELOADS = 5
SHORTEN = 120
"""Seconds to find the shortest sequence after a failure."""
FOUND = {
    "a VIP moves to a VMAC while the first script needs another worker": "judge v1.vmac=named v0.track=s1 judge",
    "an IPv6 VMAC gets vmac_xmit_base": "v1.vmac=plain judge v1.vmac=base judge",
    "the last IPv6 VMAC goes while the first script needs another worker": (
        "v1.present=no v0.vmac=addresses a3.owner=v0 a3.dev=eth1 judge v0.track=s0 a3.owner=none judge"
    ),
}
"""Corrected faults, by the edit."""


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(seed, id=role, marks=() if role == "mixed" else pytest.mark.release)
        for seed, role in enumerate(ROLES)
    ],
)
def test_random_edits(seed: int) -> None:
    if (failure := play("instances", seed, RELOADS)) is not None:
        pytest.fail(f"{failure.report}\n{shortest(failure, time.monotonic() + SHORTEN)}", pytrace=False)


@pytest.mark.parametrize("steps", FOUND.values(), ids=FOUND)
def test_corrected_fault(steps: str) -> None:
    failure = replay("reloads.instances", steps.split())
    assert failure is None, f"{failure}\n{failure.report}"
