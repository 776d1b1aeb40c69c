"""For `pyvrrp doctor`, a line that is only odd is a notice."""

from __future__ import annotations

import sys
from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.errors import Severity
from pyvrrp.terminal import protect, unprotect
from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.configuration import addresses
from pyvrrp.tools.diagnosis.configuration.scripts import useless_scripts
from pyvrrp.tools.diagnosis.facts import Route
from pyvrrp.tools.diagnosis.findings import severity
from pyvrrp.tools.diagnosis.pools.answers import judge_return_path
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.unit.tools.diagnosis.helpers.examined import case_of, examine
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, ETH1, HOST, pool, web

SCRIPT = "vrrp_script chk {\nscript /bin/check\n%s\n}\n"
TRACK = "track_script {\n%s\n}"


def severities(conf: str) -> set[Severity]:
    case = case_of(conf, HOST)
    assert {problem.severity for problem in (*case.loaded.problems, *examine(conf))} & {
        Severity.ERROR,
        Severity.WARNING,
    }
    return {found.severity for found in doctor._of_file(case)}


@pytest.mark.parametrize(
    "conf",
    [
        web() + "vrrp_sync_group g {\ngroup {\nweb\n}\n}\n",
        web() + "}\n",
        web() + "global_defs {\nnotification_email {\n}\nlvs_id a\nsmtp_connection_timeout 3\nvendor_extension 1\n}\n",
        web() + "global_defs {\nnotification_email {\na@example.org, b@example.org\n}\n}\n",
        web(more="state MASTER\npriority 100\nnopreempt\npreempt_delay 5"),
        web(more="state SLAVE"),
        web(more="unicast_src_ip 192.0.2.1"),
        web(more="authentication {\nauth_pass 1111\n}"),
        web(more="version 3\nauthentication {\nauth_type PASS\nauth_pass 1111\n}"),
        web(more="version 3\nstrict_mode on\naccept\nauthentication {\nauth_type PASS\nauth_pass 1111\n}"),
        web(more="version 3\nstrict_mode on\naccept\nhigher_prio_send_advert on"),
        web(more="virtual_rules {\nfrom 192.0.2.10 table 5\n}"),
        SCRIPT % "fail 2" + web(more=TRACK % "chk"),
        web() + pool("DR").replace("lb_algo rr", "lb_algo loadbalance"),
    ],
)
def test_an_odd_line_is_a_notice(conf: str) -> None:
    assert severities(conf) == {Severity.NOTICE}


@pytest.mark.parametrize(
    "conf",
    [
        web(more=TRACK % "missing"),
        web(more="track_scrpit {\nchk\n}"),
        web(more="192.0.2.11/24"),
        web(more="unicast_src_ip 192.0.2.1\nunicast_fault_no_peer"),
        web(more="priorty 150"),
        web(more="strict_mode on"),  # the VIP accepts no packets
        SCRIPT % "weight -20" + web(more="nopreempt\n" + TRACK % "chk"),
        web() + pool("dr"),
    ],
)
def test_a_harmful_line_is_a_problem(conf: str) -> None:
    assert severities(conf) & {Severity.ERROR, Severity.WARNING}


@pytest.mark.parametrize(
    ("conf", "cure"),
    [
        (web().replace("eth0", "eth1"), "write `interface eth0`"),
        (web("192.0.2.10").replace("eth0", "eth1"), "write `interface eth0`"),
        (web("192.0.2.10/24\n10.0.0.10/24"), "write `dev eth1` after the address"),
        (web("192.0.2.10/24 dev eth0").replace("interface eth0", "interface eth1"), None),
        (web("192.0.2.10/32 dev lo"), None),
    ],
)
def test_a_vip_in_the_subnet_of_another_interface(conf: str, cure: str | None) -> None:
    found = examine(conf, HOST, (addresses.wrong_interfaces, addresses.other_subnets))
    assert [str(problem.suggestion).partition(".")[0] for problem in found] == ([cure] if cure else [])


@pytest.mark.parametrize(
    ("address", "device", "conflicts"), [("fe80::1", "eth1", 0), ("fe80::1", "eth0", 1), ("fd00::1", "eth1", 1)]
)
def test_each_link_can_have_the_same_link_local_address(address: str, device: str, conflicts: int) -> None:
    conf = web(f"{address}/64", "version 3") + f"static_ipaddress {{\n{address}/64 dev {device}\n}}\n"
    assert len(examine(conf, replace(HOST, devices={"eth1": ETH1}), (addresses.static_addresses,))) == conflicts


@pytest.mark.parametrize("state", ["SYN_RECV", "ESTABLISHED"])
def test_the_gateway_of_a_nat_server_in_the_directors_network(state: str, monkeypatch: pytest.MonkeyPatch) -> None:
    row = ["TCP", "C6336464", "9C40", "C000020A", "0050", "C0000215", "0050", state, "50"]
    fake_connections(monkeypatch, [row] * 3)
    master = replace(ETH0, addresses=(*ETH0.addresses, ip_interface("192.0.2.10/24")))
    host = replace(HOST, devices={"eth0": master}, routes={ip_address("192.0.2.21"): Route(device="eth0")})
    case = case_of(web() + pool(server="192.0.2.21"), host)
    commands = [found.command for found in judge_return_path(case)]
    assert commands == ["ip route replace default via 192.0.2.10"] * (state == "SYN_RECV")
    assert {found.severity for found in doctor._of_file(case)} == {Severity.NOTICE}


@pytest.mark.parametrize(
    ("command", "notices_a_dead_service"),
    [
        ("/usr/bin/curl http://localhost/health", True),
        ("/bin/sh -c 'wget -qO- http://localhost/ | grep -q healthy'", True),
        ("/bin/sh -c 'curl http://localhost/ || true'", False),
        ("/usr/bin/docker inspect web", False),
    ],
)
def test_a_check_that_notices_only_a_dead_service(command: str, *, notices_a_dead_service: bool) -> None:
    conf = f'vrrp_script chk {{\nscript "{command}"\n}}\n' + web(more=TRACK % "chk")
    (found,) = examine(conf, HOST, (useless_scripts,))
    assert ("notices a service that is down" in found.effect) is notices_a_dead_service


@pytest.mark.parametrize(("word", "is_minor"), [("advert_itn 1", True), ("advert_int=1", True), ("interfcae a", False)])
def test_a_misspelled_keyword_counts_as_the_meant_one(word: str, *, is_minor: bool) -> None:
    (problem,) = case_of(web(more=word)).loaded.problems
    assert severity.is_minor(replace(problem, suggestion="other words")) is is_minor


def test_the_progress_line_is_erased(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "_width", lambda _: 8)
    protect(sys.stderr)
    with doctor._progress("Listening"):
        pass
    unprotect(sys.stderr)
    assert capsys.readouterr().err == "Listeni\r       \r"
