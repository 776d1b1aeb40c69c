"""Which frames show that clients use this machine as their gateway."""

from __future__ import annotations

from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from pyvrrp.config import load
from pyvrrp.reachability import transit
from pyvrrp.wire import probes
from tests.fakes.packet_socket import FakeNetwork
from tests.topology.helpers.lab import VIP, instance
from tests.unit.config.helpers.files import source

OWN_MAC, OTHER_MAC = bytes.fromhex("020000000001"), bytes.fromhex("020000000002")
CLIENT, OWN, CONTAINER, OUTSIDE = "192.0.2.50", "192.0.2.1", "172.17.0.2", "203.0.113.9"
POOL = "virtual_server {} {{\nreal_server 192.0.2.5 80 {{\n}}\n}}\n"


@pytest.mark.parametrize(
    ("sender", "target", "changes", "expected"),
    [
        (CLIENT, OUTSIDE, {}, True),
        ("fd00::50", "2001:db8::9", {}, True),
        (CLIENT, OWN, {}, False),
        (CLIENT, VIP, {}, False),
        (CLIENT, CONTAINER, {}, False),
        ("fe80::50", "fe80::2", {}, False),
        (CLIENT, "255.255.255.255", {}, False),
        (CLIENT, OUTSIDE, {"mac": OTHER_MAC}, False),
        (CONTAINER, OUTSIDE, {"device": "docker0"}, False),
        (CLIENT, OUTSIDE, {"pool": "192.0.2.99 80"}, True),
        (CLIENT, "192.0.2.99", {"pool": "192.0.2.99 80"}, False),
        ("192.0.2.5", OUTSIDE, {"pool": "192.0.2.99 80"}, False),
        (CLIENT, OUTSIDE, {"pool": "fwmark 7"}, False),
    ],
)
def test_only_packets_for_other_machines_count(monkeypatch, sender: str, target: str, changes, expected: bool) -> None:
    network = FakeNetwork({"eth0": OWN_MAC, "docker0": OWN_MAC})
    path = probes.Path(OTHER_MAC, changes.get("mac", OWN_MAC), ip_address(sender), ip_address(target))

    def open_socket(_program, **options):
        line = network.open([transit.bpf.KEEP], **options)  # the fake cannot shorten frames
        network.arrive(changes.get("device", "eth0"), probes.udp_frame(path, 1024, 53, b""))
        return line

    devices = {OWN: "lo", CONTAINER: "docker0"}
    monkeypatch.setattr(transit, "PacketSocket", open_socket)
    monkeypatch.setattr(transit, "find_route", lambda address: (devices.get(str(address), "eth1"), None))
    monkeypatch.setattr(transit, "socket", SimpleNamespace(if_indextoname=str))
    config = load(source(instance() + (POOL.format(changes["pool"]) if "pool" in changes else ""))).config
    assert transit.has_transit(config, {"eth0"}, 0) is expected
