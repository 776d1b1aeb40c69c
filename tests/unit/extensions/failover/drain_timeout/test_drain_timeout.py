"""What `drain_timeout` decides at a stop and at the first preemption. The clock is simulated."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import Any

import pytest

from pyvrrp.config import load
from pyvrrp.core.drain.messages import Result, Role
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot, InstanceTracker, SeenPriority
from pyvrrp.extensions.failover.drain_timeout import decisions, preemption, restart, stop
from pyvrrp.extensions.failover.drain_timeout.groups import Group, draining_groups, merged
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import Failover, InstanceOptions
from pyvrrp.observe.others import predict_takeovers
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import source
from tests.unit.extensions.failover.drain_timeout.helpers.supervisor import (
    BACKUP,
    DRAIN,
    FAILED,
    LOST,
    MASTER,
    SlowDaemon,
    config,
    states,
)
from tests.unit.observe.helpers.example_status import OTHER, READY


@pytest.fixture(scope="module")
def group() -> Group:
    return draining_groups(config(60, 0, group="ab"))[0]


def test_a_sync_group_has_the_longest_timeout_of_its_members() -> None:
    found = draining_groups(config(0, 60, 30, 0, group="ab"))
    assert [(g.name, g.names, g.timeout // SECOND) for g in found] == [("G", ["a", "b"], 60), ("c", ["c"], 30)]


@pytest.mark.parametrize(
    ("timeouts", "keys", "expected"),
    [((60, 60, 60), "xxx", ["abc"]), ((60, 5, 60), "xxx", ["ac", "b"]), ((60, 60, 60), "xxy", ["ab", "c"])],
)
def test_only_similar_groups_share_a_drain(timeouts: tuple[int, ...], keys: str, expected: list[str]) -> None:
    found = merged(draining_groups(config(*timeouts)), lambda group: keys["abc".index(group.name)])
    assert ["".join(group.names) for group in found] == expected


@pytest.mark.parametrize(
    ("state", "backup", "facts", "expected"),
    [
        (MASTER, {}, {}, ""),
        (MASTER, {"failed_trackers": FAILED}, {}, ""),
        (MASTER, {"problem": "it stops"}, {}, "192.0.2.2 would not take over: it stops"),
        (MASTER, {}, {"is_connected": False}, decisions.NOT_CONNECTED),
        (MASTER, {}, {"is_testing": True}, "a failover test is running"),
        (BACKUP, {}, {}, "this director is not the master"),
    ],
)
def test_obstacles(
    group: Group, state: InstanceSnapshot, backup: dict[str, Any], facts: dict[str, bool], expected: str
) -> None:
    takeovers = predict_takeovers({"b": ["192.0.2.10"]}, [replace(OTHER, instances=(replace(READY, **backup),))])
    facts = {"is_connected": True, "is_testing": False} | facts
    assert decisions.stop_obstacle(group, states(state), takeovers, **facts) == expected


@pytest.mark.parametrize(
    ("both", "second", "ends_at"),
    [
        ({"cause": Cause.STOP_DRAIN, "master_priority": None}, {}, 3),  # no backup takes over
        ({"last_advert": 10 * SECOND, "master_priority": 0}, {}, 13),  # the new master stops
        ({"last_advert": 10 * SECOND}, {}, 15),  # it dies
        ({"last_advert": 10 * SECOND, "master_advert_int": 5 * SECOND}, {}, 27),
        ({"last_advert": 10 * SECOND, "master_advert_int": SECOND // 5}, {}, 12),
        ({}, {"last_advert": 20 * SECOND}, 25),
        ({}, {"state": "FAULT"}, None),
    ],
)
def test_how_long_the_stop_waits_for_a_silent_master(
    group: Group, both: dict[str, Any], second: dict[str, Any], ends_at: int | None
) -> None:
    seen = states(replace(BACKUP, **both), **second)
    outages = (now for now in range(60) if decisions.find_outage([group], seen, {}, now=now * SECOND))
    assert next(outages, None) == ends_at


@pytest.mark.parametrize(
    ("down_timer_adverts", "master_priority", "ends_at"),
    [
        (3, None, 3),
        (4, None, 6),
        (15, None, 17),
        (15, 0, 3),  # the priority 0 of the new master was not lost
    ],
)
def test_a_stop_with_a_long_down_timer_tolerates_a_lost_priority_zero(
    down_timer_adverts: int, master_priority: int | None, ends_at: int
) -> None:
    instance = replace(config(60).vrrp_instances[0], down_timer_adverts=down_timer_adverts)
    groups = draining_groups(Config(vrrp_instances=(instance,)))
    seen = {"a": replace(BACKUP, cause=Cause.STOP_DRAIN, master_priority=master_priority)}
    assert decisions.find_outage(groups, seen, {}, now=(ends_at - 1) * SECOND) is None
    assert decisions.find_outage(groups, seen, {}, now=ends_at * SECOND) is not None


@pytest.mark.parametrize(
    ("here", "there", "is_outage"),
    [
        ((), {}, True),
        (FAILED, {}, False),
        ((), {"failed_trackers": ()}, False),
        ((), {"state": "BACKUP"}, False),
        ((), {"priority": 101}, False),  # it would stay master after the restart
        ((), {"failed_trackers": LOST}, False),  # the hold time
        ((), {"failed_trackers": LOST, "priority": 3}, True),
    ],
)
def test_which_master_cannot_serve(
    group: Group, here: tuple[InstanceTracker, ...], there: dict[str, Any], is_outage: bool
) -> None:
    seen = states(replace(BACKUP, last_advert=60 * SECOND, trackers=here, effective_priority=1, resumed_priority=100))
    master = replace(READY, **{"state": "MASTER", "priority": 40, "failed_trackers": FAILED} | there)
    others = [replace(OTHER, instances=(master,))]
    failures = decisions.update_failures({}, seen, others, recovery={}, now=0)
    assert bool(decisions.find_outage([group], seen, failures, now=0)) is is_outage


@pytest.mark.parametrize(
    ("second", "preempts"),
    [
        ({}, True),
        ({"preempt": False}, False),
        ({"master_priority": 100}, False),
        ({"master_priority": None}, False),
        ({"state": "FAULT"}, False),
    ],
)
def test_a_group_preempts_only_with_all_members(group: Group, second: dict[str, Any], preempts: bool) -> None:
    assert decisions.is_preempting(group, states(BACKUP, **second)) is preempts


@pytest.mark.parametrize(("state", "before", "count"), [(BACKUP, {"a"}, 1), (MASTER, {"a"}, 0), (BACKUP, set(), 0)])
def test_only_the_first_preemption_drains(group: Group, state: InstanceSnapshot, before: set[str], count: int) -> None:
    assert len(decisions.pending_groups([group], states(state), before)) == count


@pytest.mark.parametrize(
    ("priority", "here", "there", "expected"),
    [
        (90, (), {"state": "MASTER"}, None),
        (0, (), {}, None),
        (50, (), {}, "the priority of 192.0.2.2 fell from 90 to 50"),
        (
            90,
            (),
            {"state": "MASTER", "failed_trackers": FAILED},
            "192.0.2.2 was master, and track_script web fails there",
        ),
        (90, FAILED, {"state": "MASTER", "failed_trackers": FAILED}, None),
        (90, (), {"state": "BACKUP", "failed_trackers": FAILED}, None),
    ],
)
def test_master_failures(
    priority: int, here: tuple[InstanceTracker, ...], there: dict[str, Any], expected: str | None
) -> None:
    seen = SeenPriority(address=OTHER.address, highest=90, last=priority, at=0)
    other = replace(OTHER, instances=(replace(READY, **there),))
    assert decisions.master_failures([replace(BACKUP, seen_priority=seen, trackers=here)], [other]).get("a") == expected


@pytest.mark.parametrize(
    ("drain_timeout", "stalls_at", "ready_at", "ends_at"),
    [(60, 99, 25, 25), (60, 99, 99, 30), (60, 0, 99, 12), (60, 20, 99, 20), (4, 99, 11, 11), (4, 99, 99, 12)],
)
async def test_how_long_the_stop_waits_for_the_preparation(
    drain_timeout: int, stalls_at: int, ready_at: int, ends_at: int
) -> None:
    daemon = SlowDaemon(MASTER, drain_timeout, stalls_at, ready_at)
    ready = await daemon.run(daemon.prepare_stop(), 99)
    assert daemon.second == ends_at
    assert bool(ready) is (ready_at == ends_at)
    assert daemon.mock.service_manager.extend_timeout.call_args.args[0] > ends_at * SECOND


async def test_a_stop_without_a_backup_does_not_wait() -> None:
    daemon = SlowDaemon(MASTER, 600, 99, 99)
    daemon.mock.services.link.directors = []
    assert await daemon.run(daemon.prepare_stop(), 0) == []


@pytest.mark.parametrize(
    ("backup", "ends_at", "drains"),
    [
        ({-2: "gone", 2: "ready"}, 3, True),
        ({-60: "ready", 1: "gone", 2: "ready"}, 3, True),  # the master notices the restart late
        ({-60: "stopping", 1: "gone", 2: "stopping", 3: "ready"}, 3, True),  # the first status is the old one
        ({-2: "gone"}, 4, False),
        ({-60: "gone"}, 0, False),
        ({-60: "stopping"}, 2, False),
    ],
)
async def test_a_stop_waits_for_a_backup_that_restarts(backup: dict[int, str], ends_at: int, drains: bool) -> None:
    daemon = SlowDaemon(MASTER, 60, 99, 3)
    stopping = replace(OTHER, instances=(replace(READY, problem="it stops"),))
    for second, word in backup.items():
        others = {"gone": [], "ready": [OTHER], "stopping": [stopping]}[word]
        daemon.link_changes[max(0, second)] = {
            "directors": [other.address for other in others],
            "other_directors": others,
            "directors_changed_at": second * SECOND,
            "expects_director.return_value": word == "gone" and second > -15,
        }
    assert bool(await daemon.run(daemon.prepare_stop(), 99)) is drains
    assert daemon.second == ends_at


@pytest.mark.parametrize(
    ("failover", "ends_at", "line"),
    [
        (Failover.OFF, 5, "(b) the stop waits no longer: no other director is master"),
        (Failover.FORCED, 21, "(a) the stop waits no longer: drain_timeout is over"),
    ],
)
async def test_an_instance_without_a_drain_loses_its_master(failover: Failover, ends_at: int, line: str) -> None:
    daemon = SlowDaemon(BACKUP, 20, 99, 0)
    running, (first, second) = daemon.mock.running, config(20, 0).vrrp_instances
    running.config = Config(vrrp_instances=(first, replace(second, failover=failover)))
    running.workers.read_instances.return_value = replace(BACKUP, last_advert=99 * SECOND), replace(BACKUP, name="b")
    daemon.mock.services.link.drain_snapshots = (DRAIN,)
    await daemon.run(stop.StopDrain(daemon.mock).run(draining_groups(running.config)), 99)
    assert daemon.second == ends_at
    assert daemon.mock.log.call_args.args[1] == line


@pytest.mark.parametrize(
    ("drain_timeout", "drain", "ends_at"),
    [
        (60, {}, 30),
        (20, {}, 20),
        (0, {}, 30),
        (20, {"role": Role.NEW}, 30),
        (60, {"began": None}, 10),
        (60, {"connections": 0}, 0),
    ],
)
async def test_how_long_a_restart_waits_for_a_drain(drain_timeout: int, drain: dict[str, Any], ends_at: int) -> None:
    daemon = SlowDaemon(BACKUP, drain_timeout, 99, 0)
    daemon.link_changes[0] = {"drain_snapshots": [replace(DRAIN, **drain)]}
    daemon.link_changes[30] = {"drain_snapshots": [replace(DRAIN, result=Result.FINISHED)]}
    assert await daemon.run(restart.wait_for_drains(daemon.mock), 99) is bool(ends_at)
    assert daemon.second == ends_at
    assert daemon.mock.service_manager.extend_timeout.call_count >= ends_at


@pytest.mark.parametrize(
    ("second", "stalls_at", "ready_at", "waits", "is_extended"),
    [(1, 99, 99, True, False), (5, 99, 99, True, True), (5, 4, 99, True, False), (5, 99, 4, False, False)],
)
async def test_the_vrrp_worker_knows_the_progress(
    second: int, stalls_at: int, ready_at: int, waits: bool, is_extended: bool
) -> None:
    daemon = SlowDaemon(BACKUP, 60, stalls_at, ready_at)
    running = daemon.mock.running
    sent = [running.drain_flags.apply(running.config)]
    running.reapply.side_effect = lambda: sent.append(running.drain_flags.apply(running.config))
    await daemon.run(preemption.FirstPreemption(daemon.mock).run(), second)
    (instance,) = sent[-1].vrrp_instances
    assert instance.awaits_drain is waits
    assert instance.is_drain_progressing is is_extended


TRACKERS = """
vrrp_script web {\nscript /bin/true\ninterval 2\nweight -60\n}
vrrp_script slow {\nscript /bin/true\ninterval 2\nrise 3\nweight -60\n}
vrrp_track_process web {\nprocess haproxy\nfork_delay 3\nweight -60\n}
"""
UNIT = "run_unit haproxy.service"


@pytest.mark.parametrize("is_in_group", [False, True])
@pytest.mark.parametrize(
    ("more", "fails_at", "ends_at"),
    [
        ("", range(99), 0),  # nothing starts the service
        (UNIT, range(99), 5),
        (UNIT, range(2, 99), 7),
        (UNIT, range(2, 6), None),
        (UNIT, (0, 1, 2, 5, 6, 7), None),
        (UNIT, range(14, 99), 14),
        ("track_script {\nweb\n}", range(2, 99), 9),
        ("track_script {\nweb\nslow\n}", range(2, 11), None),
        ("track_script {\nslow\n}", range(4, 99), 13),
        (UNIT + "\ntrack_process {\nweb\n}", range(2, 99), 10),
    ],
)
async def test_how_long_a_new_master_may_take_to_recover(
    more: str, fails_at: Collection[int], ends_at: int | None, is_in_group: bool
) -> None:
    """The other director reports the second 1 as the time of its takeover."""
    daemon = SlowDaemon(MASTER, 60, 99, 0)
    running, text = daemon.mock.running, TRACKERS
    if is_in_group:
        text += f"vrrp_sync_group G {{\ngroup {{\na\nb\n}}\nsync_group_tracking_weight\n{more}\n}}\n"
    for number, name in enumerate("ab", 10):
        text += f"vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {number}\ndrain_timeout 60\n"
        text += f"{'' if is_in_group else more}\nvirtual_ipaddress {{\n192.0.2.{number}\n}}\n}}\n"
    running.config = load(source(text)).config
    running.workers.read_instances.return_value = (replace(BACKUP, last_advert=99 * SECOND),)
    daemon.mock.services.link.drain_snapshots = (replace(DRAIN, name="G" if is_in_group else "a"),)
    for second in range(16):
        theirs = replace(READY, state="MASTER", since=SECOND, failed_trackers=FAILED if second in fails_at else ())
        daemon.link_changes[second] = {"other_directors": [replace(OTHER, instances=(theirs,))]}
    await daemon.run(stop.StopDrain(daemon.mock).run(draining_groups(running.config)), 15)
    has_ended = daemon.mock.log.call_args.args[1].endswith("192.0.2.2 is master, but track_script web fails there")
    assert (daemon.second if has_ended else None) == ends_at


def test_a_takeover_may_restart_the_service_of_another_instance() -> None:
    """The other director has long been master of b. Only a has the unit."""
    first, second = config(60, 60).vrrp_instances
    first = replace(first, options=InstanceOptions(run_unit=("haproxy.service",)))
    recovery, now = decisions.recovery_times(Config(vrrp_instances=(first, second))), 900 * SECOND
    taken = replace(READY, name="a", state="MASTER", since=now, failed_trackers=FAILED)
    other = replace(OTHER, instances=(taken, replace(taken, name="b", since=0)))
    failures = decisions.update_failures({}, states(BACKUP), [other], recovery=recovery, now=now)
    assert failures["b"].deadline == now + 5 * SECOND
