"""Which packets the rules of nftables and iptables drop, as `pyvrrp doctor` reads them."""

from __future__ import annotations

import json
import pickle
import shlex
import shutil
import subprocess
import sys
from dataclasses import replace
from ipaddress import ip_address, ip_network
from typing import Any

import pytest

from pyvrrp.config import load
from pyvrrp.daemon.connections.director_link import PORT
from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Heard, Host, Sender
from pyvrrp.tools.diagnosis.firewall import Firewall, Value
from pyvrrp.tools.diagnosis.firewall_commands import accept
from pyvrrp.tools.diagnosis.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.network import other_masters
from pyvrrp.tools.diagnosis.nft_rules import read_nft
from pyvrrp.tools.diagnosis.openings import blocked_director, openings
from pyvrrp.tools.diagnosis.openings import firewall as judge
from tests.unit.cli.examined import case_of, examine
from tests.unit.cli.hosts import HOST, pool, web
from tests.unit.config.files import source

VRRP: dict[str, Value] = {
    "family": "ipv4",
    "protocol": 112,
    "daddr": ip_address("224.0.0.18"),
    "iifname": "eth0",
    "state": "new",
}
HTTP: dict[str, Value] = {"family": "ipv4", "protocol": 6, "dport": 80, "iifname": "eth0", "state": "new"}


def ruleset(*rules: list[Any], policy: str = "drop", more: tuple[dict[str, Any], ...] = ()) -> Firewall:
    place = {"family": "inet", "table": "filter"}
    objects = [
        {"metainfo": {"version": "1.0.6"}},
        {"table": {"family": "inet", "name": "filter"}},
        {"chain": {**place, "name": "input", "type": "filter", "hook": "input", "prio": 0, "policy": policy}},
        *more,
        *({"rule": {**place, "chain": "input", "expr": expressions}} for expressions in rules),
    ]
    return Firewall(tuple(read_nft(json.dumps({"nftables": objects}))))


def match(left: dict[str, Any], right: Any, operator: str = "==") -> dict[str, Any]:
    return {"match": {"op": operator, "left": left, "right": right}}


def meta(key: str) -> dict[str, Any]:
    return {"meta": {"key": key}}


def payload(protocol: str, field: str) -> dict[str, Any]:
    return {"payload": {"protocol": protocol, "field": field}}


ACCEPT = {"accept": None}
DROP = {"drop": None}
X = {"chain": {"family": "inet", "table": "filter", "name": "x"}}
NETS = {
    "set": {
        "family": "inet",
        "table": "filter",
        "name": "nets",
        "elem": [{"prefix": {"addr": "224.0.0.0", "len": 8}}, {"elem": {"val": "10.0.0.1", "timeout": 5}}],
    }
}


def x(*expressions: Any) -> dict[str, Any]:
    return {"rule": {"family": "inet", "table": "filter", "chain": "x", "expr": list(expressions)}}


@pytest.mark.parametrize(
    ("firewall", "dropped"),
    [
        (Firewall(), False),
        (ruleset(), True),
        (ruleset(policy="accept"), False),
        (ruleset([match(payload("ip", "protocol"), "vrrp"), ACCEPT]), False),
        (ruleset([match(payload("ip6", "nexthdr"), "vrrp"), ACCEPT]), True),
        (ruleset([match(meta("l4proto"), {"set": ["tcp", 112]}), {"counter": {}}, ACCEPT]), False),
        (ruleset([match(payload("tcp", "dport"), {"range": [1, 99]}), ACCEPT]), True),
        (ruleset([match(meta("iifname"), "eth*"), ACCEPT]), False),
        (ruleset([match(meta("iifname"), {"set": ["lo", "eth1"]}), ACCEPT]), True),
        (ruleset([match(meta("iifname"), "eth1", "!="), ACCEPT]), False),
        (ruleset([match({"ct": {"key": "state"}}, ["established", "related"], "in"), ACCEPT]), True),
        (ruleset([match(payload("ip", "daddr"), "@nets"), ACCEPT], more=(NETS,)), False),
        # The source is not known: perhaps it is the peer.
        (ruleset([match(payload("ip", "saddr"), "192.0.2.2"), ACCEPT]), False),
        (ruleset([match(payload("ip", "saddr"), "192.0.2.2"), DROP], policy="accept"), False),
        (ruleset([{"limit": {"rate": 5, "per": "second"}}, ACCEPT]), False),
        (ruleset([{"reject": None}], policy="accept"), True),
        (ruleset([{"log": {"prefix": "in"}}], [DROP], policy="accept"), True),
        (ruleset([{"jump": {"target": "x"}}, ACCEPT], more=(X, x({"return": None}))), True),
        (ruleset([{"jump": {"target": "x"}}], more=(X, x(ACCEPT))), False),
        (ruleset([{"goto": {"target": "x"}}], [ACCEPT], more=(X,)), True),
        (ruleset([{"jump": {"target": "x"}}], [ACCEPT], more=(X,)), False),
        (ruleset([{"jump": {"target": "x"}}], more=(X, x({"jump": {"target": "x"}}))), False),
        (
            ruleset(
                [{"vmap": {"key": payload("ip", "protocol"), "data": {"set": [["vrrp", ACCEPT], ["tcp", DROP]]}}}],
            ),
            False,
        ),
        (ruleset([{"vmap": {"key": meta("iifname"), "data": {"set": [["eth0", DROP]]}}}], [ACCEPT]), True),
        (ruleset([{"xt": {"type": "match", "name": "owner"}}, ACCEPT]), False),
    ],
)
def test_nftables(firewall: Firewall, *, dropped: bool) -> None:
    assert (firewall.dropped_by("input", VRRP) is not None) is dropped


SAVED = """# Generated by iptables-save
*filter
:INPUT DROP [0:0]
:FORWARD ACCEPT [0:0]
:web - [0:0]
-A INPUT -i lo -j ACCEPT
-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p tcp -m tcp --dport 22 -m comment --comment "-j DROP" -j ACCEPT
-A INPUT -p tcp -j web
-A INPUT -j LOG --log-prefix "in: "
{rule}
-A web -m multiport --dports 80,443 -j ACCEPT
COMMIT
"""


@pytest.mark.parametrize(
    ("rule", "vrrp", "http"),
    [
        ("", True, False),
        ("-A INPUT -p 112 -j ACCEPT", False, False),
        ("-A INPUT -p vrrp -d 224.0.0.0/8 -j ACCEPT", False, False),
        ("-A INPUT ! -d 224.0.0.0/8 -p vrrp -j ACCEPT", True, False),
        ("-A INPUT ! -i eth+ -j ACCEPT", True, False),
        ("-A INPUT -m set --match-set peers src -j ACCEPT", False, False),
        ("-I web 1 -j DROP", True, False),
        ("-A web -p tcp -j REJECT --reject-with tcp-reset", True, True),
    ],
)
def test_iptables(rule: str, *, vrrp: bool, http: bool) -> None:
    firewall = Firewall(tuple(read_iptables(SAVED.format(rule=rule), "ip")))
    assert (firewall.dropped_by("input", VRRP) is not None) is vrrp
    assert (firewall.dropped_by("input", HTTP) is not None) is http
    assert firewall.dropped_by("forward", HTTP) is None


CONF = """
vrrp_instance web {
    interface eth0
    virtual_router_id 60
    %s
    virtual_ipaddress {
        %s
    }
}
bfd_instance b {
    neighbor_ip 192.0.2.2
}
virtual_server 192.0.2.10 80 {
    lb_algo rr
    lb_kind NAT
    protocol TCP
    real_server 10.0.0.5 8080 {
        TCP_CHECK {
        }
    }
}
"""
CLOSED = "add table inet f; add chain inet f {0} {{ type filter hook {0} priority 0; policy drop; }};"


@pytest.mark.root
@pytest.mark.parametrize(
    "conf",
    [
        CONF % ("", "192.0.2.10/24"),
        CONF % ("version 3", "fd00::10/64"),
        CONF % ("unicast_peer {\n192.0.2.2\n}\nauthentication {\nauth_type AH\nauth_pass x\n}", "192.0.2.10/24"),
    ],
)
@pytest.mark.skipif(shutil.which("nft", path="/usr/sbin:/sbin:/usr/bin") is None, reason="needs nft")
def test_nft_accepts_each_rule_that_is_printed(conf: str) -> None:
    """In a network namespace without name. After all commands nothing is dropped."""
    needed = list(openings(load(source(conf)).config))
    chains = "".join(CLOSED.format(hook) for hook in ("input", "forward", "output"))
    show = "nft -j list ruleset"

    def run(*commands: str) -> Firewall:
        script = " && ".join([f"nft '{chains}'", *commands, show])
        done = subprocess.run(["unshare", "-n", "sh", "-c", script], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return Firewall(tuple(read_nft(done.stdout)))

    closed = run()
    commands = []
    for opening in needed:
        chain = closed.dropped_by(opening.direction, opening.packet)
        assert chain is not None, opening.what
        commands.append(accept(chain, opening.packet))
    opened = run(*commands)
    assert [need.what for need in needed if opened.dropped_by(need.direction, need.packet)] == []


def test_firewalld() -> None:
    """Its first rules accept what comes from this machine itself, and translated addresses."""
    rules = (
        [match({"ct": {"key": "status"}}, "dnat", "in"), ACCEPT],
        [match(meta("iifname"), "lo"), ACCEPT],
        [{"reject": {"type": "icmpx", "expr": "admin-prohibited"}}],
    )
    chain = ruleset(*rules, policy="accept").dropped_by("input", {**HTTP, "daddr": ip_address("192.0.2.10")})
    assert chain is not None
    managed = replace(chain, table="firewalld")
    assert accept(managed, VRRP) == "firewall-cmd --permanent --add-protocol=vrrp && firewall-cmd --reload"
    assert accept(managed, HTTP) == "firewall-cmd --permanent --add-port=80/tcp && firewall-cmd --reload"


UFW = """*filter
:INPUT DROP [0:0]
:ufw-before-input - [0:0]
:ufw-not-local - [0:0]
:ufw-user-input - [0:0]
-A INPUT -j ufw-before-input
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A ufw-before-input -j ufw-not-local
-A ufw-before-input -d 224.0.0.251/32 -p udp -m udp --dport 5353 -j ACCEPT
-A ufw-before-input -j ufw-user-input
-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN
-A ufw-not-local -m addrtype --dst-type MULTICAST -j RETURN
-A ufw-not-local -j DROP
-A ufw-user-input -p tcp -m tcp --dport 22 -j ACCEPT
{rule}
COMMIT
"""


def test_ufw() -> None:
    http = {key: value for key, value in HTTP.items() if key != "iifname"}
    chain = Firewall(tuple(read_iptables(UFW.format(rule=""), "ip"))).dropped_by("input", http)
    assert chain is not None
    assert accept(chain, http) == "ufw allow proto tcp from any to any port 80"
    assert accept(chain, VRRP) == "ufw allow proto vrrp from any to 224.0.0.18"
    opened = UFW.format(rule="-A ufw-user-input -d 224.0.0.18/32 -p vrrp -j ACCEPT")
    assert Firewall(tuple(read_iptables(opened, "ip"))).dropped_by("input", VRRP) is None


def ufw_commands(rule: str, conf: str = web(), *, policy: str = "DROP", master: str = "") -> list[str]:
    """The commands for a director with this rule of the user. `master`: the sender of advertisements."""
    text = UFW.format(rule=f"-A ufw-user-input {rule}").replace("INPUT DROP", f"INPUT {policy}")
    senders = {"web": {ip_address(master): Sender(b"", adverts=9)}} if master else {}
    host = replace(HOST, firewall=Firewall(tuple(read_iptables(text, "ip"))), heard=Heard(senders=senders))
    return [step for found in examine(conf, host, (judge, other_masters)) for step in found.command.split(" && ")]


ALLOW_VRRP = "allow proto vrrp from any to 224.0.0.18"
ALLOW_MASTER = ALLOW_VRRP.replace("any", "192.0.2.2")


@pytest.mark.parametrize(
    ("rule", "is_first"),
    [
        ("-s 192.0.2.2/32 -j DROP", True),
        ("-s 192.0.2.0/28 -j REJECT", True),
        ("-s 192.0.0.0/16 -i eth0 -j DROP", True),
        ("-s 192.0.2.2/32 -p vrrp -j DROP", False),
        ("-s 192.0.2.2/32 -p udp -j DROP", False),
        ("-s 192.0.2.2/32 -i eth1 -j DROP", False),
        ("-s 203.0.113.9/32 -j DROP", False),
    ],
)
def test_ufw_allows_vrrp_before_a_ban_of_a_neighbor(rule: str, *, is_first: bool) -> None:
    expected = f"ufw prepend {ALLOW_VRRP}" if is_first else f"ufw {ALLOW_VRRP}"
    assert expected in ufw_commands(rule)
    assert ufw_commands(rule, master="192.0.2.200") == ufw_commands(rule)


def test_only_a_director_that_was_heard_gets_past_its_ban_to_the_link() -> None:
    ban, conf = "-s 192.0.2.2/32 -j DROP", web(more="keep_connections") + pool()
    commands = ufw_commands(ban, conf)
    assert "ufw allow proto tcp from any to 192.0.2.10 port 80" in commands
    assert f"ufw allow proto tcp from any to any port {PORT}" in commands
    assert f"ufw prepend allow proto tcp from 192.0.2.2 to any port {PORT}" in ufw_commands(
        ban, conf, master="192.0.2.2"
    )


def test_a_ban_of_the_master_is_found_before_the_first_start() -> None:
    ban = "-s 192.0.2.2/32 -j DROP"
    assert ufw_commands(ban, policy="ACCEPT", master="192.0.2.2") == [f"ufw prepend {ALLOW_MASTER}"]
    assert ufw_commands(ban, policy="ACCEPT", master="192.0.2.3") == []
    behind = f"{ban}\n-A ufw-user-input -d 224.0.0.18/32 -p vrrp -j ACCEPT\n-A ufw-user-input -p igmp -j ACCEPT"
    assert ufw_commands(behind, master="192.0.2.2") == [f"ufw prepend {ALLOW_MASTER}"]


@pytest.mark.parametrize(("banned", "is_named"), [("192.0.2.2", True), ("192.0.2.3", False)])
def test_a_ban_in_firewalld_is_named(banned: str, *, is_named: bool) -> None:
    rules = ruleset([match(payload("ip", "saddr"), banned), {"drop": None}])
    host = replace(HOST, firewall=Firewall(tuple(replace(chain, table="firewalld") for chain in rules.chains)))
    found = blocked_director(case_of(web()).instances[0], ip_address("192.0.2.2"), host)
    assert found is not None
    assert ("a zone for 192.0.2.2" in str(found.suggestion)) is is_named


LAN = (ip_network("192.0.2.0/24"),)


@pytest.mark.parametrize(
    ("rule", "dropped", "from_most"),
    [
        ([match(payload("icmp", "type"), "echo-request"), ACCEPT], True, True),
        ([match(payload("tcp", "flags"), "syn"), ACCEPT], True, True),
        ([match(payload("ip6", "hoplimit"), 255), ACCEPT], True, True),
        ([match(payload("ip", "ttl"), 255), ACCEPT], False, False),
        ([match(meta("mark"), 9), ACCEPT], True, True),
        ([match({"&": [meta("mark"), 1]}, 1), ACCEPT], True, True),
        ([match(payload("ip", "saddr"), "203.0.113.7"), ACCEPT], True, True),
        ([match(payload("ip", "saddr"), "203.0.113.7", "!="), ACCEPT], False, False),
        ([match(payload("ip", "saddr"), {"range": ["192.0.2.0", "192.0.2.255"]}), ACCEPT], False, False),
        ([match(payload("ip", "saddr"), {"prefix": {"addr": "192.0.0.0", "len": 16}}), ACCEPT], False, False),
        ([match(payload("ip", "saddr"), {"prefix": {"addr": "192.0.2.0", "len": 28}}), ACCEPT], False, False),
        ([match(payload("ip", "saddr"), "192.0.2.7"), ACCEPT], False, True),
        ([match(payload("ip", "saddr"), {"set": ["192.0.2.7", "192.0.2.8"]}), ACCEPT], False, True),
        ([match(payload("ether", "saddr"), "02:00:00:00:00:07"), ACCEPT], False, True),
        ([match(payload("ip", "protocol"), 112), match(payload("ip", "saddr"), "192.0.2.7"), ACCEPT], False, False),
    ],
)
def test_rules_that_accept_something_else(rule: list[Any], *, dropped: bool, from_most: bool) -> None:
    """A rule for pings, or for an administrator, does not accept the advertisements of a neighbor."""
    packet: dict[str, Value] = {**VRRP, "saddr": LAN}
    assert (ruleset(rule).dropped_by("input", packet) is not None) is dropped
    assert (ruleset(rule).dropped_by("input", packet, everybody=True) is not None) is from_most


@pytest.mark.parametrize(
    ("rule", "dropped", "from_most"),
    [
        ("-p icmp --icmp-type 8 -j ACCEPT", True, True),
        ("-m mark --mark 0x9/0xff -j ACCEPT", True, True),
        ("-s 203.0.113.7/32 -j ACCEPT", True, True),
        ("-s 192.0.2.0/24 -j ACCEPT", False, False),
        ("-s 192.0.2.7/32 -j ACCEPT", False, True),
        ("-m mac --mac-source 02:00:00:00:00:07 -j ACCEPT", False, True),
        ("-m set --match-set admins src -j ACCEPT", False, True),
        ("-s 192.0.2.7/32 -p vrrp -j ACCEPT", False, False),
    ],
)
def test_rules_of_iptables_that_accept_something_else(rule: str, *, dropped: bool, from_most: bool) -> None:
    firewall = Firewall(tuple(read_iptables(SAVED.format(rule=f"-A INPUT {rule}"), "ip")))
    packet: dict[str, Value] = {**VRRP, "saddr": LAN}
    assert (firewall.dropped_by("input", packet) is not None) is dropped
    assert (firewall.dropped_by("input", packet, everybody=True) is not None) is from_most


def test_a_rule_that_sets_marks() -> None:
    """Then the mark of a packet is not known."""
    firewall = ruleset([match(meta("mark"), 9), ACCEPT])
    assert replace(firewall, sets_marks=True).dropped_by("input", VRRP) is None


@pytest.mark.parametrize("wanted", ["echo-request", "packet-too-big", "nd-redirect", 128])
def test_neighbor_solicitations_beside_a_rule_for_pings(wanted: str | int) -> None:
    packet: dict[str, Value] = {"family": "ipv6", "protocol": 58, "type": 135, "state": "untracked"}
    assert ruleset([match(payload("icmpv6", "type"), wanted), ACCEPT]).dropped_by("input", packet) is not None
    assert (
        ruleset([match(payload("icmpv6", "type"), "nd-neighbor-solicit"), ACCEPT]).dropped_by("input", packet) is None
    )
    saved = SAVED.format(rule="-A INPUT -p ipv6-icmp -m icmp6 --icmpv6-type 1/4 -j ACCEPT")
    assert Firewall(tuple(read_iptables(saved, "ip6"))).dropped_by("input", packet) is not None


@pytest.mark.parametrize(
    ("rule", "translated"),
    [
        ("-A POSTROUTING -o eth1 -j MASQUERADE", True),
        ("-A POSTROUTING -o eth1 -j SNAT --to-source 192.0.2.10", True),
        ("-A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE", False),
        ("-A POSTROUTING -o ppp0 -j MASQUERADE", False),
    ],
)
def test_who_gets_another_source_address(rule: str, *, translated: bool) -> None:
    chains = read_iptables(f"*nat\n:POSTROUTING ACCEPT [0:0]\n{rule}\nCOMMIT\n", "ip")
    packet: dict[str, Value] = {"family": "ipv4", "saddr": (ip_network("10.0.0.0/24"),), "oifname": "eth1"}
    assert Firewall(tuple(chains)).translates(packet) is translated


@pytest.mark.parametrize(("kind", "named"), [("DR", True), ("NAT", False)])
def test_finished_connections_stay_if_the_firewall_drops_invalid_packets(kind: str, *, named: bool) -> None:
    """With DR, the answers do not pass the director, so its firewall takes the end of a connection for invalid."""
    rules = "-A INPUT -m conntrack --ctstate INVALID -j DROP"
    firewall = Firewall(tuple(read_iptables(f"*filter\n:INPUT ACCEPT [0:0]\n{rules}\nCOMMIT\n", "ip")))
    group = f"virtual_server_group shop {{\n192.0.2.10-11 80\n}}\n{pool(kind)}".replace("192.0.2.10 80", "group shop")
    found = list(judge(Case("k.conf", load(source(group)), Host(firewall=firewall))))
    assert [finding.command.count("FIN -j ACCEPT") == 2 for finding in found] == [True] * named


def real_rules(*commands: str) -> Firewall:
    """The firewall that `pyvrrp doctor` reads after these commands, in a network namespace without name."""
    dump = (
        "import pickle, sys, pyvrrp.tools.diagnosis.gather as g; sys.stdout.buffer.write(pickle.dumps(g._firewall()))"
    )
    script = " && ".join([*commands, shlex.join([sys.executable, "-c", dump])])
    done = subprocess.run(["unshare", "-n", "sh", "-c", script], capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    found: Firewall = pickle.loads(done.stdout)
    return found


NFT_RULES = {
    "tcp flags & (syn | ack) == syn accept": "http",
    "tcp flags & (syn | ack) == syn | ack accept": "",
    "tcp flags & (fin | syn | rst | ack) != syn accept": "",
    "tcp flags ack accept": "",
    "tcp flags syn limit rate 5/second accept": "http",
    "tcp option maxseg size 1-500 accept": "http",
    "ip protocol { ospf, pim } accept": "",
    "udplite dport 5 accept": "",
    "meta l4proto . th dport { tcp . 22, udp . 53 } accept": "",
    "meta l4proto . th dport { tcp . 80, udp . 53 } accept": "http",
    "iifname . ip protocol vmap { eth0 . vrrp : accept, eth1 . tcp : accept }": "vrrp",
    "meta pkttype broadcast accept": "",
    "meta pkttype multicast accept": "vrrp",
    "fib daddr type local accept": "http",
    "iiftype loopback accept": "",
    "ct helper ftp accept": "",
    "ct mark 5 accept": "",
    "ct direction reply accept": "",
    "meta l4proto tcp ct original proto-dst 22 accept": "",
    "th dport 22 accept": "",
    "tcp dport > 1023 accept": "",
    "tcp dport <= 80 accept": "http",
    "tcp sport 53 accept": "",
    "ip frag-off & 0x1fff != 0 accept": "",
    "ether type arp accept": "",
    "reject with tcp reset; accept": "vrrp",
}
IPTABLES_RULES = {
    "-p ospf": "",
    "-p tcp --syn": "http",
    "-p tcp ! --syn": "",
    "-m pkttype --pkt-type broadcast": "",
    "-m addrtype --dst-type MULTICAST": "vrrp",
    "-m iprange --dst-range 224.0.0.1-224.0.0.20": "vrrp",
    "-p tcp -m multiport --ports 22,25": "",
}
"""Rules in a chain that drops everything else, and what passes."""


@pytest.mark.root
def test_rules_as_the_real_programs_list_them() -> None:
    head = "type filter hook input priority 0; policy drop"
    tables = [f"table inet t{n} {{ chain input {{ {head}; {rule}; }}; }}" for n, rule in enumerate(NFT_RULES)]
    commands = [shlex.join(["nft", table]) for table in tables]
    commands += [f"iptables -N c{n} && iptables -A c{n} {rule} -j ACCEPT" for n, rule in enumerate(IPTABLES_RULES)]
    chains = real_rules(*commands).chains
    by_rule = {rule: next(c for c in chains if c.table == f"t{n}") for n, rule in enumerate(NFT_RULES)}
    for number, rule in enumerate(IPTABLES_RULES):
        by_rule[rule] = replace(next(c for c in chains if c.name == f"c{number}"), hook="input", policy="drop")
    packets = {"vrrp": VRRP, "http": {**HTTP, "daddr": ip_address("192.0.2.10")}}
    passing = {
        rule: " ".join(name for name, packet in packets.items() if not Firewall((chain,)).dropped_by("input", packet))
        for rule, chain in by_rule.items()
    }
    assert passing == NFT_RULES | IPTABLES_RULES


@pytest.mark.root
def test_each_firewall_gets_its_own_command() -> None:
    native = (
        "table ip filter { chain lan { }; chain input { type filter hook input priority 0; policy drop; jump lan; }; }"
    )
    closed = ["iptables-legacy -P INPUT DROP", shlex.join(["nft", native])]
    commands = [accept(chain, VRRP) for chain in real_rules(*closed).dropping("input", VRRP)]
    assert sorted(command.split()[0] for command in commands) == ["iptables-legacy", "nft"]
    assert real_rules(*closed, *commands).dropped_by("input", VRRP) is None


def test_a_rule_that_is_not_understood_is_mentioned() -> None:
    case = Case("k.conf", load(source(web())), Host(firewall=ruleset([match(meta("cpu"), 7), ACCEPT])))
    (found,) = judge(case)
    assert (found.severity, "does not understand" in found.message) == (Severity.NOTICE, True)


def test_the_daemon_drops_igmp_reports_of_its_vmac_device_on_purpose() -> None:
    def messages(device: str) -> list[str]:
        rules = read_iptables(f"*filter\n:OUTPUT ACCEPT [0:0]\n-A OUTPUT -o {device} -p igmp -j DROP\nCOMMIT\n", "ip")
        case = Case("k.conf", load(source(web(more="use_vmac"))), Host(firewall=Firewall(tuple(rules))))
        return [problem.message.partition(" (")[0] for problem in judge(case)]

    assert messages("vrrp.60") == []
    assert messages("eth0") == ["the firewall drops IGMP reports of this machine"]
