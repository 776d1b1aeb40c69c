"""What `pyvrrp doctor` finds about forward rules that name the parent of a VMAC device."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.config import load
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.doctor import MACHINE
from pyvrrp.tools.diagnosis.examinations import Examination, diagnose
from pyvrrp.tools.diagnosis.facts import Device, Host
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.firewalls.vmac_rules import bypassed_forward_rules
from tests.unit.config.helpers.files import source


def instance(number: int, interface: str, vip: str, keyword: str = "use_vmac") -> str:
    lines = f"interface {interface}", f"virtual_router_id {number}", keyword, "virtual_ipaddress {", vip, "}"
    return "\n".join([f"vrrp_instance i{number} {{", *lines, "}\n"])


INSIDE = instance(51, "eth0", "10.9.0.1/24")
GATEWAY = INSIDE + instance(52, "eth1", "203.0.113.1/24", keyword="")
BOTH_SIDES = INSIDE + instance(52, "eth1", "203.0.113.1/24")
OTHER_SUBNET = INSIDE + instance(52, "eth1", "198.51.100.1/29")
ADDRESSES = {"eth0": ("10.9.0.2/24", "fd00:9::2/64"), "eth1": ("203.0.113.2/24",), "eth2": (), "wg0": ()}
ANSWERS = "-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT"
OUT = "-i eth0 -o eth1 -j ACCEPT"


def found(
    conf: str,
    *rules: str,
    policy: str = "DROP",
    family: str = "ip",
    forwarding: int = 1,
    listeners: tuple[Listener, ...] = (),
    table: str = "filter",
    examinations: tuple[Examination, ...] = (bypassed_forward_rules,),
) -> list[ConfigProblem]:
    """The machine has the device docker0 if a rule names it."""
    lines = ["*filter", f":FORWARD {policy} [0:0]", *(f"-A FORWARD {rule}" for rule in rules), "COMMIT"]
    chains = tuple(replace(chain, table=table) for chain in read_iptables("\n".join(lines), family, "iptables"))
    devices = {name: Device(name=name, addresses=tuple(map(ip_interface, own))) for name, own in ADDRESSES.items()}
    if any("docker0" in rule for rule in rules):
        devices["docker0"] = Device(name="docker0")
    host = Host(
        devices=devices,
        firewall=Firewall(chains),
        listeners=listeners,
        sysctls={f"net/ipv{version}/conf/all/forwarding": forwarding for version in (4, 6)},
    )
    return list(diagnose(Case("k.conf", load(source(conf)), host), examinations))


def test_doctor_reports_the_rule() -> None:
    (problem,) = found(GATEWAY, OUT)
    assert problem in found(GATEWAY, OUT, examinations=MACHINE)


@pytest.mark.parametrize("conf", [GATEWAY, BOTH_SIDES])
def test_the_rule_for_the_parent_is_a_problem(conf: str) -> None:
    (problem,) = found(conf, ANSWERS, "-p icmp -j ACCEPT", OUT)
    assert problem.severity is Severity.WARNING
    assert problem.message == (
        "the firewall forwards packets from eth0 to eth1, but with use_vmac they go from vrrp.51 to eth1"
        " (chain FORWARD of table ip filter)"
    )
    assert problem.command == "iptables -I FORWARD -i vrrp.51 -o eth1 -j ACCEPT"


def test_ipv6() -> None:
    (problem,) = found(instance(51, "eth0", "fe80::1/64"), OUT, family="ip6")
    assert problem.command == "ip6tables -I FORWARD -i vrrp.51 -o eth1 -j ACCEPT"


def test_packets_leave_through_the_vmac_device_if_only_it_has_their_subnet() -> None:
    (problem,) = found(OTHER_SUBNET, ANSWERS, OUT)
    assert problem.command == "iptables -I FORWARD -i vrrp.51 -o vrrp.52 -j ACCEPT"


@pytest.mark.parametrize(
    ("rules", "way"),
    [
        (["-i eth0 -j ACCEPT"], "from vrrp.51 ("),
        (["-i eth+ -o eth2 -p tcp --dport 25 -j ACCEPT", "-i vrrp.52 -j ACCEPT"], "from vrrp.51 to eth2"),
        (["-s 10.9.0.66/32 -j DROP", OUT], "from vrrp.51 to eth1"),
        (["-i eth1 -o eth0 -p tcp --dport 443 -j ACCEPT"], "from vrrp.52 to eth0"),
        (["-i vrrp.51 -j ACCEPT", f"-i eth1 -o eth0 {ANSWERS}"], "from vrrp.52 to eth0"),
    ],
)
def test_no_command_opens_more_than_the_rule_for_the_parent(rules: list[str], way: str) -> None:
    (problem,) = found(BOTH_SIDES, *rules)
    assert f"they go {way}" in problem.message
    assert problem.severity is Severity.WARNING
    assert problem.command == ""
    assert "beside eth" in str(problem.suggestion)


def test_each_way_needs_its_rule() -> None:
    (problem,) = found(GATEWAY, OUT, "-i eth0 -o eth2 -j ACCEPT", "-i vrrp.51 -o eth1 -j ACCEPT")
    assert "they go from vrrp.51 to eth2" in problem.message


@pytest.mark.parametrize("conf", [INSIDE, GATEWAY])
@pytest.mark.parametrize("condition", ["-p tcp --dport 80", ""])
def test_a_rule_that_may_be_for_containers_is_a_notice(conf: str, condition: str) -> None:
    (notice,) = found(conf, f"-i eth0 -o docker0 {condition} -j ACCEPT")
    assert notice.severity is Severity.NOTICE


WEB_SERVER = (Listener(protocol="tcp", address=ip_address("0.0.0.0"), port=80),)
TRACKED = "vrrp_track_process p {\nprocess haproxy\n}\n" + GATEWAY.replace(
    "use_vmac", "use_vmac\ntrack_process {\np\n}"
)
STARTED = GATEWAY.replace("use_vmac", "use_vmac\nrun_unit haproxy")


@pytest.mark.parametrize(("rule", "table"), [("-i eth0 -o wg0 -j ACCEPT", "filter"), (OUT, "firewalld")])
@pytest.mark.parametrize(
    ("conf", "listeners", "severity"),
    [
        (INSIDE, (), Severity.NOTICE),
        (TRACKED, (), Severity.NOTICE),
        (STARTED, (), Severity.NOTICE),
        (GATEWAY, WEB_SERVER, Severity.NOTICE),
        (GATEWAY, (), Severity.WARNING),
    ],
    ids=["one network", "tracked proxy", "proxy with run_unit", "untracked proxy", "gateway"],
)
def test_the_rules_of_a_vpn_or_of_firewalld_stop_only_a_gateway(conf, listeners, severity, rule, table) -> None:
    (finding,) = found(conf, rule, listeners=listeners, table=table)
    assert finding.severity is severity


def test_a_unit_does_not_excuse_a_rule_between_the_networks_of_a_gateway() -> None:
    (problem,) = found(STARTED, OUT)
    assert problem.severity is Severity.WARNING


def test_a_bypassed_ban_is_a_notice() -> None:
    (notice,) = found(BOTH_SIDES, ANSWERS, "-i eth1 -j DROP", policy="ACCEPT")
    assert notice.message.startswith("the firewall drops packets from eth1, but with use_vmac they go from vrrp.52")
    assert notice.severity is Severity.NOTICE


@pytest.mark.parametrize(
    ("conf", "rules"),
    [
        (GATEWAY.replace("use_vmac", ""), [OUT]),
        (GATEWAY, [OUT, "-i vrrp.51 -o eth1 -j ACCEPT"]),
        (GATEWAY, [OUT, "-i vrrp+ -s 10.9.0.0/24 -j ACCEPT"]),
        (GATEWAY, [OUT, "-o eth1 -j ACCEPT"]),
        (GATEWAY, ["-i vrrp.51 -o eth1 -j ACCEPT"]),
        (GATEWAY, ["-s 10.9.0.0/24 -o eth1 -j ACCEPT"]),
        (GATEWAY, ["-i eth0 -o ppp0 -j ACCEPT"]),  # there is no such device
        (OTHER_SUBNET, [OUT, "-i vrrp.51 -o vrrp.52 -j ACCEPT"]),
        (INSIDE, ["-i eth2 -o eth0 -j ACCEPT", f"-i eth0 -o eth2 {ANSWERS}"]),  # a proxy with a VPN for its operators
        (INSIDE, ["! -i docker0 -o docker0 -p tcp --dport 80 -j ACCEPT", "-i docker0 ! -o docker0 -j ACCEPT"]),
        (instance(51, "eth0", "fe80::1/64"), [OUT]),  # the rules are for IPv4
    ],
)
def test_healthy_sites(conf: str, rules: list[str]) -> None:
    assert found(conf, ANSWERS, *rules) == []


def test_a_machine_that_does_not_forward() -> None:
    assert found(INSIDE, OUT, forwarding=0) == []


def test_a_chain_that_accepts_everything_else() -> None:
    assert found(GATEWAY, "-m conntrack --ctstate INVALID -j DROP", OUT, policy="ACCEPT") == []
