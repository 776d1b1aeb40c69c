"""Sends the probes of TCP ports, and receives their answers.

A probe is a SYN from a raw socket. No socket waits for the SYN-ACK, so the kernel resets it at once, however late this
process is. The server's kernel forgets the attempt, and its program never sees it.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from ipaddress import ip_address
from typing import Final, NamedTuple

from pyvrrp.checkers.connection import socket_address
from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.selinux import denial_hint
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.socket_buffers import set_receive_buffer, set_send_buffer
from pyvrrp.model.checkers import ConnectOptions
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.net import Address, family
from pyvrrp.wire import probes

_BUFFER: Final = 2 << 20
"""Bytes for each direction. Probes of dead servers wait in the socket's buffer until ARP gives up."""
_MAX_READS: Final = 1000
"""Maximum number of packets that are read from a socket at a time."""


class Answer(NamedTuple):
    sender: Endpoint
    sequence: int
    """That of the probe."""
    accepts: bool


class _Way(NamedTuple):
    """How probes leave this machine."""

    source: Address
    device: str | None
    mark: int


class _Line(NamedTuple):
    """The sockets of one way."""

    raw: socket.socket
    ports: tuple[int, ...]
    sockets: ExitStack


class SynSender:
    """`readable` is called when `receive` has answers. Each way to the servers takes `source_ports` ports."""

    def __init__(self, source_ports: int, readable: Callable[[], None]) -> None:
        self._source_ports = source_ports
        self._readable = readable
        self._lines: dict[_Way, _Line] = {}
        self._ways: dict[ConnectOptions, _Way] = {}
        """The way to each port that was probed since `forget_routes`."""

    def send(self, options: ConnectOptions, sequence: int, source_port: int) -> None:
        """`source_port` is an index. With another than the first, the route is looked up again. Raises OSError."""
        way = self._ways.pop(options, None)
        if way is None or source_port:
            way = _find_way(options)
        line = self._lines.get(way) or self._open(way, options)
        target = options.target
        segment = probes.syn_segment(way.source, target.address, line.ports[source_port], target.port, sequence)
        line.raw.sendto(segment, socket_address(options, Endpoint(target.address, 0)))
        self._ways[options] = way

    def receive(self) -> Iterator[Answer]:
        for way, line in self._lines.items():
            for _ in range(_MAX_READS):
                try:
                    packet, (host, *_) = line.raw.recvfrom(128)
                except OSError:
                    break
                if way.source.version == 4:
                    sender, message = ip_address(packet[12:16]), packet[(packet[0] & 0x0F) * 4 :]
                else:
                    sender, message = ip_address(host.partition("%")[0]), packet
                if (found := probes.decode_syn_answer(message)) is not None:
                    port, sequence, accepts = found
                    yield Answer(Endpoint(sender, port), sequence, accepts)

    def forget_routes(self) -> None:
        """Close the sockets that no probe has used since the last call, and look all routes up again."""
        used, self._ways = set(self._ways.values()), {}
        for way in self._lines.keys() - used:
            self._lines.pop(way).sockets.close()

    def close(self) -> None:
        self._ways.clear()
        self.forget_routes()

    def _open(self, way: _Way, options: ConnectOptions) -> _Line:
        source = socket_address(options, Endpoint(way.source, 0))
        with ExitStack() as sockets:
            ports = []
            for _ in range(self._source_ports):  # so that no connection of this machine gets the port
                holder = sockets.enter_context(_new_socket(options, socket.SOCK_STREAM))
                holder.bind(source)
                ports.append(holder.getsockname()[1])
            raw = sockets.enter_context(_new_socket(options, socket.SOCK_RAW, socket.IPPROTO_TCP))
            try:
                bpf.attach(raw, bpf.raw_port_filter(way.source.version, ports))
            except KernelError as error:
                raise OSError(str(error)) from error
            raw.bind(source)
            set_send_buffer(raw, _BUFFER)
            set_receive_buffer(raw, _BUFFER, force=True)
            loop = asyncio.get_running_loop()
            loop.add_reader(raw.fileno(), self._readable)
            sockets.callback(loop.remove_reader, raw.fileno())
            line = self._lines[way] = _Line(raw, tuple(ports), sockets.pop_all())
        return line


def _new_socket(options: ConnectOptions, kind: int, protocol: int = 0) -> socket.socket:
    try:
        opened = socket.socket(family(options.target.address), kind | socket.SOCK_NONBLOCK, protocol)
    except PermissionError as error:
        raise OSError(f"a raw socket needs the capability CAP_NET_RAW{denial_hint()}") from error
    try:
        if options.fwmark:
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, options.fwmark)
        if options.bind_if is not None:
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, options.bind_if.encode() + b"\0")
    except OSError:
        opened.close()
        raise
    return opened


def _find_way(options: ConnectOptions) -> _Way:
    """Ask the kernel which source address a connection would have. Sends nothing."""
    if options.bindto is not None and not options.bindto.address.is_unspecified:
        return _Way(options.bindto.address, options.bind_if, options.fwmark)
    with _new_socket(options, socket.SOCK_DGRAM) as asking:
        asking.connect(socket_address(options, options.target))
        return _Way(ip_address(asking.getsockname()[0].partition("%")[0]), options.bind_if, options.fwmark)
