"""The packet socket of all probes and captures. It sends and receives frames past the routes and the IP firewall.

`tests/fakes/packet_socket.py` has a fake with the same methods.
"""

from __future__ import annotations

import select
import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress
from struct import Struct
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.raw_sockets import mac_address
from pyvrrp.kernel.sockets.socket_buffers import set_receive_buffer

ALL_PROTOCOLS: Final = 3
"""ETH_P_ALL. Only such a socket also gets the frames that this machine sends."""
SEND_ONLY: Final = 0
"""The protocol of a socket that receives nothing."""
FRAMES_AT_ONCE: Final = 1000
"""A flood must not keep a reader busy for ever."""
_MAX_FRAME_BYTES: Final = 65_535
_SOL_PACKET: Final = 263
_ADD_MEMBERSHIP: Final = 1
_ALL_MULTICAST: Final = 2
_MEMBERSHIP: Final = Struct("@iHH8s")


class Frame(NamedTuple):
    """A frame that has passed a device."""

    data: bytes
    device: str
    kind: int = socket.PACKET_HOST
    """Its direction and addressee: one of the constants `socket.PACKET_*`."""

    @property
    def is_outgoing(self) -> bool:
        return self.kind == socket.PACKET_OUTGOING

    @property
    def is_for_this_device(self) -> bool:
        """Whether its destination is the MAC address of the device."""
        return self.kind == socket.PACKET_HOST


class PacketSocket:
    """Only `wait` blocks."""

    def __init__(
        self,
        program: Sequence[bpf.Instruction] = (bpf.DROP,),
        *,
        device: str | None = None,
        protocol: int = ALL_PROTOCOLS,
        is_filter_optional: bool = False,
    ) -> None:
        """Receive what passes the filter `program`, on one device or on all.

        Raises OSError without CAP_NET_RAW or the device. Raises KernelError if the kernel refuses the filter, for
        example as too long. With `is_filter_optional`, the socket then receives all frames instead.
        """
        # With one device, no frame is received before the filter is set. Python cannot bind a socket to all devices.
        first_protocol = protocol if device is None else SEND_ONLY
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        self._socket = socket.socket(socket.AF_PACKET, kind, socket.htons(first_protocol))
        try:
            self._set_filter(program, is_optional=is_filter_optional)
            if device is not None:
                self._socket.bind((device, protocol))
        except BaseException:
            self._socket.close()
            raise

    def _set_filter(self, program: Sequence[bpf.Instruction], *, is_optional: bool) -> None:
        try:
            bpf.attach(self._socket, program)
        except KernelError:
            if not is_optional:
                raise
        for _ in self.receive():
            pass  # these frames have arrived before the filter was set

    def replace_filter(self, program: Sequence[bpf.Instruction]) -> None:
        """The frames that wait stay. Raises KernelError. Unlike this, `close` takes the kernel 10 to 30 ms."""
        bpf.attach(self._socket, program)

    def close(self) -> None:
        self._socket.close()

    def fileno(self) -> int:
        return self._socket.fileno()

    def set_buffer(self, size: int) -> None:
        """Set the bytes that can wait for `receive`. With CAP_NET_ADMIN, they may exceed net.core.rmem_max."""
        set_receive_buffer(self._socket, size, force=True)

    def join_all_groups(self, device: str) -> None:
        """Also receive the multicast groups that no program on this machine has joined. Raises OSError."""
        membership = _MEMBERSHIP.pack(socket.if_nametoindex(device), _ALL_MULTICAST, 0, bytes(8))
        self._socket.setsockopt(_SOL_PACKET, _ADD_MEMBERSHIP, membership)

    def mac(self, device: str) -> bytes | None:
        """Return the MAC address of a device. None if it has gone, or is no Ethernet device."""
        try:
            return mac_address(self._socket, device)
        except OSError:
            return None

    def macs(self) -> dict[str, bytes]:
        """Return the MAC addresses of all Ethernet devices of this machine, by name."""
        found = {name: self.mac(name) for _, name in socket.if_nameindex()}
        return {name: mac for name, mac in found.items() if mac is not None}

    def send(self, device: str, frame: bytes, protocol: int = 0) -> None:
        """Raises OSError. `protocol` tells the device what the frame contains; newer kernels find that out."""
        self._socket.sendto(frame, (device, protocol))

    def try_send(self, device: str, frame: bytes, protocol: int = 0) -> bool:
        """Return False if the device is down or has gone, or if its queue is full."""
        try:
            self.send(device, frame, protocol)
        except OSError:
            return False
        return True

    def wait(self, seconds: float | None) -> bool:
        """Wait for a frame or an error. Return False after this time without one. None waits without a limit."""
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        milliseconds = None if seconds is None else max(0.0, seconds) * 1000
        return bool(poll.poll(milliseconds))

    def receive_one(self) -> Frame:
        """Raises BlockingIOError if no frame waits, and another OSError once if the socket's device has gone down."""
        data, (device, _, kind, *_) = self._socket.recvfrom(_MAX_FRAME_BYTES)
        return Frame(data, device, kind)

    def receive(self, limit: int = FRAMES_AT_ONCE) -> Iterator[Frame]:
        """Yield the frames that have arrived."""
        with suppress(OSError):
            for _ in range(limit):
                yield self.receive_one()
