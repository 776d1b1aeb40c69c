"""What `check` and `doctor` say about `track_gateway`."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis.facts import Route
from pyvrrp.tools.diagnosis.findings.severity import is_minor
from pyvrrp.tools.diagnosis.neighbors.tracked_gateway import CHECK, missing_keywords, missing_routers
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import ETH1, HOST, web

INSIDE = "virtual_ipaddress_excluded {\n10.0.0.254/24 dev eth1\n}"
SECOND = (
    "vrrp_instance inner {\ninterface eth1\nvirtual_router_id 61\nvirtual_ipaddress {\n10.0.0.254/24 dev eth1\n}\n}\n"
)
GROUP = "vrrp_sync_group G {\ngroup {\nweb\ninner\n}\n}\n"
ROUTER = ip_address("192.0.2.254")
WITHOUT_ARP = replace(HOST, devices={**HOST.devices, "eth1": replace(ETH1, arp=False)})


def nat(more: str = "track_gateway") -> str:
    return web(more=f"{more}\n{INSIDE}")


def checked(text: str) -> list:
    return [problem for problem in examine(text) if problem.check == CHECK]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (web(more="track_gateway"), "web has no VIP on a second interface"),
        (web(more="track_gateway\nuse_vmac"), "web has no VIP on a second interface"),
        (web(more="track_gateway") + SECOND, "web has no VIP on a second interface"),
        (nat().replace("dev eth1", "dev lo"), "web has no VIP on a second interface"),
        (web("10.0.0.254/24 dev eth1", "track_gateway"), "web has no VIP on the interface of its advertisements"),
        (nat("track_gateway 192.0.2.10"), "192.0.2.10 is an address of the directors"),
        (nat("track_gateway 192.0.2.2\nunicast_peer {\n192.0.2.2\n}"), "192.0.2.2 is an address of the directors"),
    ],
)
def test_check_warns_if_the_keyword_can_never_act(text, message) -> None:
    (problem,) = checked(text)
    assert (problem.message, problem.effect) == (message, "track_gateway has no effect")
    assert "track_gateway" in problem.span.text
    assert is_minor(problem)


def test_check_names_a_limit_for_arp_only_if_it_is_too_slow() -> None:
    assert checked("global_defs {\nvrrp_garp_interval 0.1\n}\n" + nat()) == []
    (problem,) = checked("global_defs {\nvrrp_garp_interval 0.5\n}\n" + nat())
    assert "one ARP packet in 0.5 s" in problem.message


def test_check_names_the_limit_of_a_sync_group_on_both_sides() -> None:
    (problem,) = checked(web(more="track_gateway") + SECOND + GROUP)
    assert problem.severity is Severity.NOTICE
    assert "no backup replaces a master" in problem.effect


@pytest.mark.parametrize(
    ("address", "defaults", "messages"),
    [
        ("", ["192.0.2.254"], []),
        ("", ["fe80::254"], []),
        ("192.0.2.254", [], []),
        ("", [], ["eth0 has no default gateway"]),
        ("", ["192.0.2.10"], ["eth0 has no default gateway except a director"]),
        ("192.0.2.1", [], ["192.0.2.1 is an address of this machine"]),
        ("203.0.113.1", [], ["203.0.113.1 is not in the network of eth0"]),
        ("10.0.0.5", [], ["10.0.0.5 is not in the network of eth0"]),
    ],
)
def test_doctor_looks_for_the_router(address, defaults, messages) -> None:
    routes = {
        ip_address("203.0.113.1"): Route(device="eth0", gateway=ROUTER),
        ip_address("10.0.0.5"): Route(device="eth1"),
    }
    host = replace(HOST, routes=routes, default_gateways=lambda device: list(map(ip_address, defaults)))
    found = examine(nat(f"track_gateway {address}"), host, [missing_routers])
    assert [problem.message for problem in found] == messages
    assert all(problem.severity is Severity.NOTICE for problem in found)


@pytest.mark.parametrize(
    ("route", "is_found"),
    [
        ("default via 192.0.2.254 dev eth0", True),
        ("0.0.0.0/0 via 192.0.2.254", True),
        ("default nexthop via 10.0.0.5 dev eth1 nexthop via 192.0.2.254 dev eth0", True),
        ("default via 10.0.0.5", False),
        ("default dev eth0", False),
        ("203.0.113.0/24 via 192.0.2.254 dev eth0", False),
    ],
)
def test_a_default_route_in_virtual_routes_names_the_router(route, is_found) -> None:
    host = replace(HOST, default_gateways=lambda device: [])
    found = examine(nat(f"track_gateway\nvirtual_routes {{\n{route}\n}}"), host, [missing_routers])
    assert [problem.message for problem in found] == ([] if is_found else ["eth0 has no default gateway"])


def test_a_second_interface_without_arp_neither_needs_nor_allows_the_keyword() -> None:
    (problem,) = examine(nat(), WITHOUT_ARP, [missing_routers])
    assert problem.message == "ARP is off on eth1"
    assert examine(nat(""), WITHOUT_ARP, [missing_keywords]) == ()


def test_only_doctor_suggests_the_keyword() -> None:
    (problem,) = examine(nat(""), HOST, [missing_keywords])
    assert problem.severity is Severity.NOTICE
    assert "takes 10.0.0.254 on eth1" in problem.message
    assert "write `track_gateway` into vrrp_instance web" in problem.suggestion
    assert checked(nat("")) == []


@pytest.mark.parametrize(
    "text",
    [
        web(),
        nat(),
        web() + SECOND + GROUP,
        web(more="track_gateway") + SECOND.replace("interface eth1", "interface eth0") + GROUP,
    ],
)
def test_a_file_whose_backup_does_no_harm_gets_no_notice(text) -> None:
    assert examine(text, HOST, [missing_keywords]) == ()
