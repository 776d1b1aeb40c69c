"""When the master sends an ordinary request from a VIP to its gateway."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface
from unittest.mock import Mock

import pytest

from pyvrrp.kernel.routes.route_lookups import Gateway
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.reachability import claims
from pyvrrp.reachability.answers import Vip
from pyvrrp.time_units import SECOND
from pyvrrp.wire import neighbors
from tests.fakes.packet_socket import FakeNetwork

MACS = {"eth0": bytes.fromhex("020000000001"), "vrrp.51": bytes.fromhex("00005e000133")}
GATEWAY = ip_address("192.0.2.254")
VIP = Vip(address=ip_interface("192.0.2.100/24"), device="eth0", interface="eth0", is_here=True)


class Clock:
    now = 0.0

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> FakeNetwork:
    made = FakeNetwork(MACS)
    monkeypatch.setattr(claims, "PacketSocket", made.open)
    monkeypatch.setattr(claims, "Machine", lambda _: Mock(access_to=lambda _: Mock(device="eth0")))
    monkeypatch.setattr(claims, "default_gateway", lambda _: Gateway(GATEWAY, "eth0"))
    monkeypatch.setattr(claims, "_is_here", lambda _: True)
    monkeypatch.setattr(claims, "time", Clock())
    return made


@pytest.mark.parametrize("device", MACS)
def test_a_claim_has_the_mac_address_of_the_vip(network: FakeNetwork, device: str) -> None:
    assert claims.claim([replace(VIP, device=device)], virtual=(), is_urgent=False) == []
    (request,) = (neighbors.decode_arp(frame.data) for frame in network.sent)
    assert (request.sender, request.sender_mac, request.target) == (VIP.address.ip, MACS[device], GATEWAY)


@pytest.mark.parametrize(
    ("function", "result"),
    [("_is_here", False), ("default_gateway", None), ("default_gateway", Gateway(GATEWAY, "eth1"))],
)
def test_a_claim_needs_the_vip_and_a_gateway_in_its_network(
    network: FakeNetwork, function: str, result: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(claims, function, lambda _: result)
    assert claims.claim([VIP], virtual=(), is_urgent=True) == []
    assert network.sent == []


@pytest.mark.parametrize(("is_urgent", "sent"), [(False, 0), (True, 29)])
def test_without_a_turn_only_one_urgent_claim_is_sent_in_a_second(
    network: FakeNetwork, is_urgent: bool, sent: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    busy = Mock(limits=ArpLimits(intervals=[SECOND // 10, 0]), take_turn=lambda *_: 1 / 128)
    monkeypatch.setattr(claims, "ArpPace", lambda _: busy)
    left_out = claims.claim([VIP] * 40, virtual=(), is_urgent=is_urgent)
    assert len(network.sent) == sent
    assert len(left_out) == 40 - sent
