"""A fault that moves with the VIP."""

from __future__ import annotations

from tests.property.pools.helpers.cluster import Cluster, Server


def overload(cluster: Cluster, seconds: int) -> None:
    """The servers fail for whichever director is master."""
    for _ in range(seconds):
        for director in cluster.directors:
            director.set_servers(Server.REFUSES if director.is_master else Server.WORKS)
        cluster.run(1)
