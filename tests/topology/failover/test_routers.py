"""`failover --test` and `doctor` are compared with a real client behind the router, in healthy and in broken networks.

While the client is served, no command may fail. While it is cut off, each command must fail, or name the gateway or
the switch. d1 is the master, and runs the test.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext
from dataclasses import dataclass
from ipaddress import ip_address
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.cli.failover import try_failover
from pyvrrp.observe.control import read_status
from pyvrrp.observe.failover_report import Ending
from pyvrrp.time_units import SECOND
from pyvrrp.tools.failover_client import end_test, run_test
from tests.releases import LAST_VERSION
from tests.topology.helpers.commands import add_release
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS
from tests.topology.helpers.findings import conf, doctor, of, repair, report
from tests.topology.helpers.lab import CALM, VIP, Lab, instance
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.routed_network import ROUTER, ROUTER_6, ROUTER_MAC, VIP_6, RoutedNetwork

pytestmark = pytest.mark.root

PINGS = ("icmp type echo-request", "icmpv6 type echo-request")
FOLLOWED = "The gateway {router} has followed {vip} to the other director and back."
NOT_TESTED = "behind a router were not tested: "
STAYED = "but the gateway {router} still sent the packets for {vip} to this director"
NOT_BACK = "this director is master again, but the packets of the gateway {router} for {vip} do not reach it"
REPAIRED = "the gateway {router} did not follow {vip} back. The test has repaired the gateway's entry"
DELIVERS = "The gateway {router} sends the packets for {vip} to the master."
NETWORK_CHECKS = ("gateway", "two-masters", "address-in-use", "duplicate-address", "vip-unreachable", "port-refused")
"""The checks of doctor that a network can cause. Others depend on the machine that runs the tests."""
Step = Callable[[RoutedNetwork, str], None]
"""Changes the network. It also gets the VIP."""


def drop_pings(network: RoutedNetwork, _: str) -> None:
    network.filter_on_router("input", *(f"{ping} drop" for ping in PINGS))


def answer_only_own_addresses(network: RoutedNetwork, _: str) -> None:
    network.filter_on_router("input", f"ip saddr {VIP} {PINGS[0]} drop", f"ip6 saddr {VIP_6} {PINGS[1]} drop")


def forward_nothing_back(network: RoutedNetwork, _: str) -> None:
    network.filter_on_router("forward", "iifname eth0 oifname eth0 drop")


def drop_all_pings(network: RoutedNetwork, _: str) -> None:
    network.filter_on_router("prerouting", *(f"{ping} drop" for ping in PINGS))


def drop_pings_on_directors(network: RoutedNetwork, _: str) -> None:
    rules = "; ".join(f"{ping} drop" for ping in PINGS)
    for host in network.lab.hosts.values():
        host.run("nft", f"table inet f {{ chain i {{ type filter hook input priority 0; {rules}; }}; }}")


def translate_and_admit_only_directors(network: RoutedNetwork, _: str) -> None:
    network.router.run("nft", "table ip n { chain p { type nat hook postrouting priority 100; masquerade; }; }")
    rule = f"ip saddr {ROUTER} {PINGS[0]} drop"
    for host in network.lab.hosts.values():
        host.run("nft", f"table inet f {{ chain i {{ type filter hook input priority 0; {rule}; }}; }}")


def be_a_vrrp_pair(network: RoutedNetwork, _: str) -> None:
    """The gateway's address has a virtual MAC address. The router forwards packets with its own."""
    network.router.set_sysctls("net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2")
    network.router.run_ip(
        f"address del {ROUTER}/24 dev eth0",
        f"address del {ROUTER_6}/64 dev eth0",
        "address add 192.0.2.252/24 dev eth0",
        "address add 2001:db8::252/64 dev eth0 nodad",
        "link add vrrp link eth0 address 00:00:5e:00:01:fe up type macvlan",
        f"address add {ROUTER}/32 dev vrrp",
        f"address add {ROUTER_6}/128 dev vrrp nodad",
    )


def answer_all_arp(network: RoutedNetwork, _: str) -> None:
    network.router.set_sysctls("net.ipv4.conf.eth0.proxy_arp_pvlan=1", "net.ipv4.neigh.eth0.proxy_delay=0")


def remove_default_routes(network: RoutedNetwork, _: str) -> None:
    for host in network.lab.hosts.values():
        host.run_ip(f"route del default via {ROUTER}", f"route add 198.51.100.0/24 via {ROUTER}")


def use_another_interface(network: RoutedNetwork, vip: str) -> None:
    remove_default_routes(network, vip)
    for host in network.lab.hosts.values():
        host.run_ip("link add eth1 up type veth peer name far", "link set far up", "addr add 203.0.113.1/24 dev eth1")
        host.run_ip("route add default via 203.0.113.254")


def flood(network: RoutedNetwork, _: str) -> None:
    for name in network.lab.hosts:
        network.set_port(name, "learning off")


def ignore_announcements(network: RoutedNetwork, _: str) -> None:
    network.ignore_announcements()


def forward_on_directors(network: RoutedNetwork, _: str) -> None:
    """They know the router already. Otherwise the new master would ask for it from the VIP, and so update its cache."""
    for host in network.lab.hosts.values():
        host.set_sysctls("net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        host.run_ip(*(f"neighbor replace {router} lladdr {ROUTER_MAC} dev eth0" for router in (ROUTER, ROUTER_6)))


def let_d2_ask_for_router(network: RoutedNetwork, _: str) -> None:
    network.lab.hosts["d2"].run_ip("neighbor flush all nud permanent")


def answer_from_two_macs(network: RoutedNetwork, _: str) -> None:
    """The frames for the VIP come from the other switch of an MLAG pair."""
    rules = (f"{match} ether saddr set 02:00:00:00:00:fd" for match in (f"ip daddr {VIP}", f"ip6 daddr {VIP_6}"))
    network.filter_on_switch(*(f"iifname {network.port('router')} {rule}" for rule in rules))


def lose_announcements_of_d1(network: RoutedNetwork, _: str) -> None:
    ports = f"iifname {network.port('d1')} oifname {network.port('router')}"
    network.filter_on_switch(f"{ports} arp daddr ip {VIP} drop", f"{ports} ip6 daddr ff02::1 drop")


def allow_vip_on(*names: str) -> Step:
    def step(network: RoutedNetwork, vip: str) -> None:
        for name in network.lab.hosts:
            network.allow_addresses(name, *([vip] if name in names else []))

    return step


def drop_vrrp(network: RoutedNetwork, _: str) -> None:
    network.filter_on_switch("ip protocol 112 drop", "ip6 nexthdr 112 drop")


def allow_only_own_macs(network: RoutedNetwork, _: str) -> None:
    for name in network.lab.hosts:
        network.allow_only_own_mac(name)


def stop_learning(network: RoutedNetwork, _: str) -> None:
    for name in network.lab.hosts:
        network.stop_learning(name)


def suppress_arp(network: RoutedNetwork, vip: str) -> None:
    network.answer_from_cache(vip, "d1")


def separate_router_from_d2(network: RoutedNetwork, _: str) -> None:
    network.filter_on_switch(f"iifname {network.port('router')} oifname {network.port('d2')} drop")


@dataclass(frozen=True)
class Network:
    """A row of the table. Texts can have `{router}` and `{vip}`."""

    name: str
    steps: tuple[Step, ...] = ()
    versions: tuple[int, ...] = (4, 6)
    in_ci: int = 0
    """The IP version with which CI runs it."""
    keywords: str = ""
    """Of the instance."""
    settings: str = ""
    """Of global_defs."""
    more_vips: int = 0
    other_program: str = OURS
    learns_from_data: bool = False
    masters: tuple[str, ...] = ("d1",)
    is_served: bool = True
    """Whether the client is served by each director in turn without a repair, and there is no split brain."""
    test_says: str = FOLLOWED
    doctor_says: str = DELIVERS
    """On d1, before the test."""
    after_power_loss: str = ""
    """What doctor says on d2, when d1 has lost its power and the client is cut off."""
    after_stop: str = ""
    """The same when the daemon of d1 has stopped."""


ARPING = f'notify_master "/usr/bin/arping -c 3 -I eth0 -s {VIP} {ROUTER}"'
NOT_FORWARDED = f"{NOT_TESTED}the gateway {{router}} does not forward a ping to the other director"
NO_GATEWAY = f"{NOT_TESTED}this director has no default gateway for IPv4"
OTHER_INTERFACE = f"{NOT_TESTED}the default gateway is on eth1, but the VIP is on eth0"
NO_PING = f"{NOT_TESTED}the gateway {{router}} answers no ping"
ONLY_OWN = "the gateway {router} answers this director's own address, but not"
ELSEWHERE = "the gateway {router} sends the packets for {vip} to another machine"
SWITCH = "a switch or a hypervisor"
HEALTHY = [
    Network("plain router", in_ci=6),
    Network("use_vmac", keywords="use_vmac"),
    Network("use_vmac, and the switch floods", (flood,), keywords="use_vmac"),
    Network("the switch floods", (flood,)),
    Network("router drops pings", (drop_pings,)),
    Network("router answers only own addresses", (answer_only_own_addresses,)),
    Network("router forwards nothing back", (forward_nothing_back,), test_says=NOT_FORWARDED),
    Network(
        "router answers only own addresses, and forwards nothing back",
        (answer_only_own_addresses, forward_nothing_back),
        test_says=NOT_FORWARDED,
    ),
    Network(
        "router learns from data, and forwards nothing back",
        (forward_nothing_back,),
        learns_from_data=True,
        test_says=NOT_FORWARDED,
    ),
    Network("router neither answers nor forwards pings", (drop_all_pings,), test_says=NOT_TESTED, doctor_says=NO_PING),
    Network("directors drop pings", (drop_pings_on_directors,), test_says=f"{NOT_TESTED}the other director answers no"),
    Network("router is a VRRP pair", (be_a_vrrp_pair,)),
    Network("router answers from two MAC addresses", (answer_from_two_macs,)),
    Network("directors forward", (forward_on_directors,)),
    Network("router is a VRRP pair, and directors forward", (be_a_vrrp_pair, forward_on_directors)),
    Network("router answers all ARP requests", (answer_all_arp,), (4,)),
    Network("router is a VRRP pair, and answers all ARP requests", (be_a_vrrp_pair, answer_all_arp), (4,)),
    Network(
        "router answers all ARP requests, and is not the default gateway",
        (answer_all_arp, use_another_interface),
        (4,),
        test_says=OTHER_INTERFACE,
        doctor_says=OTHER_INTERFACE,
    ),
    Network(
        "router uses NAT, and directors drop its pings",
        (translate_and_admit_only_directors,),
        (4,),
        test_says=NOT_FORWARDED,
    ),
    Network("IP filter allows the VIP on both", (allow_vip_on("d1", "d2"),)),
    Network("no default gateway", (remove_default_routes,), (4,), test_says=NO_GATEWAY, doctor_says=NO_GATEWAY),
    Network(
        "gateway on another interface",
        (use_another_interface,),
        (4,),
        test_says=OTHER_INTERFACE,
        doctor_says=OTHER_INTERFACE,
    ),
    Network("many VIPs", more_vips=39, test_says="only 32 VIPs are tested", doctor_says="only 32 VIPs are tested"),
    Network(
        "limit for ARP",
        settings="vrrp_garp_interval 0.1\n vrrp_gna_interval 0.1\n vrrp_garp_master_repeat 1",
        more_vips=3,
        test_says="has followed {vip} to the other director and back; clients of",
    ),
    Network("other director runs keepalived", other_program=KEEPALIVED),
    Network("other director runs the last release", versions=(4,), other_program=LAST_VERSION),
    Network(
        "router ignores announcements, and a script runs arping",
        (ignore_announcements,),
        (4,),
        keywords=ARPING,
        settings="script_user root",
    ),
]
BROKEN = [
    Network(
        "router ignores announcements",
        (ignore_announcements,),
        in_ci=4,
        is_served=False,
        test_says=STAYED,
        after_power_loss=ELSEWHERE,
    ),
    Network(
        "router ignores announcements, and directors forward",
        (ignore_announcements, forward_on_directors),
        is_served=False,
        test_says=STAYED,
        after_power_loss="{router}",
    ),
    Network(
        "router ignores announcements, and forwards nothing back",
        (ignore_announcements, forward_nothing_back),
        is_served=False,
        test_says=STAYED,
        after_power_loss=ELSEWHERE,
    ),
    Network("router misses the way back", (lose_announcements_of_d1,), is_served=False, test_says=REPAIRED),
    Network(
        "router ignores announcements, directors forward, and the backup asks for the router",
        (ignore_announcements, forward_on_directors, let_d2_ask_for_router),
        is_served=False,
        test_says=REPAIRED,
    ),
    Network(
        "router does not reach the backup",
        (separate_router_from_d2,),
        is_served=False,
        test_says="the packets of the gateway {router} for {vip} did not reach that director",
    ),
    Network(
        "IP filter allows the VIP only on the backup",
        (allow_vip_on("d2"),),
        is_served=False,
        test_says=NOT_BACK,
        doctor_says=ONLY_OWN,
    ),
    Network("IP filter allows the VIP only on the master", (allow_vip_on("d1"),), is_served=False, test_says=SWITCH),
    Network(
        "IP filter, and the security group drops VRRP",
        (allow_vip_on("d1", "d2"), drop_vrrp),
        in_ci=4,
        masters=("d1", "d2"),
        is_served=False,
        test_says="the switch or the hypervisor drops VRRP",
        doctor_says="another machine has {vip}",
    ),
    Network(
        "IP filter, use_vmac, and the security group drops VRRP",
        (allow_vip_on("d1", "d2"), drop_vrrp),
        keywords="use_vmac",
        masters=("d1", "d2"),
        is_served=False,
        test_says="the switch or the hypervisor drops VRRP",
        doctor_says="another machine has {vip}",
    ),
    Network(
        "MAC filter, and use_vmac",
        (allow_only_own_macs,),
        keywords="use_vmac",
        masters=("d1", "d2"),
        is_served=False,
        test_says="the switch or the hypervisor drops VRRP",
        doctor_says=ONLY_OWN,
    ),
    Network(
        "EVPN switch answers from its cache",
        (suppress_arp,),
        is_served=False,
        test_says=SWITCH,
        after_stop="from its cache (EVPN",
    ),
    Network(
        "switch does not learn the virtual MAC address",
        (stop_learning,),
        keywords="use_vmac",
        is_served=False,
        test_says=SWITCH,
        doctor_says=ONLY_OWN,
    ),
]


def rows() -> Iterator[Any]:
    for row in (*HEALTHY, *BROKEN):
        for version in row.versions:
            marks = [] if version == row.in_ci else [pytest.mark.release]
            if row.other_program == KEEPALIVED:
                marks.append(pytest.mark.keepalived)
            yield pytest.param(row, version, id=f"{row.name}-IPv{version}", marks=marks)


@pytest.fixture
def network(lab: Lab) -> Iterator[RoutedNetwork]:
    """Both directors serve port 80 of the VIPs. The router has a long cache."""
    made = RoutedNetwork(lab)
    made.keep_entries()
    with closing(Listeners()) as listeners:
        for host in lab.hosts.values():
            listeners.tcp(host, 80, address=VIP)
            listeners.tcp(host, 80, address=VIP_6)
        yield made


def start(network: RoutedNetwork, row: Network, vip: str) -> None:
    lab = network.lab
    if ":" in vip:
        vips = (f"{vip}/64", *(f"2001:db8::{101 + number}/64" for number in range(row.more_vips)))
    else:
        vips = (f"{vip}/24", *(f"192.0.2.{101 + number}/24" for number in range(row.more_vips)))
    settings = f"global_defs {{\n {row.settings}\n}}\n"
    lab.start("d1", OURS, settings, instance(priority=150, interval=CALM, vips=vips, more=row.keywords))
    lab.until_master("d1", vip)
    lab.start("d2", row.other_program, settings, instance(priority=100, interval=CALM, vips=vips, more=row.keywords))
    lab.until_backup("d2")
    lab.until(lambda: lab.holders(vip) == list(row.masters), what=f"the masters are {row.masters}")


def compare_doctor(network: RoutedNetwork, name: str, vip: str) -> str:
    """Run doctor on a director, and compare it with the client. Returns all that it says about the network."""
    lab = network.lab
    is_healthy = network.is_served(vip) and len(lab.holders(vip)) == 1
    whole = report(lab.hosts[name], str(lab.daemons[name].conf), "--listen", "1")
    findings = of(whole["findings"], *NETWORK_CHECKS)
    texts = [f"{finding['message']}; {finding['hint']}" for finding in findings]
    said = "\n".join([*texts, *whole["not_tested"], whole["gateway_note"] or ""])
    if is_healthy:
        assert findings == []
    else:
        has_failed = any(finding["severity"] == "problem" for finding in findings)
        assert has_failed or re.search("gateway|switch", said), whole
        assert "to the master." not in said or has_failed
    return said


@pytest.mark.parametrize(("row", "version"), list(rows()))
def test_the_commands_agree_with_the_client(
    network: RoutedNetwork,
    row: Network,
    version: int,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = network.lab
    vip = VIP if version == 4 else VIP_6
    words = {"vip": vip, "router": ROUTER if version == 4 else ROUTER_6}
    for step in row.steps:
        step(network, vip)
    if row.other_program == LAST_VERSION:
        add_release(LAST_VERSION, lab.directory, monkeypatch)
    start(network, row, vip)
    assert row.doctor_says.format(**words) in compare_doctor(network, "d1", vip)
    compare_doctor(network, "d2", vip)

    learning = network.learning_from_data(vip) if row.learns_from_data else nullcontext([])
    with learning as learned, network.visiting(vip) as visits:
        status = try_failover(None, socket=f"/run/pyvrrp/{lab.daemons['d1'].pid}.sock", timeout=4 * SECOND)
    said = capsys.readouterr().out
    was_served_by_d2 = any(visit.was_served for visit in visits if visit.holders == ["d2"])
    was_served = was_served_by_d2 and network.is_served(vip) and row.masters == ("d1",)
    assert status == (0 if row.is_served else 1), said
    assert row.test_says.format(**words) in said
    assert ("ssh CLIENT" in said) == (NOT_TESTED in said or "A firewall may" in said)
    assert not re.search(r"--port none(?! --check)", said), "that test would be weaker"
    if row.learns_from_data:
        assert learned == [lab.mac("d1"), lab.mac("d2"), lab.mac("d1")]

    if row.test_says == REPAIRED:
        assert was_served
        assert network.entry(vip) == lab.mac("d1")
        return
    if row.after_power_loss:
        network.power_off("d1")
        lab.until_logged("d2", "Entering MASTER STATE")
        lab.until(lambda: "d2" in lab.holders(vip), what="d2 takes over")
        was_served = network.is_served(vip, 0.5)  # during the test, d1 may have forwarded the client to d2
        assert row.after_power_loss.format(**words) in compare_doctor(network, "d2", vip)
    if row.after_stop:
        lab.stop("d1")
        lab.until_master("d2", vip)
        assert not network.is_served(vip, 0.5)
        assert row.after_stop in compare_doctor(network, "d2", vip)
    assert was_served == row.is_served, said


def test_a_limit_for_arp_does_not_leave_the_router_with_the_backup(network: RoutedNetwork) -> None:
    """The announcements of d2 leave no turn for a question, and the router ignores them."""
    lab = network.lab
    network.ignore_announcements()
    start(network, Network("limit", settings="vrrp_garp_interval 1", more_vips=9), VIP)
    assert network.is_served(VIP, 10)
    try_failover(None, socket=f"/run/pyvrrp/{lab.daemons['d1'].pid}.sock")
    assert lab.holders() == ["d1"]
    assert network.is_served(VIP, 10)


LIMIT = "vrrp_garp_interval 1\n vrrp_gna_interval 1"
INTERRUPTED = "the command was interrupted"
ENDINGS = [
    Network("directors forward", (forward_on_directors,), in_ci=6, test_says=REPAIRED),
    Network("directors do not forward", test_says=REPAIRED),
    Network("limit for ARP", settings=LIMIT, test_says=REPAIRED),
    Network("limit for ARP, and an untested VIP", settings=LIMIT, more_vips=3, in_ci=4, test_says=""),
    Network("router drops all pings", (drop_all_pings,), test_says=""),
]


def count_announcements(log: str) -> int:
    return len(re.findall("Sending (gratuitous|unsolicited)", log))


def endings() -> Iterator[Any]:
    for row, version, ending in product(ENDINGS, (4, 6), ("complete", "interrupted")):
        marks = [] if version == row.in_ci and ending == "interrupted" else [pytest.mark.release]
        yield pytest.param(row, version, ending, id=f"{row.name}-IPv{version}-{ending}", marks=marks)
    yield pytest.param(ENDINGS[0], 4, "dead port", id="dead port", marks=pytest.mark.release)


@pytest.mark.parametrize(("row", "version", "ending"), list(endings()))
def test_the_router_ends_with_the_master(network: RoutedNetwork, row: Network, version: int, ending: str) -> None:
    """The router ignores announcements, but learns the last VIP from d2 during the test."""
    lab = network.lab
    vip, router = (VIP, ROUTER) if version == 4 else (VIP_6, ROUTER_6)
    last_vip = str(ip_address(vip) + row.more_vips)
    for step in (ignore_announcements, *row.steps, let_d2_ask_for_router):
        step(network, vip)
    lab.hosts["d1"].run_ip(f"neighbor replace {router} lladdr {ROUTER_MAC} dev eth0")  # so its kernel repairs nothing
    start(network, row, vip)
    if row.settings == LIMIT and row.test_says:  # until then, the limit leaves no turn to ask the router
        lab.until(lambda: count_announcements(lab.daemons["d1"].log()) >= 10, within=30, what="d1 has sent both bursts")
    assert network.is_served(vip, 10)
    path = f"/run/pyvrrp/{lab.daemons['d1'].pid}.sock"
    # A dead port keeps the VIPs on d2 until the timeout.
    ports = [f"[{vip}]:80" if version == 6 else f"{vip}:80"] if ending == "complete" else ["81"]
    timeout = 60 * SECOND if ending == "interrupted" else 5 * SECOND

    def router_learns_d2() -> bool:
        network.send_from_vip("d2", last_vip)
        return network.entry(last_vip) == lab.mac("d2")

    with ThreadPoolExecutor() as threads:
        running = threads.submit(run_test, path, "VI_1", ports=ports, timeout=timeout)
        lab.until(lambda: lab.holders(last_vip) == ["d2"], within=60, what="d2 takes over")
        lab.until(router_learns_d2, what="the router learns d2")
        if ending == "interrupted":
            end_test(path)
        result = running.result()
    assert lab.holders(vip) == ["d1"]
    assert network.entry(last_vip) == lab.mac("d1"), result
    assert (INTERRUPTED in result.reason) == (ending == "interrupted")
    if row.test_says:
        assert result.ending is Ending.FAILED
        assert row.test_says.format(router=router, vip=vip) in result.reason
    network.power_off("d2")
    assert network.is_served(vip, 10)


@pytest.mark.parametrize("vip", [VIP, pytest.param(VIP_6, marks=pytest.mark.release)])
def test_doctor_notices_a_detour_through_the_backup(network: RoutedNetwork, vip: str) -> None:
    lab = network.lab
    network.ignore_announcements()
    forward_on_directors(network, vip)
    start(network, Network("detour"), vip)
    network.router.run_ip(f"neighbor replace {vip} lladdr {lab.mac('d2')} dev eth0 nud reachable")
    assert network.is_served(vip, 10)
    (found,) = of(doctor(lab.hosts["d1"], str(lab.daemons["d1"].conf), "--listen", "1"), "gateway")
    assert found["severity"] == "problem"
    assert f"({lab.mac('d2')}), which forwards them to this director" in found["message"]


@pytest.mark.release
def test_doctor_on_the_former_master(network: RoutedNetwork) -> None:
    lab = network.lab
    network.ignore_announcements()
    start(network, Network("stale"), VIP)
    assert network.is_served(VIP, 10)
    lab.stop("d1")
    lab.until_master("d2")
    said = compare_doctor(network, "d1", VIP)
    assert f"the gateway {ROUTER} sends the packets for {VIP} to this director, which is not the master" in said


@pytest.mark.release
def test_the_sysctl_of_doctor_hides_the_real_mac_address(network: RoutedNetwork, tmp_path: Path) -> None:
    lab, host = network.lab, network.lab.hosts["d1"]
    text = instance(more="use_vmac")

    def entry_of_router() -> str:
        """After the master had to ask for the router."""
        host.run_ip("neighbor flush all")
        assert network.is_served(VIP, 10)
        return network.router.run("ip", "neighbor", "show", VIP)

    network.router.set_sysctls("net.ipv4.neigh.eth0.locktime=0")
    lab.start("d1", OURS, text)
    lab.until_master("d1")
    assert lab.mac("d1") in entry_of_router()
    (notice,) = of(doctor(host, conf(tmp_path, text), "--listen", "0"), "vmac-arp")
    assert notice["severity"] == "notice"
    repair(host, [notice])
    network.router.run_ip("neighbor flush all")
    assert "00:00:5e:00:01:33" in entry_of_router()
    assert of(doctor(host, conf(tmp_path, text), "--listen", "0"), "vmac-arp") == []


@pytest.mark.release
def test_without_the_right_to_send_frames(network: RoutedNetwork) -> None:
    lab = network.lab
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    command = ["setpriv", "--bounding-set", "-net_raw", str(BIN / "pyvrrp"), "doctor", "--json"]
    whole = json.loads(lab.hosts["d1"].run(*command, str(lab.daemons["d1"].conf), check=False))
    assert of(whole["findings"], "gateway") == []
    assert any(f"{NOT_TESTED}that needs root" in text for text in whole["not_tested"])


def test_the_timeout_also_counts_for_the_way_back(network: RoutedNetwork, tmp_path: Path) -> None:
    """A script tells the router after it has started a service, which is slow only on d1."""
    lab = network.lab
    script = tmp_path / "notify"
    script.write_text(f"#!/bin/sh\n[ -e {script}.armed ] && sleep 10 && arping -c 2 -I eth0 -s {VIP} {ROUTER}\n")
    script.chmod(0o755)
    lose_announcements_of_d1(network, VIP)
    lab.hosts["d1"].run_ip(f"neighbor replace {ROUTER} lladdr {ROUTER_MAC} dev eth0")  # so its kernel repairs nothing
    slow = instance(priority=150, interval=CALM, more=f"notify_master {script}")
    lab.start("d1", OURS, "global_defs {\n script_user root\n}\n", slow)
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, interval=CALM))
    lab.until_backup("d2")
    script.with_suffix(".armed").touch()
    assert try_failover(None, socket=f"/run/pyvrrp/{lab.daemons['d1'].pid}.sock", timeout=30 * SECOND) == 0
    assert network.entry(VIP) == lab.mac("d1")


@pytest.mark.parametrize(("weight", "winner"), [(-10, "d1"), (-60, "d2")])
def test_a_tracker_fails_during_the_test(network: RoutedNetwork, weight: int, winner: str) -> None:
    """The router ignores announcements, and its entry points to the director that loses the election."""
    lab = network.lab
    network.ignore_announcements()
    forward_on_directors(network, VIP)
    health = lab.directory / "health"
    health.write_text("0")
    tracking = instance(priority=150, interval=CALM, more=f"track_file {{\n health weight {weight}\n}}")
    lab.start("d1", OURS, f"vrrp_track_file health {{\n file {health}\n}}\n", tracking)
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, interval=CALM))
    lab.until_backup("d2")
    daemon = lab.daemons["d1"]
    loser = "d2" if winner == "d1" else "d1"
    with ThreadPoolExecutor() as threads:
        running = threads.submit(run_test, daemon.socket, "VI_1", ports=["81"], timeout=60 * SECOND)
        lab.until(lambda: lab.holders() == ["d2"], within=60, what="d2 takes over")
        health.write_text("1")
        lab.until(lambda: read_status(daemon.socket).instances[0].failed_trackers, lasting=2, what="the tracker fails")
        network.router.run_ip(f"neighbor replace {VIP} lladdr {lab.mac(loser)} dev eth0 nud reachable")
        end_test(daemon.socket)
        result = running.result()
    assert result.ending is Ending.FAILED
    lab.until_master(winner)
    if winner == "d1":
        assert network.entry(VIP) == lab.mac("d1")
    else:
        assert f"delete {VIP} from the cache of the gateway {ROUTER}" in result.reason
