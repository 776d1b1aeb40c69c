"""What one machine sends, as its port of the switch sees it."""

from __future__ import annotations

import contextlib
import socket
import struct
from bisect import bisect_left

from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import inside
from tests.topology.helpers.tap import ETH_P_ALL, RECEIVE_BUFFER, SO_RCVBUFFORCE, SO_TIMESTAMPNS


def is_neighbor_packet(frame: bytes, version: int) -> bool:
    """Whether it is ARP (version 4), or a neighbor solicitation or advertisement (6)."""
    if version == 4:
        return frame[12:14] == b"\x08\x06"
    return frame[12:14] == b"\x86\xdd" and frame[20] == socket.IPPROTO_ICMPV6 and frame[54] in (135, 136)


class SwitchPort:
    """The kernel stores the frames with their times until they are read."""

    def __init__(self, lab: Lab, name: str, device: str = "eth0") -> None:
        self._frames: list[tuple[float, bytes]] = []
        with inside(lab.net.switch.namespace):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BUFFER)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        self._socket.bind((lab.net.port(lab.hosts[name], device), ETH_P_ALL))

    def frames(self, since: float = 0) -> list[tuple[float, bytes]]:
        """The frames of the machine, with their times in seconds of CLOCK_REALTIME."""
        with contextlib.suppress(BlockingIOError):
            while True:
                frame, ancillary, _, (_, _, kind, *_) = self._socket.recvmsg(2048, 64)
                seconds, nanoseconds = struct.unpack("@ll", ancillary[0][2])
                if kind != socket.PACKET_OUTGOING:
                    self._frames.append((seconds + nanoseconds / 1e9, frame))
        return [(at, frame) for at, frame in self._frames if at >= since]

    def close(self) -> None:
        self._socket.close()


def peak_rate(ports: list[SwitchPort], version: int, since: float = 0) -> int:
    """The most ARP or neighbor discovery packets that the ports have got together in one second."""
    times = sorted(at for port in ports for at, frame in port.frames(since) if is_neighbor_packet(frame, version))
    return max((bisect_left(times, at + 1) - number for number, at in enumerate(times)), default=0)
