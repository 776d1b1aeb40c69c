"""Cuts a director off, and connects it again at a chosen moment."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pyvrrp.model.tracked_pools import Health
from tests.property.pools.helpers.cluster import Cluster, ClusterMember, Server, Settings

CHECKS = "delay_loop 3\nconnect_timeout 2\nretry 1\ndelay_before_retry 1"
PLAIN = Settings(virtual=CHECKS)


def run_until(cluster: Cluster, condition: Callable[[], bool], step: float = 0.1) -> None:
    for _ in range(round(30 / step)):
        if condition():
            return
        cluster.run(step)
    pytest.fail("the condition is still false after 30 s")


def is_lost(director: ClusterMember) -> bool:
    return director.view.track_virtual_servers.health is Health.LOST


def cut_off(director: ClusterMember, *, is_deaf: bool = True) -> None:
    """Disconnect a director, and wait until it is a master without servers."""
    director.is_mute, director.is_deaf = True, is_deaf
    director.set_servers(Server.SILENT)
    run_until(director.cluster, lambda: director.is_master and is_lost(director))
    director.cluster.transitions.clear()


def reconnect_before_advert(director: ClusterMember, first: ClusterMember) -> None:
    """End the gap of a director, so that the next advertisement is that of `first`."""
    cluster = director.cluster
    due = min(machine.master.advert_at for machine in first.router.machines)
    cluster.run((due - 1 - cluster.now) / 1e6)
    director.is_mute = director.is_deaf = False
