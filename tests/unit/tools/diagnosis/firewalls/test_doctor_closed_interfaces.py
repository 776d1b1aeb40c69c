"""A port that is closed on all present interfaces is a problem, unless another interface may come later."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.errors import ConfigProblem
from pyvrrp.tools.diagnosis.examinations import diagnose
from pyvrrp.tools.diagnosis.facts import Device
from pyvrrp.tools.diagnosis.firewalls import openings
from pyvrrp.tools.diagnosis.firewalls.service_firewall import closed_ports
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, MASTER
from tests.unit.observe.helpers.listeners import listener
from tests.unit.tools.diagnosis.helpers.hosts import pool, web
from tests.unit.tools.diagnosis.helpers.pool_directors import director, names, without_traffic  # noqa: F401

CLIENT = "INPUT -s 192.0.2.9/32 -j ACCEPT"
REST = "INPUT -p tcp -j DROP"
ONLY_VPN = f"INPUT -i vpn0 -p tcp --dport 80 -j ACCEPT; {REST}"
NOT_ETH0 = "INPUT -i eth0 -p tcp -j DROP"


def findings(
    rules: str, *devices: Device, conf: str = "", state: str = "MASTER", version: int = 4
) -> list[ConfigProblem]:
    """Returns the first finding for a service on port 80, and that for a virtual server."""
    case = director((conf or web()) + pool("DR", server="192.0.2.5"), rules, 0, version)
    present = case.host.devices["eth0"], Device(name="lo", loopback=True), *devices
    case.host = replace(case.host, devices={device.name: device for device in present})
    if state:
        vrrp = replace(EXAMPLE_STATUS.vrrp, instances=(replace(MASTER, name="web", state=state),))
        case.status = replace(EXAMPLE_STATUS, vrrp=vrrp)
    (service,) = closed_ports(case, "nginx", [listener("nginx :::80")], case.instances[0].addresses)
    (virtual,) = (found for found in diagnose(case, [openings.firewall]) if "connections to" in found.message)
    assert not service.command
    assert not virtual.command
    return [service, virtual]


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("rules", "devices"),
    [
        (NOT_ETH0, []),
        (NOT_ETH0, [Device(name="tunl0", up=False)]),
        (f"{NOT_ETH0}; {NOT_ETH0.replace('eth0', 'eth1')}", [Device(name="eth1")]),
        (ONLY_VPN, [Device(name="docker0")]),
        (f"INPUT -s 192.0.2.9/32 -j ACCEPT; {ONLY_VPN}", []),
        (f"{NOT_ETH0}; {CLIENT}", []),
        (f"INPUT -s 192.0.2.9/32 -p tcp --dport 22 -j ACCEPT; {NOT_ETH0}", []),
        (f"INPUT -i vpn0 -s 192.0.2.9/32 -j ACCEPT; {NOT_ETH0}", []),
        (f"INPUT -s 192.0.2.9/32 -j DROP; {NOT_ETH0}", []),
        ("INPUT ! -i vpn0 -p tcp --dport 80 -j DROP", []),
    ],
)
def test_a_master_that_no_client_can_reach_has_a_problem(rules: str, devices: list[Device], version: int) -> None:
    found = findings(rules, *devices, version=version)
    assert names(found) == "firewall firewall"
    for one in found:
        assert "on every interface that is up (eth0" in one.message
        assert ("open on vpn0, which this machine does not have" in one.message) == (ONLY_VPN in rules)


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize("rest", [NOT_ETH0, "INPUT -i eth0 -j REJECT", "INPUT -i eth+ -j DROP"])
@pytest.mark.parametrize(
    "clients",
    [
        CLIENT,
        CLIENT.replace("-s", "-i eth0 -s"),
        "INPUT -m mac --mac-source 02:00:00:00:00:09 -j ACCEPT",
        "INPUT -m set --match-set clients src -j ACCEPT",
    ],
)
def test_clients_that_are_accepted_by_address_are_a_notice(clients: str, rest: str, version: int) -> None:
    found = findings(f"{clients}; {rest}", version=version)
    assert names(found) == "(firewall) (firewall)"
    assert all("except for some hosts" in one.message for one in found)


@pytest.mark.parametrize("rules", [NOT_ETH0, ONLY_VPN, ONLY_VPN.replace("vpn0", "vpn+ -s 10.8.0.2/32")])
def test_a_port_that_some_clients_reach_is_a_notice(rules: str) -> None:
    assert names(findings(rules, Device(name="vpn0"))) == "(firewall) (firewall)"


@pytest.mark.parametrize(
    ("conf", "state"),
    [
        (web(), "BACKUP"),
        (web(), ""),
        (web(more="notify_master /bin/true"), "MASTER"),
        (web(more="run_unit vpn.service"), "MASTER"),
        (web(more="use_vmac vmac0"), "MASTER"),
        (web(more="dhcp_address eth1 52:54:00:12:34:56\nkeep_connections"), "MASTER"),
        (web() + "vrrp_sync_group all {\ngroup {\nweb\n}\nnotify /bin/true\n}\n", "MASTER"),
        ("global_defs {\nnotify_fifo /run/fifo\n}\n" + web(), "MASTER"),
    ],
    ids=["backup", "stopped", "script", "unit", "vmac", "dhcp", "group", "fifo"],
)
def test_an_interface_that_may_come_later_is_a_notice(conf: str, state: str) -> None:
    found = findings(ONLY_VPN, Device(name="vmac0"), conf=conf, state=state)
    assert names(found) == "(firewall) (firewall)"
    assert all("vpn0" in one.message for one in found)
