"""`reset_broken_connections` leaves the connections of IPVS alone, also those of a director that is a real server."""

from __future__ import annotations

import contextlib
import socket
from pathlib import Path

import pytest

from tests.kernel.helpers.copying_pair import copied
from tests.kernel.helpers.traffic_bed import DIRECTORS, PORT, VIP, TrafficBed, public
from tests.topology.helpers.daemons import pyvrrp
from tests.topology.helpers.net import inside
from tests.topology.helpers.waiting_clients import KEYWORD, LINK, is_established

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 40

LOCAL_PORT = 7000
"""No virtual server has it."""


def configuration(priority: int, keyword: str) -> str:
    servers = "".join(
        f"real_server {address} {PORT} {{\n}}\n" for address in (f"10.77.0.{DIRECTORS['d1']}", public("rs1"))
    )
    return (
        "vrrp_instance VI {\n version 3\n interface eth0\n virtual_router_id 5\n advert_int 2\n"
        f" nopreempt\n priority {priority}\n{LINK}{keyword}\n virtual_ipaddress {{\n  {VIP}/24\n }}\n}}\n"
        f"virtual_server {VIP} {PORT} {{\n lvs_sched rr\n lvs_method DR\n protocol TCP\n{servers}}}\n"
    )


@pytest.mark.parametrize(
    "keyword", [pytest.param(KEYWORD, id="keyword"), pytest.param("", id="control", marks=pytest.mark.release)]
)
def test_balanced_connections_continue(tmp_path: Path, keyword: str) -> None:
    with contextlib.closing(TrafficBed(tmp_path, directors=2)) as bed, contextlib.ExitStack() as stack:
        first = bed.directors["d1"]
        bed.answer_through("DR")
        first.set_sysctls("net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2")
        first.run_ip(f"address add {VIP}/32 dev lo")
        bed.answers.serve(first, "inet")
        bed.start(configuration(150, keyword), "d1")
        bed.until(lambda: f"{VIP}/24" in first.addresses("eth0") and len(bed.table("d1")) == 3, what="d1 balances")
        balanced = [stack.enter_context(contextlib.closing(bed.connect())) for _ in range(2)]
        servers = [connection.ask() for connection in balanced]
        assert set(servers) == {"d1", "rs1"}
        with inside(first.namespace):
            listener = stack.enter_context(socket.create_server(("", LOCAL_PORT)))
        with inside(bed.client.namespace):
            client = stack.enter_context(socket.create_connection((VIP, LOCAL_PORT), timeout=20))
        stack.enter_context(listener.accept()[0])
        bed.start(configuration(100, keyword), "d2")
        bed.until(lambda: copied(bed, "d2") == 2, what="d2 has the copies")
        assert pyvrrp("failover", "--force", "--socket", bed.daemons["d1"].socket).returncode == 0
        if keyword:
            bed.until(lambda: not is_established(client), what="the other client is reset")
            # This kernel cannot close sockets, so all that d1 would close are still in its list.
            assert bed.daemons["d1"].show()["resets"]["listed"] <= 1
            bed.until(lambda: "for 1 broken connection" in bed.daemons["d2"].log(), what="d2 has told only that one")
        assert [connection.ask() for connection in balanced] == servers, bed.describe()
