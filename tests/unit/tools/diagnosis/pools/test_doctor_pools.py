"""What `pyvrrp doctor` finds in the firewall rules of a director with pools.

The kernel of these tests needs no IPVS. `tests/chaos/pools` compares the same findings with real clients.
"""

from __future__ import annotations

import socket
from collections import Counter
from dataclasses import replace
from ipaddress import ip_interface
from types import SimpleNamespace

import pytest

from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.examinations import diagnose
from pyvrrp.tools.diagnosis.facts import Device, Module
from pyvrrp.tools.diagnosis.neighbors import asking
from pyvrrp.tools.diagnosis.pools import (
    answers,
    load_balancing,
    pool_ftp,
    pool_marks,
    pool_nat,
    pool_packets,
    pool_traffic,
    routes,
)
from tests.linear import Life, assert_linear
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, SERVICE
from tests.unit.tools.diagnosis.helpers.hosts import pool, web
from tests.unit.tools.diagnosis.helpers.pool_directors import (
    DR,
    ESTABLISHED,
    EXAMINATIONS,
    FTP,
    GROUP,
    INVALID,
    MARK,
    MARKING,
    MASQUERADE,
    NAT,
    SERVER,
    SNAT,
    STATEFUL,
    TUN,
    UDP,
    VIPS,
    assert_repaired,
    director,
    names,
    split,
    without_traffic,  # noqa: F401
)

RULES = {
    "stateful": (NAT, STATEFUL, 0, "ipvs-conntrack"),
    "stateful, tracked": (NAT, STATEFUL, 1, ""),
    "stateful, UDP": (UDP, STATEFUL, 0, "ipvs-conntrack"),
    "stateful, syslog": (UDP.replace(" 80", " 514"), STATEFUL, 0, ""),
    "stateful, group": (GROUP, STATEFUL, 0, "ipvs-conntrack"),
    "stateful, mark": (MARK, f"{MARKING}; {STATEFUL}", 0, "ipvs-conntrack"),
    "stateful, mark of all ports": (
        MARK,
        f"{MARKING.replace('-p tcp --dport 80', '')}; {STATEFUL}",
        0,
        "ipvs-conntrack",
    ),
    "stateful, DR": (DR, STATEFUL, 0, ""),
    "stateful, NAT beside DR": (NAT + pool("DR", "192.0.2.11"), STATEFUL, 0, "firewall"),
    "stateful, local server": (NAT.replace("10.0.0.5", "10.0.0.1"), STATEFUL, 0, ""),
    "only requests": (NAT, f"FORWARD -d 10.0.0.0/24 -j ACCEPT; {STATEFUL}", 0, "ipvs-conntrack"),
    "only the port": (NAT, f"FORWARD -p tcp --dport 80 -j ACCEPT; {STATEFUL}", 0, "ipvs-conntrack"),
    "trusted inside": (NAT, f"FORWARD -i eth1 -j ACCEPT; {STATEFUL}", 0, ""),
    "invalid answers": (NAT, INVALID.replace("INPUT", "FORWARD"), 0, "ipvs-conntrack"),
    "UDP is never invalid": (UDP, INVALID.replace("INPUT", "FORWARD"), 0, ""),
    "Docker": (NAT, f"FORWARD -o docker0 {ESTABLISHED}; FORWARD -i docker0 -j ACCEPT; FORWARD -j DROP", 0, "firewall"),
    "invalid FIN, NAT": (NAT, INVALID, 0, "(ipvs-conntrack)"),
    "invalid FIN, DR": (DR, INVALID, 0, "(firewall)"),
    "invalid ACK, DR": (DR, INVALID, 1, "firewall"),
    "invalid ACK, TUN": (TUN, INVALID, 1, "firewall"),
    "new without SYN": (DR, "INPUT -p tcp ! --tcp-flags SYN SYN -m conntrack --ctstate NEW -j DROP", 0, "firewall"),
    "output, NAT": (NAT, "OUTPUT -p tcp -m conntrack ! --ctstate NEW,ESTABLISHED -j DROP", 0, "ipvs-conntrack"),
    "output, DR": (DR, "OUTPUT -p tcp ! -d 10.0.0.0/24 -j DROP", 0, "firewall"),
    "output, TUN": (TUN, "OUTPUT ! -p tcp -d 10.0.0.5/32 -j DROP", 0, "firewall"),
    "mark": (MARK, MARKING, 0, ""),
    "mark with a mask": (MARK, MARKING.replace("0xffffffff", "0xff"), 0, ""),
    "no mark": (MARK, "INPUT -j ACCEPT", 0, "firewall-mark"),
    "no mark of a group": (GROUP.replace("192.0.2.10-11 80", "fwmark 7"), "INPUT -j ACCEPT", 0, "firewall-mark"),
    "other mark": (MARK, MARKING.replace("0x7", "0x8"), 0, "firewall-mark"),
    "mark of another address": (MARK, MARKING.replace(".10", ".99"), 0, "firewall-mark"),
    "mark after IPVS": (MARK, MARKING.replace("PRE", "POST"), 0, "firewall-mark"),
    "restored mark": (MARK, "mangle PREROUTING -j CONNMARK --restore-mark", 0, "(firewall-mark)"),
    "closed range": (MARK, f"{MARKING.replace('80', '80:90')}; INPUT -p tcp --dport 1:99 -j DROP", 0, "firewall"),
    "open by mark": (MARK, f"{MARKING}; INPUT -m mark --mark 0x7 -j ACCEPT; INPUT -p tcp --dport 80 -j DROP", 0, ""),
    "FTP data": (FTP, f"INPUT {ESTABLISHED}; INPUT -p tcp ! --dport 21 -j DROP", 1, "ftp"),
    "FTP range": (FTP, f"INPUT {ESTABLISHED}; INPUT -p tcp -m multiport ! --dports 21,3000:3100 -j DROP", 1, ""),
    "source NAT": (NAT, SNAT, 1, ""),
    "source NAT, untracked": (NAT, SNAT, 0, "(ipvs-conntrack)"),
    "source NAT, untracked, no gateway": (web() + pool(), SNAT, 0, "ipvs-conntrack"),
    "source NAT of another VIP": (NAT, SNAT.replace("2.10", "2.11"), 0, ""),
    "source NAT beside DR": (NAT + pool("DR", "192.0.2.11"), MASQUERADE, 1, "source-nat"),
    "address of the other director": (NAT, SNAT.replace(".254", ".2"), 1, "source-nat"),
    "masquerade": (NAT, MASQUERADE, 0, "(ipvs-conntrack)"),
    "masquerade, no gateway": (web() + pool(), MASQUERADE, 0, "ipvs-conntrack"),
    "masquerade to the Internet": (NAT, MASQUERADE.replace("eth1", "eth0"), 0, ""),
    "masquerade of the servers": (NAT, MASQUERADE.replace("-o eth1", "-s 10.0.0.0/24"), 0, ""),
    "the sysctl would break DR": (web() + pool() + pool("DR", "192.0.2.11"), MASQUERADE, 0, "ipvs-conntrack"),
}
"""The configuration, the rules, net.ipv4.vs.conntrack, and the findings."""


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize("name", RULES)
def test_findings(name: str, version: int) -> None:
    conf, rules, tracks, expected = RULES[name]
    assert names(diagnose(director(conf, rules, tracks, version), EXAMINATIONS)) == expected


@pytest.mark.root
@pytest.mark.parametrize(("tool", "version"), [("iptables-nft", 6), ("iptables-legacy", 4)])
@pytest.mark.parametrize("name", [name for name, row in RULES.items() if row[3] and "-m ipvs" not in row[1]])
def test_commands_for_iptables(name: str, tool: str, version: int) -> None:
    conf, rules, tracks, expected = RULES[name]
    setup = "; ".join(f"{tool} -w -t {table} -A {rule}" for table, rule in split(rules))
    assert_repaired(conf, setup, tracks, expected, version)


NFT_SNAT = "meta l4proto tcp ct original ip daddr 192.0.2.10 ct original proto-dst 80 snat ip to 10.0.0.254"


@pytest.mark.root
@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("conf", "hook", "rules", "tracks", "expected"),
    [
        (NAT, "forward", "ct state established,related accept; drop", 0, "ipvs-conntrack"),
        (UDP, "forward", "ct state vmap { established : accept, invalid : drop }; drop", 0, "ipvs-conntrack"),
        (NAT, "forward", "tcp sport 80 accept; drop", 0, ""),
        (NAT, "forward", "drop", 0, "firewall"),
        (NAT, "forward", "drop", 1, "firewall"),
        (DR, "input", "ct state invalid drop", 1, "firewall"),
        (FTP, "input", "ct state established accept; tcp dport != 21 drop", 1, "ftp"),
        (DR, "output", "drop", 0, "firewall"),
        (TUN, "output", "drop", 0, "firewall"),
        (MARK, "prerouting", "ip daddr 192.0.2.10 tcp dport { 80, 443 } meta mark set 7", 0, ""),
        (MARK, "prerouting", "meta mark set meta mark or 7", 0, ""),
        (MARK, "prerouting", "meta mark set meta mark and 0xffffff00 or 7", 0, ""),
        (MARK, "prerouting", "meta mark set ip daddr . tcp dport map { 192.0.2.10 . 80 : 7 }", 0, ""),
        (MARK, "prerouting", "meta mark set tcp dport map { 80 : 8 }", 0, "firewall-mark"),
        (MARK, "prerouting", "ct mark set 7", 0, "firewall-mark"),
        (MARK, "prerouting", "meta mark set ct mark", 0, "(firewall-mark)"),
        (MARK, "prerouting", "jump web; }; chain web { tcp dport 80 meta mark set 7", 0, ""),
        (MARK, "prerouting", "accept; }; chain unused { tcp dport 80 meta mark set 7", 0, "firewall-mark"),
        (MARK, "input", "tcp dport 80-90 meta mark set 7; drop", 0, "firewall"),
        (NAT, "postrouting", NFT_SNAT, 0, "(ipvs-conntrack)"),
        (NAT, "postrouting", NFT_SNAT.replace(".254", ".2"), 1, "source-nat"),
        (DR, "postrouting", "masquerade", 1, "source-nat"),
    ],
    ids=lambda value: "" if "\n" in str(value) else None,
)
def test_commands_for_nftables(conf: str, hook: str, rules: str, tracks: int, expected: str, version: int) -> None:
    head = f"type {'nat' if hook == 'postrouting' else 'filter'} hook {hook} priority 0"
    assert_repaired(conf, f"nft 'table inet f {{ chain c {{ {head}; {rules}; }}; }}'", tracks, expected, version)


@pytest.mark.parametrize(
    ("conf", "words"),
    [
        (MARK, "-p tcp -d 192.0.2.10 --dport 80"),
        (MARK.replace("protocol TCP", "protocol UDP"), "-p udp -d 192.0.2.10 --dport 80"),
        (web() + pool("DR").replace("192.0.2.10 80", "fwmark 7"), "-p tcp -d 192.0.2.10 --dport 80"),
        (MARK.replace(" 80", " 8080"), "-p tcp -d VIP --dport PORT"),
        (MARK + pool(), "-p tcp -d VIP --dport PORT"),
        (MARK.replace("10.0.0.254", "192.0.2.11"), "-p tcp -d VIP --dport PORT"),
    ],
    ids=["TCP", "UDP", "DR", "translated port", "port of another pool", "two VIPs"],
)
def test_the_rule_for_a_mark_takes_no_other_clients(conf: str, words: str) -> None:
    (found,) = pool_marks.missing_marks(director(conf, ""))
    assert found.command == f"iptables -t mangle -A PREROUTING {words} -j MARK --set-mark 7"


@pytest.mark.parametrize(("counts", "expected"), [([5, 6, 7], ""), ([5, 6, 6], "firewall-mark")])
def test_clients_that_arrive_prove_a_mark(counts: list[int], expected: str, monkeypatch: pytest.MonkeyPatch) -> None:
    case, readings = director(MARK, ""), iter(counts)
    key = case.config.virtual_servers[0].key
    monkeypatch.setattr(pool_marks, "connection_counts", lambda: Counter({key: next(readings, counts[-1])}))
    assert names(pool_marks.missing_marks(case)) == expected


@pytest.mark.parametrize(("is_master", "expected"), [(True, "firewall-mark"), (False, "(firewall-mark)")])
def test_a_notify_script_may_add_the_rule(expected: str, *, is_master: bool) -> None:
    conf = MARK.replace("interface eth0", "interface eth0\nnotify_master /bin/true")
    assert names(pool_marks.missing_marks(director(conf, "", is_master=is_master))) == expected


def test_the_port_of_a_mark_is_tested_as_a_virtual_server(monkeypatch: pytest.MonkeyPatch) -> None:
    tested = []
    monkeypatch.setattr(asking, "ask", lambda vips, virtual: tested.extend(vips) or [])
    asking.ask_vips(director(MARK, MARKING, is_master=True))
    assert [(str(port), port.is_virtual_server) for vip in tested for port in vip.ports] == [("80/tcp", True)]


@pytest.mark.parametrize("kind", ["NAT", "DR", "TUN"])
def test_protocol_and_port_beside_a_mark_are_notices(kind: str) -> None:
    conf = MARK.replace("NAT", kind).replace("TCP_CHECK {", "TCP_CHECK {\nconnect_port 80")
    assert {found.severity for found in doctor._of_file(director(conf, MARKING))} == {Severity.NOTICE}


@pytest.mark.parametrize(
    ("conf", "rules", "module", "expected"),
    [
        (FTP, "", Module.LOADABLE, "ftp"),
        (FTP, "", Module.LOADED, ""),
        (FTP.replace("lb_algo rr", "persistence_timeout 60"), "", Module.LOADABLE, "(ftp)"),
        (FTP.replace("NAT", "DR"), "", Module.LOADABLE, ""),
        (MARK, MARKING.replace("80", "21"), Module.LOADABLE, "ftp"),
        (MARK, MARKING.replace("--dport 80", "--dports 21,10000:20000"), Module.LOADABLE, "(ftp)"),
    ],
    ids=["missing", "loaded", "persistent", "DR", "mark", "mark with data ports"],
)
def test_ftp(conf: str, rules: str, module: Module, expected: str) -> None:
    case = director(conf, rules)
    case.host = replace(case.host, modules={"ip_vs_ftp": module})
    assert names(pool_ftp.ftp_module(case)) == expected


@pytest.mark.parametrize(
    ("conf", "rules", "answers_pings", "state", "expected"),
    [
        (NAT, "", True, "", "return-path"),
        (GROUP, "", True, "", "return-path"),
        (MARK, MARKING, True, "", "return-path"),
        (NAT, SNAT, True, "", ""),
        (NAT, "", True, "ESTABLISHED", "(return-path)"),
        (NAT, "", True, "CLOSE", "return-path"),
        (NAT, "", False, "", ""),
        (NAT, "", False, "SYN_RECV", "return-path"),
        (NAT, "FORWARD -j DROP", False, "SYN_RECV", ""),
    ],
    ids=lambda value: "" if "\n" in str(value) else None,
)
def test_a_server_that_answers_no_ping_from_the_vip(
    conf: str, rules: str, state: str, expected: str, monkeypatch: pytest.MonkeyPatch, *, answers_pings: bool
) -> None:
    async def ping(probe: object, source: object) -> bool:
        return answers_pings and source is None

    row = ["TCP", "C6336464", "9C40", "C000020A", "0050", "0A000005", "0050", state, "5"]
    monkeypatch.setattr(answers, "_answers", ping)
    fake_connections(monkeypatch, [row] * 3 if state else [])
    monkeypatch.setattr(pool_traffic, "answer_counts", lambda: Counter({SERVER: 9}))
    assert names(answers.judge_return_path(director(conf, rules, 1, is_master=True))) == expected


@pytest.mark.parametrize(
    ("version", "device", "value", "forwards"),
    [(6, "eth1", 1, True), (6, "eth1", 0, False), (6, "eth0", 1, False), (4, "eth1", 1, False)],
)
def test_force_forwarding_of_the_servers_device(version: int, device: str, value: int, forwards: bool) -> None:
    case = director(NAT, "", version=version)
    sysctls = {f"net/ipv{version}/conf/{scope}/forwarding": 0 for scope in ("all", "eth1")}
    case.host = replace(case.host, sysctls={**sysctls, f"net/ipv6/conf/{device}/force_forwarding": value})
    assert names(load_balancing.forwarding(case)) == ("" if forwards else "forwarding")
    assert bool(pool_packets.blocked_servers(case)) is not forwards


def test_the_module_for_ftp_needs_no_sysctl() -> None:
    case = director(FTP, STATEFUL)
    case.host = replace(case.host, modules={"ip_vs_ftp": Module.LOADED})
    assert names(diagnose(case, EXAMINATIONS)) == ""


@pytest.mark.parametrize(
    ("line", "ports", "expected"),
    [("persistence_timeout 60", "81", "firewall-mark"), ("persistence_timeout 60", "80,81", ""), ("", "81", "")],
)
def test_a_persistent_mark_keeps_the_port(line: str, ports: str, expected: str) -> None:
    case = director(MARK.replace("lb_algo rr", line), MARKING.replace("tcp --dport 80", f"udp --dports {ports}"))
    assert names(pool_nat.untranslated_ports(case)) == expected


def test_a_server_may_listen_on_the_marked_port_too() -> None:
    conf = MARK.replace("lb_algo rr", "persistence_timeout 60").replace("10.0.0.5", "127.0.0.1")
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        case = director(conf, MARKING.replace("80", str(server.getsockname()[1])))
        assert names(pool_nat.untranslated_ports(case)) == "firewall-mark"
        server.listen()
        assert names(pool_nat.untranslated_ports(case)) == ""


def test_syslog_needs_no_gateway() -> None:
    conf = web() + pool().replace(" 80", " 514").replace("protocol TCP", "protocol UDP")
    assert names(routes.routes(director(conf, ""))) == ""


def test_an_alarm_of_the_daemon_is_read_again(monkeypatch: pytest.MonkeyPatch) -> None:
    lvs = replace(EXAMPLE_STATUS.lvs, virtual_servers=(replace(SERVICE, unanswered=1),))
    statuses = iter((replace(EXAMPLE_STATUS, lvs=lvs), EXAMPLE_STATUS))
    monkeypatch.setattr(doctor, "UPDATE_SECONDS", 0)
    monkeypatch.setattr(doctor, "find_daemon", lambda **_: SimpleNamespace(status=next(statuses), path=""))
    monkeypatch.setattr(doctor, "run_command", lambda *_: None)
    assert doctor._running(EXAMPLE_STATUS.daemon.config_file, None)[0] is EXAMPLE_STATUS


def test_the_gateway_can_be_a_single_address_on_a_vmac_device() -> None:
    case = director(NAT, "")
    vmac = Device(name="vrrp.60", addresses=(ip_interface("192.0.2.10/32"), ip_interface("10.0.0.254/32")))
    case.host = replace(case.host, devices={**case.host.devices, vmac.name: vmac})
    assert [str(probe.gateway) for probe in answers.probes(case)] == ["10.0.0.254"]


@pytest.mark.parametrize(("rules", "count"), [("", 1), (SNAT, 0)])
def test_source_nat_needs_no_gateway(rules: str, count: int) -> None:
    assert len(list(routes.routes(director(web() + pool(), rules, 1)))) == count
    assert len(list(routes.direct_answers(director(web() + pool(server="192.0.2.21"), rules, 1)))) == count
    assert len(list(pool_nat.untested(director(NAT, rules, 1)))) == count


@pytest.mark.parametrize(
    ("rules", "expected"), [(STATEFUL, "(sysctl-not-saved)"), (SNAT, "(sysctl-not-saved)"), ("", "")]
)
def test_a_reboot_would_lose_the_sysctl(rules: str, expected: str) -> None:
    case = director(NAT, rules, 1)
    case.host = replace(case.host, saved_sysctls=tuple)
    assert names(pool_nat.conntrack(case)) == expected


@pytest.mark.slow
def test_time_grows_with_the_pools() -> None:
    def life(count: int) -> Life:
        ports = range(2000, 2000 + count)
        servers = "".join(f"real_server 10.0.0.{number + 6} 80 {{\n}}\n" for number in range(count))
        marks = "".join(pool().replace("192.0.2.10 80", f"fwmark {port}") for port in ports)
        marking = "; ".join(MARKING.replace("80", str(port)).replace("0x7/", f"{port}/") for port in ports)
        cases = {
            "pools": director(VIPS + "".join(pool().replace(" 80", f" {port}") for port in ports), STATEFUL),
            "group": director(GROUP.replace("-11", f"-{10 + count}").replace("lb_algo rr", servers), STATEFUL),
            "marks": director(VIPS + marks, f"{marking}; {STATEFUL}"),
        }
        for name, case in cases.items():
            yield name, lambda case=case: list(diagnose(case, EXAMINATIONS))

    assert_linear(life, few=10)
