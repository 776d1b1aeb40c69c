"""The daemon and the commands together keep the limit of the file, on the switch ports of both directors."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.reachability.answers import ARP_LIMIT
from pyvrrp.reachability.neighborhood import Neighborhood
from pyvrrp.time_units import SECOND
from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.findings import doctor, of, report
from tests.topology.helpers.lab import CALM, Lab, instance
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.net import inside
from tests.topology.helpers.switch_port import SwitchPort, peak_rate

pytestmark = pytest.mark.root

MOST = 13
"""The limit is 10 a second. An announcement does not wait after a question, and in each network, the kernel of the
master asks for the director that connects to it."""
LIMITS = "global_defs {\n vrrp_garp_interval 0.1\n vrrp_gna_interval 0.1\n}\n"
GROUP = "garp_group {\n garp_interval 0.1\n interfaces {\n eth0\n eth1\n }\n}\n"
IPV4 = tuple(f"192.0.2.{number}/24" for number in range(100, 120))
IPV6 = tuple(f"fd00::{number}/64" for number in range(100, 120))
TWO_NETWORKS = (*IPV4[:10], *(f"198.51.100.{number}/24 dev eth1" for number in range(100, 110)))


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


@pytest.fixture
def pair(tmp_path, stack: ExitStack) -> Lab:
    return stack.enter_context(closing(Lab(tmp_path, segments=2)))


def failover_test(lab: Lab, *options: str) -> subprocess.CompletedProcess[str]:
    socket = f"/run/pyvrrp/{lab.daemons['d1'].pid}.sock"
    return pyvrrp("failover", "--test", "--port", "80", "--socket", socket, *options)


@pytest.mark.parametrize(
    ("limit", "vips", "more"),
    [
        pytest.param(LIMITS, IPV4, "", id="IPv4"),
        pytest.param(LIMITS, IPV6, "", id="IPv6", marks=pytest.mark.release),
        pytest.param(LIMITS, IPV4, "use_vmac", id="use_vmac", marks=pytest.mark.release),
        pytest.param(GROUP, TWO_NETWORKS, "", id="garp_group", marks=pytest.mark.release),
        pytest.param(LIMITS, IPV4, "keep_connections\n garp_master_refresh 5", id="refresh", marks=pytest.mark.release),
    ],
)
def test_everything_together_keeps_the_limit(
    pair: Lab, stack: ExitStack, limit: str, vips: tuple[str, ...], more: str
) -> None:
    addresses = [ip_interface(vip.split()[0]).ip for vip in vips]
    first, last, version = str(addresses[0]), str(addresses[-1]), addresses[0].version
    listeners = stack.enter_context(closing(Listeners()))
    ports = {}
    for number, (name, host) in enumerate(pair.hosts.items(), 1):
        host.run("ip", "addr", "add", f"fd00::{number}/64", "dev", "eth0", "nodad")
        listeners.tcp(host, 80)
        ports[name] = [stack.enter_context(closing(SwitchPort(pair, name, device))) for device in ("eth0", "eth1")]
    options = {"interval": CALM, "vips": vips, "more": f"{more}\n garp_master_repeat 3"}
    pair.start("d1", OURS, limit, instance(priority=150, **options))
    pair.until_master("d1", first)
    pair.start("d2", OURS, limit, instance(**options))
    pair.until_backup("d2")

    # Each step begins while the announcements of the one before are still going on.
    result = failover_test(pair)
    assert result.returncode == 0, result
    assert ARP_LIMIT in " ".join(result.stdout.split())
    assert not of(doctor(pair.hosts["d1"]), "address-in-use", "two-masters")
    asked = report(pair.hosts["d2"], "--port", "80")["asked"]
    assert any(port["result"] == "answers" for vip in asked for port in vip["ports"])

    device, prefix = ("eth1", 24) if vips is TWO_NETWORKS else ("eth0", 24 if version == 4 else 64)
    pair.stop("d2")
    pair.hosts["d2"].run("ip", "addr", "add", f"{last}/{prefix}", "dev", device, "nodad")
    pair.until(lambda: f"another machine has {last}" in pair.daemons["d1"].log(), within=200, what="the search works")
    peaks = {name: peak_rate(ports[name], version) for name in ports}
    assert max(peaks.values()) <= MOST, peaks


def test_a_dead_port_is_found_while_the_announcements_use_up_the_limit(lab: Lab, stack: ExitStack) -> None:
    listeners = stack.enter_context(closing(Listeners()))
    listeners.tcp(lab.hosts["d1"], 80)
    for vip in IPV4[:-1]:
        listeners.tcp(lab.hosts["d2"], 80, address=vip.removesuffix("/24"))
    lab.start("d1", OURS, LIMITS, instance(priority=150, interval=CALM, vips=IPV4))
    lab.until_master("d1")
    lab.start("d2", OURS, LIMITS, instance(interval=CALM, vips=IPV4))
    lab.until_backup("d2")
    result = failover_test(lab)
    assert result.returncode == 1
    assert "does not serve 192.0.2.119 80/tcp" in " ".join((result.stdout + result.stderr).split())


@pytest.mark.release
def test_ports_are_tested_before_their_vips_are_announced(lab: Lab, stack: ExitStack) -> None:
    """The first VIP is announced before the test listens, and the last one after it."""
    limit = "global_defs {\n vrrp_garp_interval 1\n}\n"
    listeners = stack.enter_context(closing(Listeners()))
    for host in lab.hosts.values():
        listeners.tcp(host, 80)
    lab.start("d1", OURS, limit, instance(priority=150, interval=CALM, vips=IPV4))
    lab.until_master("d1")
    lab.start("d2", OURS, limit, instance(interval=CALM, vips=IPV4))
    lab.until_backup("d2")
    result = failover_test(lab)
    assert result.returncode == 0, result
    assert "more ports were not tested" not in " ".join(result.stdout.split())


@pytest.mark.release
@pytest.mark.parametrize("vips", [IPV4, IPV6], ids=["IPv4", "IPv6"])
def test_commands_keep_the_limit_in_a_quiet_network(lab: Lab, stack: ExitStack, vips: tuple[str, ...]) -> None:
    """They get many turns, so they also open sockets. Two `doctor` commands run at the same time."""
    addresses = [ip_interface(vip).ip for vip in vips]
    listeners = stack.enter_context(closing(Listeners()))
    ports = [stack.enter_context(closing(SwitchPort(lab, name))) for name in lab.hosts]
    for number, host in enumerate(lab.hosts.values(), 1):
        host.run("ip", "addr", "add", f"fd00::{number}/64", "dev", "eth0", "nodad")
        listeners.tcp(host, 80)
        for address in addresses:
            listeners.dns(host, str(address))
    options = {"interval": CALM, "vips": vips, "more": "garp_master_repeat 1\n garp_master_delay 0"}
    lab.start("d1", OURS, LIMITS, instance(priority=150, **options))
    lab.until_master("d1", str(addresses[0]))
    lab.start("d2", OURS, LIMITS, instance(**options))
    lab.until_backup("d2")
    for _ in range(2):
        result = failover_test(lab, "--port", "53/udp")
        assert result.returncode == 0, result

    def doctor_on(name: str) -> str:
        return pyvrrp("doctor", "--json", "--port", "80", "--netns", lab.hosts[name].namespace).stdout

    with ThreadPoolExecutor() as threads:
        reports = [json.loads(text) for text in threads.map(doctor_on, lab.hosts)]
    assert not any(of(whole["findings"], "address-in-use", "vip-unreachable") for whole in reports)
    assert max(peak_rate([port], addresses[0].version) for port in ports) <= MOST


@pytest.mark.release
@pytest.mark.parametrize("vips", [IPV4, IPV6], ids=["IPv4", "IPv6"])
def test_doctor_says_that_the_limit_left_no_time(lab: Lab, vips: tuple[str, ...]) -> None:
    """The questions for these VIPs would take 40 s."""
    lab.start("d1", OURS, LIMITS.replace("0.1", "1"), instance(interval=CALM, vips=vips))
    lab.until_master("d1", str(ip_interface(vips[0]).ip))
    whole = json.loads(pyvrrp("doctor", "--json", "--netns", lab.hosts["d1"].namespace).stdout)
    assert any(ARP_LIMIT in sentence for sentence in whole["not_tested"]), whole


def test_a_search_names_the_addresses_for_which_it_had_no_time(lab: Lab) -> None:
    places = [("eth0", ip_address(f"192.0.2.{number}")) for number in range(2, 40)]
    limits = ArpLimits(intervals=[SECOND // 20, 0])
    with inside(lab.hosts["d1"].namespace), closing(SwitchPort(lab, "d1")) as port:
        began = time.time()
        with closing(Neighborhood(places, limits=limits, asking_seconds=2)) as neighborhood:
            list(neighborhood.adverts(0))
        asked = [ip_address(frame[38:42]) for _, frame in port.frames(began) if frame[12:14] == b"\x08\x06"]
    assert list(neighborhood.answers) == places[:1]
    assert len(asked) <= 20
    assert [("eth0", address) for address in asked] + neighborhood.unasked == places


MANY = tuple(f"192.0.2.{number}/24" for number in range(100, 127))


@pytest.mark.parametrize(
    ("dropped", "is_found"),
    [
        pytest.param("arp daddr ip 192.0.2.103-192.0.2.104 numgen inc mod 1000 < 2", False, id="lost requests"),
        pytest.param("", True, id="no ARP at all"),
        pytest.param("arp daddr ip 192.0.2.103", True, id="one silent VIP", marks=pytest.mark.release),
    ],
)
def test_doctor_asks_again_although_the_vips_use_up_the_time(lab: Lab, dropped: str, is_found: bool) -> None:
    options = {"interval": CALM, "vips": MANY, "more": "garp_master_repeat 1\n garp_master_delay 0"}
    lab.start("d1", OURS, LIMITS, instance(priority=150, **options))
    lab.until_master("d1")
    lab.start("d2", OURS, LIMITS, instance(**options))
    lab.until_backup("d2")
    lab.until(lambda: lab.garps("d1", "192.0.2.126"), what="the announcements have ended")
    # The search for other owners asks from the address 0.0.0.0.
    rule = f"arp saddr ip {lab.address('d2')} {dropped} counter drop"
    lab.hosts["d1"].run("nft", f"table arp f {{ chain i {{ type filter hook input priority 0; {rule}; }}; }}")
    findings = report(lab.hosts["d2"])["findings"]
    assert "counter packets 0 " not in lab.hosts["d1"].run("nft", "list table arp f")
    assert bool(of(findings, "vip-unreachable")) == is_found
