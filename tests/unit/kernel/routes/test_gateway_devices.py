"""Which direct routes a repair accepts as the way to a gateway."""

from __future__ import annotations

from ipaddress import ip_address, ip_interface
from unittest.mock import Mock

import pytest

from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import Netlink
from pyvrrp.kernel.routes.gateway_devices import GatewayDevices
from pyvrrp.kernel.routes.route_listing import Listing
from pyvrrp.kernel.routes.route_messages import encode_add_route
from pyvrrp.model.routing import MAIN, Route

KERNEL, BOOT, RA = 2, 3, 9
"""Protocols of routes. `ip route add` uses BOOT."""
SCOPE_LINK = 253


def chosen(prefix: str, protocol: int, last_used: str | None) -> str | None:
    """The device for a repair, if only `PREFIX dev lo` leads to the gateway. The device has no address."""
    direct = Route(destination=ip_interface(prefix), dev="lo", protocol=protocol, scope=SCOPE_LINK)
    netlink, listing = Mock(Netlink), Mock(Listing)
    netlink.get.return_value = [encode_add_route(direct, lambda _: 1, MAIN)[2]]
    netlink.dump.return_value = listing.routes_to.return_value = []
    netlink.device_index.return_value = 0
    destination, address = ("172.20.0.0/16", "10.9.0.1") if direct.version == 4 else ("fd20::/64", "fd09::1")
    gateway = ip_address(address)
    route = Route(destination=ip_interface(destination), via=gateway)
    try:
        return GatewayDevices(netlink, listing).for_repair(route, MAIN, {gateway: last_used} if last_used else {})[
            gateway
        ]
    except KernelError:
        return None


@pytest.mark.parametrize("last_used", [None, "eth1"])
@pytest.mark.parametrize("protocol", [KERNEL, BOOT, RA])
@pytest.mark.parametrize("prefix", ["0.0.0.0/0", "::/0"])
def test_a_default_route_is_refused(prefix: str, protocol: int, last_used: str | None) -> None:
    assert chosen(prefix, protocol, last_used) is None


@pytest.mark.parametrize("prefix", ["0.0.0.0/1", "8000::/1"])
def test_half_of_a_default_route_is_refused(prefix: str) -> None:
    assert chosen(prefix, BOOT, None) is None


@pytest.mark.parametrize("prefix", ["0.0.0.0/2", "10.0.0.0/8", "10.9.0.0/24", "fc00::/7", "fd09::/64"])
def test_a_vpn_is_accepted_unless_the_route_was_on_another_device(prefix: str) -> None:
    assert chosen(prefix, BOOT, None) == "lo"
    assert chosen(prefix, BOOT, "lo") == "lo"
    assert chosen(prefix, BOOT, "eth1") is None


@pytest.mark.parametrize(("prefix", "protocol"), [("10.9.0.0/24", KERNEL), ("fd09::/64", RA), ("10.9.0.1/32", BOOT)])
def test_a_route_follows_the_network_of_its_gateway(prefix: str, protocol: int) -> None:
    assert chosen(prefix, protocol, "eth1") == "lo"
