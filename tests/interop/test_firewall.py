"""Firewall rules for no_accept and VMACs: the same effect as the rules of keepalived."""

from __future__ import annotations

import pytest

from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from tests.interop.helpers.pairs import reaches, until_reached
from tests.topology.helpers.daemons import KEEPALIVED, OURS, crash
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import Host, inside

pytestmark = pytest.mark.root

EXCLUDED, GLOBAL, LINK_LOCAL = "192.0.2.101", "2001:db8::100", "fe80::55"
PROGRAMS = [OURS, pytest.param(KEEPALIVED, marks=pytest.mark.keepalived)]
ANY = pytest.mark.parametrize("program", PROGRAMS)


def resolved(host: Host, address: str) -> str:
    """The MAC address that the neighbor has learnt."""
    words = host.run("ip", "neigh", "show", "to", address, "dev", "eth0").split()
    return words[words.index("lladdr") + 1] if "lladdr" in words else ""


def assert_dropped(lab: Lab, address: str) -> None:
    """d1 accepts no packets to its address, but its neighbor learns the MAC address."""

    def is_resolved() -> bool:
        assert not reaches(lab.hosts["d2"], address), address
        return resolved(lab.hosts["d2"], address) == lab.mac("d1")

    lab.until(is_resolved, what=f"{address} is resolved")  # a lost request is repeated after a second


def tables(host: Host) -> str:
    return host.run("nft", "list", "ruleset")


def alone(lab: Lab, program: str, more: str, vips: tuple[str, ...] = (f"{VIP}/24",)) -> None:
    neighbor = lab.hosts["d2"]
    neighbor.run("ip", "addr", "add", "2001:db8::2/64", "dev", "eth0", "nodad")
    usable = ("ip", "-6", "addr", "show", "dev", "eth0", "scope", "link", "-tentative")
    lab.until(lambda: "fe80" in neighbor.run(*usable), what="a link-local address")
    lab.start("d1", program, instance(priority=150, more=more, vips=vips))
    lab.until_master("d1", vips[-1].partition("/")[0])


@ANY
def test_packets_to_an_address_of_no_accept_are_dropped(lab: Lab, program: str) -> None:
    alone(lab, program, f"no_accept\n    virtual_ipaddress_excluded {{\n {EXCLUDED}/24\n {GLOBAL}/64\n }}")
    until_reached(lab, lab.address("d1"))
    for address in (VIP, EXCLUDED, GLOBAL):
        assert_dropped(lab, address)
    lab.stop("d1")
    assert not tables(lab.hosts["d1"])


@ANY
def test_link_local_addresses_of_no_accept(lab: Lab, program: str) -> None:
    alone(lab, program, "no_accept", (f"{LINK_LOCAL}/64", f"{GLOBAL}/64"))
    for address in (LINK_LOCAL, GLOBAL):
        assert_dropped(lab, address)


@ANY
def test_all_rules_are_removed_with_a_virtual_mac_address(lab: Lab, program: str) -> None:
    alone(lab, program, "use_vmac\n    no_accept")
    assert not reaches(lab.hosts["d2"], VIP)
    lab.stop("d1")
    assert not tables(lab.hosts["d1"])


@ANY
@pytest.mark.parametrize("more", ["", "no_accept\n    priority 255"], ids=["accept", "owner"])
def test_packets_to_the_virtual_address_are_accepted(lab: Lab, program: str, more: str) -> None:
    alone(lab, program, more)
    until_reached(lab, VIP)


def test_changes_by_other_programs_are_noticed_after_own_changes(lab: Lab) -> None:
    """Own changes are not reported, and do not hide those of others."""
    host = lab.hosts["d1"]
    with inside(host.namespace):
        firewall = LinuxFirewall()
        firewall.apply("add table ip t; add chain ip t a; add chain ip t b")
        firewall.watch()
        firewall.apply("delete chain ip t a")
        assert not firewall.read("t")
        host.run("nft", "delete", "chain", "ip", "t", "b")
        firewall.apply("add chain ip t c")
        assert firewall.read("t")
        firewall.close()


def test_only_a_master_has_the_rules_and_restores_them(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=100, more="no_accept"))
    lab.until_master("d1")
    host = lab.hosts["d1"]
    assert VIP in tables(host)
    host.run("nft", "flush", "ruleset")
    lab.until(lambda: VIP in tables(host), what="the rules are back")
    lab.until_logged("d1", "another program removed rules of nftables table keepalived")
    host.run("nft", "delete", "element", "ip", "keepalived", "vips", f"{{ {VIP} }}")
    lab.until(lambda: VIP in tables(host), what="the address is back")
    lab.start("d2", KEEPALIVED, instance(priority=200))
    lab.until_master("d2")
    lab.until(lambda: VIP not in tables(host), what="the address is no longer in the rules")
    assert "table ip keepalived" in tables(host)


def test_keywords_of_iptables_are_mapped(lab: Lab) -> None:
    conf = "global_defs {\n vrrp_iptables IN OUT\n nftables own\n nftables_counters\n nftables_priority -7\n}\n"
    lab.start("d1", OURS, conf + instance(priority=100, more="no_accept"))
    lab.until_master("d1")
    found = tables(lab.hosts["d1"])
    assert "table ip own" in found
    assert "counter packets 0 bytes 0 drop" in found
    assert "filter - 7" in found
    assert not reaches(lab.hosts["d2"], VIP)
    assert lab.daemons["d1"].log().count("an nftables table is used instead") == 1


def test_rules_stay_after_a_worker_was_killed(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=100, more="no_accept"))
    lab.until(lambda: led(lab) == 1, what="d1 is MASTER and has said so")
    crash(lab.daemons["d1"].vrrp_worker())
    lab.until(lambda: led(lab) == 2, what="the new worker is master")
    assert VIP in tables(lab.hosts["d1"])
    assert not reaches(lab.hosts["d2"], VIP)


def led(lab: Lab) -> int:
    return lab.daemons["d1"].log().count("Entering MASTER STATE")
