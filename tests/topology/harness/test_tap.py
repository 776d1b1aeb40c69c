"""The capture of the tests themselves."""

from __future__ import annotations

import socket
import time
from contextlib import closing

import pytest
from scapy.layers.l2 import ARP, Ether

from tests.topology.helpers import tap
from tests.topology.helpers.net import Net, inside

pytestmark = pytest.mark.root

VIP = "192.0.2.100"


def test_a_frame_without_a_timestamp_hides_no_other_frames(monkeypatch: pytest.MonkeyPatch) -> None:
    """The kernel gives such a frame the time at which it is read."""
    monkeypatch.setattr(tap, "receive_with_time", lambda sock, size: (sock.recv(size), time.time()))
    announcement = Ether(src="02:00:00:00:00:01", dst=tap.BROADCAST) / ARP(
        hwsrc="02:00:00:00:00:01", psrc=VIP, pdst=VIP
    )
    with closing(Net()) as net:
        net.switch.run_ip("link set lo up")
        with inside(net.switch.namespace):
            sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        with sender, closing(tap.Tap(net.switch, "lo")) as capture:
            for _ in range(3):
                sender.sendto(bytes(announcement), ("lo", 0))
            assert len(capture.garps(VIP)) >= 3
