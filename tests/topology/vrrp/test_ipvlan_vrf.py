"""ipvlan devices and VRFs with a real kernel."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.topology.helpers.commands import restart
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import monitored

pytestmark = [pytest.mark.root, pytest.mark.uml]
COST = 40

VRID = 51
NAME = f"vrrp.{VRID}"


def link(lab: Lab, name: str, device: str = NAME) -> dict[str, Any]:
    found: list[dict[str, Any]] = json.loads(lab.hosts[name].run("ip", "-d", "-j", "link", "show", "dev", device))
    return found[0]


def test_an_ipvlan_advertises_from_its_own_address(lab: Lab) -> None:
    for number in (1, 2):
        own = f"use_ipvlan 192.0.2.2{number}/24 private"
        lab.start(f"d{number}", OURS, instance(priority=200 - 50 * number, interval=1, more=own))
        if number == 1:
            lab.until_master("d1")
    lab.until_backup("d2")
    lab.until(lambda: lab.tap.adverts(VRID, source="192.0.2.21"), what="d1 advertises")
    assert {f"{VIP}/24", "192.0.2.21/24"} <= set(lab.hosts["d1"].addresses(NAME))
    found = link(lab, "d1")["linkinfo"]
    assert (found["info_kind"], found["info_data"]["mode"]) == ("ipvlan", "l2")
    assert lab.hosts["d1"].run("sysctl", "-n", f"net/ipv6/conf/{NAME}/disable_ipv6").strip() == "1"
    lab.stop("d1")
    lab.until(lambda: f"{VIP}/24" in lab.hosts["d2"].addresses(NAME), what="d2 takes over")
    assert "192.0.2.21/24" not in lab.hosts["d1"].addresses()


@pytest.mark.release
def test_ipvlans_with_one_id_keep_their_names_at_a_restart(lab: Lab) -> None:
    """Unlike VMACs, they do not differ in their MAC addresses."""
    host = lab.hosts["d1"]
    host.set_sysctls("net.ipv6.conf.default.disable_ipv6=1")
    four = instance(priority=255, interval=10, more="use_ipvlan 192.0.2.21/24")
    six = instance("SIX", priority=255, interval=10, vips=("fe80::100/64",), more="use_ipvlan")
    lab.start("d1", OURS, four, six)
    lab.until(lambda: host.holds(VIP) and host.holds("fe80::100"), what="both are masters")
    with monitored(host, "address") as changes:
        lab.daemons["d1"].conf.write_text(six + four)
        restart(lab)
    assert not [line for line in changes if "Deleted" in line]
    assert [lab.daemons["d1"].instance(name)["vmac"] for name in ("VI_1", "SIX")] == [NAME, "vrrp6.51"]


def test_a_vmac_belongs_to_the_vrf_of_its_parent(lab: Lab) -> None:
    host = lab.hosts["d1"]
    host.run("ip", "link", "add", "red", "type", "vrf", "table", "10")
    host.set_link("red", up=True)
    host.run("ip", "link", "set", "eth0", "master", "red")
    lab.start("d1", OURS, instance(priority=150, interval=1, more="use_vmac"))
    lab.until_master("d1")
    assert link(lab, "d1")["master"] == "red"
    for words, vrf in ((["nomaster"], None), (["master", "red"], "red")):
        host.run("ip", "link", "set", "eth0", *words)
        lab.until(lambda vrf=vrf: link(lab, "d1").get("master") == vrf, what="the VMAC follows")
    lab.until(lambda: VIP in host.run("ip", "route", "show", "table", "10"), what="the VIP is in the VRF")


def test_unicast_in_a_vrf_needs_no_interface(lab: Lab) -> None:
    for number in (1, 2):
        host = lab.hosts[f"d{number}"]
        host.run("ip", "link", "add", "red", "type", "vrf", "table", "10")
        host.set_link("red", up=True)
        host.run("ip", "link", "set", "eth0", "master", "red")
        text = instance(priority=200 - 50 * number, interval=1, vips=(f"{VIP}/24 dev eth0",))
        more = f"vrf red\n unicast_src_ip 192.0.2.{number}\n unicast_peer {{\n 192.0.2.{3 - number}\n }}\n"
        lab.start(f"d{number}", OURS, text.replace("    interface eth0\n", more))
        if number == 1:
            lab.until_master("d1")
    lab.until_backup("d2")
    before = len(lab.tap.adverts(VRID))
    lab.until(lambda: len(lab.tap.adverts(VRID)) > before + 3, what="advertisements")
    assert lab.holders() == ["d1"]
    lab.stop("d1")
    lab.until_master("d2")
