"""What `pyvrrp doctor` makes of the answers of the gateway, and its notice for `use_vmac`."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_interface
from unittest.mock import Mock

import pytest

from pyvrrp.errors import Severity
from pyvrrp.reachability.answers import Vip
from pyvrrp.reachability.deliveries import Delivery, GatewayAnswer
from pyvrrp.tools.diagnosis.doctor import render
from pyvrrp.tools.diagnosis.neighbors import gateway
from tests.unit.tools.diagnosis.helpers.examined import case_of, examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

READY = "# This machine is ready for 192.0.2.10."
PROBLEM = "# One problem must be corrected."
DOUBT = "# No problem was found here, but the gateway does not answer a VIP: test it from a client."


@pytest.mark.parametrize(
    ("is_master", "delivery", "first_line", "works"),
    [
        (True, Delivery.HERE, READY, True),
        (True, Delivery.ONE_WAY, READY, False),
        (True, Delivery.ELSEWHERE, PROBLEM, False),
        (True, Delivery.LOST, DOUBT, False),
        (True, Delivery.UNKNOWN, READY, False),
        (False, Delivery.HERE, PROBLEM, False),
        (False, Delivery.ELSEWHERE, READY, True),
        (False, Delivery.LOST, READY, False),
        (False, Delivery.UNKNOWN, READY, False),
    ],
)
def test_silence_is_no_problem(is_master: bool, delivery: Delivery, first_line: str, works: bool) -> None:
    answers = [GatewayAnswer(vip="192.0.2.10", gateway="192.0.2.254", is_master=is_master, delivery=delivery)]
    text = render(list(gateway.wrong_deliveries(answers)), "192.0.2.10")
    assert text.splitlines()[0] == first_line
    assert ("the gateway 192.0.2.254" in text and "a switch or a hypervisor" in text) == (first_line != READY)
    assert bool(gateway.describe_success(answers)) == works


def test_a_detour_is_a_problem() -> None:
    mac = "02:00:00:00:00:02"
    answer = GatewayAnswer(vip="192.0.2.10", gateway="192.0.2.254", is_master=True)
    answers = [replace(answer, delivery=Delivery.DETOUR, other_mac=mac)]
    text = render(list(gateway.wrong_deliveries(answers)), "192.0.2.10")
    assert text.splitlines()[0] == PROBLEM
    assert mac in text
    assert not gateway.describe_success(answers)


@pytest.mark.parametrize(
    ("address", "router", "is_problem"),
    [
        ("192.0.2.10/32", "192.0.2.254", True),
        ("203.0.113.10/24", "203.0.113.254", True),
        ("203.0.113.10/24", "192.0.2.254", False),
        ("2001:db8::10/64", "fe80::1", True),
        ("2001:db8:7::10/64", "fe80::1", False),
    ],
)
def test_another_subnet_may_have_its_own_router(
    address: str, router: str, is_problem: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    eth0 = replace(HOST.devices["eth0"], addresses=(ip_interface("192.0.2.1/24"), ip_interface("2001:db8::1/64")))
    case = case_of(web(address), replace(HOST, devices={"eth0": eth0}))
    vip = Vip(address=ip_interface(address), device="eth0", interface="eth0", is_here=True)
    detour = GatewayAnswer(vip=str(vip.address.ip), gateway=router, is_master=True, delivery=Delivery.DETOUR)
    monkeypatch.setattr(gateway, "ask_gateways", Mock(return_value=[detour]))
    answers = gateway.ask(case, [Mock(vip=vip, macs=(), is_unreachable=False)])
    assert bool(list(gateway.wrong_deliveries(answers))) == is_problem
    assert ("second router" in "".join(gateway.untested(answers))) != is_problem


@pytest.mark.parametrize(
    ("text", "sysctls", "is_found"),
    [
        (web(more="use_vmac"), {}, True),
        (web(more="use_vmac"), {"eth0": 1}, True),
        (web(more="use_vmac"), {"eth0": 2}, False),
        (web(more="use_vmac"), {"all": 2}, False),
        (web("2001:db8::10/64", more="use_vmac"), {}, False),
        (web(more="use_ipvlan 192.0.2.9"), {}, False),
        (web(), {}, False),
    ],
)
def test_use_vmac_needs_arp_announce(text: str, sysctls: dict[str, int], is_found: bool) -> None:
    host = replace(HOST, sysctls={f"net/ipv4/conf/{scope}/arp_announce": value for scope, value in sysctls.items()})
    found = examine(text, host, [gateway.revealed_macs])
    assert [notice.severity for notice in found] == [Severity.NOTICE] * is_found
    assert all(notice.command.startswith("sysctl -w net.ipv4.conf.eth0.arp_announce=2 ") for notice in found)
