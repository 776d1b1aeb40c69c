"""Which frames count as answers for `track_gateway`, and which questions count as sent."""

import errno
import socket
from dataclasses import replace
from ipaddress import ip_address

import pytest
from scapy.layers.inet6 import ICMPv6ND_NA, IPv6
from scapy.layers.l2 import Ether

from pyvrrp.core.vrrp.gateway_tracker import MAX_MACS
from pyvrrp.core.vrrp.messages import InterfaceFacts, NeighborsProbed
from pyvrrp.core.vrrp.router import Router
from pyvrrp.kernel.routes.route_lookups import default_gateways_on
from pyvrrp.reachability import holders
from pyvrrp.wire import neighbors
from pyvrrp.workers.vrrp import gateway_probes
from tests.conformance.helpers.play import vip
from tests.fakes.packet_socket import FakeNetwork, FakePacketSocket
from tests.fakes.worker import FakeWorker
from tests.unit.core.vrrp.helpers.nat_site import FRONT, INSIDE, ROUTER, nat_config
from tests.waiting import eventually

MACS = {"eth0": bytes((2, 0, 0, 0, 0, 1)), "eth1": bytes((2, 0, 0, 0, 1, 1))}
OTHER = bytes((2, 0, 0, 0, 1, 2))
GATEWAY = INSIDE[1]
GATEWAY_6 = ip_address("2001:db8:2::254")
INSIDE_6 = "eth1", GATEWAY_6
DEVICES = {
    "eth0": InterfaceFacts(2, True, MACS["eth0"], (ip_address("172.16.0.1"), ip_address("192.0.2.1"))),
    "eth1": InterfaceFacts(3, True, MACS["eth1"]),
}


@pytest.fixture
def network(monkeypatch) -> FakeNetwork:
    fake = FakeNetwork(MACS)
    monkeypatch.setattr(holders, "PacketSocket", fake.open)
    monkeypatch.setattr(gateway_probes, "default_gateways_on", lambda *_: (ROUTER,))
    monkeypatch.setattr(gateway_probes, "ANSWER_TIME", 0)
    return fake


async def first_round(devices=DEVICES, worker=None, **changes) -> NeighborsProbed:
    router, rounds = Router(nat_config(**changes)), []

    def handle(event) -> None:
        router.handle(event)
        if isinstance(event, NeighborsProbed):
            rounds.append(event)

    probes = gateway_probes.GatewayProbes(worker or FakeWorker(), devices, handle)
    probes.configure(router.config, router.gateways)
    await eventually(lambda: rounds)
    probes.stop()
    return rounds[0]


def reply(mac: bytes = OTHER, target=0, destination: bytes = MACS["eth1"]) -> bytes:
    changes = {"operation": neighbors.REPLY, "destination": destination, "target": ip_address(target)}
    return neighbors.encode_arp(replace(neighbors.gratuitous(mac, GATEWAY), **changes))


@pytest.mark.parametrize(
    ("frames", "answers", "announced"),
    [
        pytest.param([reply(), reply()], 1, set(), id="answer"),
        pytest.param([neighbors.encode_arp(neighbors.gratuitous(OTHER, GATEWAY))], 0, {INSIDE}, id="announcement"),
        pytest.param([reply(target=GATEWAY), reply(target="10.0.0.1")], 0, set(), id="proxy"),
        pytest.param([reply(MACS["eth0"])], 0, set(), id="own-interface"),
        pytest.param([reply(destination=OTHER)], 0, set(), id="for-another-machine"),
        pytest.param([neighbors.question(OTHER, GATEWAY - 1, GATEWAY)], 0, set(), id="request"),
        pytest.param([reply()[:length] for length in range(14, 42)], 0, set(), id="truncated"),
        pytest.param([reply(bytes((6, 0, 0, 0, 0, last))) for last in range(40)], MAX_MACS, set(), id="many"),
    ],
)
async def test_what_counts_as_another_holder(network, frames, answers, announced) -> None:
    network.respond = lambda sent: frames if sent.device == "eth1" else ()
    event = await first_round()
    assert len(event.answers[INSIDE]) == answers
    assert event.announced == announced
    assert network.sockets == []


def advertisement(mac=OTHER, target=GATEWAY_6, destination=MACS["eth1"], hop_limit=255, is_solicited=True) -> bytes:
    ethernet = Ether(src=mac.hex(":"), dst=destination.hex(":"))
    header = IPv6(src=str(target), dst="fe80::1", hlim=hop_limit)
    return bytes(ethernet / header / ICMPv6ND_NA(tgt=str(target), R=1, S=int(is_solicited), O=1))


@pytest.mark.parametrize(
    ("frames", "answers", "announced"),
    [
        pytest.param([advertisement(), advertisement()], 1, set(), id="answer"),
        pytest.param([neighbors.unsolicited(OTHER, GATEWAY_6, router=True)], 0, {INSIDE_6}, id="announcement"),
        pytest.param([advertisement(is_solicited=False)], 0, {INSIDE_6}, id="unicast-announcement"),
        pytest.param([advertisement(hop_limit=254)], 0, set(), id="from-another-network"),
        pytest.param([advertisement(target=GATEWAY_6 + (1 << 64))], 0, set(), id="same-last-bytes"),
        pytest.param([advertisement(MACS["eth0"])], 0, set(), id="own-interface"),
        pytest.param([advertisement(destination=OTHER)], 0, set(), id="for-another-machine"),
        pytest.param([neighbors.question(OTHER, GATEWAY_6, GATEWAY_6 - 1)], 0, set(), id="solicitation"),
        pytest.param([advertisement()[:length] for length in range(14, 78)], 0, set(), id="truncated"),
        pytest.param([advertisement(bytes((6, 0, 0, 0, 0, last))) for last in range(40)], MAX_MACS, set(), id="many"),
    ],
)
async def test_what_counts_as_another_holder_with_ipv6(network, frames, answers, announced) -> None:
    network.respond = lambda sent: frames if sent.device == "eth1" else ()
    event = await first_round(virtual_ipaddress_excluded=(vip(f"{GATEWAY_6}/64", "eth1"),))
    assert len(event.answers[INSIDE_6]) == answers
    assert event.announced == announced


async def test_a_late_answer_counts_in_the_next_round(network) -> None:
    router, results = Router(nat_config()), []

    def handle(event) -> None:
        router.handle(event)
        if isinstance(event, NeighborsProbed):
            results.append(len(event.answers[INSIDE]))
            network.arrive("eth1", reply())

    probes = gateway_probes.GatewayProbes(FakeWorker(), DEVICES, handle)
    probes.configure(router.config, router.gateways)
    await eventually(lambda: len(results) >= 2)
    probes.stop()
    assert results[:2] == [0, 1]


async def test_only_the_question_to_the_router_has_a_source(network) -> None:
    await first_round()
    assert [str(neighbors.decode_arp(frame.data).sender) for frame in network.sent] == [
        "192.0.2.1",
        "0.0.0.0",
        "0.0.0.0",
    ]


@pytest.mark.parametrize("changes", [{"up": False}, {"arp": False}, {"mac": b""}])
async def test_no_question_is_sent_on_a_device_that_cannot_carry_it(network, changes) -> None:
    event = await first_round(DEVICES | {"eth0": replace(DEVICES["eth0"], **changes)})
    assert event.answers == {INSIDE: ()}


@pytest.mark.parametrize(("number", "is_miss"), [(errno.ENOBUFS, True), (errno.ENETDOWN, False)])
async def test_a_frame_that_the_device_drops_is_a_miss(network, monkeypatch, number, is_miss) -> None:
    def refuse(*_) -> None:
        raise OSError(number, "refused")

    monkeypatch.setattr(FakePacketSocket, "send", refuse)
    assert (FRONT in (await first_round()).answers) is is_miss


def test_a_route_lookup_without_file_descriptors_finds_nothing(monkeypatch) -> None:
    def refuse(*_) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(socket, "socket", refuse)
    assert default_gateways_on(1, ()) == ()


async def test_without_a_socket_nothing_counts(network, monkeypatch) -> None:
    def refuse(*_, **__) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(holders, "PacketSocket", refuse)
    worker = FakeWorker()
    assert (await first_round(worker=worker)).answers == {}
    ((_, line),) = worker.said
    assert line.startswith("track_gateway has no effect until it can open a packet socket")
