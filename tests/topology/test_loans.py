"""Virtual addresses are on loan: the kernel removes them if nothing of the daemon runs any more."""

from __future__ import annotations

import json
import signal
import time

import pytest

from tests.topology.daemons import KEEPALIVED, OURS, pyvrrp
from tests.topology.lab import VIP, Lab, instance
from tests.topology.net import Host

pytestmark = pytest.mark.root

VIPS = (f"{VIP}/24", "192.0.2.101/24")
VIPS6 = "virtual_ipaddress_excluded {\n 2001:db8::100\n 2001:db8:1::100/64\n }"
STATIC = "static_ipaddress {\n 192.0.2.200/24 dev eth0\n 2001:db8:2::200/64 dev eth0\n}\n"


def lifetimes(host: Host) -> dict[str, int]:
    """The seconds that each address of eth0 has left. Those that stay are missing."""
    (link,) = json.loads(host.run("ip", "-j", "addr", "show", "dev", "eth0"))
    return {one["local"]: one["valid_life_time"] for one in link["addr_info"] if one["valid_life_time"] < 2**32 - 1}


def test_a_killed_director_loses_its_virtual_addresses(lab: Lab) -> None:
    """Not those that another program has added before, and no static ones."""
    host = lab.hosts["d1"]
    host.run("ip", "addr", "add", VIPS[1], "dev", "eth0")
    lab.start("d1", OURS, STATIC, instance(priority=150, more=VIPS6))
    lab.until_master("d1")
    lab.reload("d1", STATIC, instance(priority=150, vips=VIPS, more=VIPS6))
    lab.until(lambda: "192.0.2.101" in str(lab.daemons["d1"].instance("VI_1")["addresses"]), what="the reload")
    assert lifetimes(host).keys() == {VIP, "2001:db8::100", "2001:db8:1::100"}
    lab.start("d2", OURS, instance())
    lab.until_backup("d2")
    lab.kill("d1")
    lab.until_master("d2")
    lab.until(lambda: not lifetimes(host), what="the kernel removes them")
    assert all(host.holds(one) for one in ("192.0.2.101", "192.0.2.200", "2001:db8:2::200"))
    assert "2001:db8:1::" not in host.run("ip", "-6", "route", "get", "2001:db8:1::5", check=False)


def test_they_stay_with_dont_release_vrrp(lab: Lab) -> None:
    lab.start("d1", OURS, instance(), flags=("--dont-release-vrrp",))
    lab.until_master("d1")
    assert not lifetimes(lab.hosts["d1"])


def test_a_stop_also_removes_the_routes_to_their_subnets(lab: Lab) -> None:
    host = lab.hosts["d1"]
    more = "virtual_ipaddress_excluded {\n 2001:db8:1::100/64\n 2001:db8:1::101/64\n 2001:db8::100\n }"
    lab.start("d1", OURS, instance(more=more))
    lab.until_master("d1")
    assert "2001:db8:1::/64" in host.run("ip", "-6", "route")
    lab.stop("d1")
    assert "2001:db8" not in host.run("ip", "-6", "route")


def test_addresses_return_at_once_after_a_standstill(lab: Lab) -> None:
    """The other director in the configuration does not run."""
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance(more=f"{VIPS6}\n unicast_peer {{\n {lab.address('d2', 0)}\n }}", interval=1))
    lab.until_master("d1")
    host.signal_all(signal.SIGSTOP)
    lab.until(lambda: not lifetimes(host), what="the kernel removes them")
    at = lab.daemons["d1"].log()
    host.signal_all(signal.SIGCONT)
    lab.until(lambda: len(lifetimes(host)) == 3, what="all are back")
    said = lab.daemons["d1"].log().removeprefix(at)
    assert f"{VIP}/24 was removed from eth0 by the kernel, because the daemon did not run; adding it again" in said


@pytest.mark.parametrize(
    ("other", "vip"),
    [(OURS, f"{VIP}/24"), (KEEPALIVED, f"{VIP}/24"), (OURS, "2001:db8::100/64")],
    ids=["4", "keepalived", "6"],
)
def test_a_director_without_a_backup_can_stand_still_for_long(lab: Lab, other: str, vip: str) -> None:
    """A backup sends no advertisements, but its kernel reports when it joins or leaves the multicast group."""
    host, conf = lab.hosts["d1"], instance(vips=(vip,), interval=1)

    def until_loan(what: str, *, is_long: bool) -> None:
        longest = []

        def is_renewed() -> bool:
            longest.append(max(lifetimes(host).values(), default=0))
            return longest[-1] >= 23 if is_long else max(longest[-3:]) <= 7 and longest[-1] > min(longest[-3:])

        lab.until(is_renewed, what=what)

    lab.start("d1", OURS, instance(vips=(vip,), interval=1, priority=150))
    until_loan("the loan is long without a backup", is_long=True)
    lab.start("d2", other, conf)
    until_loan("it is short with a backup", is_long=False)
    done = pyvrrp("restart", "--socket", f"/run/pyvrrp/{lab.daemons['d1'].pid}.sock")
    assert done.returncode == 0, done.stderr
    lab.holds_for(lambda: lab.holders(vip.partition("/")[0]), seconds=4, what="a director has the address")
    until_loan("the next worker knows the backup, too", is_long=False)
    lab.stop("d2")
    until_loan("it is long after the backup has stopped", is_long=True)


def test_the_last_of_two_directors_can_stand_still_for_long(lab: Lab) -> None:
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance())
    lab.start("d2", OURS, instance(priority=150))
    lab.until_master("d2", lasting=1)
    lab.set_cable("d2", 0, up=False)
    lab.until(lambda: lifetimes(host).get(VIP, 0) >= 23, what="the new master has a long loan")


def test_a_director_that_stood_still_does_not_take_them_back(lab: Lab) -> None:
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance(interval=1))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=150, interval=1, more="nopreempt"))
    lab.until_backup("d2")
    host.signal_all(signal.SIGSTOP)
    lab.until_master("d2")
    at = time.time()
    host.signal_all(signal.SIGCONT)
    lab.until(lambda: "BACKUP" in lab.daemons["d1"].log().rpartition("MASTER")[2], what="d1 yields")
    assert lab.garps("d1", since=at) == []
    assert lab.holders() == ["d2"]
