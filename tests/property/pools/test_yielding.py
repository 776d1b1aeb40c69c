"""`track_virtual_servers`: when a director that has yielded takes over again."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise

import pytest

from pyvrrp.core.vrrp.snapshot import Cause
from pyvrrp.observe.pool_tracker import describe_pools
from pyvrrp.time_units import MINUTE
from tests.property.pools.helpers.cluster import Cluster, ClusterMember, Fault, Server
from tests.property.pools.helpers.gaps import PLAIN, cut_off, is_lost, reconnect_before_advert, run_until
from tests.property.pools.helpers.overload import overload

NEW_WORKERS = [ClusterMember.restart, ClusterMember.replace_vrrp_worker]


def split_brain(**settings: object) -> tuple[Cluster, ClusterMember, ClusterMember]:
    """A pair whose backup has long been a second master, because of its firewall."""
    cluster = Cluster(replace(PLAIN, **settings))
    a, b = cluster.directors
    b.begin_fault(Fault.FIREWALL)
    cluster.run(5 + cluster.hold)
    return cluster, a, b


def lose_servers_and_yield(director: ClusterMember) -> None:
    director.set_servers(Server.REFUSES)
    run_until(director.cluster, lambda: not director.is_master)


def recover(director: ClusterMember) -> None:
    """Let its checks pass, and wait for one master down interval."""
    director.set_servers(Server.WORKS)
    run_until(director.cluster, lambda: not is_lost(director))
    director.cluster.run(4)


@pytest.mark.slow
@pytest.mark.parametrize("members", [1, 3])
@pytest.mark.parametrize("instance", ["nopreempt", "", "preempt_delay 300"])
def test_it_reclaims_the_vip_after_each_failure_in_a_split_brain(instance: str, members: int) -> None:
    cluster, a, _ = split_brain(instance=instance, members=members)
    for _ in range(2):
        lose_servers_and_yield(a)
        cluster.run(2 * cluster.hold)
        assert not a.is_master
        recover(a)
        assert cluster.client.is_served
    assert any("it will take over again when it can serve" in line for line in a.log)


@pytest.mark.parametrize("change", NEW_WORKERS)
def test_a_new_worker_reclaims_the_vip_too(change: Callable[[ClusterMember], None]) -> None:
    cluster, a, _ = split_brain()
    lose_servers_and_yield(a)
    change(a)
    cluster.run(cluster.hold)
    assert "preempts when it can serve" in describe_pools(a.view.track_virtual_servers, cluster.now)
    recover(a)
    assert cluster.client.is_served


def test_nopreempt_holds_if_the_split_brain_ended_before_it_yielded() -> None:
    cluster, a, b = split_brain()
    a.set_servers(Server.REFUSES)
    run_until(cluster, lambda: is_lost(a))
    cluster.run(2)
    b.end_fault(Fault.FIREWALL)
    run_until(cluster, lambda: not a.is_master)
    recover(a)
    cluster.run(2 * cluster.hold)
    assert cluster.master is b


@pytest.mark.slow
@pytest.mark.parametrize("members", [1, 3])
def test_it_displaces_a_third_director_once_and_without_an_outage(members: int) -> None:
    cluster = Cluster(replace(PLAIN, members=members), (150, 125, 100))
    a, deaf, third = cluster.directors
    deaf.begin_fault(Fault.FIREWALL)
    deaf.set_servers(Server.REFUSES)
    cluster.run(3 * cluster.hold)
    lose_servers_and_yield(a)
    cluster.run(cluster.hold)
    assert cluster.client.arp_entry is third

    served: list[bool] = []
    cluster.on_change = lambda: served.append(cluster.client.is_served)
    cluster.transitions.clear()
    recover(a)
    cluster.run(3 * cluster.hold)
    changes = [(who, change.new) for who, change in cluster.transitions if change.instance == "V0"]
    assert changes == [(a, "MASTER"), (third, "BACKUP")]
    assert set(served) == {True}


def test_a_director_in_maintenance_does_not_reclaim_the_vip_later() -> None:
    cluster, a, b = split_brain()
    lose_servers_and_yield(a)
    a.set_failover(resigns=True)
    recover(a)
    a.set_failover(resigns=False)
    cluster.run(2 * cluster.hold)
    assert cluster.master is b


@pytest.mark.parametrize("members", [1, 3])
def test_the_end_of_a_gap_starts_no_backoff(members: int) -> None:
    cluster = Cluster(replace(PLAIN, members=members))
    a, b = cluster.directors
    cut_off(a)
    reconnect_before_advert(a, a)
    cluster.run(1)
    assert any(change.cause is Cause.CANNOT_SERVE for _, change in cluster.transitions)
    assert [view.track_virtual_servers.backoff for view in b.router.instances()] == [0] * members


@pytest.mark.parametrize("members", [1, 3])
def test_the_end_of_a_gap_does_not_wait_for_the_backoff(members: int) -> None:
    cluster = Cluster(replace(PLAIN, instance="higher_prio_send_advert", members=members))
    a, b = cluster.directors
    lose_servers_and_yield(a)
    backoff_until = b.view.track_virtual_servers.backoff_until
    recover(a)
    cluster.run(3 * cluster.hold)
    assert cluster.master is a
    cut_off(a)
    reconnect_before_advert(a, a)
    cluster.run(1)
    assert cluster.master is b
    assert cluster.now < backoff_until
    assert b.view.track_virtual_servers.backoff_until == backoff_until


def minutes_between_takeovers(director: ClusterMember) -> list[int]:
    own = (change for who, change in director.cluster.transitions if who is director)
    times = [change.at for change in own if change.instance == "V0" and change.new == "MASTER"]
    return [(later - earlier) // MINUTE for earlier, later in pairwise(times)]


@pytest.mark.slow
@pytest.mark.parametrize("priorities", [(150, 100), (150, 125, 100)])
@pytest.mark.parametrize("members", [1, 2])
@pytest.mark.parametrize("instance", ["nopreempt", ""])
def test_the_backoff_limits_an_overload_that_moves_with_the_vip(
    instance: str, members: int, priorities: tuple[int, ...]
) -> None:
    cluster = Cluster(replace(PLAIN, instance=instance, members=members), priorities)
    overload(cluster, 16 * 60)
    assert minutes_between_takeovers(cluster.directors[-1]) == [2, 4, 8]


def test_the_backoff_limits_an_overload_of_only_the_preferred_director() -> None:
    """Here the backup can serve whenever it yields."""
    cluster = Cluster(replace(PLAIN, instance=""))
    a, b = cluster.directors
    for _ in range(7 * 60):
        a.set_servers(Server.REFUSES if a.is_master else Server.WORKS)
        cluster.run(1)
    assert minutes_between_takeovers(b) == [2, 4]


@pytest.mark.slow
def test_the_backoff_limits_an_overload_after_a_split_brain() -> None:
    cluster, a, b = split_brain()
    lose_servers_and_yield(a)
    b.end_fault(Fault.FIREWALL)
    cluster.transitions.clear()
    overload(cluster, 8 * 60)
    assert minutes_between_takeovers(b) == [2, 4]
