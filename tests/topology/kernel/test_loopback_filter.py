"""Local users cannot send to the groups of the IPVS sync daemons on the loopback device."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator
from contextlib import closing, suppress
from ipaddress import IPv4Address

import pytest

from pyvrrp.extensions.connection_copies.ipvs_stream import block_local_users, stop_stream
from pyvrrp.kernel.lvs.loopback_filter import LoopbackFilter
from pyvrrp.kernel.saved_settings import SYNC, SavedSettings
from tests.topology.helpers.net import Host, Net, inside

pytestmark = pytest.mark.root

GROUP, PORT = "224.0.0.81", 8848
DEVICE = struct.pack("=4s4si", bytes(4), bytes(4), 1)


@pytest.fixture
def host() -> Iterator[Host]:
    net = Net()
    made = net.add_host("director")
    made.set_link("lo", up=True)
    yield made
    net.close()


def test_other_processes_cannot_send_to_the_group(host: Host) -> None:
    with inside(host.namespace):
        receiver, user, ours = (socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(3))
    receiver.bind((GROUP, PORT))
    receiver.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP) + DEVICE[4:])
    for sender in (user, ours):
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, DEVICE)

    def arrived(text: bytes) -> list[bytes]:
        """What has arrived when this packet of ours has."""
        ours.sendto(text, (GROUP, PORT))
        receiver.settimeout(5)
        found = [receiver.recv(99)]
        receiver.settimeout(0.01)
        with suppress(TimeoutError):
            while True:
                found.append(receiver.recv(99))
        return found

    user.sendto(b"before", (GROUP, PORT))
    assert arrived(b"1") == [b"before", b"1"]
    with inside(host.namespace):
        filtered = LoopbackFilter(IPv4Address(GROUP))
    filtered.permit(ours)
    user.setsockopt(socket.IPPROTO_IP, socket.IP_OPTIONS, bytes(4))  # the header is longer
    user.sendto(b"a copy", (GROUP, PORT))
    assert arrived(b"2") == [b"2"]
    with inside(host.namespace), closing(LoopbackFilter(IPv4Address(GROUP))):  # after a process that was killed
        user.sendto(b"a copy", (GROUP, PORT))
        assert arrived(b"3") == [b"3"]
    filtered.close()
    user.sendto(b"after", (GROUP, PORT))
    assert arrived(b"4") == [b"after", b"4"]
    assert "ingress" not in host.run("tc", "qdisc", "show", "dev", "lo")
    for sock in (receiver, user, ours):
        sock.close()


def test_the_kernel_can_report_connections_but_a_user_cannot(host: Host) -> None:
    group = "224.0.0.82"
    with inside(host.namespace), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as receiver:
        receiver.bind((group, PORT))
        receiver.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(group) + DEVICE[4:])
        receiver.settimeout(30)
        saved = SavedSettings(suffix=SYNC)
        block_local_users(saved)
        os.seteuid(65534)
        try:
            user = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        finally:
            os.seteuid(0)
        with user:
            user.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, DEVICE)
            with pytest.raises(PermissionError):
                user.sendto(b"forged", (group, PORT))
        # The guest kernels with IPVS lack nftables. VXLAN sends from a kernel socket too: here, a gratuitous ARP.
        host.add_address("lo", "192.0.2.1/32")
        host.set_sysctls("net.ipv4.conf.all.arp_notify=1")
        host.run_ip("link add vx0 type vxlan id 1 dstport 4789", "address add 198.51.100.1/24 dev vx0")
        host.run(*f"bridge fdb append 00:00:00:00:00:00 dev vx0 dst {group} port {PORT} via lo".split())
        host.set_link("vx0", up=True)
        assert receiver.recv(8) == bytes.fromhex("0800000000000100")
        stop_stream(saved)
    assert host.run("nft", "list", "tables") == ""
    assert not saved.entries
