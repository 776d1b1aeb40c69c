"""Two directors that are each other's real servers, with DR: a frequent set-up of two machines."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kernel.helpers.traffic_bed import DIRECTORS, PORT, VIP, VIP6, TrafficBed, virtual
from tests.topology.helpers.lab import instance

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 25

POOL = {
    "inet": "".join(f"real_server 10.77.0.{number} {PORT} {{\n}}\n" for number in DIRECTORS.values()),
    "inet6": "".join(f"real_server fd77::{number} {PORT} {{\n}}\n" for number in DIRECTORS.values()),
}


@pytest.fixture
def bed(tmp_path: Path) -> Iterator[TrafficBed]:
    with contextlib.closing(TrafficBed(tmp_path, directors=2)) as made:
        yield made


def test_all_connections_succeed_before_and_after_a_failover(bed: TrafficBed) -> None:
    """The backup has the virtual address on lo, like each real server of DR. Its IPVS must not balance what the master
    sends."""

    def conf(name: str, priority: int) -> str:
        script = bed.directory / f"{name}.sh"
        more = f'notify_backup "{script} add"\nnotify_master "{script} del"\n'
        more += f"virtual_ipaddress_excluded {{\n{VIP6}/128\n}}\n"
        vrrp = instance(priority=priority, interval=1, vips=(f"{VIP}/32",), more=more)
        pools = (virtual(pool, method="DR", family=family) for family, pool in POOL.items())
        return "".join(("global_defs {\nscript_user root\n}\n", vrrp, *pools))

    def expect(master: str) -> None:
        bed.until(lambda: bed.daemons[master].instance("VI_1")["state"] == "MASTER", what=f"{master} is master")
        for family in POOL:  # the script of the backup adds one address after the other
            bed.until(lambda family=family: set(bed.asked(4, family)) == set(DIRECTORS), what=f"{master} balances")
            assert Counter(bed.asked(12, family)) == {"d1": 6, "d2": 6}, (family, bed.describe())

    for name, host in bed.directors.items():
        host.set_sysctls("net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2")
        for family in POOL:
            bed.answers.serve(host, family)
        script = bed.directory / f"{name}.sh"
        script.write_text(f"#!/bin/sh\nip address $1 {VIP}/32 dev lo\nip address $1 {VIP6}/128 dev lo nodad\n")
        script.chmod(0o755)
        bed.start(conf(name, 150 if name == "d1" else 100), name)
    expect("d1")
    bed.reload(conf("d1", 50), "d1")
    expect("d2")
