"""What doctor says about VIPs whose prefix length does harm on this machine."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.tools.diagnosis.facts import Device, Host, Route
from pyvrrp.tools.diagnosis.host.director import left_behind
from pyvrrp.tools.diagnosis.host.prefix_lengths import hidden_own_addresses, other_prefixes
from tests.unit.tools.diagnosis.helpers.examined import examine

OWN = "192.0.2.1/24"


def conf(vip: str, more: str = "") -> str:
    return f"vrrp_instance V {{\ninterface eth0\nvirtual_router_id 51\n{more}\nvirtual_ipaddress {{\n{vip}\n}}\n}}\n"


def host(*addresses: str, **facts) -> Host:
    return Host(devices={"eth0": Device(name="eth0", addresses=tuple(map(ip_interface, addresses)))}, **facts)


def added() -> set:
    return {("eth0", ip_address("192.0.2.10"))}


@pytest.mark.parametrize(
    ("vip", "machine", "other"),
    [
        ("192.0.2.10", host(OWN, "192.0.2.10/24"), "192.0.2.10/24"),
        ("192.0.2.10/24", host(OWN, "192.0.2.10/32"), "192.0.2.10/32"),
        ("192.0.2.10", host(OWN, "192.0.2.10/32", "192.0.2.10/24", added_addresses=added), "192.0.2.10/24"),
        ("2001:db8::10", host("2001:db8::1/64", "2001:db8::10/64"), "2001:db8::10/64"),
    ],
)
def test_a_vip_with_another_prefix_length(vip: str, machine: Host, other: str) -> None:
    (found,) = examine(conf(vip), machine, [other_prefixes])
    assert found.message.endswith(f" to eth0 as {other}")


def test_without_a_daemon_it_is_named_once() -> None:
    found = examine(conf("192.0.2.10"), host(OWN, "192.0.2.10/24"), [left_behind, other_prefixes])
    assert [problem.message for problem in found] == [
        "another program has added the VIP 192.0.2.10 to eth0 as 192.0.2.10/24"
    ]


@pytest.mark.parametrize(
    ("text", "machine"),
    [
        pytest.param(conf("192.0.2.10/24"), host(OWN, "192.0.2.10/24"), id="the same length"),
        pytest.param(conf("192.0.2.10"), host(OWN, "192.0.2.10/24", added_addresses=added), id="before a reload"),
        pytest.param(
            conf("192.0.2.10\n192.0.2.10/24"), host(OWN, "192.0.2.10/32", "192.0.2.10/24"), id="both are VIPs"
        ),
        pytest.param(conf("192.0.2.10", "priority 255"), host(OWN, "192.0.2.10/24"), id="the address owner"),
    ],
)
def test_prefix_lengths_that_do_no_harm(text: str, machine: Host) -> None:
    assert examine(text, machine, [other_prefixes]) == ()


@pytest.mark.parametrize(
    ("vip", "route", "metric", "is_hidden"),
    [
        pytest.param("192.0.2.10/24", Route(device="vrrp.51"), 0, True, id="a master"),
        pytest.param("192.0.2.10/24", Route(device="eth0"), 100, True, id="a backup with a metric"),
        pytest.param("192.0.2.10/25", Route(device="eth0"), 0, True, id="a longer prefix"),
        pytest.param("192.0.2.10/24", Route(device="eth0"), 0, False, id="no metric"),
        pytest.param("192.0.2.10/16", Route(device="eth0"), 100, False, id="a shorter prefix"),
        pytest.param("192.0.2.10/32", Route(device="eth0"), 100, False, id="no subnet"),
        pytest.param("192.0.2.10/24 noprefixroute", Route(device="eth0"), 100, False, id="no route"),
        pytest.param("192.0.2.10/24", Route(device="eth0", table=7), 100, False, id="a rule for the own address"),
        pytest.param("198.51.100.10/24", Route(device="eth0"), 100, False, id="another subnet"),
    ],
)
def test_the_route_of_a_vmac_device_hides_the_own_address(vip: str, route: Route, metric: int, is_hidden: bool) -> None:
    machine = replace(host(OWN), route_from=lambda *_: route, route_precedence=lambda *_: (24, metric))
    found = examine(conf(vip, "use_vmac"), machine, [hidden_own_addresses])
    assert [problem.suggestion for problem in found] == ["write 192.0.2.10/32 on both directors"] * is_hidden
    assert examine(conf(vip), machine, [hidden_own_addresses]) == ()
