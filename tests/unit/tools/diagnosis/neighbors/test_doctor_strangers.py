"""Which answers for a VIP come from a machine that should not have it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.kernel.sockets import capture
from pyvrrp.kernel.sockets.packet_socket import Frame
from pyvrrp.tools.diagnosis.facts import Heard, Sender
from pyvrrp.tools.diagnosis.neighbors import network
from pyvrrp.wire import neighbors
from tests.fakes.packet_socket import FakeNetwork
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, HOST, web

OWN, FIRST_PORT, SECOND_PORT, STRANGER = (bytes((2, 0, 0, 0, 0, number)) for number in range(1, 5))
VIP, MASTER = ip_address("192.0.2.10"), ip_address("192.0.2.2")


def arrived_frames(self: capture.Capture, seconds: float) -> Iterator[tuple[int, str, bytes]]:
    """The fake network answers at once."""
    return ((0, frame.device, frame.data) for frame in self._socket.receive())


@pytest.mark.parametrize(
    ("holders", "switch_answers", "expected"),
    [([SECOND_PORT], False, None), ([SECOND_PORT, STRANGER], False, STRANGER), ([STRANGER], True, STRANGER)],
    ids=["balance-alb", "and a stranger", "a switch answers for the master"],
)
def test_the_ports_of_a_master_are_no_strangers(
    holders: list[bytes], switch_answers: bool, expected: bytes | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    def respond(frame: Frame) -> Iterator[bytes]:
        request = neighbors.decode_arp(frame.data)
        reaches_master = switch_answers or request.destination in (neighbors.BROADCAST, FIRST_PORT, SECOND_PORT)
        for mac in {VIP: holders, MASTER: [FIRST_PORT] if reaches_master else []}.get(request.target, ()):
            claim = neighbors.gratuitous(mac, request.target)
            yield neighbors.encode_arp(replace(claim, operation=neighbors.REPLY, target=request.sender))

    monkeypatch.setattr(capture, "PacketSocket", FakeNetwork({"eth0": OWN}, respond).open)
    monkeypatch.setattr(capture.Capture, "frames", arrived_frames)
    case = case_of(web(), replace(HOST, devices={"eth0": replace(ETH0, addresses=())}))
    neighborhood = network.ask(case)
    list(neighborhood.adverts(0))
    network._find_strangers(case, Heard(senders={"web": {MASTER: Sender(FIRST_PORT)}}), neighborhood)
    neighborhood.close()
    assert neighborhood.answers.get(("eth0", VIP)) == expected


@pytest.mark.parametrize("is_master", [True, False])
def test_the_own_virtual_mac_address_may_come_back_from_the_switch(is_master: bool) -> None:
    vmac = replace(ETH0, name="vrrp.60", addresses=(ip_interface(f"{VIP}/24"),) if is_master else ())
    heard = Heard(has_listened=True, answers={("eth0", VIP): bytes.fromhex("00005e00013c")})
    host = replace(HOST, heard=heard, devices={**HOST.devices, vmac.name: vmac})
    (found,) = network.silent_machines(case_of(web(more="use_vmac"), host))
    assert ("hairpin" in str(found.suggestion)) == is_master
