"""The path test: the new master sends a frame as it will forward those of a client, and the old master must get it.

A probe is a TCP ACK from a client's address to a VIP. Its source port belongs to no connection. Its sequence number
names the drain, and its acknowledgment number is a random one that the sender reports in `Message.probes`.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack, closing
from ipaddress import ip_address
from secrets import randbits
from typing import Final

from pyvrrp.core.drain.messages import MAX_SEGMENTS, Segment, Service
from pyvrrp.core.drain.rules import Path
from pyvrrp.extensions.director_drain.network import Network
from pyvrrp.kernel.errors import translated
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import SEND_ONLY, PacketSocket
from pyvrrp.net import Address
from pyvrrp.wire import probes
from pyvrrp.wire.neighbors import ETHERTYPE_IPV4, ETHERTYPE_IPV6

_SOURCE_PORT: Final = 9
"""The port of the discard service, which no client uses."""
_ANY_CLIENT: Final = {4: "203.0.113.113", 6: "2001:db8:ffff::113"}
"""A probe has one of these addresses for documentation as its source if no client is connected."""
_SEQUENCE_OFFSETS: Final = {ETHERTYPE_IPV4: 38, ETHERTYPE_IPV6: 58}
_BUFFER_BYTES: Final = 1024 * MAX_SEGMENTS


def _sequence(drain_id: str) -> int:
    return int(drain_id[:8], 16)


class Plan:
    """The paths on which the new master will forward, with a probe for each. Raises BadRequestError."""

    def __init__(self, network: Network, services: Sequence[Service], segments: Sequence[Segment]) -> None:
        """Each service has a port."""
        self.ports = {ip_address(service.address): service.ports for service in services}
        self.paths: list[Path] = []
        self.numbers: list[int] = []
        """The number of the probe in each segment. It is 0 if this director is not in that network."""
        self._probes: list[tuple[str, probes.Path, int]] = []
        targets: dict[int, Address] = {vip.version: vip for vip in self.ports}
        used: set[tuple[str, int]] = set()
        for segment in segments:
            paths = network.paths(segment) if segment.version in targets else []
            number = randbits(32) | 1 if paths else 0
            clients = (client for client in map(ip_address, segment.clients) if client not in network.addresses)
            client = next(clients, ip_address(_ANY_CLIENT[segment.version]))
            vips = [vip for vip in map(ip_address, segment.vips) if vip in self.ports]
            for path in paths:
                own, peer = (bytes.fromhex(mac.replace(":", "")) for mac in (path.own_mac, path.peer_mac))
                addresses = probes.Path(own, peer, client, vips[0] if vips else targets[segment.version])
                self._probes.append((path.device, addresses, number))
                # The old master may have two devices in one network. The first segment has the VIPs.
                if path.vip_macs or (path.device, path.version) not in used:
                    used.add((path.device, path.version))
                    self.paths.append(path)
            self.numbers.append(number)

    def send(self, drain_id: str) -> None:
        """Send each probe once. Raises KernelError."""
        with translated("send a probe"), closing(PacketSocket(protocol=SEND_ONLY)) as sock:
            for device, addresses, number in self._probes:
                port = self.ports[addresses.target][0]
                frame = probes.tcp_frame(addresses, _SOURCE_PORT, port, _sequence(drain_id), probes.ACK, number)
                sock.try_send(device, frame, protocol=int.from_bytes(frame[12:14], "big"))


class Receiver:
    """Receives the probes of one drain on the old master. Its constructor raises KernelError."""

    def __init__(self, drain_id: str) -> None:
        self._sequence = _sequence(drain_id)
        self._sockets: list[PacketSocket] = []
        with translated("listen for probes"), ExitStack() as stack:
            # A socket for one protocol gets a frame after the ingress filters of tc and nftables.
            for protocol, offset in _SEQUENCE_OFFSETS.items():
                is_probe = (bpf.LOAD_WORD, 0, 0, offset), (bpf.JUMP_EQUAL, 0, 1, self._sequence)
                sock = PacketSocket((*is_probe, bpf.KEEP, bpf.DROP), protocol=protocol)
                stack.callback(sock.close)
                sock.set_buffer(_BUFFER_BYTES)
                self._sockets.append(sock)
            self.close = stack.pop_all().close

    def read(self) -> list[int]:
        """Return the numbers of the probes that have arrived since the last call."""
        numbers = []
        for sock in self._sockets:
            for frame in sock.receive(MAX_SEGMENTS):
                found = probes.decode(frame.data) if frame.is_for_this_device else None
                if isinstance(found, probes.Segment) and found.sequence == self._sequence:
                    numbers.append(found.acknowledged)
        return numbers
