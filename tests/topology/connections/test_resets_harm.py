"""The table of what `reset_broken_connections` must not harm. Each row also runs without the keyword, as a control.

`tests/kernel/test_resets.py` has the rows for IPVS, and `tests/unit/extensions/resets/test_resets.py` that for
strangers.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from pyvrrp.extensions.resets.core.machine import SETTLE_TIME
from pyvrrp.extensions.resets.core.own import GRACE_TIME
from pyvrrp.time_units import seconds
from tests.releases import LAST_VERSION
from tests.topology.helpers.commands import add_release, restart, until_reloaded
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.gateways import helper
from tests.topology.helpers.lab import CALM, VIP, VIP_2, Lab, instance
from tests.topology.helpers.routed_network import VIP_6
from tests.topology.helpers.waiting_clients import (
    CROSSED_PRIORITIES,
    KEYWORD,
    PORT,
    Waiter,
    WaitingSite,
    is_established,
)

pytestmark = pytest.mark.root

SETTLED = seconds(SETTLE_TIME) + 2
"""A wrong reset would come within this time."""
GRACE_IS_OVER = seconds(GRACE_TIME) + 2
THREE = pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
TEST = ("--test", "--port", "none", "--check")


@pytest.fixture(params=[pytest.param(KEYWORD, id="keyword"), pytest.param("", id="control", marks=pytest.mark.release)])
def site(lab: Lab, request: pytest.FixtureRequest) -> Iterator[WaitingSite]:
    with ExitStack() as stack:
        yield WaitingSite(lab, stack, request.param)


def assert_unharmed(site: WaitingSite, waiters: list[Waiter], quiet_seconds: float = SETTLED) -> None:
    site.stay_open(*waiters, seconds=quiet_seconds)
    assert [waiter.works() for waiter in waiters] == [True] * len(waiters)
    assert [name for name, daemon in site.lab.daemons.items() if "sent tickle ACKs" in daemon.log()] == []


def test_a_reload_a_restart_and_a_crash_of_the_helper(site: WaitingSite, lab: Lab) -> None:
    site.start()
    waiters = site.connect_both()
    for name in lab.hosts:
        lab.reload(name, site.conf(name, "garp_master_repeat 4"))
        until_reloaded(lab, name)
    restart(lab, name="d1")
    site.until_listed("d1", 2)
    site.until_connected()
    os.kill(helper(lab, "d1"), signal.SIGKILL)
    assert_unharmed(site, waiters)


def test_the_vip_returns_without_another_master(site: WaitingSite, lab: Lab) -> None:
    def set_fault(name: str, value: int, state: str) -> None:
        (lab.directory / f"{name}.fault").write_text(f"{value}\n")
        lab.until(lambda: lab.daemons[name].states()["web"] == state, what=f"{name} is {state}")

    site.start("track_file {\nfault weight 0\n}", f"track_file fault {{\nfile {lab.directory}/NAME.fault\n}}\n")
    waiters = site.connect_both()
    set_fault("d2", 1, "FAULT")
    set_fault("d1", 1, "FAULT")
    set_fault("d1", 0, "MASTER")
    assert_unharmed(site, waiters)


@pytest.mark.release
def test_the_only_director_stops_and_starts(site: WaitingSite, lab: Lab) -> None:
    site.start()
    waiters = site.connect_both()
    lab.stop("d2")
    lab.stop("d1")
    lab.start("d1", OURS, site.conf("d1"))
    lab.until_master("d1")
    assert_unharmed(site, waiters)


def test_a_drain(site: WaitingSite, lab: Lab) -> None:
    site.start()
    waiters = site.connect_both()
    command = [BIN / "pyvrrp", "failover", "--drain", "5m", "--socket", lab.daemons["d1"].socket]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as drain:
        try:
            lab.until_logged("d2", "drain began")
            assert_unharmed(site, waiters, GRACE_IS_OVER)
        finally:
            drain.kill()


def test_a_failover_test(site: WaitingSite) -> None:
    site.start()
    waiters = site.connect_both()
    site.command("d1", "failover", *TEST, "true")
    assert_unharmed(site, waiters)


@THREE
@pytest.mark.release
def test_a_long_failover_test_between_two_backups_of_the_link(site: WaitingSite, lab: Lab) -> None:
    vip = "192.0.2.101"
    others = {
        name: instance("other", vrid=52, priority=priority, interval=CALM, vips=(f"{vip}/24",))
        for name, priority in CROSSED_PRIORITIES.items()
    }
    site.start_files(*(site.conf(name) + other for name, other in others.items()))
    lab.until_master("d2", vip, lasting=1)
    waiter = site.connect(vip, server="d2")
    site.until_listed("d2", 1)
    on_d3 = f"! {' '.join(lab.hosts['d3'].command('ip', 'address'))} | grep -q {vip} || sleep {GRACE_IS_OVER}"
    site.command("d2", "failover", "other", "--timeout", "30s", *TEST, on_d3)
    assert_unharmed(site, [waiter])


@pytest.mark.release
def test_a_failover_test_with_a_drain(site: WaitingSite) -> None:
    site.start()
    waiters = site.connect_both()
    site.command("d1", "failover", "--drain", "5s", *TEST, "true")
    assert_unharmed(site, waiters)


def test_a_short_split_brain(site: WaitingSite, lab: Lab) -> None:
    """The advertisements get lost for some seconds, but the link works."""
    site.start()
    waiters = site.connect_both()
    site.network.filter_on_switch("ip protocol vrrp drop")
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are master")
    site.stay_open(*waiters, seconds=SETTLED)
    lab.net.switch.run("nft", "flush ruleset")
    lab.until_master("d1")
    assert_unharmed(site, waiters)


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_the_same_vip_on_another_interface_moves(site: WaitingSite, lab: Lab) -> None:
    """Routers often have fe80::1 in each network."""
    excluded = "virtual_ipaddress_excluded {\nfe80::1/64\n}"
    other = instance("other", vrid=52, device="eth1", interval=CALM, vips=(f"{VIP_2}/24",), more=excluded)
    files = [site.conf(name).replace(VIP_6, "fe80::1") + other for name in lab.hosts]
    site.start_files(files[0].replace("priority 100", "priority 150"), files[1])
    lab.until_master("d1", VIP_2)
    waiter = site.connect(f"fe80::1%{site.network.router.index('eth0')}", client=site.network.router)
    site.until_listed("d1", 1)
    site.command("d1", "failover", "other")
    assert_unharmed(site, [waiter])


def test_a_connection_that_nat_forwards(site: WaitingSite, lab: Lab) -> None:
    server = lab.net.add_host("server")
    lab.net.connect(server, "eth0", "br0", "192.0.2.21/24")
    site.listen(server)
    for host in lab.hosts.values():
        host.set_sysctls("net.ipv4.ip_forward=1")
        inward = f"chain inward {{ type nat hook prerouting priority -100; tcp dport 80 dnat to 192.0.2.21:{PORT}; }}"
        outward = f"chain outward {{ type nat hook postrouting priority 100; ip daddr 192.0.2.21 snat to {VIP}; }}"
        host.run("nft", f"table ip nat {{ {inward}; {outward}; }}")
    site.start()
    forwarded, local = site.connect(server="server", port=80), site.connect()
    lab.until(lambda: lab.daemons["d2"].show()["connections"]["copied"] == 1, what="d2 has the copy")
    site.command("d1", "failover")
    if site.keyword:
        site.until_reset(local)
        lab.until_logged("d2", "for 1 broken connection")
    site.stay_open(forwarded, seconds=SETTLED)
    assert forwarded.works()
    assert is_established(local.client) == (not site.keyword)


@pytest.mark.release
def test_a_partner_without_the_feature(site: WaitingSite, lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    add_release(LAST_VERSION, lab.directory, monkeypatch)
    site.start_files(site.conf("d1"), site.conf("d2").replace(KEYWORD, ""), programs=(OURS, LAST_VERSION))
    waiters = [site.connect()]
    if site.keyword:
        lab.until(lambda: site.resets("d1").listed == 1, what="d1 lists the connection")
        assert f"no director with {KEYWORD} is connected" in " ".join(site.command("d1", "show", "web").split())
    site.command("d1", "failover", *TEST, "true")
    assert_unharmed(site, waiters)
    site.until_connected()
