"""The backup of `keep_connections` is the master of a second instance, and serves its pools."""

from __future__ import annotations

from contextlib import closing
from ipaddress import ip_address
from pathlib import Path

import pytest

from pyvrrp import api
from pyvrrp.kernel.lvs import ipvs_connections
from pyvrrp.wire import ipvs_connections as wire
from tests.kernel.helpers.copying_pair import copied
from tests.kernel.helpers.traffic_bed import FAMILIES, PORT, VIP, VIP6, TrafficBed, public, server, virtual
from tests.topology.helpers.daemons import show
from tests.topology.helpers.lab import instance
from tests.topology.helpers.net import inside
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 40


def configuration(real_server: str, down_timer: int) -> str:
    """Each IP version has a pool for the VIP, and one for a firewall mark."""
    patient = f"nopreempt\ndown_timer_adverts {down_timer}\n"
    text = instance("first", interval=0.5, vips=("10.77.0.9/24",), more=f"{patient}keep_connections")
    excluded = f"virtual_ipaddress_excluded {{\n{VIP6}/64\n}}"
    text += instance("web", interval=0.5, vrid=52, vips=(f"{VIP}/24",), more=patient + excluded)
    for family, vip in FAMILIES.items():
        servers = server(real_server, family, method="DR")
        pool = virtual(servers, family=family, method="DR", more="persistence_timeout 900")
        text += pool + pool.replace(f"{vip} {PORT}", "fwmark 7").replace("protocol TCP", f"ip_family {family}")
    return text


def visit_all_pools(bed: TrafficBed, director: str, real_server: str) -> None:
    def visit() -> None:
        bed.until(lambda: {bed.ask(family) for family in FAMILIES} == {real_server}, what=f"{real_server} answers")

    visit()
    host = bed.directors[director]
    host.run("tc", "qdisc", "add", "dev", "eth0", "ingress")
    for match in (f"protocol ip u32 match ip dst {VIP}", f"protocol ipv6 u32 match ip6 dst {VIP6}"):
        host.run(*f"tc filter add dev eth0 ingress {match} action skbedit mark 7".split())
    visit()


def templates(bed: TrafficBed, real_server: str) -> int:
    """Count the templates of d2 for this server that nobody has ended."""
    addresses = tuple(ip_address(public(real_server, family)).packed for family in FAMILIES)
    with inside(bed.directors["d2"].namespace):
        return sum(record.endswith(addresses) and wire.timeout(record) > 60 for record in ipvs_connections.templates())


def test_clients_keep_the_server_that_the_holder_of_the_vip_has_chosen(tmp_path: Path) -> None:
    with closing(TrafficBed(tmp_path, directors=2)) as bed:
        bed.answer_through("DR")
        bed.directors["d2"].set_sysctls("net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2")
        bed.directors["d2"].run_ip(f"address add {VIP}/32 dev lo", f"address add {VIP6}/128 dev lo nodad")
        bed.start(configuration("rs1", 3), "d1")
        bed.until(lambda: bed.directors["d1"].holds(VIP) and len(bed.table("d1")) == 8, what="d1 balances")
        visit_all_pools(bed, "d1", "rs1")
        bed.start(configuration("rs1", 100), "d2")
        bed.until(lambda: templates(bed, "rs1") == 4, what="copies arrive although d2 has the VIPs on lo")
        socket = bed.daemons["d1"].socket
        # While d1 reads the first report of d2, a busy guest can need longer for an answer than the API waits.
        bed.until(
            lambda: "10.77.0.3 would take over" in show("--socket", socket).stdout, what="d1 has the report of d2"
        )

        api.failover("web", socket=socket, force=True)
        bed.reload(configuration("rs2", 100), "d2")
        visit_all_pools(bed, "d2", "rs2")
        bed.until(lambda: copied(bed, "d2") >= 4, what="d2 follows d1")

        def are_kept() -> bool:
            assert templates(bed, "rs2") == 4
            return True

        until(are_kept, "d2 has had time to compare its templates with the copies", lasting=7)
