"""`track_virtual_servers` in chosen situations, and how they are shown."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

import pytest

from pyvrrp.core.lvs import messages as lvs
from pyvrrp.core.vrrp.messages import Reconfigured
from pyvrrp.core.vrrp.snapshot import Cause
from pyvrrp.exporters.web.prometheus import render, vrrp_families
from pyvrrp.extensions.failover.drain_command import find_obstacle
from pyvrrp.observe.pool_tracker import describe_pools
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import summarize
from pyvrrp.time_units import MINUTE
from tests.property.pools.helpers.cluster import Cluster, ClusterMember, Server, Settings
from tests.property.pools.helpers.overload import overload
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

LOST = "no quorum for 192.0.2.100:80"


def pair(**settings: object) -> tuple[Cluster, ClusterMember, ClusterMember]:
    cluster = Cluster(Settings(**settings))
    return cluster, *cluster.directors


def status(director: ClusterMember) -> Status:
    return replace(EXAMPLE_STATUS, taken=director.cluster.now, vrrp=director.router.snapshot(), lvs=None)


def metrics(director: ClusterMember) -> str:
    return render(vrrp_families(director.router.snapshot(), status(director)), openmetrics=False).decode()


@pytest.mark.parametrize("instance", ["nopreempt", "preempt_delay 300"])
def test_the_failover_names_the_lost_virtual_servers(instance: str) -> None:
    cluster, a, b = pair(instance=instance)
    a.set_servers(Server.SILENT)
    cluster.run(5.1)
    assert f"{LOST}; lowering the priority in" in describe_pools(a.view.track_virtual_servers, cluster.now)
    cluster.run(8)
    assert (cluster.master, b.view.reason) == (b, "the master cannot serve: 192.0.2.1 (priority 3)")
    assert a.view.reason.endswith(f"this director cannot serve: {LOST}")
    assert a.view.priority_sum == (("priority", 150), (f"track_virtual_servers ({LOST})", -147))
    assert f"(V0) track_virtual_servers: this director cannot serve: {LOST}; lowering the priority in 6 s" in a.log
    assert LOST in summarize(status(a))[0].text
    assert f'reason="{LOST}"}} 1' in metrics(a)
    assert not status(b).other_failures  # it cannot know whether the other one has recovered


@pytest.mark.parametrize("members", [1, 2])
@pytest.mark.parametrize("instance", ["nopreempt", ""])
def test_down_timer_adverts_does_not_delay_the_failover(instance: str, members: int) -> None:
    cluster, a, b = pair(instance=instance, members=members, timers="version 3\nadvert_int 0.2\ndown_timer_adverts 15")
    a.set_servers(Server.SILENT)
    for _ in range(200):
        cluster.run(0.1)
        if a.view.track_virtual_servers.is_lowered:
            break
    cluster.run(0.5)
    assert cluster.master is b


@pytest.mark.slow
def test_the_backoff_doubles_up_to_its_limit_and_is_reset() -> None:
    cluster, a, b = pair()
    overload(cluster, 192 * 60)
    times = [change.at for who, change in cluster.transitions if who is b and change.cause is Cause.CANNOT_SERVE]
    assert [(later - earlier) // MINUTE for earlier, later in pairwise(times)] == [2, 4, 8, 16, 32, 64, 64]
    a.set_servers(Server.WORKS)
    cluster.run(125 * 60)
    overload(cluster, 20)
    assert b.view.track_virtual_servers.backoff == 2 * MINUTE


@pytest.mark.parametrize("instance", ["nopreempt", ""])
@pytest.mark.parametrize("end", ["failover", "death"])
def test_the_backoff_survives_a_restart_and_delays_no_other_takeover(instance: str, end: str) -> None:
    cluster, a, b = pair(instance=instance)
    overload(cluster, 50)
    b.restart()
    overload(cluster, 30)
    assert [who for who, change in cluster.transitions if change.new == "MASTER"] == [b, a]
    assert "takes over when its backoff ends, in " in summarize(status(b))[0].text
    assert any("the master cannot serve, but the backoff ends in" in line for line in b.log)
    assert "pyvrrp_vrrp_backoff_end_timestamp_seconds{" in metrics(b)
    if end == "failover":
        a.set_failover(resigns=True)
    else:
        a.is_running = False
    cluster.run(1 if end == "failover" else 4)
    assert cluster.master is b


def test_a_weight_that_was_too_small_moves_nothing_when_the_pool_dies() -> None:
    cluster, a, b = pair(instance="", weight=-10)
    a.set_tracker(fails=True)
    a.set_servers(Server.REFUSES)
    b.set_servers(Server.REFUSES)
    cluster.run(20)
    b.restart()
    cluster.run(20)
    assert (a.view.effective_priority, b.view.effective_priority, cluster.transitions) == (2, 3, [])


def test_drained_servers_count_by_their_checks() -> None:
    cluster, a, b = pair()
    (virtual,) = a.config.virtual_servers
    drained = replace(virtual, real_servers=[replace(server, drained=True) for server in virtual.real_servers])
    a.to_balancer(lvs.Reconfigured(cluster.now, replace(a.config, virtual_servers=(drained,))))
    cluster.run(20)
    assert (a.view.effective_priority, cluster.transitions) == (150, [])
    a.set_servers(Server.SILENT)
    cluster.run(14)
    assert cluster.master is b


def test_a_reload_without_the_keyword_restores_the_priority() -> None:
    cluster, _, b = pair()
    b.set_servers(Server.REFUSES)
    cluster.run(5)
    assert b.view.effective_priority == 3
    b.to_router(Reconfigured(cluster.now, replace(b.config, tracked_pools=())))
    assert (b.view.effective_priority, b.view.track_virtual_servers) == (100, None)


def test_resume_with_a_drain_waits_until_this_director_can_preempt() -> None:
    cluster, a, _ = pair(instance="")
    a.set_failover(resigns=True)
    a.set_servers(Server.REFUSES)
    cluster.run(5)
    assert (a.view.resumed_priority, LOST in find_obstacle([a.view])) == (3, True)
    a.set_servers(Server.WORKS)
    cluster.run(3)
    assert "restoring the priority" in find_obstacle([a.view])
    cluster.run(6)
    assert not find_obstacle([a.view])


def test_unchanged_results_cause_no_work(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, *_ = pair(pools=((1, 2), (3,)))
    calls: list[object] = []
    for method in ("lvs.pool_health.PoolHealth.server_changed", "vrrp.pool_tracker.PoolTracker.review"):
        monkeypatch.setattr(f"pyvrrp.core.{method}", lambda *args, **_: calls.append(args) or [])
    cluster.run(60)
    assert not calls
