"""A packet generator that plays many TCP clients of a pool with direct routing.

With direct routing, IPVS sees only the packets of clients, so they are enough to open and to close its connections.
The real servers drop them, because their TCP checksum is wrong. A ring buffer (PACKET_TX_RING in packet(7)) sends 512
packets with one system call. So the director limits the rate, and not the generator.
"""

from __future__ import annotations

import mmap
import socket
import struct
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from ipaddress import IPv4Address
from pathlib import Path

from tests.topology.helpers.net import Host, inside

BATCH = 128
"""The connections of a batch have the same source port, and different addresses."""
FIRST_CLIENT = IPv4Address("198.18.0.1")
FIN, SYN, ACK = 0x01, 0x02, 0x10
FLAGS = (SYN, ACK, ACK, FIN | ACK)
"""The packets of a short connection: two for the handshake, a request, and the end."""

SOL_PACKET, PACKET_VERSION, PACKET_TX_RING, TPACKET_V2, TP_STATUS_SEND_REQUEST = 263, 10, 13, 1, 1
SO_SNDBUFFORCE = 32
SLOT_HEADER = struct.Struct("=II24x")
"""The status and the length in struct tpacket2_hdr."""
SLOT_BYTES, SLOTS = 128, BATCH * len(FLAGS)
SOURCE_PORT_AT = SLOT_HEADER.size + 14 + 20
FLAGS_AT = SOURCE_PORT_AT + 13


def _packet(client: IPv4Address, vip: IPv4Address, port: int, flags: int) -> bytes:
    header = bytearray(struct.pack("!BxH4xBB2x4s4s", 0x45, 40, 64, socket.IPPROTO_TCP, client.packed, vip.packed))
    header[10:12] = (-int.from_bytes(header) % 0xFFFF).to_bytes(2)
    return bytes(header) + struct.pack("!2xH8xBBH4x", port, 5 << 4, flags, 0xFFFF)


def _open(host: Host) -> socket.socket:
    with inside(host.namespace):
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    sock.bind(("eth0", 0))
    return sock


def _queued_packets() -> int:
    """The number of received packets that the kernel has not yet processed."""
    return sum(int(line.split()[11], 16) for line in Path("/proc/net/softnet_stat").read_bytes().splitlines())


class Clients:
    """The packets leave `host` on eth0, and go to the director that `send_to` names."""

    def __init__(self, host: Host, vip: str, port: int) -> None:
        self._packets = [
            _packet(FIRST_CLIENT + number, IPv4Address(vip), port, flags) for number in range(BATCH) for flags in FLAGS
        ]
        self._ports = iter(range(1024, 65536))
        self._slots = b""
        size = SLOTS * SLOT_BYTES
        self._socket = _open(host)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_SNDBUFFORCE, 16 << 20)
        self._socket.setsockopt(SOL_PACKET, PACKET_VERSION, TPACKET_V2)
        self._socket.setsockopt(SOL_PACKET, PACKET_TX_RING, struct.pack("=4I", size, 1, SLOT_BYTES, SLOTS))
        self._ring = mmap.mmap(self._socket.fileno(), size)

    def send_to(self, director: Host) -> None:
        with _open(director) as theirs:
            ethernet = theirs.getsockname()[4] + self._socket.getsockname()[4] + b"\x08\x00"
        frames = (ethernet + packet for packet in self._packets)
        self._slots = b"".join(
            (SLOT_HEADER.pack(TP_STATUS_SEND_REQUEST, len(frame)) + frame).ljust(SLOT_BYTES, b"\0") for frame in frames
        )

    def connect(self, count: int, *, stay_open: bool = False) -> None:
        """Make connections as fast as possible. The count is rounded up to whole batches."""
        slots = bytearray(self._slots)
        if stay_open:
            slots[FLAGS_AT::SLOT_BYTES] = bytes(flags & ~FIN for flags in FLAGS) * BATCH
        for _ in range(0, count, BATCH):
            for at, byte in enumerate(next(self._ports).to_bytes(2), SOURCE_PORT_AT):
                slots[at::SLOT_BYTES] = bytes([byte]) * SLOTS
            self._ring[:] = slots
            self._socket.send(b"")  # returns when the kernel has released all slots
            while _queued_packets() > SLOTS // 2:  # the kernel drops packets when 1,000 are waiting
                time.sleep(0.0002)

    @contextmanager
    def connecting(self, rate: float, *, at_most: int) -> Iterator[None]:
        """Make `rate` short connections a second in the background."""
        stop = threading.Event()

        def run() -> None:
            began = time.monotonic()
            for made in range(0, at_most, BATCH):
                if stop.wait(max(0, began + made / rate - time.monotonic())):
                    return
                self.connect(BATCH)

        with ThreadPoolExecutor(1) as thread:
            done = thread.submit(run)
            try:
                yield
            finally:
                stop.set()
            done.result()

    def close(self) -> None:
        self._ring.close()
        self._socket.close()
