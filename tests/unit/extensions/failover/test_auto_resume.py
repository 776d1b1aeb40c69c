"""When a director in maintenance replaces a master that runs."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.core.vrrp.snapshot import InstanceTracker, PoolTrackerSnapshot, SeenPriority
from pyvrrp.extensions.failover import auto_resume
from pyvrrp.extensions.failover.auto_resume import AutoResume, find_reason
from pyvrrp.model.tracked import Tracked
from pyvrrp.model.tracked_pools import Health
from pyvrrp.observe.others import Failures
from pyvrrp.observe.role_scripts import RoleScripts
from pyvrrp.time_units import SECOND
from tests.unit.extensions.failover.drain_timeout.helpers.supervisor import BACKUP, LOST, config

NOW = 100 * SECOND
WEB = InstanceTracker(kind="track_script", name="web", weight=20)
WEB_FAILS = replace(WEB, failure="fails")
SERVING = PoolTrackerSnapshot(health=Health.SERVING, since=SECOND, hold=10 * SECOND)
RESTING = replace(
    BACKUP, failover="on", master_address="192.0.2.2", last_advert=NOW, resumed_priority=150, trackers=(WEB,)
)
WITH_POOLS = {"track_virtual_servers": SERVING, "preempt": False, "master_priority": 3}


@pytest.mark.parametrize(
    ("ours", "theirs", "resumes"),
    [
        pytest.param({}, (WEB_FAILS,), True, id="weight"),
        pytest.param({}, (), False, id="healthy master"),
        pytest.param({"preempt": False}, (WEB_FAILS,), False, id="nopreempt"),
        pytest.param({"resumed_priority": 90}, (WEB_FAILS,), False, id="weight too small"),
        pytest.param({"trackers": (WEB_FAILS,)}, (WEB_FAILS,), False, id="fails on both"),
        pytest.param({"trackers": (replace(WEB_FAILS, name="other"),)}, (WEB_FAILS,), False, id="another fails here"),
        pytest.param({"state": "FAULT"}, (WEB_FAILS,), False, id="fault"),
        pytest.param({"last_advert": None}, (WEB_FAILS,), False, id="no master"),
        pytest.param(WITH_POOLS, LOST, True, id="lost servers"),
        pytest.param(WITH_POOLS | {"master_priority": 100}, LOST, False, id="hold time of the master"),
        pytest.param(WITH_POOLS | {"track_virtual_servers": None}, LOST, False, id="no keyword here"),
        *(
            pytest.param(WITH_POOLS | {"track_virtual_servers": replace(SERVING, **pools)}, LOST, False, id=name)
            for name, pools in {
                "lost on both": {"health": Health.LOST, "is_lowered": True},
                "no results": {"health": Health.UNKNOWN},
                "own hold time": {"since": NOW - SECOND},
                "backoff": {"backoff_until": NOW + SECOND},
            }.items()
        ),
    ],
)
def test_only_a_better_director_resumes(
    ours: dict[str, Any], theirs: tuple[InstanceTracker, ...], resumes: bool
) -> None:
    state = replace(RESTING, **ours)
    failures = {"a": Failures("192.0.2.2", theirs)} if theirs else {}
    assert (find_reason([state], failures, RoleScripts([state]), NOW) is not None) is resumes


def test_all_members_of_a_sync_group_must_be_able_to_take_over() -> None:
    members = [RESTING, replace(RESTING, name="b", resumed_priority=50)]
    assert find_reason(members, {"a": Failures("192.0.2.2", (WEB_FAILS,))}, RoleScripts(members), NOW) is None


@pytest.mark.parametrize(
    ("mode", "priorities", "due_at"),
    [
        pytest.param("on", [80] * 6, 4, id="it lasts"),
        pytest.param("on", [80, 80, 80, 100, 80, 80], None, id="two short failures"),
        pytest.param("on", [93] * 6, None, id="a reload has lowered the priority"),
        pytest.param("forced", [80] * 6, None, id="--force"),
    ],
)
def test_the_reason_must_last(
    mode: str, priorities: list[int], due_at: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The directors are not connected, so only the priority of the master shows its failure."""
    monkeypatch.setattr(auto_resume.failover, "saved", lambda _: {"a": mode})
    daemon, plain = Mock(), config(0)
    daemon.services.link = daemon.running.test = None
    tracking = replace(plain.vrrp_instances[0], track_script=(Tracked(name="web", weight=-20),))
    daemon.running.config = replace(plain, vrrp_instances=(tracking,))
    watch, due = AutoResume(daemon, lambda: False), []
    for second, priority in enumerate(priorities):
        now = NOW + second * SECOND
        seen = SeenPriority(address="192.0.2.2", highest=100, last=priority, at=now)
        if watch.review([replace(RESTING, last_advert=now, master_priority=priority, seen_priority=seen)], now):
            due.append(second)
    assert next(iter(due), None) == due_at
