"""The pings of a backup, in a simulated network in which the way through the gateway is the slower one."""

from __future__ import annotations

from ipaddress import ip_interface
from unittest.mock import Mock

import pytest

from pyvrrp.reachability import gateway
from pyvrrp.reachability.answers import Vip
from pyvrrp.reachability.deliveries import Delivery, GatewayAnswer
from pyvrrp.wire import probes

OWN_MAC = bytes.fromhex("020000000001")
MASTER_MAC = bytes.fromhex("020000000002")
VIP = Vip(address=ip_interface("192.0.2.100/24"), device="eth0", interface="eth0", is_here=False)
EARLIER = GatewayAnswer(vip="192.0.2.100", gateway="192.0.2.254", gateway_mac="02:00:00:00:00:fe")


class LimitedLine(gateway._Line):
    """The firewall of the master lets only one ping in."""

    def __init__(self, *, forwards: bool) -> None:
        self.macs = {"eth0": OWN_MAC}
        self._pings = {}
        self._watched = {}
        self._socket = Mock()
        self._forwards = forwards
        self._direct: list[bytes] = []
        self._through: list[bytes] = []
        self._has_answered = False

    def send(self, device: str, frame: bytes) -> None:
        if frame[:6] == MASTER_MAC:
            self._direct.append(frame)
        elif self._forwards:
            self._through.append(frame)

    def listen(self, seconds: float) -> None:
        arrived = self._direct + self._through
        if arrived and not self._has_answered:
            self._has_answered = True
            number = probes.decode_echo(arrived[0]).number
            probe, ping = self._pings[number]
            probe.note_ping(ping, probes.Echo(probes.EchoKind.REPLY, number, VIP.address.ip), OWN_MAC, MASTER_MAC)


@pytest.mark.parametrize(("forwards", "delivery"), [(True, Delivery.ELSEWHERE), (False, Delivery.LOST)])
def test_the_ping_for_comparison_does_not_use_up_a_rate_limit(
    forwards: bool, delivery: Delivery, monkeypatch: pytest.MonkeyPatch
) -> None:
    way = Mock(device="eth0", source_device="eth0", source=ip_interface("192.0.2.1/24"))
    monkeypatch.setattr(gateway, "Machine", lambda _: Mock(way_to=lambda _: way))
    monkeypatch.setattr(gateway, "_Line", lambda _: LimitedLine(forwards=forwards))
    (answer,) = gateway.ask_gateways([gateway.Question(VIP, EARLIER, MASTER_MAC.hex(":"))])
    assert answer.delivery is delivery
