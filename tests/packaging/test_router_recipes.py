"""The recipes of docs/troubleshooting.md for a router that ignores gratuitous ARP, under the real systemd."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.packaging.helpers.booted_pair import boot_pair
from tests.packaging.helpers.director import CONF, BootedDirector
from tests.releases import ROOT
from tests.topology.helpers.lab import CALM, Lab, instance
from tests.topology.helpers.routed_network import ROUTER, ROUTER_6, RoutedNetwork
from tests.waiting import until

pytestmark = [pytest.mark.release, pytest.mark.root, pytest.mark.timeout(600)]

PAGE = (ROOT / "docs/troubleshooting.md").read_text()
SECTION = PAGE.partition("## The VIP has moved, but clients do not follow")[2].partition("\n## ")[0]
VMAC_STEPS, ARPING_STEPS = re.findall(r"```sh\n(.*?)```", SECTION, re.DOTALL)
(RUN_UNIT,) = re.findall(r"`(run_unit .*?)`", SECTION)
(IPV6_LINE,) = re.findall(r"`(ExecStart=.*?)`", SECTION)
FAMILIES = pytest.mark.parametrize("vip", ["192.0.2.10", "2001:db8::10"], ids=["IPv4", "IPv6"])
UNIT_RUNS = "systemctl is-active -q vip-arp"


class RoutedPair(NamedTuple):
    network: RoutedNetwork
    first: BootedDirector
    second: BootedDirector
    vip: str

    def configure(self, line: str) -> None:
        vips = (f"{self.vip}/{64 if ':' in self.vip else 24}",)
        self.first.write(CONF, instance(priority=150, interval=CALM, vips=vips, more=line))
        self.second.write(CONF, instance(interval=CALM, vips=vips, more=line))

    def until_holds(self, director: BootedDirector) -> None:
        director.until(f"ip address | grep -qF {self.vip}/")

    def until_served(self, what: str) -> None:
        until(lambda: self.network.is_served(self.vip), what)

    def router_entry(self) -> str:
        return self.network.router.run("ip", "neighbor", "show", self.vip)

    def power_off_first(self) -> None:
        self.network.lab.net.switch.run_ip("link set d1 down")
        self.until_holds(self.second)


@pytest.fixture
def pair(tmp_path: Path, vip: str) -> Iterator[RoutedPair]:
    """A running pair without a recipe. The router has learned the first director's MAC address, and keeps it."""
    with ExitStack() as stack:
        lab = stack.enter_context(closing(Lab(tmp_path, directors=0)))
        network = RoutedNetwork(lab)
        network.ignore_announcements()
        network.keep_entries()
        made = RoutedPair(network, *boot_pair(stack, lab.net, tmp_path), vip)
        made.configure("")
        for number, director in enumerate((made.first, made.second), 1):
            director(f"""
                ip address add 2001:db8::{number}/64 dev eth0 nodad
                ip route replace default via {ROUTER}
                ip route replace default via {ROUTER_6}
                systemd-run --quiet python3 -m http.server --bind :: --directory /var/empty 80
                systemctl start dbus.socket dbus pyvrrp
            """)
            made.until_holds(made.first)
            director.until("ss -ltn | grep -q ':80 '")
        made.until_served("the client is served before the recipe")
        yield made


@pytest.mark.parametrize("vip", ["192.0.2.10"])
def test_without_a_recipe_the_client_is_cut_off(pair: RoutedPair) -> None:
    pair.power_off_first()
    assert not pair.network.is_served(pair.vip, 8)


@FAMILIES
def test_use_vmac(pair: RoutedPair) -> None:
    pair.configure("use_vmac")
    for director in (pair.second, pair.first) * 2:
        director(VMAC_STEPS)
    pair.first.until(f"ip address show vrrp.51 | grep -qF {pair.vip}/")
    pair.network.router.run_ip(f"neighbor flush to {pair.vip}")
    pair.first("ip neighbor flush dev eth0")  # so the master must ask for the router, to answer the client
    pair.until_served("the client is served after the recipe")
    assert "00:00:5e:00:0" in pair.router_entry()
    pair.power_off_first()
    pair.until_served("the client follows after a power loss")


@FAMILIES
def test_requests_of_the_master(pair: RoutedPair) -> None:
    first, second, switch = pair.first, pair.second, pair.network.lab.net.switch
    steps = re.sub("ExecStart=.*", IPV6_LINE, ARPING_STEPS) if ":" in pair.vip else ARPING_STEPS
    pair.configure(RUN_UNIT)
    for director in (second, first) * 2:
        director(steps)
    first.until(UNIT_RUNS)
    second(f"! {UNIT_RUNS}")

    # The first director never learns that there was a second master. That one sends the last request.
    pair.network.filter_on_switch("meta l4proto 112 drop")
    second.until(UNIT_RUNS)
    first("systemctl kill --signal STOP vip-arp")
    second_mac = second("cat /sys/class/net/eth0/address").strip()
    until(lambda: second_mac in pair.router_entry(), "the second master takes the router's entry")
    second("systemctl stop pyvrrp")
    second.until(f"! {UNIT_RUNS}")
    assert not pair.network.is_served(pair.vip)
    first("systemctl kill --signal CONT vip-arp")
    pair.until_served("the client returns to the true master")

    switch.run("nft", "flush ruleset")
    second("systemctl start pyvrrp")
    pair.power_off_first()
    pair.until_served("the client follows after a power loss")
