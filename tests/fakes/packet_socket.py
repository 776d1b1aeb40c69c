"""A network for the probes, without root: `monkeypatch.setattr(MODULE, "PacketSocket", network.open)`.

The frames pass a Unix socket, so the kernel runs the real filter, and an event loop can wait for them.
`tests/topology/kernel/test_packet_socket.py` compares the fake with the real class.
"""

import errno
import socket
from collections.abc import Callable, Iterable

from pyvrrp.errors import KernelError
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import ALL_PROTOCOLS, Frame, PacketSocket


class FakeNetwork:
    """The Ethernet devices of one machine. `respond` plays the other machines: it returns their answers to a frame."""

    def __init__(self, macs: dict[str, bytes], respond: Callable[[Frame], Iterable[bytes]] = lambda _: ()) -> None:
        self.macs = macs
        self.respond = respond
        self.down: set[str] = set()
        self.sent: list[Frame] = []
        self.sockets: list[FakePacketSocket] = []

    def open(self, program=(bpf.DROP,), *, device=None, protocol=ALL_PROTOCOLS, is_filter_optional=False):
        if device is not None and device not in self.macs:
            raise OSError(errno.ENODEV, "No such device")
        return FakePacketSocket(self, program, device, protocol, is_filter_optional=is_filter_optional)

    def arrive(self, device: str, data: bytes) -> None:
        """Let a frame of another machine arrive."""
        destination = data[:6]
        if destination == b"\xff" * 6:
            kind = socket.PACKET_BROADCAST
        elif destination[0] & 1:
            kind = socket.PACKET_MULTICAST
        else:
            kind = socket.PACKET_HOST if destination == self.macs[device] else socket.PACKET_OTHERHOST
        for each in self.sockets:
            each.offer(Frame(data, device, kind))


class FakePacketSocket(PacketSocket):
    def __init__(self, network: FakeNetwork, program, device, protocol, *, is_filter_optional: bool) -> None:
        self._network = network
        self._device = device
        self._protocol = protocol
        self._frames: list[Frame] = []
        self._socket, self._inlet = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            self._set_filter(program, is_optional=is_filter_optional)
        except KernelError:
            self.close()
            raise
        network.sockets.append(self)

    def offer(self, frame: Frame) -> None:
        has_protocol = self._protocol == int.from_bytes(frame.data[12:14]) and not frame.is_outgoing
        if self._device in (None, frame.device) and (self._protocol == ALL_PROTOCOLS or has_protocol):
            self._frames.append(frame)
            self._inlet.send(frame.data)

    def receive_one(self) -> Frame:
        data = self._socket.recv(65_535)
        while (frame := self._frames.pop(0)).data != data:
            pass  # the filter has dropped it
        return frame

    def send(self, device: str, frame: bytes, protocol: int = 0) -> None:
        if device not in self._network.macs:
            raise OSError(errno.ENODEV, "No such device")
        if device in self._network.down:
            raise OSError(errno.ENETDOWN, "Network is down")
        sent = Frame(frame, device, socket.PACKET_OUTGOING)
        self._network.sent.append(sent)
        for each in self._network.sockets:
            if each is not self:
                each.offer(sent)
        for answer in self._network.respond(sent):
            self._network.arrive(device, answer)

    def mac(self, device: str) -> bytes | None:
        return self._network.macs.get(device)

    def macs(self) -> dict[str, bytes]:
        return dict(self._network.macs)

    def join_all_groups(self, device: str) -> None:
        """The fake devices receive all groups."""

    def close(self) -> None:
        if self in self._network.sockets:
            self._network.sockets.remove(self)
        self._inlet.close()
        super().close()
