"""UDP sockets for BFD (RFC 5881 §4, RFC 5883 §5)."""

from __future__ import annotations

import errno
import random
import socket
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address
from struct import Struct
from typing import Final

from pyvrrp.kernel.errors import kernel_error, sending_error, translated
from pyvrrp.kernel.sockets import bpf, timestamps
from pyvrrp.net import Address, family
from pyvrrp.time_units import Micros

SINGLE_HOP: Final = 3784
MULTIHOP: Final = 4784
SOURCE_PORTS: Final = range(49152, 65536)
INTERNETWORK_CONTROL: Final = 0xC0
"""Type of service of routing protocols."""

_IP_RECVTTL: Final = 12
_IP_PKTINFO: Final = 8
_IP_FREEBIND: Final = 15
_IPV6_FREEBIND: Final = 78
_PKTINFO4 = Struct("@i4s4s")
_PKTINFO6 = Struct("@16si")
_INT = Struct("@i")
_ANCILLARY: Final = timestamps.ANCILLARY + socket.CMSG_SPACE(_PKTINFO6.size) + socket.CMSG_SPACE(_INT.size)
_MAX_PACKET_BYTES: Final = 512
"""Maximum length of a control packet in bytes."""
_BUFFER: Final = 1 << 20
_TRIES: Final = 100

Datagram = tuple[Micros, Address, Address, int, bytes]
"""Time of arrival (CLOCK_MONOTONIC), source, destination, TTL or hop limit, payload."""


class Receiver:
    """A socket that receives the packets of all neighbors of one address family."""

    def __init__(self, version: int, port: int) -> None:
        """Raises KernelError, for example if another BFD daemon uses the port."""
        self.multihop = port == MULTIHOP
        with translated(f"listen on UDP port {port} for BFD over IPv{version}"):
            sock = socket.socket(
                socket.AF_INET if version == 4 else socket.AF_INET6,
                socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC,
            )
            try:
                if version == 4:
                    sock.setsockopt(socket.IPPROTO_IP, _IP_RECVTTL, 1)
                    sock.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
                else:
                    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVHOPLIMIT, 1)
                    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
                timestamps.enable_timestamps(sock)
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER)
                sock.bind(("", port))
            except BaseException:
                sock.close()
                raise
        self._socket = sock
        self._clock = timestamps.ArrivalClock()

    def fileno(self) -> int:
        return self._socket.fileno()

    def read(self, limit: int) -> list[Datagram]:
        """Read waiting packets, at most this number. Raises KernelError."""
        self._clock.begin()
        found: list[Datagram] = []
        while len(found) < limit:
            try:
                payload, ancillary, _, sender = self._socket.recvmsg(_MAX_PACKET_BYTES, _ANCILLARY)
            except BlockingIOError:
                self._clock.emptied()
                break
            except OSError as error:
                raise kernel_error(error.errno or 0, "receive BFD packets") from error
            destination, ttl = _interpret(ancillary)
            if destination is not None:
                source = IPv4Address(sender[0]) if destination.version == 4 else IPv6Address(sender[0].split("%")[0])
                found.append((self._clock.at(timestamps.read_timestamp(ancillary)), source, destination, ttl, payload))
        return found

    def keep_only(self, discriminators: Iterable[int] | None) -> None:
        """Let the kernel drop packets for other sessions than these, during a flood. With None it drops nothing."""
        if discriminators is None:
            bpf.detach(self._socket)
        else:
            bpf.attach_what_fits(self._socket, bpf.bfd_filter(discriminators), lambda: (bpf.KEEP,))

    def close(self) -> None:
        self._socket.close()


def _interpret(ancillary: list[tuple[int, int, bytes]]) -> tuple[Address | None, int]:
    """Read the destination and the TTL from control messages."""
    destination: Address | None = None
    ttl = 0
    for level, kind, data in ancillary:
        if level == socket.IPPROTO_IP and kind == _IP_PKTINFO:
            destination = IPv4Address(_PKTINFO4.unpack(data)[2])
        elif level == socket.IPPROTO_IPV6 and kind == socket.IPV6_PKTINFO:
            destination = IPv6Address(_PKTINFO6.unpack(data)[0])
        elif (level, kind) in ((socket.IPPROTO_IP, socket.IP_TTL), (socket.IPPROTO_IPV6, socket.IPV6_HOPLIMIT)):
            (ttl,) = _INT.unpack(data)
    return destination, ttl


class Sender:
    """A socket that sends the packets of one session, always from the same port."""

    def __init__(self, source: Address | None, neighbor: Address, ttl: int, port: int, preferred: int | None) -> None:
        """`port` is the destination port, `preferred` the source port in an earlier worker. Raises KernelError."""
        self._where = (str(neighbor), port)
        self._operation = f"send BFD packets to {neighbor}"
        with translated(self._operation):
            sock = socket.socket(family(neighbor), socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
            try:
                # The source address may be added to the host later.
                if neighbor.version == 4:
                    sock.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
                    sock.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, ttl)
                    sock.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, INTERNETWORK_CONTROL)
                else:
                    sock.setsockopt(socket.IPPROTO_IPV6, _IPV6_FREEBIND, 1)
                    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, ttl)
                    sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_TCLASS, INTERNETWORK_CONTROL)
                self.port = _bind(sock, "" if source is None else str(source), preferred)
            except BaseException:
                sock.close()
                raise
        self._socket = sock

    def send(self, message: bytes) -> None:
        """Send a packet. Raises KernelError, for example without a route to the neighbor."""
        try:
            self._socket.sendto(message, self._where)
        except BlockingIOError:
            return  # the queue of the device is full; packets may get lost anyway
        except OSError as error:
            raise sending_error(error, self._operation) from error

    def close(self) -> None:
        self._socket.close()


def _bind(sock: socket.socket, source: str, preferred: int | None) -> int:
    """Bind the socket to a free port. Returns the port."""
    for attempt in range(_TRIES):
        port = preferred if preferred is not None and not attempt else random.choice(SOURCE_PORTS)
        try:
            sock.bind((source, port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
        else:
            return port
    raise OSError(errno.EADDRINUSE, "no free port")
