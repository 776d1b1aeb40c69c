"""What doctor, check and a drain learn about the routes of a BGP router."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from socket import AF_INET, AF_INET6, if_nametoindex

import pytest

from pyvrrp.kernel.routes import route_lookups
from pyvrrp.kernel.routes.route_lookups import destinations, routes_to, summarize_routes
from pyvrrp.model.routing import MAIN
from pyvrrp.tools.diagnosis.host.own_network import read_network
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root


@pytest.mark.parametrize("limit", [100, 1000])
@pytest.mark.parametrize(
    ("family", "prefix", "gateway"), [(AF_INET, "10.0.{}.0/24", "192.0.2.9"), (AF_INET6, "fd00:{}::/32", "fe80::9")]
)
def test_lookups_give_the_same_facts_as_a_listing(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, limit: int, family: int, prefix: str, gateway: str
) -> None:
    monkeypatch.setattr(route_lookups, "_MAX_LISTED", limit)
    host, networks = lab.hosts["d1"], [ip_network(prefix.format(number)) for number in range(250)]
    host.run_ip(*(f"route add {network} via {gateway} dev eth0" for network in networks))
    is_complete = limit > len(networks)
    with inside(host.namespace):
        assert summarize_routes(family) == (False, True, set())
        assert (destinations() is not None) == is_complete
        routes = read_network().routes
        assert {routes.get(network[1]).gateway for network in networks} == {ip_address(gateway)}
        assert [route.destination for route in routes_to(networks[-1], MAIN)] == networks[-1:]
    host.run_ip(f"route add default via {gateway} dev eth0 proto ra")
    with inside(host.namespace):
        assert summarize_routes(family) == (True, True, {if_nametoindex("eth0")})
