"""`pyvrrp check` finds unicast addresses that belong to another interface than `interface`."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.tools.diagnosis.facts import Device, Route
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

MORE = (
    Device(name="wg0", arp=False, kind="wireguard", addresses=(ip_interface("fd07::1/64"), ip_interface("fe80::7/64"))),
    Device(name="dummy0", arp=False, kind="dummy", addresses=(ip_interface("10.9.0.1/32"),)),
)


@pytest.mark.parametrize(
    ("source", "peer", "route", "expected"),
    [
        ("10.0.0.1", "10.0.0.2", "eth1", "warning: unicast_peer 10.0.0.2 is in the subnet of eth1"),
        ("", "10.0.0.2", "eth1", "warning: unicast_peer 10.0.0.2 is in the subnet of eth1"),
        ("", "fd07::2", "wg0", "warning: unicast_peer fd07::2 is in the subnet of wg0"),
        ("10.0.0.1", "10.5.0.2", "eth1", "warning: unicast_src_ip 10.0.0.1 is an address of eth1"),
        ("10.0.0.1", "192.0.2.2", "eth0", "notice: unicast_src_ip 10.0.0.1 is an address of eth1"),
        ("192.0.2.1", "192.0.2.2", "eth0", None),
        ("192.0.2.1", "10.5.0.2", "eth0", None),
        ("", "10.0.0.2", "eth0", None),
        ("10.9.0.1", "10.9.0.2", "eth0", None),
        ("", "fe80::2", "wg0", None),
    ],
)
def test_unicast_addresses(source: str, peer: str, route: str, expected: str | None) -> None:
    devices = {**HOST.devices, **{device.name: device for device in MORE}}
    host = replace(HOST, devices=devices, routes={ip_address(peer): Route(device=route)})
    more = (f"unicast_src_ip {source}\n" if source else "") + f"unicast_peer {{\n{peer}\n}}"
    problems = examine(web("fe80::10/64" if ":" in peer else "192.0.2.10/24", more), host)
    found = [f"{problem.severity}: {problem.message}" for problem in problems if problem.check == "interface-subnet"]
    assert found == ([f"{expected}, not of eth0"] if expected else [])
