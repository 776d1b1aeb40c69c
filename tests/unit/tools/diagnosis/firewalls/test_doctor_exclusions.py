"""A guess about a firewall is no problem, and no command admits a client whom a rule excludes."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.examinations import diagnose
from pyvrrp.tools.diagnosis.firewalls import openings
from pyvrrp.tools.diagnosis.firewalls.firewall import Condition, Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.firewalls.service_firewall import closed_ports
from pyvrrp.tools.diagnosis.pools import answers, pool_marks, pool_packets, routes
from tests.unit.observe.helpers.listeners import listener
from tests.unit.tools.diagnosis.helpers.hosts import pool, web
from tests.unit.tools.diagnosis.helpers.nft_json import ACCEPT, DROP, HTTP, VRRP, match, meta, payload, ruleset
from tests.unit.tools.diagnosis.helpers.pool_directors import (
    DR,
    ESTABLISHED,
    EXAMINATIONS,
    INVALID,
    MARK,
    MARKING,
    MASQUERADE,
    NAT,
    SNAT,
    STATEFUL,
    VIPS,
    assert_repaired,
    director,
    in_version,
    names,
    without_traffic,  # noqa: F401
)

PORT = "-p tcp --dport 80"
REST = f"INPUT {ESTABLISHED}; INPUT -p tcp -j DROP"
NOTRACK = f"raw PREROUTING {PORT} -j NOTRACK; raw PREROUTING -i eth1 -p tcp --sport 80 -j CT --notrack"
INVALID_ANSWERS = INVALID.replace("INPUT", "FORWARD")


def service(case: Case, port: int = 80) -> list[tuple[str, bool]]:
    vip = case.instances[0].addresses[0]
    sockets = [listener(f"haproxy :::{number}") for number in {80, port}]
    return [(names([found]), bool(found.command)) for found in closed_ports(case, "haproxy", sockets, [vip])]


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("rules", "expected", "has_command"),
    [
        (f"INPUT -i eth2 {PORT} -j ACCEPT; INPUT {PORT} -j DROP", "(firewall)", False),
        (f"INPUT -i eth2 {PORT} -j ACCEPT; {REST}", "(firewall)", False),
        (f"INPUT -i eth2 -d 192.0.2.10/32 -j ACCEPT; {REST}", "(firewall)", False),
        (f"INPUT -i eth2 -j ACCEPT; INPUT {PORT} -j DROP", "(firewall)", False),
        (f"INPUT -s 192.0.2.9/32 -j ACCEPT; INPUT {PORT} -j DROP", "(firewall)", False),
        (f"INPUT ! -i eth2 {PORT} -j DROP", "(firewall)", False),
        ("INPUT -i eth0 -p tcp -j DROP", "(firewall)", False),
        (f"INPUT -m cpu --cpu 1 -j ACCEPT; {REST}", "(firewall)", True),
        (f"INPUT -i eth2 -j ACCEPT; {REST}", "firewall", True),
        (f"INPUT -s 192.0.2.9/32 -j ACCEPT; {REST}", "firewall", True),
        (f"INPUT -i eth2 -p tcp --dport 22 -j ACCEPT; {REST}", "firewall", True),
        (f"INPUT {PORT} -j DROP", "firewall", True),
        (f"INPUT {PORT} -j DROP; INPUT -s 192.0.2.9/32 -j DROP", "firewall", False),
        (f"{REST}; INPUT -s 192.0.2.0/24 {PORT} -j ACCEPT", "firewall", False),
    ],
)
def test_pools_and_services_get_the_same_verdict(rules: str, expected: str, version: int, *, has_command: bool) -> None:
    found = diagnose(director(DR, rules, 0, version), EXAMINATIONS)
    assert [(names([one]), bool(one.command)) for one in found] == [(expected, has_command)]
    assert service(director(VIPS, rules, 0, version)) == [(expected, has_command)]


def test_a_chain_for_the_office_before_the_rule_for_the_port() -> None:
    lines = "INPUT -j office", f"INPUT {PORT} -j ACCEPT", "office -i eth2 -j RETURN", "office -j DROP"
    text = "*filter\n:INPUT DROP\n:office -\n" + "".join(f"-A {line}\n" for line in lines)
    assert service(director(VIPS, Firewall(tuple(read_iptables(text, "ip"))))) == [("(firewall)", False)]


def test_a_side_port_that_a_rule_closes_gets_no_command() -> None:
    assert service(director(VIPS, "INPUT -p tcp --dport 8404 -j DROP"), 8404) == [("(firewall)", False)]


def test_the_port_of_a_container_does_not_hide_a_closed_port() -> None:
    published = "nat PREROUTING -p tcp --dport 8080 -j DNAT --to-destination 172.17.0.2:80"
    assert service(director(VIPS, f"{published}; {REST}")) == [("firewall", True)]


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("conf", "rules", "tracks", "expected"),
    [
        (NAT, f"{NOTRACK}; {INVALID}; {INVALID_ANSWERS}", 0, ""),
        (NAT, f"{NOTRACK}; {STATEFUL}", 0, "firewall"),
        (NAT, f"{NOTRACK}; {STATEFUL}", 1, "firewall"),
        (NAT, f"{NOTRACK.replace('80', '53')}; {INVALID_ANSWERS}", 0, "ipvs-conntrack"),
        (NAT, f"{SNAT}; nat POSTROUTING -m set --match-set pods src -j MASQUERADE", 0, "(ipvs-conntrack)"),
        (DR, f"{NOTRACK}; {INVALID}; {MASQUERADE}", 1, ""),
        (NAT, "mangle POSTROUTING -o eth0 -s 10.0.0.0/24 -j DROP", 0, ""),
        (NAT, "mangle POSTROUTING -p tcp -s 192.0.2.10/32 -j DROP", 0, "firewall"),
        (NAT, f"FORWARD -o eth2 -p tcp --sport 80 -j ACCEPT; {STATEFUL}", 0, "(firewall)"),
        (NAT, f"INPUT ! -i eth2 {PORT} -j DROP; FORWARD -o eth2 -j ACCEPT; FORWARD -j DROP", 0, "(firewall)"),
    ],
    ids=lambda value: "" if "\n" in str(value) else None,
)
def test_rules_that_change_what_the_firewall_sees(
    conf: str, rules: str, tracks: int, expected: str, version: int
) -> None:
    assert names(diagnose(director(conf, rules, tracks, version), EXAMINATIONS)) == expected


@pytest.mark.parametrize(
    ("rules", "port", "expected"),
    [
        (f"INPUT -i eth2 -j ACCEPT; {REST}", 80, ""),
        (f"INPUT -i eth2 -j ACCEPT; {REST}", 443, "firewall"),
        (REST, 80, "firewall"),
    ],
)
def test_served_clients_count_more_than_their_likely_interface(
    rules: str, port: int, expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        pool_packets, "served_ports", lambda _: {(Protocol.TCP, Endpoint(ip_address("192.0.2.10"), port))}
    )
    assert names(diagnose(director(DR, rules), EXAMINATIONS)) == expected


@pytest.mark.parametrize(
    ("senders", "expected"),
    [
        ("-m set --match-set pods src", "real-server-gateway"),
        ("-m policy --dir out --pol ipsec", "real-server-gateway"),
        ("-m set --match-set vpn src -d 10.0.0.0/24", "(real-server-gateway)"),
        ("-s 192.0.2.0/24", "(real-server-gateway)"),
    ],
)
def test_source_nat_for_some_senders_turns_no_check_off(senders: str, expected: str) -> None:
    rule = f"nat POSTROUTING {senders} -j MASQUERADE"
    assert len(list(answers.probes(director(NAT, rule, 1, is_master=True)))) == 1
    assert names(routes.routes(director(web() + pool(), rule, 1))) == expected


def test_the_rule_for_last_packets_accepts_only_those() -> None:
    (found,) = openings.firewall(director(DR, INVALID))
    rule = "iptables -I INPUT -p tcp -d 192.0.2.10 --dport 80 --tcp-flags SYN,{0} {0} -j ACCEPT"
    assert found.command.split(" && ") == [rule.format("FIN"), rule.format("RST")]


@pytest.mark.parametrize(
    ("address", "words"),
    [
        ("0.0.0.0:80", "VIP --dport PORT"),
        ("192.0.2.1:80", "192.0.2.10 --dport 80"),
        ("0.0.0.0:81", "192.0.2.10 --dport 80"),
    ],
)
def test_the_rule_for_a_mark_does_not_take_the_port_of_a_local_program(address: str, words: str) -> None:
    case = director(MARK, "")
    case.host = replace(case.host, listeners=(listener(f"haproxy {address}"),))
    (found,) = pool_marks.missing_marks(case)
    assert f" -d {words} " in found.command


def test_a_zone_of_firewalld_is_a_default_policy() -> None:
    zones = [match(meta("iifname"), "docker0"), ACCEPT], [match(meta("iifname"), "eth0"), DROP], [DROP]
    (chain,) = ruleset(*zones, policy="accept").chains
    assert service(director(VIPS, Firewall((replace(chain, table="firewalld"),)))) == [("firewall", True)]


@pytest.mark.parametrize("changes", [{"table": "firewalld"}, {"has_owner": True}])
def test_no_command_changes_the_table_of_another_program(changes: dict[str, object]) -> None:
    chain = replace(ruleset().chains[0], hook="forward", **changes)
    (found,) = openings.firewall(director(NAT, Firewall((chain,))))
    assert found.command == ""
    assert "configuration of your firewall" in str(found.suggestion)


def test_an_unreadable_rule_does_not_hide_the_others() -> None:
    rules = ruleset([match(payload("ip", "protocol"), 112), DROP], [{"match": "a future syntax"}])
    assert rules.dropped_by("input", VRRP)
    assert not rules.dropped_by("input", HTTP)


@pytest.mark.root
@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("table", "conf", "rules", "tracks", "expected"),
    [
        ("firewalld", DR, "ct state invalid drop", 0, "(firewall)"),
        ("firewalld", DR, "ct state invalid drop", 1, "firewall"),
        ("f", MARK, "meta mark set ip daddr . tcp dport map { 192.0.2.10 . 80 : 7, * : 0 }; drop", 0, "firewall"),
        ("f", MARK, "meta mark set tcp dport map { 22 : 1, * : 7 }", 0, ""),
        ("f", DR, "ip daddr . tcp dport vmap { 192.0.2.10 . 22 : accept, * : drop }", 0, "firewall"),
        ("f", NAT, "ct state established accept; tcp dport vmap { * : drop, 80 : continue }", 1, ""),
    ],
    ids=lambda value: "" if "\n" in str(value) else None,
)
def test_real_nftables(table: str, conf: str, rules: str, tracks: int, expected: str, version: int) -> None:
    setup = f"nft 'table inet {table} {{ chain c {{ type filter hook input priority 0; {rules}; }}; }}'"
    assert_repaired(conf, setup, tracks, expected, version)


@pytest.mark.parametrize("version", [4, 6])
def test_a_long_blocklist_is_one_rule(version: int) -> None:
    rules = director(
        NAT, "; ".join(f"INPUT -s 10.0.0.{n}/32 -j DROP" for n in range(1, 99, 2)), 0, version
    ).host.firewall
    assert sum(len(chain.rules) for chain in rules.chains) == 1
    for number in range(99):
        packet = {"family": f"ipv{version}", "saddr": ip_address(in_version(f"10.0.0.{number}", version))}
        assert bool(rules.dropped_by("input", packet)) == number % 2


def test_the_rules_of_kube_proxy_are_searched_once_for_marks(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = (
        f":S{n} -\n-A PREROUTING -d 10.96.0.{n}/32 -j S{n}\n-A S{n} --probability 0.5 -j DNAT\n" for n in range(50)
    )
    chains = (
        *read_iptables(f"*nat\n:PREROUTING ACCEPT\n{''.join(lines)}", "ip"),
        *director(MARK, MARKING).host.firewall.chains,
    )
    keys, matches = [], Condition.matches
    monkeypatch.setattr(Condition, "matches", lambda self, packet: keys.append(self.key) or matches(self, packet))
    assert names(diagnose(director(MARK, Firewall(chains)), EXAMINATIONS)) == ""
    assert keys.count(None) == 50
