"""Virtual addresses are permanent. With vip_lifetime, the kernel removes them if the daemon does not renew them."""

from __future__ import annotations

import json
import signal
import time
from typing import Any

import pytest

from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import Host

pytestmark = pytest.mark.root

VIPS = (f"{VIP}/24", "192.0.2.101/24")
VIPS6 = "virtual_ipaddress_excluded {\n 2001:db8::100\n 2001:db8:1::100/64 no_track\n }\n"
ALL = {VIP, "2001:db8::100", "2001:db8:1::100"}
STATIC = "static_ipaddress {\n 192.0.2.200/24 dev eth0\n 2001:db8:2::200/64 dev eth0\n}\n"


def addresses(host: Host) -> dict[str, dict[str, Any]]:
    (link,) = json.loads(host.run("ip", "-j", "addr", "show", "dev", "eth0"))
    return {entry["local"]: entry for entry in link["addr_info"] if entry["scope"] == "global"}


def lifetimes(host: Host) -> dict[str, int]:
    """The seconds that each address has left. Permanent ones are missing."""
    return {name: entry["valid_life_time"] for name, entry in addresses(host).items() if entry.get("dynamic")}


def test_a_killed_director_loses_its_virtual_addresses(lab: Lab) -> None:
    """Not those that another program has added before, and no static ones."""
    host, more = lab.hosts["d1"], f"{VIPS6} vip_lifetime 4"
    host.run("ip", "addr", "add", VIPS[1], "dev", "eth0")
    lab.start("d1", OURS, STATIC, instance(more=more))
    lab.until_master("d1")
    lab.reload("d1", STATIC, instance(vips=VIPS, more=more))
    lab.until(lambda: "192.0.2.101" in str(lab.daemons["d1"].instance("VI_1")["addresses"]), what="the reload")
    lab.until(lambda: lifetimes(host).keys() == ALL, what="only our virtual addresses have a lifetime")
    lab.kill("d1")
    lab.until(lambda: not lifetimes(host), what="the kernel removes them")
    assert all(host.holds(address) for address in ("192.0.2.101", "192.0.2.200", "2001:db8:2::200"))


def test_a_reload_or_restart_adds_changes_and_removes_the_lifetime(lab: Lab) -> None:
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance(more=VIPS6))
    daemon = lab.daemons["d1"]
    lab.until_master("d1")
    permanent, routes = addresses(host), host.run("ip", "-6", "route")
    assert not lifetimes(host)

    def reload(seconds: int) -> None:
        lab.reload("d1", instance(more=f"{VIPS6} vip_lifetime {seconds}"))
        lab.until(
            lambda: {address for address, left in lifetimes(host).items() if 0 <= seconds - left < 99} == ALL,
            what="set",
        )

    reload(5000)
    reload(100)
    lab.reload("d1", instance(more=VIPS6))
    lab.until(lambda: addresses(host) == permanent, what="they are permanent")
    reload(5000)
    daemon.conf.write_text(daemon.conf.read_text().replace("vip_lifetime 5000", ""))
    done = pyvrrp("restart", "--socket", daemon.socket)
    assert done.returncode == 0, done.stderr
    lab.until(lambda: addresses(host) == permanent, what="they are permanent after the restart")
    assert host.run("ip", "-6", "route") == routes
    assert daemon.log().count("Entering MASTER") == 1


def test_renewals_do_not_restart_preferred_lft(lab: Lab) -> None:
    host, address = lab.hosts["d1"], "2001:db8:1::100"
    more = f"virtual_ipaddress_excluded {{\n {address}/64 preferred_lft 3\n }}\n vip_lifetime 4"
    lab.start("d1", OURS, instance(more=more))
    lab.until_master("d1")
    lab.until(lambda: addresses(host).get(address, {}).get("deprecated"), what="it is deprecated", lasting=1.5)


@pytest.mark.parametrize("flags", [(), ("--dont-release-vrrp",)])
def test_a_stop_leaves_nothing_that_expires(lab: Lab, flags: tuple[str, ...]) -> None:
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance(more=f"{VIPS6} vip_lifetime 100"), flags=flags)
    lab.until_master("d1")
    assert lifetimes(host).keys() == ALL
    lab.stop("d1")
    assert not lifetimes(host)
    assert host.holds(VIP) == ("2001:db8" in host.run("ip", "-6", "route")) == bool(flags)
    assert "expires" not in host.run("ip", "-6", "route")


@pytest.mark.parametrize("has_backup", [False, True])
def test_a_stall_that_is_longer_than_the_lifetime(lab: Lab, has_backup: bool) -> None:
    """Alone, the director becomes MASTER again with everything. It does not disturb another master."""
    host = lab.hosts["d1"]
    more = f"{VIPS6} vip_lifetime 3\n nopreempt\n virtual_routes {{\n 10.9.0.0/16 dev eth0 src {VIP} no_track\n }}"
    lab.start("d1", OURS, instance(priority=150, interval=0.5, more=more))
    daemon = lab.daemons["d1"]
    lab.until_master("d1")
    if has_backup:
        lab.start("d2", OURS, instance(interval=0.5, more=more))
        lab.until_backup("d2")
    host.signal_all(signal.SIGSTOP)
    lab.until(lambda: not lifetimes(host), what="the kernel removes the addresses")
    if has_backup:
        lab.until_master("d2")
    before, at = daemon.log(), time.time()
    host.signal_all(signal.SIGCONT)
    lab.until(lambda: "the virtual addresses have expired (vip_lifetime 3)" in daemon.log(), what="the log")
    if has_backup:
        lab.until(lambda: "Entering BACKUP" in daemon.log().removeprefix(before), what="d1 is a backup")
        assert (lab.adverts("d1", since=at), lab.garps("d1", since=at), lab.holders()) == ([], [], ["d2"])
    else:
        lab.until(lambda: "Entering MASTER" in daemon.log().removeprefix(before), what="a new transition")
        lab.until(lambda: lifetimes(host).keys() == ALL and "10.9.0.0" in host.run("ip", "route"), what="all is back")
    assert "another program" not in daemon.log()
