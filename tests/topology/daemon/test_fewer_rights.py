"""The table of confinements and features. In each cell, a client sees the feature work, or doctor and the log name the
missing right with its cure, and the client sees that the cure works.

Each test is a row, or several rows that share a pair. `columns` names its cells for CI; the others are for a release.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from tests.topology.helpers.confined_site import (
    CLIENT,
    CONFINEMENTS,
    DIRECTORS,
    FILE,
    FIRST,
    GATEWAY,
    SECOND,
    SERVER,
    SERVER_ADDRESS,
    VIP,
    VIP_6,
    ConfinedSite,
    request,
)
from tests.topology.helpers.engine import Options
from tests.topology.helpers.lab import CALM, instance, sync_group
from tests.topology.helpers.waiting_clients import KEYWORD, LINK, is_established
from tests.waiting import until

pytestmark = pytest.mark.root

CHECK = """global_defs {
    enable_script_security
    script_user nobody
}
vrrp_script answers {
    script "/usr/bin/curl -fsS --noproxy 127.0.0.1 -o /dev/null http://127.0.0.1/"
    interval 2
    fall 2
}
"""
TRACK = "track_script {\n answers\n }\n"
FIREWALL = """table inet filter {
    chain forward {
        type filter hook forward priority 0; policy drop;
        ct state established accept
        tcp flags == syn accept
    }
}"""


def columns(*in_ci: str, only: tuple[str, ...] = CONFINEMENTS) -> pytest.MarkDecorator:
    cells = [pytest.param(name, marks=[] if name in in_ci else [pytest.mark.release]) for name in only]
    return pytest.mark.parametrize("site", cells, indirect=True)


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConfinedSite]:
    monkeypatch.delenv("STATE_DIRECTORY")  # each machine has its own /var/lib
    with ExitStack() as stack:
        yield ConfinedSite(tmp_path, request.param, stack)


def web(more: str = "", excluded: str = f"{VIP_6}/64") -> str:
    more += f"\n nopreempt\n virtual_ipaddress_excluded {{\n {excluded}\n }}"
    return instance("web", interval=1, vips=(f"{VIP}/24",), more=more)


def configure(site: ConfinedSite, text: str) -> None:
    site.write(FIRST, FILE, text.replace("priority 100", "priority 150"))
    site.write(SECOND, FILE, text)


def init(site: ConfinedSite, options: str) -> None:
    site.pyvrrp(FIRST, f"init {FILE} {FILE}.2 --interface eth0 --vip {VIP}/24 {options}")
    site.write(SECOND, FILE, site.run(FIRST, f"cat {FILE}.2"))


def until_shown(site: ConfinedSite, name: str, pattern: str, command: str = "show") -> None:
    def show() -> str:
        # On a busy machine, the daemon may not answer in time. That is the exit status 5.
        return site.pyvrrp(name, f"{command} || test $? = 5")

    until(lambda: re.search(pattern, show()), f"{name} shows {pattern}", describe=show)


def run_cures(site: ConfinedSite, name: str) -> None:
    """Run doctor's commands for missing rights on the host."""
    findings = json.loads(site.pyvrrp(name, "doctor --listen 0 --json", status=None))["findings"]
    cures = [found for found in findings if found["check"] == "rights" and found["command"]]
    assert {found["machine"] for found in cures} == {"the host of this container"}
    for found in cures:
        site.run(name, found["command"])


def may_change_packets(site: ConfinedSite) -> bool:
    """New kernels forbid that in a user namespace."""
    return not site.run(SECOND, "nft --check 'table ip trial { chain trial { ip ttl set 5; }; }' || echo refused")


def drain(site: ConfinedSite) -> None:
    """Open connections stay on the first director, while new ones reach the second."""
    connections = [site.connect(address) for address in (VIP, VIP_6)]
    assert [request(connection) for connection in connections] == [FIRST, FIRST]
    if site.confinement == "lxc" and not may_change_packets(site):
        option = "no lxc.idmap"
        assert option in site.pyvrrp(FIRST, "failover --drain 5m", status=1)
        assert option in site.pyvrrp(SECOND, "doctor --listen 0", status=None)
        site.until_logged(SECOND, option)
        assert [request(connection) for connection in connections] == [FIRST, FIRST]
        return
    command = site.background(site.beside_daemon(FIRST, "pyvrrp failover --drain 5m"))
    until(lambda: "drain began" in site.log(FIRST) or command.poll() is not None, "the drain begins", within=60)
    assert command.poll() is None, "the drain was refused"
    site.until_served(SECOND, VIP, VIP_6)
    site.run(CLIENT, "ip neighbor flush dev eth0")  # only the new master may answer
    site.until_served(SECOND, VIP, VIP_6)
    assert [request(connection) for connection in connections] == [FIRST, FIRST]
    for connection in connections:
        connection.close()
    assert command.wait(120) == 0


@columns("guide")
def test_the_file_of_init_with_doctor_and_a_failover_test(site: ConfinedSite) -> None:
    site.start_nginx(*DIRECTORS)
    init(site, f"--vip {VIP_6}/64")
    site.start()
    site.until_served(FIRST, VIP, VIP_6)
    assert "This machine is ready" in site.pyvrrp(SECOND, "doctor")
    assert re.search("The test passed.*80/tcp", site.pyvrrp(FIRST, "failover --test"))
    site.until_served(FIRST, VIP, VIP_6)
    site.switch_off(FIRST)
    site.until_served(SECOND, VIP, VIP_6)
    assert site.refusals() == []


@columns()
def test_the_file_of_init_for_a_service(site: ConfinedSite) -> None:
    site.start_nginx(*DIRECTORS)
    init(site, "--service nginx")
    if site.container is not None:
        site.launch(FIRST)
        site.until_logged(FIRST, "Startup complete")
        assert "--pid host" in site.log(FIRST)
        assert "--pid host" in site.pyvrrp(FIRST, "doctor --listen 0", status=1)
        site.stop(FIRST)
        site.share_processes()
    site.start()
    site.until_served(FIRST, VIP)
    assert "--pid host" not in site.log(FIRST)
    site.signal_nginx(FIRST, "KILL")
    site.until_served(SECOND, VIP)


@columns()
def test_resets_for_waiting_clients(site: ConfinedSite) -> None:
    site.start_nginx(*DIRECTORS)
    for name, priority in ((FIRST, 150), (SECOND, 100)):
        site.write(name, FILE, instance(priority=priority, interval=CALM, vips=(f"{VIP}/24",), more=LINK + KEYWORD))
    site.start()
    site.until_served(FIRST, VIP)
    connection = site.connect(VIP)
    until_shown(site, FIRST, "192.0.2.2 would take over\\.")
    site.stop(FIRST)
    until(lambda: not is_established(connection.sock), "the client is reset", describe=site.describe)
    assert "closed 1 socket" in site.log(FIRST)
    assert site.refusals() == []


@pytest.mark.uml
@columns()
def test_the_file_of_init_for_a_pool(site: ConfinedSite) -> None:
    site.start_nginx(SERVER)
    site.run(SERVER, f"modprobe -a ip_vs ip_vs_rr ip_vs_wrr ip_vs_wlc; ip route add default via {GATEWAY}")
    init(site, f"--server {SERVER_ADDRESS}:80 --gateway {GATEWAY}/24")
    for name in DIRECTORS:
        site.run(name, "sysctl -w net.ipv4.ip_forward=1")
    site.start()
    if site.confinement == "lxc":  # the netlink interface of IPVS needs CAP_NET_ADMIN on the host
        option = "no lxc.idmap"
        site.until_logged(FIRST, option)
        assert re.search(f"problem: .*IPVS.*\n.*{option}", site.pyvrrp(FIRST, "doctor --listen 0", status=1))
        return
    site.until_served(SERVER, VIP)
    until_shown(site, FIRST, "192.0.2.2 would take over\\.")
    connection = site.connect(VIP)
    assert request(connection) == SERVER
    copy = f"{connection.sock.getsockname()[1]:04X}"
    until(lambda: copy in site.run(SECOND, "cat /proc/net/ip_vs_conn"), "it is copied", describe=site.describe)
    site.switch_off(FIRST)
    site.until_served(SERVER, VIP)
    assert request(connection) == SERVER


@columns()
def test_the_file_of_init_for_an_uplink(site: ConfinedSite) -> None:
    """The server is the provider. It has no route to the client, so it answers only the address from its lease."""
    site.start_nginx(SERVER)
    options = f"--port=0 --no-ping --dhcp-leasefile=/run/leases --dhcp-range={GATEWAY},{GATEWAY}"
    site.run(SERVER, f"dnsmasq --conf-file=/dev/null {options}")
    site.run(CLIENT, f"ip route add default via {VIP}")
    nat = "table ip nat { chain out { type nat hook postrouting priority 100; oifname != eth0 masquerade; }; }"
    for name in DIRECTORS:
        site.run(name, f"ip address flush dev eth1; sysctl -w net.ipv4.ip_forward=1; nft '{nat}'")
    init(site, "--uplink eth1")
    site.start()
    if site.container is not None:
        for name in DIRECTORS:
            assert "nf_conntrack_tcp_be_liberal=1" in site.log(name)
            run_cures(site, name)
    site.until_served(SERVER, SERVER_ADDRESS)
    site.switch_off(FIRST)
    site.until_served(SERVER, SERVER_ADDRESS)
    assert site.refusals() == []


@columns("four")
def test_a_script_of_another_user_with_a_failover_test_and_a_service_that_hangs(site: ConfinedSite) -> None:
    site.start_nginx(*DIRECTORS)
    configure(site, CHECK + web(TRACK))
    site.start()
    site.until_served(FIRST, VIP, VIP_6)
    assert re.search("The test passed.*80/tcp", site.pyvrrp(FIRST, "failover --test"))
    site.until_served(FIRST, VIP, VIP_6)
    site.signal_nginx(FIRST, "STOP")
    site.until_served(SECOND, VIP, VIP_6)
    site.until_logged(FIRST, "VRRP_Script(answers) timed_out")
    assert site.run(FIRST, "cat /proc/[0-9]*/comm || true").split().count("curl") <= 1
    assert site.refusals() == []


@columns("four")
def test_a_reload_a_restart_and_a_drain(site: ConfinedSite) -> None:
    site.start_nginx(*DIRECTORS)
    configure(site, web(LINK, excluded="192.0.2.11/24"))
    site.start()
    configure(site, CHECK + web(TRACK + LINK))  # the first script needs a new worker
    for name in (SECOND, FIRST):
        site.pyvrrp(name, "reload")
    site.until_served(FIRST, VIP, VIP_6)
    site.pyvrrp(FIRST, "restart")
    until_shown(site, FIRST, "192.0.2.2 would take over\\.")
    site.until_served(FIRST, VIP, VIP_6)
    settings = "sysctl net.ipv4.conf.eth0"
    before = site.run(FIRST, settings)
    drain(site)
    until(lambda: site.run(FIRST, settings) == before, "the drain has restored the sysctls")
    assert site.refusals() == []


@columns("guide")
def test_use_vmac_with_a_drain(site: ConfinedSite) -> None:
    site.start_nginx(*DIRECTORS)
    text = instance("four", interval=1, vips=(f"{VIP}/24",), more="use_vmac\n" + LINK)
    text += instance("six", interval=1, vips=("fe80::10/64", f"{VIP_6}/64"), more="use_vmac")
    configure(site, text + sync_group("web", "four", "six"))
    for name in DIRECTORS:  # as doctor advises; otherwise ARP requests reveal the real MAC address
        site.run(name, "sysctl -w net.ipv4.conf.eth0.arp_announce=2")
    before = site.run(FIRST, "sysctl net.ipv4.conf.eth0")
    site.start()
    until_backup_is_calm(site)
    site.until_served(FIRST, VIP, VIP_6)
    neighbors = site.run(CLIENT, "ip neighbor")
    assert f"{VIP} dev eth0 lladdr 00:00:5e:00:01:33" in neighbors
    assert f"{VIP_6} dev eth0 lladdr 00:00:5e:00:02:33" in neighbors
    assert "fe80::200:5eff" not in site.run(SECOND, "ip -6 address"), "no address from a virtual MAC address"
    until_shown(site, FIRST, "192.0.2.2 would take over\\.")
    drain(site)
    assert site.refusals() == []
    site.stop(FIRST)
    assert site.run(FIRST, "sysctl net.ipv4.conf.eth0") == before


def until_backup_is_calm(site: ConfinedSite) -> None:
    """A backup that does not hear its master takes over every 3.6 s."""
    counts = [0]

    def has_not_taken_over() -> bool:
        counts.append(site.log(SECOND).count("Entering MASTER"))
        return counts[-1] == counts[-2]

    until(has_not_taken_over, "the backup hears the master", lasting=6, describe=site.describe)


@columns("docker")
@pytest.mark.parametrize("mode", [1, pytest.param(2, marks=pytest.mark.release)])
def test_use_vmac_with_rp_filter_for_all_devices(site: ConfinedSite, mode: int) -> None:
    site.start_nginx(*DIRECTORS)
    configure(site, web("use_vmac"))
    for name in DIRECTORS:
        site.run(name, f"sysctl -w net.ipv4.conf.all.rp_filter={mode}")
    site.start()
    if site.container is not None:
        for name in DIRECTORS:
            assert "net/ipv4/conf/all/rp_filter=0" in site.log(name)
            assert "net/ipv6/conf/default/accept_ra=0" in site.log(name)
            run_cures(site, name)
    until_backup_is_calm(site)
    site.until_served(FIRST, VIP, VIP_6)
    assert "read-only" not in site.pyvrrp(SECOND, "doctor --listen 0", status=None)


@columns("guide")
def test_vmac_xmit_base_with_a_strict_rp_filter_for_all_devices(site: ConfinedSite) -> None:
    site.start_nginx(*DIRECTORS)
    configure(site, web("use_vmac\nvmac_xmit_base"))
    for name in DIRECTORS:
        site.run(name, "sysctl -w net.ipv4.conf.all.rp_filter=1")
    site.start()
    site.until_served(FIRST, VIP)
    assert "all/rp_filter" not in site.log(FIRST)


@columns("four")
def test_keep_connections(site: ConfinedSite) -> None:
    site.start_nginx(SERVER)
    site.run(CLIENT, f"ip route add default via {VIP}")
    site.run(SERVER, f"ip route add default via {GATEWAY}")
    for name in DIRECTORS:
        site.run(name, f"sysctl -w net.ipv4.ip_forward=1; nft {shlex.quote(FIREWALL)}")
    configure(site, web("keep_connections", excluded=f"{GATEWAY}/24 dev eth1"))
    if site.confinement == "four":  # without auth_hmac, the link needs a port below 1024
        site.launch(FIRST)
        site.until_logged(FIRST, "--cap-add NET_BIND_SERVICE")
        assert "--cap-add NET_BIND_SERVICE" in site.pyvrrp(FIRST, "doctor --listen 0", status=1)
        site.stop(FIRST)
        site.container = replace(site.container, capabilities=site.container.capabilities | {"NET_BIND_SERVICE"})
    site.start()
    connection = site.connect(SERVER_ADDRESS)
    assert request(connection) == SERVER
    until_shown(site, SECOND, r"\b1 copied from", "show web")
    site.switch_off(FIRST)
    site.until_served(SERVER, SERVER_ADDRESS)
    assert request(connection) == SERVER
    assert site.refusals() == []


@columns()
def test_a_priority_names_its_capability(site: ConfinedSite) -> None:
    """With hardened.conf, doctor itself has the right that the daemon lacks."""
    site.start_nginx(FIRST)
    configure(site, "global_defs {\n vrrp_rt_priority 5\n}\n" + web())
    site.launch(FIRST)
    site.until_served(FIRST, VIP)
    option = {"lxc": "lxc.prlimit", "hardened": "CapabilityBoundingSet="}.get(site.confinement, "--cap-add SYS_NICE")
    for text in (site.log(FIRST), site.pyvrrp(FIRST, "doctor --listen 0", status=None)):
        assert "lacks CAP_SYS_NICE for vrrp_rt_priority" in text
        assert option in text


@columns("docker", only=("docker",))
def test_a_container_that_cannot_start_names_the_option(site: ConfinedSite) -> None:
    configure(site, web())
    usual, site.container = site.container, Options()
    assert "--cap-add NET_ADMIN" in site.pyvrrp(FIRST, "doctor --listen 0", status=1)
    assert site.launch(FIRST).wait(120) == 4
    assert "--cap-add NET_ADMIN" in site.log(FIRST)

    site.container = replace(usual, capabilities=usual.capabilities - {"DAC_OVERRIDE"})
    site.run(FIRST, f"chown nobody {FILE}")
    assert site.launch(FIRST).wait(120) != 0
    assert "--cap-add DAC_OVERRIDE" in site.log(FIRST)
