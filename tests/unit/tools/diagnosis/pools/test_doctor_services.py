"""What `pyvrrp check` and `pyvrrp doctor` say about pools for FTP and UDP."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.lvs.failed_servers import GONE
from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.configuration.scripts import foreign_changes
from pyvrrp.tools.diagnosis.examinations import EXAMINATIONS, diagnose
from pyvrrp.tools.diagnosis.pools.expiry_sysctls import dead_servers, tcp_expiry
from pyvrrp.tools.diagnosis.pools.pool_ftp import ftp_persistence
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.pool_directors import VIPS, director, names

GROUP = "virtual_server_group g {\n%s\n}\n"


def service(place: str, *lines: str, port: int = 0) -> str:
    """A director's file with one virtual server and two real servers."""
    port = port or int(place.split()[1])
    servers = [f"real_server 10.0.0.{number} {port} {{\nTCP_CHECK {{\n}}\n}}" for number in (5, 6)]
    return VIPS + "\n".join([f"virtual_server {place} {{", *lines, *servers, "}\n"])


def marking(*matches: str) -> str:
    rule = "mangle PREROUTING -d 192.0.2.10/32 {} -j MARK --set-xmark 0x7/0xffffffff"
    return "; ".join(rule.format(match) for match in matches)


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("place", "lines", "expected"),
    [
        ("192.0.2.10 21", "lb_kind DR", "(ftp)"),
        ("192.0.2.10 21", "lb_kind TUN", "(ftp)"),
        ("192.0.2.10 21", "lb_kind DR\nlb_algo sh", "(ftp)"),
        ("192.0.2.10 21", "lb_kind DR\npersistence_timeout 60", ""),
        ("192.0.2.10 21", "lb_kind NAT", ""),
        ("192.0.2.10 22", "lb_kind DR", ""),
        ("fwmark 7", "lb_kind DR", "(ftp)"),
        ("fwmark 7", "lb_kind DR\nlb_algo sh", ""),
        ("fwmark 7", "lb_kind DR\nlb_algo sh\nsh-port", "(ftp)"),
    ],
)
def test_ftp_without_nat_needs_persistence(place: str, lines: str, expected: str, version: int) -> None:
    rules = marking("-p tcp -m multiport --dports 21,30000:31000")
    case = director(service(place, "protocol TCP", lines, port=21), rules, version=version)
    assert names(ftp_persistence(case)) == expected


def test_doctor_advises_persistence_for_ftp() -> None:
    case = director(service("192.0.2.10 21", "protocol TCP", "lb_kind DR"), "")
    (found,) = (problem for problem in diagnose(case, doctor.MACHINE) if problem.check == "ftp")
    assert "persistence" in found.suggestion


@pytest.mark.parametrize("method", ["DR", "TUN"])
@pytest.mark.parametrize("expires", [0, 1])
def test_ftp_keeps_inhibit_on_failure_with_expire_nodest_conn(method: str, expires: int) -> None:
    conf = service("192.0.2.10 21", "protocol TCP", f"lb_kind {method}", "inhibit_on_failure")
    case = director(conf, "")
    case = replace(case, host=replace(case.host, sysctls={GONE: expires}))
    (found,) = ftp_persistence(case)
    assert ("delete inhibit_on_failure" in found.suggestion) == (not expires)


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("conf", "rules", "has_notice"),
    [
        (service("192.0.2.10 53", "protocol UDP", "lb_kind NAT", "ops"), "", True),
        (service("192.0.2.10 53", "protocol UDP", "lb_kind NAT"), "", False),
        (service("192.0.2.10 53", "protocol UDP", "lb_kind DR", "ops"), "", False),
        (service("192.0.2.10 53", "protocol TCP", "lb_kind NAT", "ops"), "", False),
        (service("192.0.2.10 514", "protocol UDP", "lb_kind NAT", "ops", port=5140), "", False),
        (service("192.0.2.10 5060", "protocol UDP", "lb_kind NAT", "ops", "persistence_engine sip"), "", False),
        (GROUP % "192.0.2.10-11 53" + service("group g", "protocol UDP", "lb_kind NAT", "ops", port=53), "", True),
        (service("fwmark 7", "lb_kind NAT", "ops", port=53), "", True),
        (service("fwmark 7", "lb_kind NAT", "ops", port=514), "", False),
        (service("fwmark 7", "lb_kind NAT", "ops", port=53), marking("-p udp --dport 53"), True),
        (service("fwmark 7", "lb_kind NAT", "ops", port=5140), marking("-p udp --dport 514"), False),
    ],
    ids=["DNS", "no ops", "DR", "TCP", "syslog", "SIP", "group", "mark", "syslog mark", "rule", "syslog rule"],
)
def test_ops_with_nat(conf: str, rules: str, has_notice: bool, version: int) -> None:
    findings = diagnose(director(conf, rules, version=version), EXAMINATIONS)
    about_ops = [found for found in findings if "`ops` and NAT" in found.message]
    assert names(about_ops) == ("(configuration)" if has_notice else "")


@pytest.mark.parametrize("method", ["DR", "NAT"])
@pytest.mark.parametrize("expires", [0, 1])
def test_ops_is_not_advised_with_nat(method: str, expires: int) -> None:
    local = service("192.0.2.10 80", "protocol TCP", "lb_kind DR", "inhibit_on_failure").replace("0.0.5", "0.0.1")
    dns = service("192.0.2.10 53", "protocol UDP", f"lb_kind {method}").removeprefix(VIPS)
    case = director(local + dns, "")
    case = replace(case, host=replace(case.host, sysctls={GONE: expires}))
    (found,) = diagnose(case, [dead_servers, tcp_expiry])
    assert ("`ops`" in f"{found.effect} {found.suggestion}") == (method == "DR")


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize("place", ["fwmark 7", "group g"])
@pytest.mark.parametrize(
    ("rules", "is_udp"),
    [
        (marking("-p udp -m multiport --dports 500,4500"), True),
        (marking("-p udp --dport 500", "-p udp --dport 4500"), True),
        (marking("-p udp --dport 443", "-p tcp --dport 443"), False),
        (marking("-p udp", ""), False),
        (marking("! -p udp"), False),
        (marking("-p udp") + "; mangle PREROUTING -j CONNMARK --restore-mark", False),
        ("", False),
    ],
)
def test_a_mark_is_udp_if_all_its_rules_are(rules: str, is_udp: bool, place: str, version: int) -> None:
    def advice(*lines: str) -> str:
        conf = GROUP % "fwmark 7" + service(place, "lb_kind DR", *lines, port=500)
        found = dead_servers(director(conf, rules, version=version))
        return " ".join(f"{problem.effect} {problem.suggestion}" for problem in found)

    assert ("expire_nodest_conn=1" in advice()) is is_udp
    assert "add inhibit_on_failure" not in advice()
    assert ("delete inhibit_on_failure" in advice("inhibit_on_failure")) is is_udp


@pytest.mark.parametrize(
    ("script", "is_undone"),
    [
        ("ipvsadm -d -t 192.0.2.10:53 -r $1", True),
        ("ipvsadm -d -u 192.0.2.10:53 -r $1", False),
        ("ipvsadm -du $VIP:53 -r $1", False),
        ("ipvsadm --udp-service=192.0.2.10:53 -d -r $1", False),
        ("ipvsadm -d -t 192.0.2.10:54 -r $1", False),
        ("ipvsadm -d -t '192.0.2.12:53' -r $1", False),
        ("ipvsadm -d -t 192.0.2.11:domain -r $1", True),
        ('ipvsadm -d -t "$VIP:$PORT" -r $1', True),
        ("ipvsadm -d $SERVICE -r $1; sort -u file", True),
        ("ipvsadm -D -t [fd00:0::10]:53", True),
        ("ipvsadm -D -t [fd00::11]:53", False),
        ("ipvsadm -D -f 7", True),
        ("ipvsadm -D -f 8", False),
        ("ipvsadm -D -u $1; ipvsadm -D -t $1", True),
        ("ipvsadm -D -u $1\nipvsadm -C", True),
    ],
)
def test_the_daemon_undoes_ipvsadm_only_for_its_own_services(script: str, is_undone: bool) -> None:
    conf = GROUP % "192.0.2.10-11 53\nfwmark 7"
    conf += service("group g", "protocol TCP", "quorum_down /prog", port=53)
    conf += service("fd00::10 53", "protocol TCP").removeprefix(VIPS).replace("10.0.0.", "fd00::")
    found = examine(conf, None, [foreign_changes], {"/prog": f"#!/bin/sh\n{script}\n"}.get)
    assert len(found) == is_undone


@pytest.mark.parametrize(("mark", "is_undone"), [("1000", True), ("$MARK", True), ("7", False)])
def test_the_daemon_undoes_ipvsadm_for_the_marks_of_nftables_ipvs(mark: str, is_undone: bool) -> None:
    conf = "global_defs {\nnftables_ipvs\n}\n" + GROUP % "192.0.2.10-11 53"
    conf += service("group g", "protocol TCP", "quorum_down /prog", port=53)
    found = examine(conf, None, [foreign_changes], {"/prog": f"#!/bin/sh\nipvsadm -D -f {mark}\n"}.get)
    assert len(found) == is_undone
