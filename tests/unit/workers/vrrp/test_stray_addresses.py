"""Log lines about virtual addresses that exist before any instance is MASTER."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.workers.vrrp.stray_addresses import describe_removal
from tests.conformance.helpers.play import instance, vip


def devices(*addresses: str) -> dict[str, InterfaceFacts]:
    return {"eth0": InterfaceFacts(2, True, bytes(6), tuple(map(ip_address, addresses)))}


@pytest.mark.parametrize(
    ("vips", "addresses", "levels"),
    [
        (["192.0.2.100/24"], ["192.0.2.1", "fe80::1"], []),
        (["192.0.2.100/24"], ["192.0.2.1", "192.0.2.100"], [Level.NOTICE]),
        (["192.0.2.100/24"], ["192.0.2.100", "fe80::1"], [Level.NOTICE, Level.WARNING]),
        (["192.0.2.100/24", "192.0.2.101/24"], ["192.0.2.100", "192.0.2.101"], [Level.NOTICE, Level.WARNING]),
        (["2001:db8::100/64"], ["192.0.2.1", "2001:db8::100", "fe80::1"], [Level.NOTICE, Level.WARNING]),
        (["2001:db8::100/64"], ["2001:db8::1", "2001:db8::100", "fe80::1"], [Level.NOTICE]),
        (["fe80::100/64"], ["fe80::100", "fe80::1"], [Level.NOTICE]),
    ],
)
def test_levels(vips: list[str], addresses: list[str], levels: list[Level]) -> None:
    config = instance(virtual_ipaddress=tuple(map(vip, vips)))
    assert [line.level for line in describe_removal([config], devices(*addresses))] == levels


def test_a_warning_about_the_only_address_of_the_host() -> None:
    notice, warning = describe_removal([instance()], devices("192.0.2.100"))
    assert notice.text.startswith("(V) removing VIPs: 192.0.2.100 on eth0")
    assert "eth0 has no IPv4 address of its own left" in warning.text


def test_an_address_owner_keeps_its_address() -> None:
    assert describe_removal([instance(priority=255)], devices("192.0.2.100")) == []


def test_a_device_only_for_virtual_addresses_needs_no_other_address() -> None:
    config = instance(interface="eth1", virtual_ipaddress=(vip("192.0.2.100/24"),))
    assert [line.level for line in describe_removal([config], devices("192.0.2.100"))] == [Level.NOTICE]
