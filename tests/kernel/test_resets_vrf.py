"""`reset_broken_connections` with the interface of the instance in a VRF."""

from __future__ import annotations

import contextlib
import signal
import socket
from pathlib import Path

import pytest

from tests.kernel.helpers.traffic_bed import DIRECTORS, VIP, VIP6, TrafficBed
from tests.topology.helpers.net import inside
from tests.topology.helpers.waiting_clients import KEYWORD, LINK, PORT, is_established

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 30


def configuration(priority: int) -> str:
    return (
        f"vrrp_instance VI {{\n version 3\n interface eth0\n virtual_router_id 5\n nopreempt\n priority {priority}\n"
        f"{LINK}{KEYWORD}\n virtual_ipaddress {{\n  {VIP}/24\n }}\n"
        f" virtual_ipaddress_excluded {{\n  {VIP6}/64\n }}\n}}\n"
    )


def test_both_ends_are_reset_after_a_pause_of_the_master(tmp_path: Path) -> None:
    with contextlib.closing(TrafficBed(tmp_path, directors=2)) as bed, contextlib.ExitStack() as stack:
        for name, host in bed.directors.items():
            host.run_ip("link add blue up type vrf table 7", "link set eth0 master blue")
            host.run_ip(f"address replace fd77::{DIRECTORS[name]}/64 dev eth0")
            host.set_sysctls("net.ipv4.tcp_l3mdev_accept=1")
        first = bed.directors["d1"]
        with inside(first.namespace):
            listener = stack.enter_context(
                socket.create_server(("", PORT), family=socket.AF_INET6, dualstack_ipv6=True)
            )
        master = bed.start(configuration(150), "d1")
        bed.until(lambda: first.holds(VIP) and first.holds(VIP6), what="d1 is master")
        with inside(bed.client.namespace):
            clients = [stack.enter_context(socket.create_connection((vip, PORT), timeout=20)) for vip in (VIP, VIP6)]
        servers = [stack.enter_context(listener.accept()[0]) for _ in clients]
        bed.until(lambda: (master.show()["resets"] or {}).get("listed") == 2, what="d1 lists the connections")
        backup = bed.start(configuration(100), "d2")
        for daemon in (backup, master):
            bed.until(lambda daemon=daemon: (daemon.show()["resets"] or {}).get("has_partner"), what="both are linked")

        port = bed.net.port(first, "eth0")
        bed.net.switch.run_ip(f"link set dev {port} nomaster")
        first.signal_all(signal.SIGSTOP)
        bed.until(lambda: not any(map(is_established, clients)), what="the clients are reset")
        first.signal_all(signal.SIGCONT)
        bed.net.switch.run_ip(f"link set dev {port} master public")
        bed.until(lambda: not any(map(is_established, servers)), what="the servers are reset")
