from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.model.tracked import Tracked
from pyvrrp.tools.simulate.what_if import Outcome, UnknownTrackerError, what_if
from tests.unit.tools.simulate.helpers.stage import config, instance, pair


def outcomes(weight: int, **changes: object) -> dict[str, tuple[str | None, str | None]]:
    configs = pair(track_script=(Tracked(name="chk", weight=weight),), **changes)
    found = what_if(configs, "chk")
    return {outcome.on: (Outcome.master(outcome.before), Outcome.master(outcome.after)) for outcome in found}


def test_a_sufficient_weight_causes_a_takeover() -> None:
    assert outcomes(-60) == {"a": ("a", "b"), "b": ("a", "a")}


def test_a_small_weight_changes_nothing() -> None:
    assert outcomes(-2)["a"] == ("a", "a")


def test_nopreempt_prevents_a_takeover_by_weight() -> None:
    assert outcomes(-60, preempt=False)["a"] == ("a", "a")


def test_only_virtual_routers_that_are_concerned() -> None:
    script = (Tracked(name="chk", weight=-2),)
    one, other = instance("V", track_script=script), instance("W", virtual_router_id=52)
    assert [outcome.router for outcome in what_if({"a": config(one, other)}, "chk")] == ["51 on eth0"]
    routers = [outcome.router for outcome in what_if({"a": config(replace(one, priority=255), other)}, "chk")]
    assert routers == ["51 on eth0"], "its priority never changes"


def test_an_interface_on_one_director() -> None:
    (outcome,) = what_if(pair(), "a:eth0")
    assert (outcome.on, outcome.router) == ("a", "51 on eth0")
    assert Outcome.master(outcome.after) == "b"
    assert outcome.after[0].faults


def test_a_tracked_file_gets_the_value_one() -> None:
    (outcome, _) = what_if(pair(track_file=(Tracked(name="load", weight=-60),)), "load")
    assert Outcome.master(outcome.after) == "b"
    assert outcome.after[0].priority == 90


def test_an_unknown_name_is_refused() -> None:
    with pytest.raises(UnknownTrackerError, match="no tracker or interface is called 'x'; there are eth0"):
        what_if(pair(), "x")
