"""`pyvrrp doctor` needs ten times as long for ten times as many VIPs or ports, not a hundred times."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.openings import firewall as firewall_of_vrrp
from pyvrrp.tools.diagnosis.host.client_routes import neighbor_routes
from pyvrrp.tools.diagnosis.host.director import missing_interfaces
from pyvrrp.tools.diagnosis.services.local_services import local_services, stopped_services
from tests.linear import Life, assert_linear
from tests.unit.observe.helpers.listeners import listener
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, HOST, allowing, web

TRACKER = "vrrp_track_process shop {\nprocess shop\n}\n"
TRACKS = "track_process {\nshop\n}"


def addresses(count: int) -> list[str]:
    return [str(ip_address("10.1.0.1") + number) for number in range(count)]


def director(vips: list[str], sockets: list[str], firewall: Firewall, *, is_master: bool = False) -> Case:
    listeners = tuple(listener(f"shop {socket}") for socket in sockets)
    eth0 = replace(ETH0, addresses=(*ETH0.addresses, *map(ip_interface, vips if is_master else ())))
    sysctls = {"net/ipv4/ip_nonlocal_bind": 0}
    host = replace(HOST, listeners=listeners, firewall=firewall, sysctls=sysctls, devices={"eth0": eth0})
    return case_of(TRACKER + web(more=f"{TRACKS}\nvirtual_ipaddress_excluded {{\n" + "\n".join(vips) + "\n}"), host)


def examined(case: Case) -> list[str]:
    return [problem.message for problem in (*local_services(case), *stopped_services(case))]


@pytest.mark.slow
@pytest.mark.parametrize("rules", [("-p tcp",), ("-p tcp --dport 2000",)], ids=["open", "closed"])
def test_time_grows_with_the_vips_and_with_the_ports(rules: tuple[str, ...]) -> None:
    def life(count: int) -> Life:
        vips, ports, firewall = addresses(count), range(2000, 2000 + count), allowing(*rules)
        cases = {
            "VIPs": director(vips, [f"0.0.0.0:{port}" for port in ports[:10]], firewall),
            "ports": director(vips[:5], [f"0.0.0.0:{port}" for port in ports], firewall),
            "bound": director(vips, [f"{vip}:{port}" for vip in vips for port in ports[:3]], firewall, is_master=True),
        }
        for name, case in cases.items():
            yield name, lambda case=case: examined(case)

    assert_linear(life, few=30)


@pytest.mark.slow
def test_time_grows_with_the_instances() -> None:
    examinations = (firewall_of_vrrp, missing_interfaces, neighbor_routes, local_services, stopped_services)

    def life(count: int) -> Life:
        vips = addresses(count)
        host = director(vips, ["0.0.0.0:80"], allowing("-p tcp"), is_master=True).host
        blocks = (web(vip, TRACKS).replace("web", f"web{number}") for number, vip in enumerate(vips))
        case = case_of(TRACKER + "".join(block.replace("id 60", f"id {n + 1}") for n, block in enumerate(blocks)), host)
        assert len(case.instances) == count
        for examine in examinations:
            yield examine.__name__, lambda examine=examine: list(examine(case))

    assert_linear(life, few=25)


def test_vips_that_the_firewall_treats_alike_are_tested_once(monkeypatch: pytest.MonkeyPatch) -> None:
    vips, tested, dropping = addresses(30), [], Firewall.dropping

    def counting(*arguments: object, **more: object) -> object:
        tested.append(arguments)
        return dropping(*arguments, **more)

    monkeypatch.setattr(Firewall, "dropping", counting)
    firewall = allowing(*(f"-d {vip} -p tcp --dport 80" for vip in ("192.0.2.10", *vips[:-1])))
    assert examined(director(vips, ["0.0.0.0:80"], firewall)) == [
        f"the firewall drops TCP port 80 of {vips[-1]} (chain INPUT of table ip filter)"
    ]
    assert len(tested) < 10


def test_a_command_is_short_enough_for_a_shell() -> None:
    case = director(addresses(100), [f"0.0.0.0:{port}" for port in range(200, 240)], allowing())
    (problem,) = local_services(case)
    assert "4037 more" in problem.message
    assert len(problem.command) < 128 * 1024
    assert "the first 500" in str(problem.suggestion)
