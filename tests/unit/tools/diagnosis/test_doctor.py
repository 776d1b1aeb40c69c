"""The findings of `pyvrrp doctor` for given facts, and the output of the command."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from pathlib import Path
from tempfile import NamedTemporaryFile
from unittest.mock import Mock

import pytest

from pyvrrp.cli.parser import app
from pyvrrp.config import load
from pyvrrp.config.interfaces import absent_interfaces
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.observe.control import NotAllowedError
from pyvrrp.observe.status import UnitSnapshot
from pyvrrp.supervision.configuration import check_scripts
from pyvrrp.tools.diagnosis import doctor, running
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.doctor import MACHINE, parse_service, render, to_json
from pyvrrp.tools.diagnosis.examinations import EXAMINATIONS, diagnose
from pyvrrp.tools.diagnosis.facts import (
    NEEDS_ROOT,
    SYNC_REFRESH,
    SYNC_THRESHOLD,
    Daemon,
    Device,
    Heard,
    Host,
    Module,
    Route,
    Sender,
    Service,
    Unread,
)
from pyvrrp.tools.diagnosis.findings.finding import finding, merged, unchecked, with_command
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Condition, Firewall, Rule
from pyvrrp.tools.diagnosis.host.gather import _has_legacy_tables
from pyvrrp.tools.diagnosis.host.managers import Managers
from pyvrrp.tools.diagnosis.neighbors.network import other_masters, silent_machines
from pyvrrp.tools.diagnosis.pools import load_balancing
from pyvrrp.tools.diagnosis.pools.answers import judge_answers
from pyvrrp.tools.diagnosis.pools.real_server import real_server
from tests.unit.cli.helpers.commands import run
from tests.unit.config.helpers.files import source
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, SERVICE
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, ETH1, HOST, LO, pool, web

BRIDGED = {
    "lo": LO,
    "bond0": Device(name="bond0", kind="bond", master="vmbr0"),
    "vmbr0": Device(name="vmbr0", kind="bridge", addresses=ETH0.addresses),
}
"""A hypervisor. Its network card is a port of bond0, and that one a port of vmbr0."""
SERVER = ip_address("10.0.0.5")
MAC = "02:00:00:00:00:01"
KEPT = "| tee -a /etc/sysctl.d/60-pyvrrp.conf"
EDIT_LINE_3 = "${EDITOR:-vi} +3 /etc/keepalived.conf"
NO_CARRIER = (
    "mkdir -p /etc/NetworkManager/conf.d && printf '%s\\n' '[device-eth0]' match-device=interface-name:eth0"
    " ignore-carrier=yes > /etc/NetworkManager/conf.d/pyvrrp-eth0.conf && systemctl reload NetworkManager"
)
QUIET = {"net/ipv4/conf/all/arp_ignore": 1, "net/ipv4/conf/all/arp_announce": 2}


def judged(conf: str, host: Host) -> list[ConfigProblem]:
    loaded = load(source(conf))
    loaded = loaded.with_problems(absent_interfaces(loaded.interfaces, host.devices, dynamic=False))
    found = merged(diagnose(Case("k.conf", loaded, host), (*EXAMINATIONS, *MACHINE)))
    return [finding for finding in found if finding.check != "configuration"]


def only(conf: str, host: Host) -> ConfigProblem:
    (finding,) = (finding for finding in judged(conf, host) if finding.check != "sync-daemon")
    return finding


def on_link(device: str = "eth1") -> dict[Address, Route | None]:
    return {SERVER: Route(device=device)}


def test_a_host_without_problems() -> None:
    assert judged(web(), HOST) == []


@pytest.mark.parametrize(
    ("conf", "host", "message", "command"),
    [
        (
            web(),
            replace(HOST, devices={"eth0": replace(ETH0, up=False)}),
            "eth0 is down",
            "ip link set dev eth0 up",
        ),
        (
            web(),
            replace(HOST, devices={"eth0": replace(ETH0, carrier=False)}),
            "eth0 has no link",
            "ethtool --identify eth0 10",
        ),
        (
            web(),
            replace(HOST, devices={"lo": LO, "ens3": replace(ETH0, name="ens3")}),
            "interface eth0 does not exist (for web)",
            r"sed -i '3s/\beth0\b/ens3/' /etc/keepalived.conf",
        ),
        (
            web(),
            replace(HOST, devices={"lo": LO, "a": ETH1, "b": ETH1}),
            "interface eth0 does not exist (for web)",
            EDIT_LINE_3,
        ),
        (
            web(),
            replace(HOST, devices={"eth0": replace(ETH0, addresses=())}),
            "eth0 has no IPv4 address of its own",
            "ip addr add ADDRESS/LENGTH dev eth0",
        ),
        (
            web(),
            replace(HOST, devices={"eth0": replace(ETH0, addresses=()), "eth0.5": replace(ETH0, name="eth0.5")}),
            "eth0 has no IPv4 address of its own, but eth0.5 has one: write `interface eth0.5`",
            r"sed -i '3s/\beth0\b/eth0.5/' /etc/keepalived.conf",
        ),
        (
            web(),
            replace(HOST, devices={"lo": LO, "eth1": ETH1}),  # in another network
            "interface eth0 does not exist (for web)",
            EDIT_LINE_3,
        ),
        (
            web("fd00::10/64", "version 3"),
            replace(HOST, devices={"eth0": replace(ETH0, mtu=1200)}),
            "eth0 has an MTU of 1200, and IPv6 needs 1280",
            "ip link set dev eth0 mtu 1500",
        ),
        (
            web("fd00::10/64", "version 3"),
            replace(HOST, sysctls={"net/ipv6/conf/eth0/disable_ipv6": 1}),
            "IPv6 is off on eth0",
            "sysctl -w net.ipv6.conf.eth0.disable_ipv6=0 | tee -a /etc/sysctl.d/60-pyvrrp.conf",
        ),
        (
            web(),
            replace(HOST, processes=(Process(name="keepalived", pid=7, unit="keepalived.service"),)),
            "keepalived is running (pid 7)",
            "systemctl disable --now keepalived.service",
        ),
        (
            web(),
            replace(HOST, enabled_units=frozenset({"heartbeat.service"})),
            "heartbeat.service starts at the next boot",
            "systemctl disable heartbeat.service",
        ),
        (
            web(),
            replace(
                HOST,
                daemons=tuple(Daemon(pid=n, config_file="a", routers=frozenset({("eth0", 60)})) for n in (8, 9)),
            ),
            "a second pyvrrpd (pid 9, a) has the same virtual routers",
            "kill 9",
        ),
        (
            web(),
            replace(HOST, network_manager=frozenset({"eth0"})),
            "NetworkManager configures eth0 again after a link failure",
            NO_CARRIER,
        ),
        (
            web(),
            replace(HOST, synchronised=False),
            "the clock is not synchronized with a time server",
            "timedatectl set-ntp true",
        ),
        (
            web(),
            replace(
                HOST,
                sysctls={"net/ipv4/conf/all/rp_filter": 1},
                routes={ip_address("192.0.2.2"): Route(device="eth1")},
            ),
            "rp_filter drops advertisements on eth0, because the route to 192.0.2.2 uses eth1",
            "sysctl -w net.ipv4.conf.eth0.rp_filter=2 | tee -a /etc/sysctl.d/60-pyvrrp.conf",
        ),
        (
            web(),
            replace(HOST, devices={**BRIDGED, "eth0": replace(ETH0, addresses=(), master="bond0")}),
            "eth0 is a port of vmbr0: write `interface vmbr0`",
            r"sed -i '3s/\beth0\b/vmbr0/' /etc/keepalived.conf",
        ),
        (
            web(more="unicast_src_ip 192.0.2.2\nunicast_peer {\n192.0.2.1\n}"),
            HOST,
            "no interface of this machine has 192.0.2.2 (unicast_src_ip of web)",
            "${EDITOR:-vi} k.conf",
        ),
        (
            pool("DR"),
            replace(HOST, routes={SERVER: Route(device="eth0", gateway=ip_address("192.0.2.254"))}),
            "the gateway 192.0.2.254 is between this machine and the real server 10.0.0.5",
            "${EDITOR:-vi} k.conf",
        ),
        (
            pool(),
            replace(HOST, routes={SERVER: None}),
            "there is no route to the real server 10.0.0.5",
            "ip route add NETWORK via GATEWAY",
        ),
        (
            web() + pool(),
            replace(HOST, routes=on_link()),
            "there is no virtual address in 10.0.0.0/24, the network of the real server 10.0.0.5",
            "${EDITOR:-vi} k.conf",
        ),
        (
            pool("TUN"),
            replace(HOST, routes=on_link()),
            "eth1 has an MTU of 1500, too small for a full packet in the tunnel to the real server 10.0.0.5",
            "ip route change $(ip route show default | head -n 1) advmss 1440",
        ),
        (
            pool(),
            replace(HOST, ipvs=False, modules={"ip_vs": Module.ABSENT, "ip_vs_rr": Module.ABSENT}),
            "the kernel has no IPVS",
            "modprobe -a ip_vs ip_vs_rr",
        ),
        (
            pool(),
            replace(HOST, modules={"ip_vs": Module.LOADED, "ip_vs_rr": Module.ABSENT}),
            "the kernel has no module ip_vs_rr",
            "modprobe -a ip_vs_rr",
        ),
        (
            pool(),
            replace(HOST, ipvs=False, modules={"ip_vs": Module.REFUSED}),
            "the kernel loads no more modules until the next boot (modules_disabled)",
            "mkdir -p /etc/modules-load.d && printf '%s\\n' ip_vs ip_vs_rr > /etc/modules-load.d/pyvrrp.conf",
        ),
    ],
)
def test_findings(conf: str, host: Host, message: str, command: str) -> None:
    finding = only(conf, host)
    assert (finding.message, finding.command) == (message, command)
    assert finding.effect


def test_many_servers_with_one_problem() -> None:
    servers = [f"10.0.9.{number}" for number in range(1, 41)]
    conf = "".join(pool(server=server) for server in servers)
    found = judged(conf, replace(HOST, routes=dict.fromkeys(map(ip_address, servers))))
    (finding,) = (finding for finding in found if finding.check == "real-server-route")
    assert finding.message == "there is no route to the real servers 10.0.9.1, 10.0.9.2, 10.0.9.3 and 37 more"


def test_devices_that_are_no_ports() -> None:
    """A device in a VRF has its own addresses. Only the bridges of Open vSwitch have some."""
    vrf = Device(name="red", kind="vrf")
    assert Host(devices={"eth0": replace(ETH0, master="red"), "red": vrf}).find_bridge("eth0") is None
    system, inside = Device(name="ovs-system", kind="openvswitch"), Device(name="br-ex", kind="openvswitch")
    switch = {"ovs-system": system, "br-ex": replace(inside, addresses=ETH0.addresses)}
    assert Host(devices={"eth0": replace(ETH0, master="ovs-system"), **switch}).find_bridge("eth0") == "br-ex"
    watched = web(more="track_interface {\neth1\n}")
    assert (
        judged(watched, replace(HOST, devices={**HOST.devices, **BRIDGED, "eth1": replace(ETH1, master="vmbr0")})) == []
    )


OWN = {
    "unicast_src_ip": web(more="unicast_src_ip %s\nunicast_peer {\n192.0.2.7\n}"),
    "mcast_src_ip": web(more="mcast_src_ip %s"),
    "source_ip": "bfd_instance B {\nneighbor_ip 192.0.2.7\nsource_ip %s\n}",
    "src": "static_routes {\n10.9.0.0/16 via 192.0.2.254 src %s\n}",
    "metrics_address": "global_defs {\nmetrics_address %s:9165\n}",
    "bindto": pool("DR").replace("TCP_CHECK {", "TCP_CHECK {\nbindto %s"),
}
"""A configuration for each keyword that takes an address of this machine."""


@pytest.mark.parametrize("keyword", OWN)
def test_addresses_of_another_machine(keyword: str) -> None:
    def found(address: str) -> list[str]:
        return [
            finding.message for finding in judged(OWN[keyword] % address, HOST) if finding.check == "foreign-address"
        ]

    assert found("192.0.2.1") == []
    (message,) = found("192.0.2.99")
    assert message.startswith(f"no interface of this machine has 192.0.2.99 ({keyword} of ")


def test_keep_connections() -> None:
    """It replaces lvs_sync_daemon. The kernel, the firewall and other programs can prevent that it works."""
    conf = web(more="keep_connections") + pool("DR")
    host = replace(HOST, modules={"nf_conntrack_netlink": Module.LOADED})
    assert judged(conf, host) == []
    closed = Chain(family="inet", table="filter", name="input", tool="nft", hook="input", policy="drop")
    vrrp = Rule((Condition("protocol", (112, 2)),), "accept")
    dropped = [
        finding.command for finding in judged(conf, replace(host, firewall=Firewall((replace(closed, rules=(vrrp,)),))))
    ]
    assert dropped[0].startswith("nft insert rule inet filter input tcp dport 3780 accept && ")
    closed = replace(closed, name="output", hook="output", rules=(vrrp,))
    (dropped,) = (
        finding.command
        for finding in judged(conf, replace(host, firewall=Firewall((closed,))))
        if "3780" in finding.command
    )
    assert dropped.startswith("nft insert rule inet filter output tcp dport 3780 accept")
    copier = Process(name="conntrackd", pid=7, unit="conntrackd.service")
    nat = Chain(family="ip", table="nat", name="POSTROUTING", tool="iptables", hook="nat postrouting")
    masquerade = Rule((Condition("oifname", ("eth0",)),), "masquerade")
    lacking = replace(
        HOST,
        modules={"nf_conntrack_netlink": Module.ABSENT},
        processes=(copier,),
        firewall=Firewall((replace(nat, rules=(masquerade,)),)),
    )
    assert [(finding.severity, finding.command.split()[0]) for finding in judged(conf, lacking)] == [
        (Severity.WARNING, "modprobe"),
        (Severity.NOTICE, "systemctl"),
        (Severity.NOTICE, "nft"),
    ]
    assert judged(web(), lacking) == [], "without the keyword, it does not matter"


def test_an_interface_without_addresses_may_advertise_from_an_invented_one() -> None:
    host = replace(HOST, devices={"eth0": replace(ETH0, addresses=())})
    assert judged(OWN["mcast_src_ip"] % "192.0.2.99", host) == []


def test_forwarding_keeps_the_default_route_of_router_advertisements() -> None:
    settings = {"net/ipv4/conf/all/forwarding": 0, "net/ipv6/conf/all/forwarding": 0}
    host = replace(HOST, sysctls=settings, advertised_defaults=frozenset({"eth0.5"}))
    found = judged(pool() + pool(vip="fd00::10", server="fd00::5"), host)
    assert [finding.command for finding in found if finding.check == "forwarding"] == [
        "sysctl -w net.ipv4.conf.all.forwarding=1 | tee -a /etc/sysctl.d/60-pyvrrp.conf",
        f"sysctl -w net/ipv6/conf/eth0.5/accept_ra=2 net.ipv6.conf.all.forwarding=1 {KEPT}",
    ]


def test_the_clock_matters_most_for_signed_advertisements() -> None:
    signed = web(more=f"version 3\n auth_hmac {{\n key 1 hex:{'5a' * 32}\n active_key 1\n }}")
    assert "logs" in only(web(), replace(HOST, synchronised=False)).effect
    loaded = load(source(signed))
    assert loaded.config.vrrp_instances[0].auth_hmac is not None, loaded.problems
    assert "auth_hmac" in only(signed, replace(HOST, synchronised=False)).effect


def test_the_line_that_keeps_the_connections_of_clients(tmp_path: Path) -> None:
    path = tmp_path / "it's.conf"
    path.write_text(web() + pool())
    expanded = expand_pattern(str(path), None)
    (found,) = load_balancing.connection_sync(Case(str(path), load(expanded), HOST, expanded))
    subprocess.run(["sh", "-c", found.command], check=True)
    loaded = load(source(path.read_text()))
    assert loaded.problems == ()
    assert load_balancing.keeps_connections(loaded.config)


@pytest.mark.parametrize(
    ("every", "packets", "complete"), [(0, 50, False), (5, 50, False), (0, 0, False), (5, 0, True), (None, None, True)]
)
def test_the_kernel_repeats_connections_for_a_director_that_was_down(
    every: int | None, packets: int | None, complete: bool
) -> None:
    values = {SYNC_REFRESH: every, SYNC_THRESHOLD: packets}
    host = replace(HOST, sysctls=HOST.sysctls | {name: value for name, value in values.items() if value is not None})
    conf = "global_defs {\nlvs_sync_daemon eth0 web\n}\n" + web() + pool()
    found = [finding.command for finding in load_balancing.connection_sync(Case("a.conf", load(source(conf)), host))]
    assert [command.partition(" |")[0] for command in found] == (
        [] if complete else ["sysctl -w net.ipv4.vs.sync_refresh_period=5 'net.ipv4.vs.sync_threshold=3 0'"]
    )


def test_a_director_that_is_also_a_real_server() -> None:
    hidden = replace(HOST, devices={"eth0": ETH0, "lo": replace(LO, addresses=(ip_interface("192.0.2.10/32"),))})
    checks = [finding.check for finding in judged(pool("DR"), hidden)]
    assert checks == ["arp-ignore", "arp-announce"]
    assert judged(pool("DR"), replace(hidden, sysctls=QUIET)) == []


def test_an_announced_address_needs_a_routing_daemon() -> None:
    host = replace(HOST, devices={"eth0": ETH0, "lo": replace(LO, addresses=(ip_interface("192.0.2.10/32"),))})
    conf = pool("DR").replace("protocol", "announce dev lo\n protocol")
    assert judged(conf, host) == []
    (finding,) = judged(conf, replace(host, routing_daemon=False))
    assert (finding.check, finding.severity) == ("routing-daemon", Severity.NOTICE)
    assert judged(pool(), replace(HOST, routing_daemon=False)) == []


def holding(address: str, device: Device = LO, **more: object) -> Host:
    held = replace(device, addresses=(*device.addresses, ip_interface(address)))
    listener = Listener(protocol="tcp", address=ip_address("::"), port=80)
    host = replace(HOST, devices={**HOST.devices, held.name: held}, sysctls=QUIET, listeners=(listener,))
    return replace(host, **more)  # type: ignore[arg-type]


TUNL0 = Device(name="tunl0", kind="ipip", arp=False)


def judge(service: Service, host: Host) -> list[ConfigProblem]:
    return list(real_server(Case("", load(source("")), host, service=service)))


@pytest.mark.parametrize(
    ("host", "checks"),
    [
        (holding("192.0.2.10/32"), {}),
        (replace(holding("192.0.2.9/32")), {"address-missing": "ip addr add 192.0.2.10/32 dev lo"}),
        (
            holding("192.0.2.10/24", ETH0),
            {"address-device": "ip addr del 192.0.2.10/24 dev eth0 && ip addr add 192.0.2.10/32 dev lo"},
        ),
        (holding("192.0.2.10/24", replace(ETH0, addresses=())), {"own-address": ""}),
        (
            holding("192.0.2.10/24"),
            {"address-length": "ip addr del 192.0.2.10/24 dev lo && ip addr add 192.0.2.10/32 dev lo"},
        ),
        (
            holding("192.0.2.10/32", Device(name="dummy0", kind="dummy", arp=False, up=False)),
            {"interface-down": "ip link set dev dummy0 up"},
        ),
        (
            holding("192.0.2.10/32", sysctls={**QUIET, "net/ipv4/conf/eth0/arp_ignore": 3}),
            {
                "arp-ignore": "sysctl -w net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.eth0.arp_ignore=1"
                " | tee -a /etc/sysctl.d/60-pyvrrp.conf"
            },
        ),
        (
            holding("192.0.2.10/32", TUNL0, sysctls={**QUIET, "net/ipv4/conf/all/rp_filter": 1}),
            {"rp-filter": "sysctl -w net.ipv4.conf.tunl0.rp_filter=2 | tee -a /etc/sysctl.d/60-pyvrrp.conf"},
        ),
        (
            holding("192.0.2.10/32", TUNL0, sysctls={**QUIET, "net/ipv4/conf/tunl0/rp_filter": 2}),
            {},
        ),
        (
            holding("192.0.2.10/32", default_routes=frozenset({6})),
            {"default-route": "ip route add default via GATEWAY"},
        ),
        (
            holding("192.0.2.10/32", listeners=(Listener(protocol="tcp", address=SERVER, port=80),)),
            {"service": "ss -lntup 'sport = :80'"},
        ),
    ],
)
def test_a_real_server(host: Host, checks: dict[str, str]) -> None:
    found = judge(parse_service("192.0.2.10:80", None), host)
    assert {finding.check: finding.command for finding in found} == checks


def test_the_master_is_no_real_server() -> None:
    """The advice for a real server would remove the virtual address from it."""
    daemon = Daemon(pid=1, config_file="k.conf", routers=frozenset({("eth0", 51)}))
    host = holding("192.0.2.10/24", ETH0, daemons=(daemon,))
    (finding,) = judge(parse_service("192.0.2.10:80", None), host)
    assert finding.command == "pyvrrp doctor"


def test_a_tunnel_that_is_missing() -> None:
    found = judge(parse_service("192.0.2.10:80", "tun"), holding("192.0.2.10/32"))
    assert [finding.command for finding in found] == ["modprobe ipip && ip link set dev tunl0 up"]
    found = judge(parse_service("[fd00::10]:80", "TUN"), holding("fd00::10/128"))
    assert [finding.command for finding in found] == ["modprobe ip6_tunnel && ip link set dev ip6tnl0 up"]


@pytest.mark.parametrize(
    ("text", "address", "port"),
    [
        ("192.0.2.10", "192.0.2.10", None),
        ("192.0.2.10:80", "192.0.2.10", 80),
        ("fd00::10", "fd00::10", None),
        ("[fd00::10]", "fd00::10", None),
        ("[fd00::10]:80", "fd00::10", 80),
    ],
)
def test_the_virtual_address_on_the_command_line(text: str, address: str, port: int | None) -> None:
    assert parse_service(text, "DR") == Service(ip_address(address), port, Forwarding.DR)


@pytest.mark.parametrize("text", ["127.0.0.1", "[::1]:80", "0.0.0.0", "224.0.0.18"])
def test_an_address_that_cannot_be_virtual(text: str) -> None:
    """The advice for it would disturb this machine."""
    with pytest.raises(ValueError, match="cannot be a virtual address"):
        parse_service(text, None)


@pytest.mark.parametrize("text", ["web", "192.0.2.10:http", "192.0.2.10:0", "192.0.2.10/24", "", "[fd00::10]80"])
def test_a_wrong_virtual_address(text: str) -> None:
    with pytest.raises(ValueError, match="write an address, or an address and a port"):
        parse_service(text, None)


FINDINGS = [
    finding(
        "a", "the kernel has no IPVS", "there is no load balancing", "modprobe -a ip_vs " + "x" * 60, hint="on " * 40
    ),
    *unchecked([Unread("the firewall", NEEDS_ROOT, ""), Unread("the clock", NEEDS_ROOT, "")], "pyvrrp doctor"),
    finding("b", "eth1 has an MTU of 1500", "uploads can hang", "x", Severity.NOTICE),
]


def test_output() -> None:
    lines = render(FINDINGS).splitlines()
    assert lines[:3] == [
        "# One problem must be corrected.",
        "",
        "# problem: the kernel has no IPVS: there is no load balancing",
    ]
    assert lines[4] == FINDINGS[0].command
    advice = lines.index("# Advice, which can wait:")
    assert any(line.startswith("# not checked: ") for line in lines[:advice])
    assert lines[advice + 2] == "# notice: eth1 has an MTU of 1500: uploads can hang"
    assert render(FINDINGS[1:]).startswith("# It is not known whether this machine is ready: some checks")
    assert render(FINDINGS[-1:], "192.0.2.10").startswith("# This machine is ready for 192.0.2.10.\n\n# Advice")
    assert render([], "192.0.2.10") == "# This machine is ready for 192.0.2.10.\n"
    for width in (50, 80):
        text = render(FINDINGS, width=width)
        assert max(len(line) for line in text.splitlines() if line != FINDINGS[0].command) <= width
        assert all(line.startswith("# ") for line in text.splitlines() if "on on" in line)
        assert FINDINGS[0].command in text.splitlines()
    assert json.loads(to_json(FINDINGS, 1))["findings"][1] == {
        "check": "unread",
        "severity": "not checked",
        "message": "the firewall, the clock",
        "effect": "needs root",
        "hint": None,
        "command": "sudo pyvrrp doctor",
        "machine": None,
    }


def test_a_configuration_that_cannot_be_used(tmp_path: Path) -> None:
    missing = run("doctor", str(tmp_path / "none.conf"))
    assert (missing.returncode, missing.stdout) == (3, "")
    assert "none.conf" in missing.stderr


def test_a_wrong_command_line() -> None:
    wrong = run("doctor", "--real-server", "web")
    assert wrong.returncode == 2
    assert "web: write an address" in " ".join(wrong.stderr.split())
    assert run("doctor", "--real-server", "192.0.2.10", "--lb-kind", "NAT").returncode == 2
    assert run("doctor", "--lb-kind", "DR").returncode == 2


@pytest.mark.root
def test_without_root_it_says_what_is_not_checked() -> None:
    """The first run, as root, loads the program, because other users may not be able to read it."""
    script = (
        "import contextlib, encodings.ascii, io, os, sys\n"
        "from pyvrrp.tools.diagnosis.doctor import check_director\n"
        "def run():\n"
        "    return check_director(sys.argv[1], listen=0.1, json_output=True, config_id=None, netns=None)\n"
        "with contextlib.redirect_stdout(io.StringIO()):\n"
        "    run()\n"
        "os.setgroups([])\n"
        "os.setgid(65534)\n"
        "os.setuid(65534)\n"
        "sys.exit(run())\n"
    )
    with NamedTemporaryFile("w", suffix=".conf") as file:  # pytest's directories are closed to others
        file.write(web())
        file.flush()
        os.fchmod(file.fileno(), 0o644)
        command = [sys.executable, "-c", script, file.name]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.stderr == ""
    findings = json.loads(done.stdout)["findings"]
    (unread,) = (finding for finding in findings if finding["severity"] == "not checked")
    assert (unread["effect"], unread["command"]) == ("needs root", f"sudo pyvrrp doctor {file.name}")
    assert {"the firewall", "advertisements of other directors"} <= set(unread["message"].split(", "))


NETPLAN = "run/systemd/network/10-netplan-eth0.network"


def managed(root: Path, *, keep: str) -> Managers:
    """A host whose eth0 netplan has given to systemd-networkd, and eth1 to NetworkManager."""
    files = {
        "sys/class/net/eth0/ifindex": "2\n",
        "sys/class/net/eth1/ifindex": "3\n",
        "run/systemd/netif/state": "OPER_STATE=routable\n",
        "run/systemd/netif/links/2": f"ADMIN_STATE=configured\nNETWORK_FILE=/{NETPLAN}\n",
        "run/systemd/netif/links/3": "ADMIN_STATE=unmanaged\n",
        NETPLAN: "[Match]\nName=eth0\n[Network]\nDHCP=yes\n",
        "run/NetworkManager/devices/2": "[device]\nmanaged=false\n",
        "run/NetworkManager/devices/3": "[device]\nmanaged=true\n",
        "etc/NetworkManager/NetworkManager.conf": "[main]\nplugins=keyfile\n[device-wifi]\nignore-carrier=no\n",
    }
    if keep:
        files["etc/systemd/network/10-netplan-eth0.network.d/pyvrrp.conf"] = f"[Network]\nKeepConfiguration={keep}\n"
        files["etc/systemd/networkd.conf.d/pyvrrp.conf"] = "[Network]\nManageForeignRoutes=no\n"
        files["etc/NetworkManager/conf.d/a.conf"] = (
            "[device-eth1]\nmatch-device=mac:00:11;interface-name:eth1\nignore-carrier=yes\n"
        )
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return Managers(str(root))


@pytest.mark.parametrize("keep", ["", "static"])
def test_the_network_manager_of_each_device(tmp_path: Path, keep: str) -> None:
    managers = managed(tmp_path, keep=keep)
    (device,) = managers.networkd()
    assert (device.device, device.keep_configuration) == ("eth0", keep)
    assert managers.foreign_routes_managed() is not bool(keep)
    assert managers.network_manager() == (set() if keep else {"eth1"})
    found = judged(web(), replace(HOST, networkd=(device,)))
    file = "/etc/systemd/network/10-netplan-eth0.network.d/pyvrrp.conf"
    assert [finding.command for finding in found] == ([f"rm {file}"] if keep else []), "it does not help"
    assert Managers(os.devnull).networkd() == ()


@pytest.mark.parametrize(("severities", "status"), [("", 0), ("notice", 0), ("not checked", 1), ("notice problem", 1)])
def test_exit_status(severities: str, status: int, capsys: pytest.CaptureFixture[str]) -> None:
    """0 only if everything was checked and nothing is wrong."""
    kinds = {"problem": Severity.WARNING, "not_checked": Severity.UNCHECKED, "notice": Severity.NOTICE}
    words = severities.replace("not checked", "not_checked").split()
    found = [finding("a", word, "", word, kinds[word]) for word in words]
    assert doctor._report(lambda: (found, None), None, json_output=False) == status
    assert ("must be corrected" in capsys.readouterr().out) is ("problem" in words)


@pytest.mark.parametrize(
    ("files", "boot", "command"),
    [
        ({"dhcpd.service"}, set(), None),
        ({"dhcpd.service"}, {"dhcpd.service"}, "systemctl disable dhcpd.service"),
        ({"other.service"}, set(), "systemctl list-unit-files"),
    ],
)
def test_units_that_run_on_the_master_only(files: set[str], boot: set[str], command: str | None) -> None:
    host = replace(HOST, unit_files=frozenset(files), boot_units=frozenset(boot))
    found = [finding.command for finding in judged(web(more="run_unit dhcpd"), host) if finding.check == "run-unit"]
    assert found == ([] if command is None else [command])


def test_a_unit_that_the_daemon_cannot_start() -> None:
    unit = UnitSnapshot(owner="web", unit="dhcpd.service", is_well=False, text="should run, but is failed")
    case = Case("k.conf", load(source(web(more="run_unit dhcpd"))), HOST, status=replace(EXAMPLE_STATUS, units=(unit,)))
    (found,) = (finding for finding in running.shown(case) if finding.check == "run-unit")
    assert found.message == "dhcpd.service should run, but is failed"
    assert found.command == "systemctl status dhcpd.service"


@pytest.mark.parametrize(("device", "severity"), [("eth0", Severity.NOTICE), ("kube-ipvs0", Severity.WARNING)])
def test_kube_proxy_shares_the_table_of_ipvs(device: str, severity: Severity) -> None:
    host = replace(HOST, processes=(Process(name="kube-proxy", pid=7),))
    host = replace(host, devices=host.devices | {device: replace(ETH0, name=device, arp=device == "eth0")})
    (found,) = (finding for finding in judged(pool(), host) if finding.check == "kube-proxy")
    assert (found.severity, "excludeCIDRs" in str(found.suggestion)) == (severity, True)
    assert [finding for finding in judged(web(), host) if "kube-proxy" in finding.message] == [], (
        "it only matters for IPVS"
    )


def test_removing_an_address_keeps_the_others() -> None:
    """Without promote_secondaries, the kernel removes the other addresses of a network with the first one."""
    left = replace(ETH0, addresses=(ip_interface("192.0.2.10/24"), *ETH0.addresses))
    removal = "ip addr del 192.0.2.10/24 dev eth0"
    host = replace(HOST, added_addresses=lambda: {("eth0", ip_address("192.0.2.10"))})
    promoting = {"net/ipv4/conf/all/promote_secondaries": 1}
    for devices, sysctls, before in (
        ({"eth0": left}, {}, "sysctl -w net/ipv4/conf/eth0/promote_secondaries=1 && "),
        ({"eth0": left}, promoting, ""),
        ({"eth0": replace(left, addresses=left.addresses[::-1])}, {}, ""),
    ):
        found = judged(web(), replace(host, devices={**HOST.devices, **devices}, sysctls=sysctls))
        assert [finding.command for finding in found if finding.check == "left-address"] == [before + removal]


@pytest.mark.parametrize(
    "held", ["192.0.2.10/24 192.0.2.1/24", "192.0.2.10/24 10.9.0.1/24", "10.9.0.1/24 192.0.2.10/24"]
)
@pytest.mark.parametrize(
    "conf", [web(), web("192.0.2.10"), web("192.0.2.20/24", "virtual_ipaddress_excluded {\n192.0.2.10/24\n}")]
)
def test_an_address_that_may_be_the_machines_own_is_not_deleted(held: str, conf: str) -> None:
    host = replace(HOST, devices={"eth0": replace(ETH0, addresses=tuple(map(ip_interface, held.split())))})
    assert (only(conf, host).check, only(conf, host).command) == ("own-address", "${EDITOR:-vi} k.conf")
    is_left = held.startswith("10.") and "192.0.2.10/24" in conf
    assert only(conf, replace(host, was_killed=True)).command.startswith("ip addr del") is is_left


@pytest.mark.parametrize(("is_enabled", "commands"), [(False, ["systemctl enable vip.service"]), (True, [])])
def test_a_unit_with_another_name(commands: list[str], *, is_enabled: bool) -> None:
    daemon = Daemon(pid=5, config_file="k.conf", routers=frozenset(), unit="vip.service", starts_at_boot=is_enabled)
    host = replace(HOST, daemons=(daemon,), starts_at_boot=not is_enabled)
    assert [found.command for found in judged(web(), host)] == commands


def stated(conf: str, host: Host) -> list[ConfigProblem]:
    """What doctor says of the settings in a file."""
    expanded = source(conf)
    return list(map(with_command, diagnose(Case("k.conf", load(expanded), host, expanded), EXAMINATIONS)))


@pytest.mark.parametrize(
    ("address", "severity"),
    [
        ("192.0.2.10/24", None),
        ("192.0.2.10", None),
        ("192.0.2.10/8", Severity.WARNING),
        ("192.0.20.10/24", Severity.NOTICE),
        ("192.0.2.10/24 dev eth1", Severity.WARNING),
        ("2001:db8::1/64", None),
    ],
)
def test_the_networks_of_virtual_addresses(address: str, severity: Severity | None) -> None:
    found = [finding.severity for finding in stated(web(address), HOST)]
    assert found == ([] if severity is None else [severity])


def test_clients_of_a_dead_real_server() -> None:
    """The kernel setting with which they change to another one."""
    server = "real_server 10.0.0.5 80 {"
    conf = pool().replace("protocol TCP", "protocol UDP").replace(server, f"real_server 10.0.0.6 80 {{\n}}\n{server}")
    setting = "net/ipv4/vs/expire_nodest_conn"
    (found,) = stated(conf, replace(HOST, sysctls={setting: 0}))
    assert found.command == f"sysctl -w net.ipv4.vs.expire_nodest_conn=1 {KEPT}"
    assert stated(conf, replace(HOST, sysctls={setting: 1})) == []


@pytest.mark.parametrize(
    ("kind", "rows", "message"),
    [
        (
            "DR",
            3 * [("C000020A", "0A000005", "SYN_RECV")],
            "clients of 192.0.2.10:80 get no answer from the real server",
        ),
        ("TUN", 3 * [("C000020A", "0A000005", "SYN_RECV")], "get no answer from the real server 10.0.0.5"),
        ("DR", 2 * [("C000020A", "0A000005", "SYN_RECV")], None),  # they may be a moment old
        ("DR", [*3 * [("C000020A", "0A000005", "SYN_RECV")], ("C000020A", "0A000005", "FIN_WAIT")], None),
        ("DR", [*3 * [("C000020A", "0A000005", "SYN_RECV")], ("C000020A", "0A000006", "FIN_WAIT")], "server 10.0.0.5"),
        ("NAT", 3 * [("C000020A", "0A000005", "SYN_RECV")], None),  # see `judge_return_path`
    ],
)
def test_real_servers_that_do_not_answer_clients(
    kind: str, rows: list[tuple[str, str, str]], message: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only they can tell why, so the command is for them."""
    lines = [["TCP", "C0000263", "9C40", virtual, "0050", real, "0050", state, "50"] for virtual, real, state in rows]
    fake_connections(monkeypatch, lines)
    other = pool("DR" if kind == "TUN" else "TUN", vip="192.0.2.11")
    found = list(judge_answers(Case("k.conf", load(source(pool(kind) + other)), HOST)))
    assert [message in finding.message for finding in found if message] == [True] * (message is not None)
    assert [finding.command for finding in found] == (
        [f"pyvrrp doctor --real-server 192.0.2.10:80 --lb-kind {kind}"] if message else []
    )


def test_a_virtual_server_without_quorum() -> None:
    """`pyvrrp show` calls it a problem, so doctor must not say that all is well."""
    assert EXAMPLE_STATUS.lvs is not None
    case = Case("k.conf", load(source("")), HOST, status=EXAMPLE_STATUS)
    assert list(running.shown(case)) == []
    lvs = replace(EXAMPLE_STATUS.lvs, virtual_servers=(replace(SERVICE, quorum_up=False),))
    (found,) = running.shown(replace(case, status=replace(EXAMPLE_STATUS, lvs=lvs)))
    assert SERVICE.address in found.message


def test_a_script_that_is_not_executable(tmp_path: Path) -> None:
    script = tmp_path / "check-web"
    script.write_text("#!/bin/sh\n")
    loaded = load(source(f"vrrp_script web {{\nscript {script}\n}}\n{web()}"))

    def cures() -> list[str]:
        return [
            with_command(problem).command
            for problem in check_scripts(loaded, 5).problems
            if problem.severity is Severity.ERROR
        ]

    assert cures() == [f"chmod a+x {script}"]
    script.chmod(0o755)
    script.write_text("#!/bin/sh\r\n")
    assert cures() == [f"sed -i 's/\\r$//' {script}"]
    script.write_text("#!/bin/sh\n")
    assert cures() == []


def test_a_service_that_does_not_run() -> None:
    stopped = replace(HOST, starts_at_boot=True)
    assert only(web(), stopped).command == "systemctl start pyvrrp"
    daemon = Daemon(pid=5, config_file="k.conf", routers=frozenset())
    assert judged(web(), replace(stopped, daemons=(daemon,))) == []


def test_a_daemon_that_has_run_before() -> None:
    """Its service may not be enabled."""
    stopped = replace(HOST, former_configurations=frozenset({"k.conf"}))
    assert only(web(), stopped).command == "pyvrrpd -f k.conf"
    with_systemd = replace(stopped, unit_files=frozenset({"pyvrrp.service"}))
    assert only(web(), with_systemd).command == "systemctl enable --now pyvrrp"
    assert judged(web(), replace(HOST, former_configurations=frozenset({"other.conf"}))) == []


@pytest.mark.slow
@pytest.mark.parametrize("seconds", ["9" * 310, "inf", "nan", "-1", "3601"])
def test_a_time_to_listen_that_is_refused(seconds: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as end:
        app(["doctor", f"--listen={seconds}"])
    assert end.value.code == 2
    assert re.search("the maximum is 3600|the minimum is 0|not a duration", capsys.readouterr().err)


def test_a_container_whose_root_may_not_read_the_names_of_tables(monkeypatch: pytest.MonkeyPatch) -> None:
    """The rules of nftables can be read there."""

    def refuse(*_: object) -> str:
        raise PermissionError

    monkeypatch.setattr(Path, "read_text", refuse)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert not _has_legacy_tables("iptables")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    with pytest.raises(PermissionError):
        _has_legacy_tables("iptables")


def test_a_daemon_that_is_missing_after_a_reboot() -> None:
    daemon = Daemon(pid=5, config_file="k.conf", routers=frozenset(), unit="pyvrrp.service")
    assert only(web(), replace(HOST, daemons=(daemon,))).command == "systemctl enable pyvrrp.service"
    assert judged(web(), replace(HOST, daemons=(daemon,), starts_at_boot=True)) == []
    assert judged(web(), replace(HOST, daemons=(replace(daemon, unit=""),))) == [], "nobody knows who starts it"


def test_changes_that_are_not_loaded() -> None:
    """Clients are served by the configuration before, so this machine is not ready."""
    case = Case("k.conf", load(source(web())), HOST, status=EXAMPLE_STATUS)
    assert list(running.not_loaded(replace(case, plan={"changes": []}))) == []
    (found,) = running.not_loaded(replace(case, plan={"changes": ["web"]}))
    assert (found.command, found.severity) == ("pyvrrp reload", Severity.WARNING)


def test_a_command_for_another_machine_does_nothing_here() -> None:
    """People paste all that is printed."""
    found = finding("a", "answers are lost", "", "ip route replace default via 10.0.0.1", machine="10.0.0.5")
    text = render([found]).splitlines()[2:]
    assert [line for line in text if not line.startswith("#")] == []
    assert text[-2:] == ["# run this on 10.0.0.5:", "#   ip route replace default via 10.0.0.1"]


def test_doctor_says_what_check_says(tmp_path: Path) -> None:
    path = tmp_path / "k.conf"
    path.write_text(web(more="priorty 100\nunicast_peer {\n192.0.2.255\n}"))
    checked = json.loads(run("check", "--json", str(path)).stdout)["problems"]
    found = json.loads(run("doctor", "--json", "--listen", "0", str(path)).stdout)["findings"]
    worse = {
        finding["message"]
        for finding in checked
        if finding["severity"] != "notice" and "eth0" not in finding["message"]
    }
    assert len(worse) == 2
    assert worse <= {finding["message"] for finding in found if finding["severity"] == "problem"}


def test_the_typing_error_that_keeps_the_daemon_from_starting(tmp_path: Path) -> None:
    path = tmp_path / "k.conf"
    path.write_text(web(more="version 3").replace("virtual_ipaddress", "virtual_ipaddres"))
    done = run("doctor", str(path))
    assert (done.returncode, done.stdout) == (3, "")
    assert "did you mean `virtual_ipaddress`" in done.stderr


STRANGER = bytes.fromhex("020000000007")


@pytest.mark.parametrize(
    ("place", "mac", "more", "words"),
    [
        ("eth0", STRANGER, "", "if it is the other director: none of its advertisements was seen on eth0"),
        ("eth0", bytes.fromhex("00005e00013c"), "", "it is a director: none of its advertisements was seen"),
        ("eth0", STRANGER, "unicast_peer {\n192.0.2.2\n}", "security group; XDP"),
        ("eth1", STRANGER, "", None),  # such as the modem on another network, which has the same address
    ],
)
def test_a_machine_that_has_the_address_and_says_nothing(place: str, mac: bytes, more: str, words: str | None) -> None:
    heard = Heard(has_listened=True, answers={(place, ip_address("192.0.2.10")): mac})
    found = list(silent_machines(Case("k.conf", load(source(web(more=more))), replace(HOST, heard=heard))))
    assert [str(finding.suggestion) for finding in found if words and words in str(finding.suggestion)] == [
        finding.suggestion for finding in found
    ]
    assert len(found) == (words is not None)


@pytest.mark.parametrize(("device", "hidden"), [("lo", None), ("kube-ipvs0", "strictARP")])
def test_a_backup_that_has_the_address_on_another_device(device: str, hidden: str | None) -> None:
    """It is no second master, but it must not answer for the address."""
    other = Device(name=device, arp=False, addresses=(ip_interface("192.0.2.10/32"),))
    host = replace(HOST, devices={**HOST.devices, device: other}, added_addresses=lambda: {("eth0", SERVER)})
    sender = Sender(STRANGER, adverts=3, addresses=(ip_address("192.0.2.10"),))
    heard = Heard(senders={"web": {ip_address("192.0.2.2"): sender}})
    assert list(other_masters(Case("k.conf", load(source(web())), replace(host, heard=heard)))) == []
    found = [finding for finding in judged(web(), host) if finding.check.startswith("arp-")]
    assert [hidden in str(finding.suggestion) for finding in found if hidden] == [True, True] * (hidden is not None)
    assert len(found) == 2
    assert [
        finding for finding in judged(web(), replace(host, sysctls=QUIET)) if finding.check.startswith("arp-")
    ] == []


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
def test_the_firewall_of_a_real_server_for_another_protocol(protocol: str) -> None:
    accepted = Rule((Condition("protocol", (17,)), Condition("dport", (80,))), "accept")
    chain = Chain(family="inet", table="f", name="in", tool="nft", hook="input", policy="drop", rules=(accepted,))
    listener = Listener(protocol=protocol, address=ip_address("0.0.0.0"), port=80)
    host = holding("192.0.2.10/32", firewall=Firewall((chain,)), listeners=(listener,))
    assert len(judge(parse_service("192.0.2.10:80", "DR"), host)) == (protocol == "tcp")


def test_what_has_no_room_on_the_screen_is_counted() -> None:
    """Otherwise, the worst would leave it first."""
    many = [finding("a", f"fault {number}", "", "ls") for number in range(40)]
    lines = render(many, width=80, height=24).splitlines()
    assert len(lines) <= 22
    assert lines[2] == "# problem: fault 0"
    assert lines[-1] == f"# {40 - sum('fault' in line for line in lines)} more: add `| less` to the command"


def test_a_file_that_is_no_configuration() -> None:
    done = run("doctor", "/etc/passwd")
    assert (done.returncode, done.stdout) == (3, "")
    assert "/etc/passwd is empty, or it is not a configuration" in done.stderr


def test_only_root_can_ask_the_daemon_for_its_file(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    monkeypatch.setattr(doctor, "find_daemon", Mock(side_effect=NotAllowedError("not permitted")))
    monkeypatch.setattr(doctor, "DEFAULT_CONFIG", str(tmp_path / "none.conf"))
    with pytest.raises(SystemExit) as end:
        doctor.running_config(None)
    assert (end.value.code, "sudo pyvrrp doctor" in capsys.readouterr().err) == (3, True)
    (tmp_path / "none.conf").touch()
    assert doctor.running_config(None) is None
