"""Captures frames with VRRP, gratuitous ARP and neighbor advertisements, including those of other hosts."""

from __future__ import annotations

import errno
import socket
import time
from collections.abc import Iterator
from typing import Final

from pyvrrp.kernel.errors import kernel_error, translated
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP
from pyvrrp.time_units import Micros
from pyvrrp.wire.neighbors import ETHERTYPE_ARP, ETHERTYPE_IPV4, ETHERTYPE_IPV6, IPPROTO_ICMPV6, NEIGHBOR_ADVERTISEMENT

_DROP, _KEEP = 12, 13
_PROGRAM: Final[tuple[tuple[int, int] | tuple[int, int, int], ...]] = (
    (bpf.LOAD_HALF, 12),
    (ETHERTYPE_ARP, _KEEP, 2),
    (ETHERTYPE_IPV4, 4, 3),
    (ETHERTYPE_IPV6, 7, _DROP),
    (bpf.LOAD_BYTE, 23),
    (IPPROTO_VRRP, _KEEP, 6),
    (IPPROTO_AH, _KEEP, _DROP),
    (bpf.LOAD_BYTE, 20),
    (IPPROTO_VRRP, _KEEP, 9),
    (IPPROTO_ICMPV6, 10, _DROP),
    (bpf.LOAD_BYTE, 54),
    (NEIGHBOR_ADVERTISEMENT, _KEEP, _DROP),
)
"""Loads (operation, offset) and comparisons (value, target if equal, target if different)."""


def program() -> list[bpf.Instruction]:
    """Create the socket filter."""
    steps: list[bpf.Instruction] = []
    for number, step in enumerate(_PROGRAM, 1):
        if len(step) == 2:
            steps.append((step[0], 0, 0, step[1]))
        else:
            steps.append((bpf.JUMP_EQUAL, step[1] - number, step[2] - number, step[0]))
    return [*steps, bpf.DROP, bpf.KEEP]


class Capture:
    """Captures frames on one network device, or on all of them."""

    def __init__(self, interface: str | None, *, all_groups: bool = True, own: bool = True) -> None:
        """`interface` is None for all devices. Raises KernelError without permission or device.

        `all_groups`: receive multicast groups too that no program on this machine has joined. `own`: also what this
        machine sends.
        """
        self._own = own
        devices = [name for _, name in socket.if_nameindex()]
        if interface is not None and interface not in devices:
            raise kernel_error(errno.ENODEV, f"listen on {interface}", f"there are {', '.join(devices)}")
        with translated(f"listen on {interface or 'all devices'}"):
            self._socket = PacketSocket(program(), device=interface)
            try:
                if all_groups:
                    for name in devices if interface is None else [interface]:
                        self._socket.join_all_groups(name)
            except BaseException:
                self._socket.close()
                raise

    def frames(self, seconds: float | None = None) -> Iterator[tuple[Micros, str, bytes]]:
        """Yield the time of arrival (since 1970), the device and the frame: for this many seconds, or without end."""
        end = None if seconds is None else time.monotonic() + seconds
        while True:
            left = None if end is None else end - time.monotonic()
            if (left is not None and left <= 0) or not self._socket.wait(left):
                return
            frame = self._socket.receive_one()
            if self._own or not frame.is_outgoing:
                yield time.time_ns() // 1000, frame.device, frame.data

    def mac(self, interface: str) -> bytes | None:
        """The MAC address of an Ethernet device; None for others."""
        return self._socket.mac(interface)

    def send(self, interface: str, frame: bytes) -> None:
        with translated(f"send on {interface}"):
            self._socket.send(interface, frame)

    def close(self) -> None:
        self._socket.close()
