"""A plain failover to a backup whose service has ended."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from pyvrrp.cli.failover import failover
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import CALM, VIP, Lab, instance
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root

VIP_6 = "fd00::100"


@contextmanager
def served_by_the_master_only(lab: Lab, vip: str = VIP, backup: str = OURS) -> Iterator[str]:
    """Yields the control socket of the master. With nopreempt, the VIP would not return by itself."""
    is_ipv6 = ":" in vip
    vips = (f"{vip}/64",) if is_ipv6 else (f"{vip}/24",)
    for number, host in enumerate(lab.hosts.values(), 1):
        host.set_sysctls("net.ipv4.ip_nonlocal_bind=1", "net.ipv6.ip_nonlocal_bind=1")
        host.run_ip(f"address add fd00::{number}/64 dev eth0 nodad")
    with inside(lab.hosts["d1"].namespace):
        server = socket.create_server((vip, 80), family=socket.AF_INET6 if is_ipv6 else socket.AF_INET)
    with server:
        lab.start("d1", OURS, instance(priority=150, interval=CALM, vips=vips, more="nopreempt"))
        lab.until_master("d1", vip)
        lab.start("d2", backup, instance(priority=100, interval=CALM, vips=vips, more="nopreempt"))
        lab.until_backup("d2")
        yield lab.daemons["d1"].socket


@pytest.mark.parametrize(
    ("vip", "backup"),
    [(VIP, OURS), pytest.param(VIP_6, KEEPALIVED, marks=[pytest.mark.release, pytest.mark.keepalived])],
)
def test_the_vip_returns_unless_the_failover_is_forced(
    lab: Lab, capsys: pytest.CaptureFixture[str], vip: str, backup: str
) -> None:
    with served_by_the_master_only(lab, vip, backup) as control:
        assert failover(socket=control) == 1
        output = " ".join("".join(capsys.readouterr()).split())
        assert f"but has refused all connections to {vip} 80/tcp for 7 s. This director is master again" in output
        lab.until(lambda: lab.holders(vip) == ["d1"], what="d1 has the VIP again")
        assert lab.daemons["d1"].instance("VI_1")["failover"] == "off"

        assert failover(force=True, socket=control) == 0
        assert lab.holders(vip) == ["d2"]


@pytest.mark.release
def test_the_vip_stays_behind_a_firewall_that_rejects_this_director(lab: Lab) -> None:
    with served_by_the_master_only(lab) as control:
        rule = "table inet f { chain input { type filter hook input priority 0; tcp dport 80 reject; }; }"
        lab.hosts["d2"].run("nft", rule)
        assert failover(socket=control) == 0
        assert lab.holders() == ["d2"]
