"""The filters in a real kernel, on a socket that needs no privileges."""

from __future__ import annotations

import contextlib
import socket
from ipaddress import ip_address

import pytest

from pyvrrp.kernel.sockets.bpf import DROP_ALL, Part, attach, bfd_filter, detach, vrrp_filter
from pyvrrp.wire.bfd import ControlPacket, SessionState, encode


def packet(
    virtual_router_id: int, priority: int = 0, *, protocol: int = 112, options: bytes = b"", ttl: int = 255
) -> bytes:
    header = bytearray(20) + options
    header[0] = 0x40 | len(header) // 4
    header[8:10] = ttl, protocol
    return bytes(header) + bytes([0x21, virtual_router_id, priority, 0, 0, 0, 0, 0])


def kept(ids: list[int], *packets: bytes, part: Part = Part.ALL, on_link: bool = False) -> list[bytes]:
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with near, far:
        attach(far, vrrp_filter(4, ids, part, on_link=on_link))
        for data in packets:
            near.send(data)
        arrived = []
        while True:
            try:
                arrived.append(far.recv(2048))
            except BlockingIOError:
                return arrived


@pytest.mark.parametrize("ids", [[], [1], [255], [1, 2, 222], list(range(1, 256))])
def test_only_our_virtual_routers_pass(ids: list[int]) -> None:
    for vrid in (0, 1, 2, 3, 128, 222, 254, 255):
        expected = [packet(vrid)] if vrid in ids else []
        assert kept(ids, packet(vrid)) == expected


def with_address(virtual_router_id: int, address: str) -> bytes:
    return packet(virtual_router_id) + ip_address(address).packed


def test_other_virtual_routers_pass_with_an_address_of_ours() -> None:
    ours = [ip_address("192.0.2.1") + number for number in range(600)]
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with near, far:
        attach(far, vrrp_filter(4, range(1, 8), addresses=ours))
        sent = [with_address(*sender) for sender in ((9, "192.0.2.1"), (9, "192.0.4.88"), (7, "10.0.0.1"))]
        for data in (packet(9), with_address(9, "10.0.0.1"), with_address(9, "192.0.4.89"), *sent):
            near.send(data)
        assert [far.recv(100) for _ in sent] == sent
        with pytest.raises(BlockingIOError):
            far.recv(100)


def test_packets_with_ip_options() -> None:
    mine = packet(7, options=b"\1\1\1\7")
    other = packet(8, options=b"\7\7\7\7")
    assert kept([7], mine, other) == [mine]


def test_other_protocols_and_truncated_messages_are_dropped() -> None:
    assert kept([7], packet(7, protocol=51), packet(7)[:21], packet(7)[:9]) == []


def test_a_second_filter_replaces_the_first() -> None:
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with near, far:
        attach(far, DROP_ALL)
        near.send(packet(7))
        attach(far, vrrp_filter(4, [7]))
        near.send(packet(7))
        assert far.recv(100) == packet(7)
        with pytest.raises(BlockingIOError):
            far.recv(100)


def test_packets_that_passed_a_router_are_recognised() -> None:
    packets = [packet(7, 100, ttl=ttl) for ttl in (0, 1, 254, 255)] + [packet(8, ttl=1)]
    assert kept([7], *packets) == packets[:4], "unicast"
    assert kept([7], *packets, on_link=True) == packets[3:4]
    assert kept([7], *packets, part=Part.STRAY, on_link=True) == packets[:3]


@pytest.mark.parametrize("ids", [[7], range(1, 3500), range(1, 16000)], ids=len)
def test_packets_for_our_bfd_sessions_are_kept(ids) -> None:
    """Also packets of neighbors that are Down and do not know the session yet. The UDP header comes first."""

    def bfd(state: SessionState, yours: int) -> bytes:
        message = ControlPacket(
            state=state,
            multiplier=3,
            my_discriminator=9,
            your_discriminator=yours,
            desired_min_tx=1,
            required_min_rx=1,
        )
        return bytes(8) + encode(message)

    packets = [bfd(state, yours) for yours in (7, 0, 4711) for state in SessionState]
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with near, far:
        attach(far, bfd_filter(ids))
        arrived = []
        for data in [*packets, bytes(12)]:
            near.send(data)
            with contextlib.suppress(BlockingIOError):
                arrived.append(far.recv(100))
        assert arrived == packets[:6] + (packets[8:] if 4711 in ids else [])
        detach(far)
        detach(far)  # a socket that was opened during a flood has no filter
        near.send(packets[-1])
        assert far.recv(100) == packets[-1]
