"""The pings of a master and of a backup, in a simulated network with a gateway and another director."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address, ip_interface
from unittest.mock import Mock

import pytest

from pyvrrp.kernel.sockets.packet_socket import Frame
from pyvrrp.net import Address
from pyvrrp.reachability import gateway_pings
from pyvrrp.reachability.answers import Vip
from pyvrrp.reachability.deliveries import Delivery, GatewayAnswer
from pyvrrp.wire import icmp, probes
from tests.fakes.packet_socket import FakeNetwork

OWN_MAC = bytes.fromhex("020000000001")
OTHER_MAC = bytes.fromhex("020000000002")
GATEWAY_MAC = bytes.fromhex("0200000000fe")


class PingedNetwork:
    """The gateway answers and forwards pings. It does not report an expired TTL."""

    def __init__(self, prefix: str) -> None:
        self.own = ip_address(f"{prefix}1")
        self.vip = ip_address(f"{prefix}100")
        self.gateway = ip_address(f"{prefix}254")
        self.network = FakeNetwork({"eth0": OWN_MAC}, self._respond)
        self.entry = OWN_MAC
        """What the gateway has in its cache for the VIP."""
        self.gateway_answers = True
        self.gateway_forwards = True
        self.switch_floods = False
        self.other_answers = False
        self.other_forwards = False
        self.other_is_stateful = False
        self.other_is_gateway = False
        self.mac_towards_vip = GATEWAY_MAC
        self.sources: set[Address] = set()
        """Those of the pings of this director."""

    def ask(self, *, is_master: bool) -> GatewayAnswer:
        vip = Vip(address=ip_interface(self.vip), device="eth0", interface="eth0", is_here=is_master)
        earlier = GatewayAnswer(vip=str(self.vip), gateway=str(self.gateway), gateway_mac=GATEWAY_MAC.hex(":"))
        (answer,) = gateway_pings.ask_gateways(
            [gateway_pings.Question(vip, earlier, "" if is_master else OTHER_MAC.hex(":"))]
        )
        return answer

    def _respond(self, frame: Frame) -> Iterator[bytes]:
        data = frame.data
        echo = probes.decode_echo(data)
        ttl, packed = (data[22], data[30:34]) if self.vip.version == 4 else (data[21], data[38:54])
        self.sources.add(echo.source)
        path = probes.Path(data[6:12], data[:6], echo.source, ip_address(packed))
        return self._carry(path, echo.number, ttl, is_reply=False)

    def _carry(self, path: probes.Path, number: int, ttl: int, *, is_reply: bool) -> Iterator[bytes]:
        """Yield the frames that this director gets because of one frame."""
        if path.target_mac == OWN_MAC or (self.switch_floods and path.source_mac != OWN_MAC):
            frame = bytearray(probes.echo_frame(path, number, ttl))
            if is_reply:
                frame[-8] = icmp.REPLY[self.vip.version]
            yield bytes(frame)
        if path.target_mac == GATEWAY_MAC:
            if path.target == self.gateway and self.gateway_answers:
                yield from self._carry(self._from_gateway(self.gateway, path.source), number, 64, is_reply=True)
            elif path.target != self.gateway and self.gateway_forwards and ttl > 1:
                yield from self._carry(self._from_gateway(path.source, path.target), number, ttl - 1, is_reply=False)
        elif path.target_mac == OTHER_MAC:
            owns_target = self.other_answers if path.target == self.vip else self.other_is_gateway
            is_dropped = ttl == 1 or (is_reply and self.other_is_stateful)
            if owns_target and not is_reply:
                answer = probes.Path(OTHER_MAC, OWN_MAC, path.target, self.own)
                yield from self._carry(answer, number, 64, is_reply=True)
            elif self.other_forwards and not is_dropped:
                forwarded = probes.Path(OTHER_MAC, OWN_MAC, path.source, path.target)
                yield from self._carry(forwarded, number, ttl - 1, is_reply=is_reply)

    def _from_gateway(self, source: Address, target: Address) -> probes.Path:
        if target == self.vip:
            return probes.Path(self.mac_towards_vip, self.entry, source, target)
        return probes.Path(GATEWAY_MAC, OWN_MAC, source, target)


@pytest.fixture(params=["192.0.2.", "2001:db8::"], ids=["IPv4", "IPv6"])
def site(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> PingedNetwork:
    made = PingedNetwork(request.param)
    access = Mock(device="eth0", source_device="eth0", source=ip_interface(made.own), local=[made.own, made.vip])
    monkeypatch.setattr(gateway_pings, "Machine", lambda _: Mock(access_to=lambda _: access))
    monkeypatch.setattr(gateway_pings, "PacketSocket", made.network.open)
    monkeypatch.setattr(gateway_pings, "_WAITS_SECONDS", (0, 0, 0))
    monkeypatch.setattr(gateway_pings, "_GAP_SECONDS", 0)
    return made


@pytest.mark.parametrize(
    ("entry", "answers", "forwards", "delivery"),
    [
        (OWN_MAC, True, True, Delivery.HERE),
        (OWN_MAC, True, False, Delivery.HERE),
        (OWN_MAC, False, True, Delivery.HERE),
        (OWN_MAC, False, False, Delivery.UNKNOWN),
        (OTHER_MAC, True, True, Delivery.LOST),
        (OTHER_MAC, False, True, Delivery.UNKNOWN),
    ],
)
def test_as_master(site: PingedNetwork, entry: bytes, answers: bool, forwards: bool, delivery: Delivery) -> None:
    site.entry = entry
    site.gateway_answers = answers
    site.gateway_forwards = forwards
    answer = site.ask(is_master=True)
    assert answer.delivery is delivery
    assert answer.is_master


@pytest.mark.parametrize("forwards", [True, False])
def test_a_flooded_answer_to_the_dead_master_is_not_delivered(site: PingedNetwork, forwards: bool) -> None:
    site.entry = OTHER_MAC
    site.switch_floods = True
    site.gateway_forwards = forwards
    answer = site.ask(is_master=True)
    assert answer.delivery is Delivery.ELSEWHERE
    assert answer.other_mac == OTHER_MAC.hex(":")


@pytest.mark.parametrize(
    ("entry", "master_answers", "delivery"),
    [(OTHER_MAC, True, Delivery.ELSEWHERE), (OTHER_MAC, False, Delivery.UNKNOWN), (OWN_MAC, True, Delivery.HERE)],
)
def test_a_backup_never_sends_from_the_vip(
    site: PingedNetwork, entry: bytes, master_answers: bool, delivery: Delivery
) -> None:
    site.entry = entry
    site.other_answers = master_answers
    assert site.ask(is_master=False).delivery is delivery
    assert site.sources == {site.own}


@pytest.mark.parametrize(("forwards", "delivery"), [(True, Delivery.ELSEWHERE), (False, Delivery.LOST)])
def test_the_ping_for_comparison_does_not_use_up_a_rate_limit(
    site: PingedNetwork, forwards: bool, delivery: Delivery
) -> None:
    """The direct ping would arrive first, and the firewall of the master may let only one ping in."""
    site.entry = OTHER_MAC
    site.other_answers = True
    site.gateway_forwards = forwards
    assert site.ask(is_master=False).delivery is delivery
    has_pinged_directly = any(frame.data[:6] == OTHER_MAC for frame in site.network.sent)
    assert has_pinged_directly == (not forwards)


@pytest.mark.parametrize("is_stateful", [False, True])
def test_a_backup_that_forwards_is_a_detour(site: PingedNetwork, is_stateful: bool) -> None:
    site.entry = OTHER_MAC
    site.other_forwards = True
    site.other_is_stateful = is_stateful
    answer = site.ask(is_master=True)
    assert answer.delivery is Delivery.DETOUR
    assert answer.other_mac == OTHER_MAC.hex(":")


def test_a_second_mac_address_of_the_gateway_is_no_detour(site: PingedNetwork) -> None:
    site.mac_towards_vip = bytes.fromhex("0200000000fd")
    assert site.ask(is_master=True).delivery is Delivery.HERE


def test_a_second_router_with_the_address_of_the_gateway_is_no_detour(site: PingedNetwork) -> None:
    site.entry = OTHER_MAC
    site.other_forwards = True
    site.other_is_gateway = True
    assert site.ask(is_master=True).delivery is Delivery.HERE
