"""The packet socket of the probes on a real device. Its fake must pass the same tests."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from pyvrrp.errors import KernelError
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import SEND_ONLY, Frame, PacketSocket
from tests.fakes.packet_socket import FakeNetwork
from tests.topology.helpers.net import Net, inside

pytestmark = pytest.mark.root

OWN, OTHER = bytes.fromhex("020000000001"), bytes.fromhex("020000000002")
WANTED, UNWANTED = 0x88B5, 0x88B6
"""The two EtherTypes for experiments."""
FILTER = ((bpf.LOAD_HALF, 0, 0, 12), (bpf.JUMP_EQUAL, 0, 1, WANTED), bpf.KEEP, bpf.DROP)


def frame(destination: bytes = OWN, source: bytes = OTHER, ethertype: int = WANTED) -> bytes:
    return destination + source + ethertype.to_bytes(2) + bytes(46)


@pytest.fixture(params=["real", "fake"])
def machine(request: pytest.FixtureRequest) -> Iterator[SimpleNamespace]:
    if request.param == "fake":
        network = FakeNetwork({"eth0": OWN})
        yield SimpleNamespace(open=network.open, arrive=network.arrive, set_down=network.down.add)
        return
    with ExitStack() as stack:
        net = stack.enter_context(closing(Net()))
        net.add_bridge("lan")
        host, neighbor = net.add_host("a"), net.add_host("b")
        net.connect(host, "eth0", "lan", "192.0.2.1/24", mac=OWN.hex(":"))
        net.connect(neighbor, "eth0", "lan", "192.0.2.2/24", mac=OTHER.hex(":"))
        host.run("arping", "-f", "-w", "20", "-I", "eth0", "192.0.2.2")  # the switch forwards
        with inside(neighbor.namespace):
            sender = stack.enter_context(closing(PacketSocket(protocol=SEND_ONLY)))
        stack.enter_context(inside(host.namespace))
        yield SimpleNamespace(
            open=PacketSocket, arrive=sender.send, set_down=lambda name: host.set_link(name, up=False)
        )


def received(packets: PacketSocket) -> list[Frame]:
    assert packets.wait(10)
    return list(packets.receive())


@pytest.mark.parametrize("device", [None, "eth0"])
def test_it_receives_what_passes_the_filter(machine: SimpleNamespace, device: str | None) -> None:
    kinds = {OWN: socket.PACKET_HOST, b"\xff" * 6: socket.PACKET_BROADCAST, b"\x02" * 6: socket.PACKET_OTHERHOST}
    with closing(machine.open(FILTER, device=device)) as packets:
        assert not packets.wait(0)
        for destination, kind in kinds.items():
            machine.arrive("eth0", frame(destination, ethertype=UNWANTED))
            machine.arrive("eth0", frame(destination))
            assert received(packets) == [Frame(frame(destination), "eth0", kind)]


def test_only_another_socket_for_all_protocols_sees_a_sent_frame(machine: SimpleNamespace) -> None:
    with (
        closing(machine.open(FILTER)) as sender,
        closing(machine.open(FILTER)) as for_all,
        closing(machine.open(FILTER, protocol=WANTED)) as for_one,
    ):
        assert sender.try_send("eth0", frame(OTHER, OWN))
        assert received(for_all) == [Frame(frame(OTHER, OWN), "eth0", socket.PACKET_OUTGOING)]
        assert not sender.wait(0)
        assert not for_one.wait(0)


def test_devices_that_are_missing_or_down(machine: SimpleNamespace) -> None:
    with pytest.raises(OSError, match="No such device"):
        machine.open(FILTER, device="eth9")
    with closing(machine.open(FILTER)) as packets:
        assert packets.macs() == {"eth0": OWN}
        assert packets.mac("eth9") is None
        assert not packets.try_send("eth9", frame())
        machine.set_down("eth0")
        assert not packets.try_send("eth0", frame())


def test_a_filter_that_is_too_long(machine: SimpleNamespace) -> None:
    too_long = [bpf.DROP] * 5000
    with pytest.raises(KernelError):
        machine.open(too_long)
    with closing(machine.open(too_long, protocol=WANTED, is_filter_optional=True)) as packets:
        machine.arrive("eth0", frame())
        assert received(packets) == [Frame(frame(), "eth0")]
