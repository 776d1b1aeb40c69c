"""`track_virtual_servers` with real daemons."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from subprocess import CompletedProcess

import pytest

from tests.topology.helpers.daemons import OURS, crash, pyvrrp
from tests.topology.helpers.lab import CALM, VIP, Lab, instance
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.net import Host

pytestmark = pytest.mark.root
POOL = f"""
virtual_server {VIP} 80 {{
    protocol TCP
    lb_algo rr
    lb_kind NAT
    delay_loop 0.5
    connect_timeout 1
    retry 1
    delay_before_retry 0.1
    real_server 192.0.2.3 80 {{
        TCP_CHECK {{
        }}
    }}
}}
"""
LOST = f"no quorum for {VIP}:80"


def run(lab: Lab, name: str, *words: str) -> CompletedProcess[str]:
    return pyvrrp(*words, "--socket", lab.daemons[name].socket)


def says(lab: Lab, name: str, *words: str) -> str:
    return " ".join(run(lab, name, *words).stdout.split())


def until_priority(lab: Lab, name: str, health: str, priority: int) -> None:
    def present() -> tuple[str, int]:
        found = lab.daemons[name].instance("VI_1")
        return found["track_virtual_servers"]["health"], found["effective_priority"]

    lab.until(lambda: present() == (health, priority), within=60, what=f"{name} is {health}, with priority {priority}")


def start_pair(lab: Lab, more: str = "") -> None:
    for name in ("d1", "d2"):
        lab.hosts[name].set_sysctls("net.ipv4.ip_forward=1")
        lab.start(name, OURS, instance(interval=CALM, more=f"nopreempt\ntrack_virtual_servers\n{more}"), POOL)
        lab.until_master("d1")
    until_priority(lab, "d2", "serving", 100)


@pytest.fixture
def server(lab: Lab) -> Iterator[Host]:
    host = lab.net.add_host("server")
    lab.net.plug(host, "eth0", "br0")
    host.add_address("eth0", "192.0.2.3/24")
    host.set_link("eth0", up=True)
    with closing(Listeners()) as listeners:
        listeners.tcp(host, 80)
        yield host


def test_the_vip_leaves_a_master_without_servers_or_forwarding(lab: Lab, server: Host) -> None:
    start_pair(lab, "keep_connections")
    server.run_ip("route add blackhole 192.0.2.1")
    lab.until_master("d2")
    assert LOST in says(lab, "d1", "show")
    lab.until(lambda: f"this director cannot serve: {LOST}" in says(lab, "d1", "events"), what="the event")
    lab.until(lambda: f"fails there ({LOST})" in says(lab, "d2", "show"), within=60, what="d2 knows it")
    for options in ((), ("--test",)):
        refused = run(lab, "d2", "failover", *options)
        assert (refused.returncode, LOST in " ".join(refused.stderr.split())) == (1, True)
    server.run_ip("route del blackhole 192.0.2.1")
    lab.until_logged("d1", "Changing effective priority from 3 to 100")
    assert lab.holders() == ["d2"]
    lab.hosts["d2"].set_sysctls("net.ipv4.ip_forward=0")
    lab.until_master("d1")
    lab.until_logged("d2", f"cannot serve: net.ipv4.ip_forward is 0 for {VIP}:80")
    lab.hosts["d2"].set_sysctls("net.ipv4.ip_forward=1")
    lab.until_logged("d2", "this director can serve again")


def test_new_workers_move_nothing_while_neither_director_can_serve(lab: Lab, server: Host) -> None:
    start_pair(lab, "down_timer_adverts 6")
    server.set_link("eth0", up=False)
    for name in ("d1", "d2"):
        lab.until_logged(name, "Changing effective priority from 100 to 3")
    for name in ("d1", "d2"):
        assert run(lab, name, "restart").returncode == 0
    for worker in lab.daemons["d2"].show()["daemon"]["workers"]:
        crash(worker["pid"])
    for name in ("d1", "d2"):
        until_priority(lab, name, "lost", 3)
    assert "Entering MASTER" not in lab.daemons["d2"].log()
    server.run_ip("route add blackhole 192.0.2.1")
    server.set_link("eth0", up=True)
    lab.until_master("d2")


@pytest.mark.parametrize("service", ["2001:db8::100 80", "fwmark 7"])
def test_ipv6_and_firewall_marks(lab: Lab, service: str) -> None:
    vip = "2001:db8::100"
    pool = (
        POOL.replace(f"{VIP} 80", service)
        .replace("192.0.2.3", "2001:db8::21")
        .replace("TCP_CHECK {", "TCP_CHECK {\nconnect_ip 127.0.0.1")
    )
    text = instance(vips=("fe80::100/64", f"{vip}/64"), more="nopreempt\ntrack_virtual_servers")
    with closing(Listeners()) as listeners:
        for name in ("d1", "d2"):
            listeners.tcp(lab.hosts[name], 80)
            lab.hosts[name].set_sysctls("net.ipv6.conf.all.forwarding=1")
            lab.start(name, OURS, text, pool)
            lab.until_master("d1", vip)
        until_priority(lab, "d2", "serving", 100)
        lab.hosts["d1"].set_sysctls("net.ipv6.conf.all.forwarding=0")
        lab.until_master("d2", vip)
        lab.until_logged("d1", "cannot serve: net.ipv6.conf.all.forwarding is 0")
