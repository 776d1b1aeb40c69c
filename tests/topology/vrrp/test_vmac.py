"""Virtual MAC devices after deletions, crashes and reloads, with their addresses and kernel settings."""

from __future__ import annotations

import json
import re
import socket

import pytest
from scapy.layers.inet6 import ICMPv6ND_RA, ICMPv6NDOptPrefixInfo, IPv6
from scapy.layers.l2 import Ether

from tests.interop.helpers.pairs import settings
from tests.topology.helpers.commands import restart
from tests.topology.helpers.daemons import OURS, crash, pyvrrp
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import inside, monitored

pytestmark = pytest.mark.root

NAME = "vrrp.51"
MAC = "00:00:5e:00:01:33"
MAC6 = "00:00:5e:00:02:33"
GLOBAL = "2001:db8::100"
SIX = ("fe80::100/64", f"{GLOBAL}/64")
SILENCE = "net.ipv4.igmp_link_local_mcast_reports"


def conf(more: str = "", priority: int = 150, device: str = "eth0") -> str:
    return instance(priority=priority, more=f"use_vmac\n    {more}", device=device)


def setting(lab: Lab, path: str) -> str:
    return lab.hosts["d1"].run("sysctl", "-n", path).strip()


def index(lab: Lab, device: str = NAME) -> int:
    found = lab.hosts["d1"].netlink.link_lookup(ifname=device)
    return int(found[0]) if found else 0


def transitions(lab: Lab) -> list[str]:
    return [transition["new"] for transition in lab.daemons["d1"].instance("VI_1")["transitions"]]


def until_holds(lab: Lab, device: str = NAME) -> None:
    host = lab.hosts["d1"]
    lab.until(lambda: index(lab, device) and f"{VIP}/24" in host.addresses(device), what=f"VIP on {device}")


def test_a_deleted_vmac_is_restored_without_a_failover(lab: Lab) -> None:
    lab.start("d1", OURS, conf())
    until_holds(lab)
    before, since = index(lab), len(lab.tap.adverts())
    lab.hosts["d1"].netlink.link("del", index=before)
    lab.until(lambda: index(lab) not in (0, before), what="another device")
    until_holds(lab)
    lab.until(lambda: len(lab.tap.adverts()) > since + 5, what="advertisements continue")
    assert {advert.mac for advert in lab.tap.adverts()} == {MAC}
    assert transitions(lab) == ["BACKUP", "MASTER"]


def test_a_vmac_that_is_down_is_a_fault(lab: Lab) -> None:
    lab.start("d1", OURS, conf())
    until_holds(lab)
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["stats"]["advert_sent"] > 12, what="it has settled")
    lab.hosts["d1"].set_link(NAME, up=False)
    lab.until(lambda: transitions(lab)[-1] == "FAULT", what="a fault")
    lab.hosts["d1"].set_link(NAME, up=True)
    lab.until(lambda: transitions(lab)[-1] == "MASTER", what="it is master again")


def test_advertisements_continue_when_the_source_address_is_removed(lab: Lab) -> None:
    """With IPv6, the kernel checks the source address of each packet."""
    host = lab.hosts["d1"]
    vips = ("fe80::100/64", "2001:db8::100/64")
    lab.start("d1", OURS, instance(priority=150, more="use_vmac", vips=vips))
    lab.until(lambda: index(lab) and "2001:db8::100/64" in host.addresses(NAME), what="d1 is master")
    addresses = set(host.addresses(NAME))
    assert len(addresses) == 3
    for command in (["addr", "flush", "dev", NAME], ["link", "set", NAME, "down"], ["link", "set", NAME, "up"]):
        host.run("ip", "-6", *command)
    lab.until(lambda: set(host.addresses(NAME)) == addresses, what="all addresses are there again")
    since = len(lab.tap.adverts())
    lab.until(lambda: len(lab.tap.adverts()) > since + 5, what="advertisements continue")


def test_the_parent_interface_is_created_late_and_again(lab: Lab) -> None:
    host = lab.hosts["d1"]
    lab.start("d1", OURS, conf(device="late0"))
    lab.until(lambda: "Entering FAULT STATE" in lab.daemons["d1"].log(), what="the instance waits in FAULT")
    for _ in range(2):
        lab.net.plug(host, "late0", "br0")
        host.add_address("late0", "203.0.113.1/24")
        host.set_link("late0", up=True)
        until_holds(lab)
        assert setting(lab, "net.ipv4.conf.late0.arp_ignore") == "1"
        host.netlink.link("del", index=index(lab, "late0"))
        lab.until(lambda: not index(lab) and transitions(lab)[-1] == "FAULT", what="interface and VMAC are gone")


def test_a_new_worker_uses_the_vmac_of_a_killed_one(lab: Lab) -> None:
    lab.start("d1", OURS, conf())
    lab.until_master("d1")
    before = index(lab)
    crash(lab.daemons["d1"].vrrp_worker())
    lab.until(lambda: lab.daemons["d1"].log().count("Entering MASTER STATE") == 2, what="the new worker is master")
    assert index(lab) == before
    assert setting(lab, "net.ipv4.conf.eth0.arp_ignore") == "1"
    lab.stop("d1")
    assert not index(lab)
    assert setting(lab, "net.ipv4.conf.eth0.arp_ignore") == "0"


def test_rp_filter_of_all_devices_is_copied_to_each(lab: Lab) -> None:
    host = lab.hosts["d1"]
    before = {"all": "1", "eth0": "2", "lo": "0", "default": "0"}
    for device, value in before.items():
        host.set_sysctls(f"net.ipv4.conf.{device}.rp_filter={value}")
    lab.start("d1", OURS, conf("promote_secondaries"))
    until_holds(lab)
    now = {device: setting(lab, f"net.ipv4.conf.{device}.rp_filter") for device in before}
    assert now == {"all": "0", "eth0": "2", "lo": "1", "default": "1"}
    assert host.run("cat", f"/proc/sys/net/ipv4/conf/{NAME}/rp_filter").strip() == "0"
    host.set_sysctls("net.ipv4.conf.all.rp_filter=1")  # as `sysctl --system` and `ufw enable` do
    lab.until(lambda: setting(lab, "net.ipv4.conf.all.rp_filter") == "0", what="it is moved again")
    lab.stop("d1")
    assert {device: setting(lab, f"net.ipv4.conf.{device}.rp_filter") for device in before} == before


def test_a_reload_creates_and_removes_vmacs(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    until_holds(lab, "eth0")
    lab.reload("d1", conf())
    until_holds(lab)
    lab.until(lambda: f"{VIP}/24" not in lab.hosts["d1"].addresses("eth0"), what="it has moved")
    lab.reload("d1", instance(priority=150))
    until_holds(lab, "eth0")
    lab.until(lambda: not index(lab), what="the device is gone")
    assert setting(lab, "net.ipv4.conf.eth0.arp_ignore") == "0"


def test_an_instance_keeps_its_vmac_when_another_one_with_its_id_goes_and_returns(lab: Lab) -> None:
    host, six = lab.hosts["d1"], instance("SIX", vips=("fe80::100/64",), more="use_vmac")
    four = instance(priority=255, interval=10, more="use_vmac")  # a new worker is ready long before a takeover
    lab.start("d1", OURS, six, four)
    until_holds(lab, "vrrp1.51")
    daemon, before = lab.daemons["d1"], index(lab, "vrrp1.51")

    def command(*words: str) -> str:
        done = pyvrrp(*words, "--socket", daemon.socket)
        assert done.returncode == 0, done
        return done.stdout

    with monitored(host, "address") as changes:
        daemon.conf.write_text(four)
        plan = json.loads(command("reload", "--plan", "--json"))
        assert [(change["name"], change["how"]) for change in plan["changes"] if not change["within"]] == [
            ("SIX", "removed")
        ]
        command("reload")
        assert not index(lab)
        assert transitions(lab) == ["MASTER"]
        command("restart")
        daemon.conf.write_text(four + six)
        command("reload")
        assert daemon.instance("SIX")["vmac"] == "vrrp6.51"
        crash(lab.daemons["d1"].vrrp_worker())
        lab.until(lambda: len(transitions(lab)) > 1, what="the new worker has started")
    assert not [line for line in changes if line.startswith("Deleted") and f" {VIP}/" in line]
    assert index(lab, "vrrp1.51") == before
    lab.stop("d1")
    assert not host.run("ip", "link", "show", "type", "macvlan")


def test_a_vmac_that_is_renamed_in_fault_gets_its_firewall_rules(lab: Lab) -> None:
    lab.set_cable("d1", up=False)
    lab.start("d1", OURS, conf())
    lab.reload("d1", instance(priority=150, more="use_vmac other"))
    lab.until_logged("d1", "Reload complete")
    assert '"other" : "eth0"' in lab.hosts["d1"].run("nft", "list", "ruleset")


def test_a_vmac_for_ipv6_where_new_devices_have_none(lab: Lab) -> None:
    host = lab.hosts["d1"]
    host.set_sysctls("net.ipv6.conf.default.disable_ipv6=1")
    lab.start("d1", OURS, conf(f"virtual_ipaddress_excluded {{\n{GLOBAL}/64 use_vmac\n}}"))
    expected = {f"{GLOBAL}/64", "fe80::ff:fe00:1/64"}
    lab.until(lambda: index(lab, "vrrp6.51") and set(host.addresses("vrrp6.51")) == expected, what="IPv6 works")
    lab.until(lambda: lab.tap.garps(GLOBAL, mac=MAC6), what="it is announced with the virtual MAC address")
    assert setting(lab, "net/ipv4/conf/vrrp6.51/arp_ignore") == "1"


def test_what_a_script_has_set_on_a_vmac_stays_except_rp_filter(lab: Lab) -> None:
    host, rp_filter = lab.hosts["d1"], f"net/ipv4/conf/{NAME}/rp_filter"
    changed = {f"net/ipv6/conf/{NAME}/accept_ra": "2", f"net/ipv4/conf/{NAME}/arp_ignore": "2"}
    lab.start("d1", OURS, conf())
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    host.run("sysctl", "-w", *map("=".join, changed.items()), f"{rp_filter}=1")
    lab.until(lambda: setting(lab, rp_filter) == "0", what="the poll turns rp_filter off")
    lab.until(lambda: f"turned on rp_filter for {NAME}" in daemon.log(), what="it is logged")

    host.run("sysctl", "-w", f"{rp_filter}=2")
    daemon.conf.write_text(conf(f"virtual_routes {{\n2001:db8:9::/64 dev {NAME}\n}}"))
    assert pyvrrp("reload", "--socket", daemon.socket).returncode == 0
    expected = changed | {rp_filter: "0", f"net/ipv6/conf/{NAME}/disable_ipv6": "0"}  # the new route needs IPv6
    assert {path: setting(lab, path) for path in expected} == expected
    restart(lab)
    assert {path: setting(lab, path) for path in expected} == expected


def test_an_adopted_vmac_gets_the_settings_and_forgets_router_advertisements(lab: Lab) -> None:
    """keepalived and earlier releases leave such a device."""
    host = lab.hosts["d1"]
    host.run_ip(
        f"link add {NAME} link eth0 address {MAC6} type macvlan mode private",
        f"link set {NAME} addrgenmode none",
        f"link set {NAME} up",
        f"address add 2001:db8:9::9/64 dev {NAME} nodad",
    )
    with inside(lab.hosts["d2"].namespace):
        router = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    advertisement = Ether(src=lab.mac("d2"), dst="33:33:00:00:00:01") / IPv6(src="fe80::2", dst="ff02::1")
    advertisement /= ICMPv6ND_RA() / ICMPv6NDOptPrefixInfo(
        prefix="2001:db8:1::", validlifetime=900, preferredlifetime=9
    )

    def learned() -> list[str]:
        routes = host.run("ip", "-6", "route", "show", "dev", NAME)
        return re.findall("2001:db8:1:|default", f"{host.addresses(NAME)} {routes}")

    with router:
        router.sendto(bytes(advertisement), ("eth0", 0))
    lab.until(lambda: len(learned()) == 3, what="an address and two routes")
    lab.start("d1", OURS, instance(more="use_vmac", vips=SIX))
    lab.until_master("d1", GLOBAL)
    assert learned() == []
    assert "2001:db8:9::9/64" in host.addresses(NAME)
    paths = (f"net/ipv4/conf/{NAME}/arp_ignore", f"net/ipv6/conf/{NAME}/accept_ra", f"net/ipv6/conf/{NAME}/autoconf")
    assert [setting(lab, path) for path in paths] == ["1", "0", "0"]


@pytest.mark.parametrize("more", ["", "use_vmac"], ids=["plain", "vmac"])
def test_a_backup_hears_the_master_again_after_the_mtu_was_too_low_for_ipv6(lab: Lab, more: str) -> None:
    host = lab.hosts["d2"]
    host.set_sysctls("net.ipv6.conf.default.accept_dad=0")
    lab.start("d1", OURS, instance(priority=255, more=more, vips=SIX))
    lab.start("d2", OURS, instance(more=more, vips=SIX))
    lab.until_backup("d2")
    daemon = lab.daemons["d2"]
    host.run("ip", "link", "set", "eth0", "mtu", "1200")
    lab.until(lambda: daemon.states() == {"VI_1": "FAULT"}, what="it cannot receive")
    host.run("ip", "link", "set", "eth0", "mtu", "1500")
    lab.until(lambda: daemon.states() != {"VI_1": "FAULT"}, what="IPv6 is back")
    before = daemon.instance("VI_1")["stats"]["advert_rcvd"]
    lab.until(lambda: daemon.instance("VI_1")["stats"]["advert_rcvd"] > before + 3, what="it receives advertisements")
    lab.stop("d1")
    lab.until_master("d2", GLOBAL)
    assert not [address for address in host.addresses() if "5eff:fe00" in address], "none from the virtual MAC address"
    assert "IPv6 needs an MTU of at least 1280" in daemon.log()


def test_a_reload_undoes_the_group_and_the_source_address_of_a_vmac(lab: Lab) -> None:
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance(more="use_vmac group 7", vips=SIX))
    lab.until_master("d1", GLOBAL)
    assert "fe80::ff:fe00:1/64" in host.addresses(NAME)
    lab.reload("d1", instance(more="use_vmac\nvmac_xmit_base", vips=SIX))
    lab.until_logged("d1", "Reload complete")
    lab.until(lambda: set(host.addresses(NAME)) == set(SIX), what="it has only the VIPs")
    assert "group default" in host.run("ip", "link", "show", NAME)


def test_with_keep_connections_neighbors_do_not_learn_the_virtual_mac_address_for_the_own_address(lab: Lab) -> None:
    """The VMAC shares the link-local address of its parent, and the kernel probes neighbors from there."""
    host, neighbor = lab.hosts["d1"], lab.hosts["d2"]
    lab.start("d1", OURS, instance(priority=255, more="use_vmac\nkeep_connections", vips=SIX))
    lab.until_master("d1", GLOBAL)
    lab.until(lambda: "fe80::ff:fe00:2" in neighbor.run("ip", "address", "show", "-tentative"), what="d2 has IPv6")
    host.run("sysctl", "-w", f"net/ipv6/neigh/{NAME}/retrans_time_ms=100")
    host.run("ip", "neighbor", "replace", "fe80::ff:fe00:2", "dev", NAME, "lladdr", lab.mac("d2"), "nud", "probe")
    lab.until(lambda: "PROBE" not in host.run("ip", "neighbor", "show", "dev", NAME), what="the probe has ended")
    assert MAC6 not in neighbor.run("ip", "neighbor", "show", "fe80::ff:fe00:1")


def test_existing_devices(lab: Lab) -> None:
    """A suitable device is used with its own name. A device of another type keeps its name."""
    host = lab.hosts["d1"]
    host.run("ip", "link", "add", "mine", "link", "eth0", "address", MAC, "type", "macvlan", "mode", "private")
    host.run("ip", "link", "add", NAME, "type", "bridge")
    lab.start("d1", OURS, conf())
    until_holds(lab, "mine")
    shown = lab.daemons["d1"].instance("VI_1")
    assert shown["vmac"] == "mine"
    lab.stop("d1")
    host.run("ip", "link", "del", "mine", check=False)
    lab.start("d1", OURS, conf())
    until_holds(lab, "vrrp1.51")
    assert index(lab)


@pytest.mark.parametrize("after", [conf(), instance(priority=150)], ids=["with-vmac", "without"])
def test_original_settings_are_restored_after_all_processes_were_killed(lab: Lab, after: str) -> None:
    """Killed processes restore nothing. The next daemon must know the original settings."""
    host = lab.hosts["d1"]
    host.set_sysctls("net.ipv4.conf.all.rp_filter=1", SILENCE + "=1")
    before = settings(host)
    silent = "global_defs {\ndisable_local_igmp\n}\n"
    for _ in range(2):
        lab.start("d1", OURS, silent + conf())
        lab.until_master("d1")
        assert setting(lab, "net.ipv4.conf.eth0.arp_ignore") == "1"
        lab.kill("d1")
        assert host.ledgers()
        assert index(lab)
        assert setting(lab, SILENCE) == "0"
    lab.start("d1", OURS, after)
    lab.until_master("d1")
    until_holds(lab, NAME if "use_vmac" in after else "eth0")
    if "use_vmac" not in after:
        assert not index(lab)
        assert settings(host) == before
    lab.stop("d1")
    assert not index(lab)
    assert settings(host) == before
    assert setting(lab, SILENCE) == "1"
    assert not host.ledgers()
