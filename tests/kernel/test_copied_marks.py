"""With `keep_connections`, the copies of a firewall mark are bound to their real servers."""

from __future__ import annotations

from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from pyvrrp.cli.server_reader import ServerReader
from pyvrrp.kernel.lvs.ipvs_connections import counters
from tests.kernel.helpers.copying_pair import INSIDE, copied
from tests.kernel.helpers.traffic_bed import (
    CLIENT,
    CLIENT6,
    FAMILIES,
    PORT,
    VIP,
    VIP6,
    TrafficBed,
    pool,
    server,
    virtual,
)
from tests.topology.helpers.lab import instance
from tests.topology.helpers.net import inside

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 35

INSIDE6 = "fd71::1"


def configuration(chosen: str, *, has_others: bool = True) -> str:
    """Each IP version has a persistent NAT pool with a mark. New clients get the `chosen` server."""
    excluded = f"virtual_ipaddress_excluded {{\n{VIP6}/64\n{INSIDE6}/64 dev eth1\n}}"
    more = f"nopreempt\nkeep_connections\ndown_timer_adverts 8\n{excluded}"
    text = instance("web", interval=0.5, vips=(f"{VIP}/24", f"{INSIDE}/24 dev eth1"), more=more)
    weights = (int(chosen == "rs1"), int(chosen == "rs2"), 0)
    for family, vip in FAMILIES.items():
        servers = pool(family=family, weights=weights) if has_others else server(chosen, family)
        block = virtual(servers, family=family, more="persistence_timeout 900")
        text += block.replace(f"{vip} {PORT}", "fwmark 7").replace("protocol TCP", f"ip_family {family}")
    return text


def prepare(bed: TrafficBed) -> None:
    for host in bed.servers.values():
        host.run_ip(f"route replace {CLIENT}/32 via {INSIDE}", f"route replace {CLIENT6}/128 via {INSIDE6}")
    for host in bed.directors.values():
        host.run("tc", "qdisc", "add", "dev", "eth0", "ingress")
        for match in (f"protocol ip u32 match ip dst {VIP}", f"protocol ipv6 u32 match ip6 dst {VIP6}"):
            host.run(*f"tc filter add dev eth0 ingress {match} action skbedit mark 7".split())


def counted(bed: TrafficBed) -> tuple[int, int]:
    """Return how many connections the real servers of d2 have, and how many of them are active."""
    with inside(bed.directors["d2"].namespace):
        found = counters()
    return found.entries, found.active


def reported_by_drain(bed: TrafficBed) -> list[int]:
    """Return the active connections that `pyvrrp drain` would report for each real server of d2."""
    daemon = bed.daemons["d2"]
    servers = [real["address"] for each in daemon.part("lvs")["virtual_servers"] for real in each["real_servers"]]
    return [ServerReader(daemon.socket, address, None).read().active for address in servers]


def test_clients_keep_their_server_after_a_takeover_until_it_is_removed(tmp_path: Path) -> None:
    with closing(TrafficBed(tmp_path, directors=2)) as bed, ExitStack() as stack:
        prepare(bed)
        flows = [stack.enter_context(bed.datagrams(family, patience=1)) for family in FAMILIES]

        def wait_for_flows(name: str) -> None:
            bed.until(lambda: {ask() for ask in flows} == {name}, what=f"the UDP flows reach {name}")

        def reported_after_packets() -> list[int]:
            """A moment after the takeover, the daemon makes all copies inactive until their next packet."""
            assert [connection.ask() for connection in connections] == ["rs1", "rs1"]
            return reported_by_drain(bed)

        bed.start(configuration("rs1"), "d1")
        bed.until(lambda: bed.directors["d1"].holds(VIP) and len(bed.table("d1")) == 8, what="d1 balances")
        wait_for_flows("rs1")
        connections = [stack.enter_context(closing(bed.connect(family))) for family in FAMILIES]
        assert [connection.ask() for connection in connections] == ["rs1", "rs1"]
        bed.start(configuration("rs2"), "d2")
        bed.until(lambda: copied(bed, "d2") >= 6, what="d2 has the flows, the connections and their templates")
        bed.until(lambda: counted(bed) == (2, 0), what="the flows are bound, but not active")
        for device in ("eth0", "eth1"):
            bed.net.set_cable(bed.directors["d1"], device, up=False)
        bed.until(lambda: bed.directors["d2"].holds(VIP), what="d2 takes over")
        wait_for_flows("rs1")
        bed.until(lambda: reported_after_packets() == [1, 0, 0, 1, 0, 0], what="drain counts the TCP copies")
        assert counted(bed)[1] == 0, "the counters of IPVS lack the TCP copies"
        assert [bed.ask(family) for family in FAMILIES] == ["rs1", "rs1"]

        bed.directors["d2"].set_sysctls("net.ipv4.vs.expire_nodest_conn=1")
        bed.reload(configuration("rs2", has_others=False), "d2")
        wait_for_flows("rs2")
