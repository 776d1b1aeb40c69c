"""The devices on which routes without `dev` are repaired. eth2 is an uplink: it leads to any address, like PPP."""

from __future__ import annotations

import re
from typing import NamedTuple

import pytest

from tests.topology.helpers.inline_director import InlineDirector, block, director, host, master
from tests.topology.helpers.sample_routes import try_each_repair
from tests.waiting import eventually

__all__ = ["director", "host"]
pytestmark = pytest.mark.root


class Family(NamedTuple):
    destination: str
    gateway: str
    address: str
    network: str
    default: str

    @property
    def route(self) -> str:
        return f"{self.destination} via {self.gateway}"


IPV4 = Family("10.9.0.0/16", "203.0.113.1", "203.0.113.2/24", "203.0.113.0/24", "0.0.0.0/0")
IPV6 = Family("fd09::/64", "2001:db8:1::1", "2001:db8:1::2/64 nodad", "2001:db8:1::/64", "::/0")
both_families = pytest.mark.parametrize("family", [IPV4, IPV6], ids=["IPv4", "IPv6"])


def devices(director: InlineDirector, family: Family) -> list[str]:
    shown = director.host.run(
        "ip", "-4" if family is IPV4 else "-6", "route", "show", "table", "all", family.destination
    )
    return re.findall(r"dev (\w+)", shown)


@both_families
@pytest.mark.parametrize("kind", ["virtual", "static", "nexthop", "table", "rule", "same prefix"])
async def test_a_route_waits_for_its_network(director: InlineDirector, family: Family, kind: str) -> None:
    run, address = director.host.run_ip, f"address replace {family.address} dev eth1"
    lines = {"nexthop": f"{family.destination} nexthop via {family.gateway}", "table": f"{family.route} table 7"}
    run(address)
    line = lines.get(kind, family.route)
    director.start(block("static_routes", line) if kind == "static" else master(routes=(line,)))
    prefix = family.network if kind == "same prefix" else family.default
    run(f"route add {prefix} dev eth2 metric 2000 table {7 if kind in ('table', 'rule') else 'main'}")
    if kind == "rule":
        director.host.run("ip", "-4" if family is IPV4 else "-6", "rule", "add", "lookup", "7")
    await try_each_repair(director)
    director.performer.compare_with_kernel()  # as after a command such as `pyvrrp resume`
    assert devices(director, family) == ["eth1"]
    run("link set eth1 down")
    await try_each_repair(director)
    assert devices(director, family) == []
    run("link set eth1 up", address)
    await eventually(lambda: devices(director, family) == ["eth1"])


@both_families
@pytest.mark.parametrize("when", ["takeover", "reload", "earlier worker"])
async def test_a_route_returns_to_the_uplink_that_the_kernel_chose(
    director: InlineDirector, family: Family, when: str
) -> None:
    run = director.host.run_ip
    connect = "link add ppp0 up type veth peer name line", "link set line up", f"route add {family.default} dev ppp0"
    run(*connect)
    if when == "earlier worker":
        run(f"route add {family.route} proto 18")
        director.start(block("static_routes", family.route))
    elif when == "reload":
        director.start(master())
        director.reload(master(routes=(family.route,)))
    else:
        director.start(master(routes=(f"{family.route} metric 5", family.route)))
    before = devices(director, family)
    assert set(before) == {"ppp0"}
    run("link del ppp0", *connect)
    await try_each_repair(director)
    assert devices(director, family) == before


@both_families
@pytest.mark.parametrize("way", ["network", "noprefixroute", "host route", "host route in its table"])
async def test_a_gateway_from_a_reload_is_watched(director: InlineDirector, family: Family, way: str) -> None:
    director.start(master(routes=(f"{IPV4.destination} via 192.0.2.7",)))
    director.reload(master(routes=(f"{family.route} table 7",)))
    commands = {
        "network": [f"address add {family.address} dev eth1"],
        "noprefixroute": [
            f"address add {family.address} dev eth1 noprefixroute",
            f"route add {family.network} dev eth1",
        ],
        "host route": [f"route add {family.gateway} dev eth1"],
        "host route in its table": [f"route add {family.gateway} dev eth1 table 7"],
    }
    director.host.run_ip(*commands[way])
    await eventually(lambda: devices(director, family) == ["eth1"])


@both_families
@pytest.mark.parametrize("kind", ["virtual", "static", "nexthop", "table"])
async def test_a_route_that_was_never_added_waits_for_a_vpn(
    director: InlineDirector, family: Family, kind: str
) -> None:
    lines = {"nexthop": f"{family.destination} nexthop via {family.gateway}", "table": f"{family.route} table 7"}
    line, table = lines.get(kind, family.route), 7 if kind == "table" else "main"
    director.start(block("static_routes", line) if kind == "static" else master(routes=(line,)))
    half = "128.0.0.0/1" if family is IPV4 else "::/1"
    director.host.run_ip(*(f"route add {prefix} dev eth2 table {table}" for prefix in (family.default, half)))
    await try_each_repair(director)
    assert devices(director, family) == []
    director.host.run_ip(f"route add {family.network} dev eth1 table {table}")
    await eventually(lambda: devices(director, family) == ["eth1"])
