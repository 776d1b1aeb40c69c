"""Two directors with `keep_connections` in a `TrafficBed`."""

from __future__ import annotations

from tests.kernel.helpers.traffic_bed import VIP, VIP6, TrafficBed, pool, virtual
from tests.topology.helpers.commands import SIGNATURE

INSIDE = "10.71.12.1"
"""The gateway of the real servers, for NAT."""


def configuration(priority: int, more: str = "", *, adverts: int = 3, signed: bool = False) -> str:
    """IPv4 with NAT, and IPv6 with DR. `more`: a line of the first service. `adverts`: how many a backup may miss."""
    return (
        "vrrp_instance VI {\n version 3\n interface eth0\n virtual_router_id 5\n advert_int 0.1\n keep_connections\n"
        f" down_timer_adverts {adverts}\n{SIGNATURE if signed else ''}"
        f" priority {priority}\n virtual_ipaddress {{\n  {VIP}/24\n  {INSIDE}/24 dev eth1\n }}\n"
        f" virtual_ipaddress_excluded {{\n  {VIP6}/64\n }}\n}}\n"
        + virtual(pool(), more=more)
        + virtual(pool(method="DR", family="inet6"), method="DR", family="inet6")
        + virtual(pool(), protocol="UDP")
    )


def copied(bed: TrafficBed, director: str) -> int:
    """Number of connections that it has from the master."""
    state = bed.daemons[director].show()["connections"]
    return state["copied"] if state and state["directors"] and not state["sent"] else 0
