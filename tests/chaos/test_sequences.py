"""Sequences of steps on whole systems: random ones, and those that once failed."""

from __future__ import annotations

import time

import pytest

from tests.chaos.helpers.sequences import explore, replay, shorten

SECONDS = 30
"""For each random sequence."""
SHORTEN = 200
"""Seconds to find the shortest sequence after a failure."""
START = "start d1; start d2; start d3"
FOUND = {
    "own address among the peers": f"set v0 unicast 1 file; {START}; judge",
    "an IPv6 address that failed duplicate address detection on the backup": (
        f"set v0 family 6 file; {START}; judge; gain d2 v0; wait 1.2; stop d1; judge"
    ),
    "cards that exchange their names under virtual MAC devices": (
        f"set v0 vmac 1 file; set v1 vmac 1 file; {START}; judge; cards d1; judge"
    ),
    "an instance is removed from the file after a crash": (
        f"set v0 route 1 file; set v0 rule 1 file; {START}; judge; crash d1; remove d1 v0 file; start d1; judge"
    ),
    "the file changes during a restart": (
        f"set v0 route 1 file; set v0 rule 1 file; set v0 vmac 1 file; {START}; judge; remove d1 v0 midway; judge"
    ),
    "failover of a sync group that loses a member": (
        f"set v0 grouped 1 file; set v2 grouped 1 file; {START}; judge; "
        "failover d1 v0; wait 3; set v2 grouped 0 reload; judge"
    ),
    "failover of an instance that joins a sync group": (
        f"set v2 grouped 1 file; {START}; judge; "
        "failover d1 v0; wait 3; set v0 grouped 1 reload; wait 2; resume d1 v0; judge"
    ),
    "failover of an instance that has another name at the next start": (
        f"{START}; judge; failover d1 v0; wait 3; rename d1 v0 a bounce; judge"
    ),
    "a master stops while others copy its connections": (
        f"set v0 keep_connections 1 file; set v0 mode nopreempt file; {START}; judge; wait 2; stop d1; judge"
    ),
    "a reload while the disk of a script does not answer": (
        f"{START}; judge; silence d1 scripts; set v0 rule 1 restart; judge"
    ),
    "a disk that does not answer, and no free file descriptors": (
        f"set v0 track weight file; set v1 track file file; {START}; judge; "
        "silence d1 scripts; starve d2 vrrp; starve d1 supervisor; file d1 40; wait 2; judge"
    ),
}
"""Corrected faults, by what went wrong."""


@pytest.mark.root
@pytest.mark.release
@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_random_sequence(seed: int) -> None:
    _, failure = explore("directors", seed, time.monotonic() + SECONDS)
    if failure is not None:
        pytest.fail(str(shorten(failure, time.monotonic() + SHORTEN)), pytrace=False)


@pytest.mark.root
@pytest.mark.parametrize("steps", FOUND.values(), ids=FOUND)
def test_corrected_fault(steps: str) -> None:
    failure = replay("directors", steps.split("; "))
    assert failure is None, f"{failure}\n{failure.report}"
