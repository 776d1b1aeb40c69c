"""A director with each feature that asks the kernel again and again, although nothing changes."""

from __future__ import annotations

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.metrics import serves

INTERVAL = 0.5
"""Seconds between the advertisements of each instance."""
VRIDS = (51, 52, 53)
METRICS = "http://127.0.0.1:9165/metrics"
ANNOUNCED = "203.0.113.1"

_TRACKERS = """
vrrp_script slow {
    script "/bin/sleep 0.7"
    interval 2
    timeout 30
    user root
}
linkbeat_interfaces {
    eth0 ETHTOOL
    absent0
}
bfd_instance peer {
    neighbor_ip 192.0.2.2
}
"""
_POOLS = """
virtual_server {vip} 80 {{
    protocol TCP
    lb_kind DR
    delay_loop 1.5
    warmup 0
    real_server 192.0.2.2 80 {{
        MISC_CHECK {{
            misc_path "/bin/sh -c 'date +%s.%N >> {runs}; exec sleep 0.7'"
            misc_timeout 30
            user root
        }}
    }}
    real_server 192.0.2.99 80 {{
        TCP_CHECK {{
            connect_timeout 0.3
        }}
    }}
}}
virtual_server {announced} 80 {{
    protocol TCP
    announce dev lo
    real_server 192.0.2.2 80 {{
    }}
}}
"""


def start_polling_master(lab: Lab, *, more_global: str = "") -> None:
    """Start it on d1. Each run of its `MISC_CHECK` adds the time to the file `runs`. d2 is only a peer."""
    for number in (1, 2):
        lab.hosts[f"d{number}"].run_ip(f"address add fd00::{number}/64 dev eth0 nodad")
    lab.hosts["d1"].run_ip("link add sync0 type bridge", "link set sync0 up")  # it has no address
    options = "vrrp_garp_master_refresh 1\nmetrics_address 127.0.0.1:9165\nlvs_sync_daemon sync0 inst FOUR"
    four = "unicast_peer {\n192.0.2.2\n}\ntrack_script {\nslow\n}\nvip_lifetime 4\ntrack_gateway 192.0.2.2"
    six = "unicast_src_ip fd00::1\nunicast_peer {\nfd00::2\n}\nvip_lifetime 4"
    lab.start(
        "d1",
        OURS,
        f"global_defs {{\n{options}\n{more_global}\n}}\n",
        _TRACKERS,
        instance("FOUR", vrid=51, interval=INTERVAL, more=four),
        instance("SIX", vrid=52, interval=INTERVAL, vips=("fe80::100",), more=six),
        instance("VMAC", vrid=53, interval=INTERVAL, vips=("192.0.2.103/24",), more="use_vmac"),
        _POOLS.format(vip=VIP, announced=ANNOUNCED, runs=lab.directory / "runs"),
    )
    lab.until(lambda: list(lab.daemons["d1"].states().values()) == 3 * ["MASTER"], lasting=2, what="all are MASTER")
    lab.until((lab.directory / "runs").exists, what="the MISC_CHECK runs")
    lab.until(lambda: serves(lab.hosts["d1"]), what="the metrics are served")
