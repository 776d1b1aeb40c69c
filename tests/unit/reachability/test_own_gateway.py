"""A real server asks its gateway. `tests/topology/doctor/test_answer_route.py` has real gateways."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from pyvrrp.kernel.sockets.packet_socket import Frame
from pyvrrp.reachability import own_gateway
from pyvrrp.reachability.own_gateway import Verdict
from pyvrrp.wire import neighbors
from tests.fakes.packet_socket import FakeNetwork, FakePacketSocket

OWN, GATEWAY, VIP = map(IPv4Address, ("192.0.2.21", "192.0.2.1", "203.0.113.10"))
OWN_MAC, GATEWAY_MAC = bytes.fromhex("020000000021"), bytes.fromhex("020000000001")


@pytest.mark.parametrize(
    ("addresses", "forwarded", "verdict", "waits"),
    [
        pytest.param([GATEWAY], [OWN, VIP], Verdict.FORWARDS, False, id="router"),
        pytest.param([GATEWAY], [], Verdict.UNKNOWN, False, id="router that sends nothing back"),
        pytest.param([GATEWAY], [OWN], Verdict.DROPS, True, id="router with rp_filter"),
        pytest.param([GATEWAY, VIP], [], Verdict.HAS_VIP, True, id="director"),
    ],
)
def test_only_a_finding_takes_time(
    addresses: Collection[IPv4Address],
    forwarded: Collection[IPv4Address],
    verdict: Verdict,
    waits: bool,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def respond(frame: Frame) -> Iterator[bytes]:
        if int.from_bytes(frame.data[neighbors.ETHERTYPE]) != neighbors.ETHERTYPE_ARP:
            if IPv4Address(frame.data[26:30]) in forwarded:
                yield OWN_MAC + GATEWAY_MAC + frame.data[12:]
        elif (asked := neighbors.decode_arp(frame.data).target) in addresses:
            answer = neighbors.gratuitous(GATEWAY_MAC, asked)
            yield neighbors.encode_arp(replace(answer, destination=OWN_MAC, operation=neighbors.REPLY, target=OWN))

    timeouts = []

    def wait(line: FakePacketSocket, seconds: float) -> bool:
        timeouts.append(not (has_frame := really_wait(line, 0)))
        return has_frame

    really_wait = FakePacketSocket.wait
    monkeypatch.setattr(FakePacketSocket, "wait", wait)
    monkeypatch.setattr(own_gateway, "_WAIT_SECONDS", 600.0)
    monkeypatch.setattr(own_gateway, "PacketSocket", FakeNetwork({"eth0": OWN_MAC}, respond).open)
    assert own_gateway.ask(GATEWAY, "eth0", OWN, VIP) is verdict
    assert any(timeouts) == waits
