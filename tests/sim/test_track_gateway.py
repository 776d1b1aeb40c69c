"""`track_gateway` cures the faults that it is for, and makes no other single fault worse."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.sim.helpers.nat_histories import FAULTS, History, describe, generate, play

pytestmark = pytest.mark.slow

TOLERANCE_SECONDS = 0.45
"""One quick round of the tracker, and one request. If a dead switch returns just after the second master has left,
the first one announces its VIPs in its next round. Without the keyword, the next advertisement causes that."""
FOUND = {
    286: "a cut-off master announced the gateway just after its successor",
    273: "the switch in front failed, and both masters left",
    1021: "the switch in front failed after a preemption, and the older master left",
}
"""Seeds that have shown a fault of the rule."""


def check_is_no_worse(seed: int) -> None:
    history = generate(seed)
    plain, tracked = play(history, ""), play(history, "track_gateway")
    assert tracked.outage <= plain.outage + TOLERANCE_SECONDS, describe(history)
    assert tracked.is_served(), describe(history)
    assert len(tracked.masters()) == 1, describe(history)
    for director in tracked.directors.values():
        assert "FAULT" not in [view.state for view in director.views.values()], describe(history)
    assert not tracked.finish().violations, describe(history)


@pytest.mark.parametrize("turns", [range(8), pytest.param(range(8, 50), marks=pytest.mark.release)], ids=len)
@pytest.mark.parametrize("fault", FAULTS)
def test_the_keyword_makes_no_single_fault_worse(fault: str, turns: range) -> None:
    for turn in turns:
        check_is_no_worse(turn * len(FAULTS) + list(FAULTS).index(fault))


@pytest.mark.parametrize("seed", FOUND)
def test_a_corrected_fault_stays_corrected(seed: int) -> None:
    check_is_no_worse(seed)


def long_fault(seed: int, fault: str, *, hits_master: bool) -> History:
    """A fault of 20 s in a site that advertises only in front, with a takeover time of about 3 s."""
    history = generate(seed)
    layout = "one instance" if seed % 3 else "group on one network"
    site = replace(history.site, layout=layout, timers="init" if seed % 2 else "default")
    return replace(history, site=site, fault=fault, hits_master=hits_master, seconds=20, has_dead_router=False)


@pytest.mark.parametrize("seed", range(8))
def test_a_cut_off_backup_stops_the_site_only_without_the_keyword(seed: int) -> None:
    history = long_fault(seed, "cut {} eth0", hits_master=False)
    assert play(history, "").outage > 15, describe(history)
    assert play(history, "track_gateway").outage == 0, describe(history)


@pytest.mark.parametrize("fault", ["cut {} eth0", "cut {} eth0 out"])
@pytest.mark.parametrize("seed", range(8))
def test_a_cut_off_master_costs_about_the_takeover_time(seed: int, fault: str) -> None:
    history = long_fault(seed, fault, hits_master=True)
    assert 2.5 < play(history, "track_gateway").outage < 5, describe(history)


@pytest.mark.parametrize("seed", range(4))
def test_a_dead_router_changes_no_state(seed: int) -> None:
    history = long_fault(seed, "router down", hits_master=True)
    results = play(history, "track_gateway").results
    died = next(step.at for step in results.steps if step.what == "router down")
    assert results.changes[-1].at < died, describe(history)
