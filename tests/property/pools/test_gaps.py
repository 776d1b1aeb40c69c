"""`track_virtual_servers`: a director that cannot serve does not displace one that can."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from pyvrrp.core.vrrp.messages import PoolsChanged, Reconfigured
from pyvrrp.model.tracked_pools import Health, PoolResult
from pyvrrp.model.vrrp import Failover
from tests.property.pools.helpers.cluster import TIMERS_OF_INIT, Cluster, ClusterMember, Server
from tests.property.pools.helpers.gaps import PLAIN, cut_off, is_lost, reconnect_before_advert, run_until

SITES = {
    "pair": (PLAIN, (150, 100)),
    "preemption": (replace(PLAIN, instance=""), (150, 100)),
    "timers of init": (replace(PLAIN, timers=TIMERS_OF_INIT), (100, 90)),
    "sync group": (replace(PLAIN, members=3), (150, 100)),
    "three directors": (PLAIN, (150, 125, 100)),
}


@pytest.fixture(params=SITES)
def cluster(request: pytest.FixtureRequest) -> Cluster:
    return Cluster(*SITES[request.param])


def has_changed_state(director: ClusterMember) -> bool:
    return any(who is director for who, _ in director.cluster.transitions)


@pytest.mark.parametrize("first", [0, 1])
def test_a_boot_behind_a_late_port(cluster: Cluster, first: int) -> None:
    a, b, *_ = cluster.directors
    a.is_running = False
    cluster.run(5)
    a.set_servers(Server.SILENT)
    a.start()
    cut_off(a)
    cluster.run(0.1)
    reconnect_before_advert(a, cluster.directors[first])
    cluster.run(1)
    assert cluster.master is b
    assert not has_changed_state(b)
    assert not any("lowering the priority in" in line for line in a.log)


def test_a_returning_master_hears_its_successor_first(cluster: Cluster) -> None:
    a, b, *_ = cluster.directors
    cut_off(a)
    reconnect_before_advert(a, b)
    announced_at = a.announced_at
    cluster.run(0.01)
    assert cluster.master is b
    cluster.run(6)
    assert not has_changed_state(b)
    assert a.announced_at == announced_at


def test_a_successor_that_has_yielded_takes_over_again(cluster: Cluster) -> None:
    a, b, *_ = cluster.directors
    cut_off(a)
    reconnect_before_advert(a, a)
    cluster.run(0.01)
    assert cluster.master is a, "somebody must have the VIP"
    cluster.run(0.7)
    assert cluster.master is b


@pytest.mark.parametrize("members", [1, 3])
def test_the_vip_is_announced_if_the_successor_does_not_return(members: int) -> None:
    cluster = Cluster(replace(PLAIN, members=members))
    a, b = cluster.directors
    cut_off(a)
    reconnect_before_advert(a, a)
    cluster.run(0.01)
    b.is_running = False
    yielded_at = cluster.now
    cluster.run(6 if members > 1 else 1.3)
    assert cluster.master is a
    assert a.announced_at > yielded_at


def test_a_mute_master_yields_before_it_is_heard_again(cluster: Cluster) -> None:
    a, b, *_ = cluster.directors
    cut_off(a, is_deaf=False)
    cluster.run(2.1)
    assert cluster.master is b


@pytest.mark.parametrize("members", [1, 3])
@pytest.mark.parametrize("priorities", [(100, 150), (100, 100)])
@pytest.mark.parametrize("first", [0, 1])
def test_a_backup_returns_from_a_gap_as_master(first: int, priorities: tuple[int, int], members: int) -> None:
    cluster = Cluster(replace(PLAIN, members=members), priorities)
    a, b = cluster.directors
    cut_off(b)
    reconnect_before_advert(b, cluster.directors[first])
    cluster.run(0.7)
    assert cluster.master is a
    assert not has_changed_state(a)


@pytest.mark.parametrize("first", [0, 1])
def test_a_gap_for_all_directors_does_not_move_the_vip(cluster: Cluster, first: int) -> None:
    a = cluster.master
    for director in cluster.directors:
        director.is_mute = director.is_deaf = True
        director.set_servers(Server.SILENT)
    run_until(cluster, lambda: all(each.is_master and is_lost(each) for each in cluster.directors))
    cluster.run(0.1)
    reconnect_before_advert(a, cluster.directors[first])
    for director in cluster.directors:
        director.is_mute = director.is_deaf = False
        director.set_servers(Server.WORKS)
    cluster.run(2 * cluster.hold)
    assert cluster.master is a
    assert not has_changed_state(a)


def test_a_successor_that_has_served_gets_its_hold_time(cluster: Cluster) -> None:
    a, b, *_ = cluster.directors
    a.is_running = False
    run_until(cluster, lambda: b.is_master)
    cluster.run(cluster.hold)
    b.set_servers(Server.REFUSES)
    run_until(cluster, lambda: is_lost(b))
    cluster.run(cluster.hold - 1)
    assert b.view.effective_priority == b.priority


def test_a_master_that_found_no_successor_keeps_its_hold_time() -> None:
    cluster = Cluster(PLAIN)
    a, b = cluster.directors
    b.is_running = False
    config = a.router.config
    resigned = replace(config.vrrp_instances[0], failover=Failover.ON)
    a.to_router(Reconfigured(cluster.now, replace(config, vrrp_instances=(resigned,))))
    assert not a.is_master
    run_until(cluster, lambda: a.is_master)
    a.to_router(Reconfigured(cluster.now, config))
    a.set_servers(Server.REFUSES)
    run_until(cluster, lambda: is_lost(a))
    assert a.view.effective_priority == a.priority


def test_a_backup_without_servers_stays_lowered_as_master() -> None:
    cluster = Cluster(PLAIN, (100, 150))
    _, b = cluster.directors
    b.set_servers(Server.REFUSES)
    run_until(cluster, lambda: is_lost(b))
    cut_off(b)
    assert b.view.effective_priority == 3


def test_a_start_without_any_servers_moves_nothing(cluster: Cluster) -> None:
    a, *others = cluster.directors
    for director in cluster.directors:
        director.is_running = False
        director.set_servers(Server.REFUSES)
    for director in cluster.directors:
        director.start()
        cluster.run(4)
    for director in cluster.directors:
        director.set_servers(Server.WORKS)
    cluster.run(2 * cluster.hold)
    assert cluster.master is a
    assert not any(who in others and change.new == "MASTER" for who, change in cluster.transitions)


@pytest.mark.parametrize("restarts", [False, True])
def test_backups_that_have_long_been_deaf_do_not_end_the_hold_time(cluster: Cluster, restarts: bool) -> None:
    a, *others = cluster.directors
    for other in others:
        other.is_deaf = True
    cluster.run(4 + cluster.hold)
    if restarts:
        a.restart()
    a.set_servers(Server.REFUSES)
    run_until(cluster, lambda: is_lost(a))
    cluster.run(cluster.hold - 1)
    assert a.view.effective_priority == a.priority


def test_a_second_master_without_servers_does_not_end_the_hold_time() -> None:
    cluster = Cluster(PLAIN)
    a, b = cluster.directors
    b.set_servers(Server.REFUSES)
    cluster.run(5)
    cut_off(a, is_deaf=False)
    cluster.run(3)
    assert b.is_master
    assert a.view.effective_priority == 150


def add_the_keyword(director: ClusterMember) -> None:
    for config in (replace(director.config, tracked_pools=()), director.config):
        director.to_router(Reconfigured(director.cluster.now, config))


@pytest.mark.parametrize(
    "change",
    [ClusterMember.restart, ClusterMember.replace_vrrp_worker, ClusterMember.replace_checkers_worker, add_the_keyword],
)
def test_a_master_that_has_served_keeps_its_hold_time(change: Callable[[ClusterMember], None]) -> None:
    cluster = Cluster(PLAIN)
    a = cluster.master
    a.set_servers(Server.REFUSES)
    change(a)
    a.to_router(PoolsChanged(cluster.now, (PoolResult(("V0",), Health.LOST),)))
    cluster.run(cluster.hold - 0.1)
    assert a.view.effective_priority == 150
    cluster.run(0.2)
    assert a.view.effective_priority == 3


@pytest.mark.parametrize("crashed", [False, True])
def test_a_new_vrrp_worker_does_not_restore_a_skipped_hold_time(crashed: bool) -> None:
    cluster = Cluster(PLAIN)
    a = cluster.master
    a.set_servers(Server.SILENT)
    a.start()
    cut_off(a)
    a.replace_vrrp_worker(crashed=crashed)
    cluster.run(1)
    assert a.view.effective_priority == 3


@pytest.mark.parametrize("timers", ["", TIMERS_OF_INIT], ids=["default", "init"])
def test_a_third_director_ignores_a_backup_that_returns_without_servers(timers: str) -> None:
    cluster = Cluster(replace(PLAIN, timers=timers), (100, 90, 80))
    a, b, c = cluster.directors
    cut_off(b)
    cluster.run(0.1)
    reconnect_before_advert(b, b)
    cluster.run(5)
    assert cluster.master is a
    assert not has_changed_state(c)


@pytest.mark.parametrize("change", [ClusterMember.restart, add_the_keyword])
def test_a_new_pool_tracker_knows_of_a_takeover_in_a_gap(change: Callable[[ClusterMember], None]) -> None:
    cluster = Cluster(PLAIN)
    a, b = cluster.directors
    a.is_running = False
    run_until(cluster, lambda: b.is_master)
    change(b)
    b.to_router(PoolsChanged(cluster.now, (PoolResult(("V0",), Health.LOST),)))
    assert b.view.effective_priority == 3
