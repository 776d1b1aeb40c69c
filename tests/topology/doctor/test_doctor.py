"""`pyvrrp doctor` finds real faults, and the commands that it prints correct them."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from pyvrrp.observe.control import SilentError
from pyvrrp.tools.diagnosis.host import gather
from tests.topology.helpers.commands import events
from tests.topology.helpers.daemons import KEEPALIVED, OURS, pyvrrp, show
from tests.topology.helpers.findings import NFT, Finding, conf, doctor, of, repair
from tests.topology.helpers.lab import VIP, VIP_2, Lab, instance
from tests.topology.helpers.net import Host, inside
from tests.waiting import until

pytestmark = pytest.mark.root


def pool(address: str, server: str, kind: str = "NAT") -> str:
    check = "  TCP_CHECK {\n  }\n"
    return (
        f"virtual_server {address} 80 {{\n lb_algo rr\n lb_kind {kind}\n protocol TCP\n"
        f" real_server {server} 80 {{\n{check} }}\n}}\n"
    )


def test_without_nft_and_iptables_the_kernel_says_whether_it_has_rules(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A minimal system has neither program, and `doctor --before-start` must not stop it for that."""
    monkeypatch.setattr(gather, "_PATH", str(tmp_path / "no programs"))
    host = lab.hosts["d1"]
    with inside(host.namespace):
        assert gather._firewall().chains == ()
    host.run("nft", NFT)
    with inside(host.namespace), pytest.raises(gather.UnreadableError, match="neither nft nor iptables is installed"):
        gather._firewall()


def test_a_script_that_ends_keepalived_stops_a_start_without_that_name(lab: Lab, tmp_path: Path) -> None:
    path = conf(tmp_path, instance(more="notify_fault \"/bin/sh -c 'pkill keepalived'\""))

    def severities(*options: str) -> list[str]:
        found = doctor(lab.hosts["d1"], path, "--listen", "0", "--before-start", *options)
        return [finding["severity"] for finding in found if "does not find pyvrrp" in finding["message"]]

    assert severities() == ["problem"]
    assert severities("--as-keepalived") == []


def test_two_masters_and_the_firewall_between_them(lab: Lab, tmp_path: Path) -> None:
    blocked, other = lab.hosts["d2"], lab.hosts["d1"]
    blocked.run("nft", NFT)
    path = conf(tmp_path, instance(priority=100))
    for name, priority in (("d1", 150), ("d2", 100)):
        lab.start(name, OURS, instance(priority=priority))
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are master")
    (masters,) = of(doctor(other, path, "--listen", "1"), "two-masters")
    assert masters["message"] == "VI_1 has several masters: this machine and 192.0.2.2"
    found = of(doctor(blocked, path, "--listen", "0"), "firewall")
    assert (found[0]["severity"], found[0]["effect"]) == ("problem", "both directors become master (split brain)")
    repair(blocked, found)
    lab.until_master("d1")
    checks = ("firewall", "two-masters", "other-master")
    lab.until(lambda: of(doctor(blocked, path, "--listen", "1"), *checks) == [], what="nothing is left")


def test_an_address_that_a_killed_daemon_left(lab: Lab, tmp_path: Path) -> None:
    host, path = lab.hosts["d1"], conf(tmp_path, instance())
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    assert of(doctor(host, path, "--listen", "0"), "left-address") == []
    lab.until(lambda: events(lab.daemons["d1"], "VI_1"), what="the daemon has written who it is")
    lab.kill("d1")
    found: list[Finding] = []

    def is_found() -> bool:
        found[:] = of(doctor(host, path, "--listen", "0"), "left-address")
        return bool(found)

    # Daemons of other tests that do not answer yet could be in this namespace.
    lab.until(is_found, what="doctor names the address")
    assert [finding["message"] for finding in found] == [f"{VIP} is still on eth0, but no pyvrrpd runs"]
    said = f"{VIP} is still on eth0"
    lab.until(lambda: said in show("--netns", host.namespace).stderr, what="show names the address")
    repair(host, found)
    assert lab.holders() == []


def test_our_own_firewall_drops_advertisements(lab: Lab) -> None:
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    host.run("nft", "add table inet f; add chain inet f o { type filter hook output priority 0; policy drop; }")
    text = "cannot send an advertisement on eth0: a firewall of this machine drops it: pyvrrp doctor finds the rule"
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["warnings"] == [text], what="a warning")
    lab.until_logged("d1", f"(VI_1) {text}")
    sent = [lab.daemons["d1"].instance("VI_1")["stats"]["advert_sent"] for _ in range(2)]
    assert sent[0] == sent[1]
    host.run("nft", "delete table inet f")
    lab.until(lambda: not lab.daemons["d1"].instance("VI_1")["warnings"], what="the end of the warning")


@pytest.mark.parametrize("address", [f"{VIP}/24", "fd00::10/64"])
def test_rules_of_iptables(lab: Lab, tmp_path: Path, address: str) -> None:
    host = lab.hosts["d1"]
    for program in ("iptables", "ip6tables"):
        host.run(program, "-P", "INPUT", "DROP")
        host.run(program, "-A", "INPUT", "-m", "conntrack", "--ctstate", "ESTABLISHED", "-j", "ACCEPT")
        host.run(program, "-A", "INPUT", "-m", "mark", "--mark", "9", "-j", "ACCEPT")
        host.run(program, "-P", "OUTPUT", "DROP")
    path = conf(tmp_path, instance(vips=(address,)))
    found = of(doctor(host, path, "--listen", "0"), "firewall")
    assert ["INPUT" in finding["message"] for finding in found] == [True, False]
    repair(host, found)
    assert of(doctor(host, path, "--listen", "0"), "firewall") == []


def test_forwarding_for_nat(lab: Lab, tmp_path: Path) -> None:
    host = lab.hosts["d1"]
    host.set_sysctls("net.ipv4.ip_forward=0", "net.ipv6.conf.all.forwarding=0")
    path = conf(tmp_path, pool(VIP, "192.0.2.50"), pool("fd00::10", "fd00::50"))
    found = of(doctor(host, path), "forwarding")
    assert [finding["message"] for finding in found] == [
        "this machine does not forward IPv4",
        "this machine does not forward IPv6",
    ]
    repair(host, found)
    assert of(doctor(host, path), "forwarding") == []
    assert of(doctor(host, conf(tmp_path, pool(VIP, "192.0.2.50", "DR"))), "forwarding") == []


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
@pytest.mark.release
def test_the_internet_connection_of_a_new_router(lab: Lab, tmp_path: Path) -> None:
    host = lab.hosts["d1"]
    host.set_sysctls("net.ipv4.ip_forward=0")
    path = conf(tmp_path, instance(more="keep_connections\n    dhcp_address eth1 52:54:00:12:34:56"))
    client = subprocess.Popen(host.command("dhclient", "-d", "-sf", "/bin/true", "-lf", f"{tmp_path}/leases", "eth1"))
    try:
        until(lambda: "dhclient (pid" in str(doctor(host, path)), "it runs", describe=lambda: str(doctor(host, path)))
        found = [
            finding
            for finding in of(doctor(host, path), "dhcp-address", "forwarding")
            if finding["severity"] == "problem"
        ]
        assert [finding["message"] for finding in found] == [
            f"dhclient (pid {client.pid}) uses eth1",
            "this machine does not forward IPv4",
            "the firewall does not masquerade what goes from eth0 to eth1",
        ]
        repair(host, found)
        client.wait(60)
    finally:
        client.kill()
        client.wait()
    assert [
        finding for finding in of(doctor(host, path), "dhcp-address", "forwarding") if finding["severity"] == "problem"
    ] == []


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_a_real_server_with_the_wrong_default_route(lab: Lab, tmp_path: Path) -> None:
    """With NAT, the default route of a real server must be the master."""
    master, server = lab.hosts["d1"], lab.hosts["d2"]
    master.add_address("eth0", f"{VIP}/24")
    master.add_address("eth1", f"{VIP_2}/24")
    server.set_link("eth0", up=False)
    path = conf(tmp_path, instance(vips=(f"{VIP}/24", f"{VIP_2}/24 dev eth1")), pool(VIP, lab.address("d2", 1)))
    server.run("ip", "route", "add", "default", "via", "198.51.100.77")
    found = of(doctor(master, path, "--listen", "0"), "return-path")
    assert [finding["command"] for finding in found] == [f"ip route replace default via {VIP_2}"]
    repair(server, found)
    assert of(doctor(master, path, "--listen", "0"), "return-path") == []


def test_an_interface_that_is_down(lab: Lab, tmp_path: Path) -> None:
    host = lab.hosts["d1"]
    host.set_link("eth0", up=False)
    path = conf(tmp_path, instance())
    (down,) = found = of(doctor(host, path, "--listen", "0"), "interface-down")
    assert down["message"] == "eth0 is down"
    repair(host, found)
    lab.until(lambda: not of(doctor(host, path, "--listen", "0"), "interface-down", "interface-link"), what="up")


@pytest.mark.release
def test_an_interface_with_another_name(lab: Lab, tmp_path: Path) -> None:
    path = conf(tmp_path, instance(device="ens3"))
    found = of(doctor(lab.hosts["d1"], path, "--listen", "0"), "interface-missing")
    repair(lab.hosts["d1"], found)
    assert Path(path).read_text() == instance(device="eth0")
    assert of(doctor(lab.hosts["d1"], path, "--listen", "0"), "interface-missing") == []


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
@pytest.mark.release
def test_rp_filter_with_two_interfaces_in_one_network(lab: Lab, tmp_path: Path) -> None:
    """The kernel drops packets on the second interface, and both directors become master."""
    host = lab.hosts["d2"]
    host.set_sysctls("net.ipv4.conf.all.rp_filter=1")
    host.run("ip", "addr", "flush", "dev", "eth1")
    host.run("ip", "addr", "add", "192.0.2.22/24", "dev", "eth1")
    lab.hosts["d1"].run("ip", "addr", "flush", "dev", "eth0")
    lab.hosts["d1"].run("ip", "addr", "flush", "dev", "eth1")
    lab.hosts["d1"].run("ip", "addr", "add", "192.0.2.11/24", "dev", "eth1")
    router = instance(device="eth1", priority=50)
    lab.start("d1", OURS, instance(device="eth1", priority=150))
    lab.start("d2", OURS, router)
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are master")
    path = conf(tmp_path, router)
    found = of(doctor(host, path, "--listen", "0"), "rp-filter")
    assert len(found) == 1
    repair(host, found)
    lab.until_master("d1")
    assert of(doctor(host, path, "--listen", "0"), "rp-filter") == []


@pytest.mark.keepalived
def test_a_running_keepalived_is_reported(lab: Lab, tmp_path: Path) -> None:
    host = lab.hosts["d1"]
    lab.start("d1", KEEPALIVED, instance())
    lab.until_master("d1")
    path = conf(tmp_path, instance(vrid=52))
    left = Path(lab.daemons["d1"].socket)  # of a crashed pyvrrpd that had the same pid
    left.parent.mkdir(exist_ok=True)
    left.touch()
    found = [
        finding
        for finding in of(doctor(host, path, "--listen", "0"), "other-program")
        if "is running" in finding["message"]
    ]
    assert [finding["command"] for finding in found] == [f"kill {lab.daemons['d1'].pid}"]
    assert "is running" not in json.dumps(doctor(lab.hosts["d2"], path, "--listen", "0"))
    repair(host, found)
    lab.daemons["d1"].process.wait(60)
    assert "is running" not in json.dumps(doctor(host, path, "--listen", "0"))


def test_the_name_keepalived_counts_in_each_namespace(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the check `automation` tells a site with net_namespace to take the name that it has."""
    monkeypatch.setattr(gather, "has_name_keepalived", lambda: True)
    monkeypatch.setattr(gather, "in_first_namespace", lambda: False)  # a container can hide the process 1
    with inside(lab.hosts["d1"].namespace):
        assert gather.gather().has_name_keepalived


def test_a_silent_daemon_counts_only_in_its_own_namespace(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    def be_silent(path: str, part: str) -> None:
        raise SilentError(f"the daemon at {path} did not answer")

    lab.start("d1", OURS, instance())
    monkeypatch.setattr(gather, "sockets", lambda: [lab.daemons["d1"].socket])
    monkeypatch.setattr(gather, "read_status", be_silent)
    for name, host in lab.hosts.items():
        with inside(host.namespace):
            assert gather.has_director() == (name == "d1")


def test_another_cluster_with_the_same_id(lab: Lab, tmp_path: Path) -> None:
    lab.start("d1", OURS, instance(vips=("192.0.2.234/24",)))
    lab.until_master("d1", "192.0.2.234")
    path = conf(tmp_path, instance())
    found = of(doctor(lab.hosts["d2"], path, "--listen", "1"), "other-master")
    assert [finding["message"] for finding in found] == ["another cluster uses virtual router id 51 on eth0: 192.0.2.1"]
    repair(lab.hosts["d2"], found)
    assert Path(path).read_text() == instance(vrid=1)
    assert of(doctor(lab.hosts["d2"], path, "--listen", "1"), "other-master") == []
    mistyped = conf(tmp_path, instance(vips=("192.0.2.243/24",)))
    (typo,) = of(doctor(lab.hosts["d2"], mistyped, "--listen", "1"), "other-master")
    assert typo["message"].endswith("differs from that of 192.0.2.1: 192.0.2.243 here, 192.0.2.234 there")
    assert typo["command"].startswith("${EDITOR:-vi} +")


@pytest.mark.release
def test_directors_with_different_addresses(lab: Lab, tmp_path: Path) -> None:
    more = instance(vips=("192.0.2.100/24", "192.0.2.101/24"))
    lab.start("d1", OURS, more)
    lab.until_master("d1")
    path = conf(tmp_path, instance())
    (found,) = of(doctor(lab.hosts["d2"], path, "--listen", "1"), "differing-settings")
    assert found["message"] == "virtual_ipaddress of VI_1 differs from that of 192.0.2.1: only there 192.0.2.101"
    assert of(doctor(lab.hosts["d2"], conf(tmp_path, more), "--listen", "1"), "differing-settings") == []


def test_connected_directors_with_different_configurations(lab: Lab) -> None:
    """The master knows it too, and the backup says it only once."""
    more = "keep_connections\n    down_timer_adverts 15"  # d2 stays backup, even if d1 pauses
    lab.start("d1", OURS, instance(priority=150, vips=("192.0.2.100/24", "192.0.2.101/24"), more=more))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(more=more))
    for name, peer, side in (("d1", "192.0.2.2", "here"), ("d2", "192.0.2.1", "there")):
        difference = f"VI_1: virtual_ipaddress 192.0.2.101/24 only {side}"
        lab.until(
            lambda name=name, text=difference: text in str(lab.daemons[name].show()["other_directors"]),
            what=f"{name} knows it",
        )
        (found,) = of(doctor(lab.hosts[name], "--listen", "1"), "differing-settings")
        assert found["message"] == f"the configuration of {peer} differs ({difference})"


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_connected_directors_that_do_not_hear_each_other(lab: Lab) -> None:
    """The second network is cut. They are connected through the first one."""
    for name, priority in (("d1", 150), ("d2", 100)):
        lab.net.set_isolated(lab.hosts[name], "eth1", isolated=True)
        inside = instance("IN", priority=priority, vrid=52, device="eth1", vips=(f"{VIP_2}/24",))
        lab.start(name, OURS, instance(priority=priority, more="keep_connections"), inside)
        lab.until_master("d1")
    text = f"Two masters: this machine and 192.0.2.2 both have {VIP_2} (split brain)"
    text += ", because they do not hear each other on eth1."
    lab.until(lambda: text in show("--netns", lab.hosts["d1"].namespace).stdout, what="show says it")
    (found,) = of(doctor(lab.hosts["d1"], "--listen", "0"), "two-masters")
    assert found["message"] == "IN has several masters: this machine and 192.0.2.2"
    assert "unicast_peer" in found["hint"]


def test_a_file_with_changes_that_are_not_loaded(lab: Lab) -> None:
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    assert of(doctor(lab.hosts["d1"], "--listen", "0"), "not-loaded") == []
    lab.daemons["d1"].conf.write_text(instance(priority=120))
    (found,) = of(doctor(lab.hosts["d1"], "--listen", "0"), "not-loaded")
    assert (found["severity"], found["command"].endswith("pyvrrp reload")) == ("problem", True)
    lab.daemons["d1"].conf.write_text(instance().rstrip("}\n"))
    (found,) = of(doctor(lab.hosts["d1"], "--listen", "0"), "not-loaded")
    assert (found["severity"], found["hint"]) == ("problem", "this shows why")


def test_a_tracked_script_that_fails(lab: Lab) -> None:
    script = "vrrp_script web {\n script /bin/false\n interval 1\n}\n"
    lab.start("d1", OURS, script, instance(more="track_script {\n web\n }"))
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["faults"], what="the script fails")
    (found,) = of(doctor(lab.hosts["d1"], "--listen", "0"), "tracker")
    assert "its track_script web fails" in found["message"]
    assert found["command"].endswith("pyvrrp show web")


@pytest.mark.release
def test_a_director_that_has_given_up(lab: Lab) -> None:
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    place = ("--netns", lab.hosts["d1"].namespace)
    pyvrrp("failover", "--force", *place)
    (found,) = of(doctor(lab.hosts["d1"], "--listen", "0"), "failover")
    assert "this machine stays backup" in found["message"]
    assert found["command"].endswith("pyvrrp resume VI_1")
    pyvrrp("resume", *place)
    assert of(doctor(lab.hosts["d1"], "--listen", "0"), "failover") == []


def peers(number: int) -> str:
    return f"unicast_peer {{\n        192.0.2.{number}\n    }}"


@pytest.mark.parametrize(
    ("first", "second", "director", "reason"),
    [
        (peers(3), peers(1), "d1", "192.0.2.2 is not in unicast_peer"),
        (peers(2), "", "d2", "by unicast to 192.0.2.2, ours is the multicast group 224.0.0.18"),
    ],
)
def test_two_masters_that_do_not_advertise_to_each_other(
    lab: Lab, tmp_path: Path, first: str, second: str, director: str, reason: str
) -> None:
    texts = {"d1": instance(priority=150, more=first), "d2": instance(more=second)}
    for name, text in texts.items():
        lab.start(name, OURS, text)
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are master")
    shown = lab.daemons[director]
    lab.until(lambda: reason in str(shown.instance("VI_1")["second_master_reason"]), what="show says why")
    found = doctor(lab.hosts[director], conf(tmp_path, texts[director]), "--listen", "1")
    assert reason in str([finding["hint"] for finding in of(found, "two-masters", "other-master")])


def test_directors_with_different_key_files(lab: Lab, tmp_path: Path) -> None:
    """Each file has the same path on its director, so the configurations are equal."""
    texts = {}
    for name in lab.hosts:
        key = tmp_path / f"{name}.key"
        key.write_text(32 * name)
        key.chmod(0o600)
        texts[name] = instance(more=f"auth_hmac {{\n key 1 file:{key}\n active_key 1\n }}")
    lab.start("d1", OURS, texts["d1"])
    lab.until_master("d1")
    (found,) = of(doctor(lab.hosts["d2"], conf(tmp_path, texts["d2"]), "--listen", "1"), "other-master")
    assert found["command"] == f"sha256sum {tmp_path}/d2.key"


@pytest.mark.release
def test_directors_with_different_groups(lab: Lab, tmp_path: Path) -> None:
    lab.start("d1", OURS, "global_defs {\n    vrrp_mcast_group4 224.0.0.19\n}\n", instance(priority=150))
    lab.until_master("d1")
    (found,) = of(doctor(lab.hosts["d2"], conf(tmp_path, instance()), "--listen", "1"), "other-master")
    assert "to 224.0.0.19, ours is the multicast group 224.0.0.18" in found["hint"]


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_a_master_that_cannot_be_heard_may_have_its_addresses(lab: Lab, tmp_path: Path) -> None:
    text = instance(device="eth1", vips=(f"{VIP}/24 dev eth0",))
    lab.start("d1", OURS, text)
    lab.until_master("d1")
    path = conf(tmp_path, text)
    assert of(doctor(lab.hosts["d2"], path, "--listen", "1"), "address-in-use") == []
    lab.hosts["d2"].set_link("eth1", up=False)
    assert of(doctor(lab.hosts["d2"], path, "--listen", "1"), "address-in-use") == []


@pytest.mark.parametrize("address", ["192.0.2.77/24", "fd00::77/64"])
def test_an_address_that_another_machine_has(lab: Lab, tmp_path: Path, address: str) -> None:
    host, other = lab.hosts["d1"], lab.hosts["d2"]
    other.run("ip", "addr", "add", address, "dev", "eth0", "nodad")
    text = instance(vips=(address,))
    (found,) = of(doctor(host, conf(tmp_path, text), "--listen", "1"), "address-in-use")
    assert found["message"].endswith(lab.mac("d2"))
    assert "--real-server" not in found["hint"]
    vip = address.partition("/")[0]
    direct = pool(vip, f"{vip[:-2]}78", "DR")
    (found,) = of(doctor(host, conf(tmp_path, text + direct), "--listen", "1"), "address-in-use")
    assert f"pyvrrp doctor --real-server {vip} there" in found["hint"]
    other.run("ip", "addr", "del", address, "dev", "eth0")
    lab.start("d2", OURS, text)
    lab.until_master("d2", vip)
    assert (
        of(doctor(host, conf(tmp_path, text), "--listen", "1"), "address-in-use", "two-masters", "other-master") == []
    )


@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_a_master_with_two_interfaces_in_the_network(lab: Lab, tmp_path: Path) -> None:
    """It answers ARP on both. A third machine is found although the master answers too."""
    master, backup, path = lab.hosts["d1"], lab.hosts["d2"], conf(tmp_path, instance())
    for number in (1, 2):
        lab.net.plug(master, f"wlan{number}", "br0")
        master.run_ip(f"link set wlan{number} up", f"addr add 192.0.2.3{number}/24 dev wlan{number} metric 60{number}")
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    for _ in range(2):
        assert of(doctor(backup, path, "--listen", "1"), "address-in-use") == []
    lab.hosts["d3"].add_address("eth0", f"{VIP}/24")
    (found,) = of(doctor(backup, path, "--listen", "1"), "address-in-use")
    assert found["message"].endswith(lab.mac("d3"))


def asked_for(client: Host, address: str) -> str:
    """The result of an ARP request by the client: REACHABLE or FAILED."""
    client.set_sysctls("net.ipv4.neigh.eth0.retrans_time_ms=500")
    client.run("ip", "neigh", "flush", "all")
    client.run("python3", "-c", f"import socket; socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', ({address!r}, 9))")

    def state() -> str:
        return client.run("ip", "neigh", "show", address).split()[-1]

    until(lambda: state() in ("REACHABLE", "FAILED"), "the request is over")
    return state()


def test_a_real_server_for_direct_routing(lab: Lab) -> None:
    """It must have the virtual address and must not answer ARP requests for it."""
    host, client = lab.hosts["d1"], lab.hosts["d2"]
    host.run("ip", "addr", "add", f"{VIP}/32", "dev", "lo")
    assert asked_for(client, VIP) == "REACHABLE"
    host.run("ip", "addr", "del", f"{VIP}/32", "dev", "lo")
    checks = ("arp-ignore", "arp-announce", "address-missing")
    found = of(doctor(host, "--real-server", VIP), *checks)
    assert [finding["check"] for finding in found] == list(checks)
    repair(host, found)
    assert host.holds(VIP)
    assert asked_for(client, VIP) == "FAILED"
    assert of(doctor(host, "--real-server", VIP), *checks, "address-device", "address-length") == []


def test_the_service_of_a_real_server(lab: Lab) -> None:
    host = lab.hosts["d1"]
    host.run("ip", "addr", "add", f"{VIP}/32", "dev", "lo")
    (missing,) = of(doctor(host, "--real-server", f"{VIP}:8080"), "service")
    assert missing["message"] == f"no service listens on port 8080 of {VIP}"
    for address, received in (("192.0.2.1", False), ("::", True)):
        family = "AF_INET6" if ":" in address else "AF_INET"
        options = f"family=socket.{family}, dualstack_ipv6={received}"
        script = f"import socket; s = socket.create_server(({address!r}, 8080), {options})"
        server = subprocess.Popen(
            host.command("python3", "-c", f"{script}; print(flush=True); input()"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        try:
            assert server.stdout is not None
            server.stdout.readline()
            found = of(doctor(host, "--real-server", f"{VIP}:8080"), "service")
            assert [finding["message"] for finding in found] == (
                [] if received else [f"no service listens on port 8080 of {VIP}, only on {address}"]
            )
        finally:
            server.communicate(b"\n", 10)
