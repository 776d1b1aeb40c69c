"""Asks a neighbor with frames, which do not pass the routes, the firewall or the IPVS table of this machine.

A director is not always an ordinary client. Its IPVS table takes its own connections to a virtual server, a VIP on lo
keeps them on this machine, and its neighbor cache can have another MAC address than a new client gets.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import socket
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from typing import Final

from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.net import Address
from pyvrrp.reachability.answers import Port, PortAnswer, Result
from pyvrrp.reachability.sockets import Datagrams
from pyvrrp.reachability.turns import ATTEMPTS, Turns
from pyvrrp.wire import neighbors, probes
from pyvrrp.wire.probes import ACK, RST, SYN, Path, Segment, Unreachable

_FIRST_PORT: Final = 0xF000
"""Source ports are from here to 65535. Linux gives few of them to connections."""
_SYNS: Final = 3
_OTHERS_SECONDS: Final = 0.02
"""How long to wait for more machines after the first has answered ARP."""
_BUFFER_BYTES: Final = 1 << 20
_JUMP_AT_LEAST: Final = 0x35
_MIN_TTL_OPTIONS: Final = {4: (socket.IPPROTO_IP, 21), 6: (socket.IPPROTO_IPV6, 73)}
"""IP_MINTTL and IPV6_MINHOPCOUNT, which Python lacks."""
_HIGHEST_TTL: Final = 255


def _ports_filter(protocol_at: int, icmp: int, ports_at: int) -> list[bpf.Instruction]:
    return [
        (bpf.LOAD_BYTE, 0, 0, protocol_at),
        (bpf.JUMP_EQUAL, 5, 0, icmp),
        (bpf.LOAD_HALF, 0, 0, ports_at),
        (_JUMP_AT_LEAST, 3, 0, _FIRST_PORT),
        (bpf.LOAD_HALF, 0, 0, ports_at + 2),
        (_JUMP_AT_LEAST, 1, 0, _FIRST_PORT),
        bpf.DROP,
        bpf.KEEP,
    ]


def _filter(sources: list[Address]) -> list[bpf.Instruction]:
    """Keep ARP, and ICMP and our ports for these addresses or a multicast group. A director has much other traffic."""
    program: list[bpf.Instruction] = [
        (bpf.LOAD_HALF, 0, 0, 12),
        (bpf.JUMP_EQUAL, 0, 1, neighbors.ETHERTYPE_ARP),
        bpf.KEEP,
    ]
    ipv4, ipv6 = _ports_filter(23, probes.ICMP, 34), _ports_filter(20, neighbors.IPPROTO_ICMPV6, 54)
    # The last four bytes of the destination (1: all nodes), or of the source, if a director sends our packet back.
    offsets = {4: (26, 30), 6: (34, 50)}
    ends = {(6, 50, 1)} | {
        (source.version, offset, int(source) & 0xFFFFFFFF) for source in sources for offset in offsets[source.version]
    }
    for version, offset, end in ends:
        kind, rest = (neighbors.ETHERTYPE_IPV4, ipv4) if version == 4 else (neighbors.ETHERTYPE_IPV6, ipv6)
        program += [(bpf.LOAD_HALF, 0, 0, 12), (bpf.JUMP_EQUAL, 0, len(rest) + 2, kind)]
        program += [(bpf.LOAD_WORD, 0, 0, offset), (bpf.JUMP_EQUAL, 0, len(rest), end), *rest]
    return [*program, bpf.DROP]


class Direct:
    """A packet socket for all devices: an answer can come through another one than the question."""

    def __init__(self, sources: list[Address], turns: Turns) -> None:
        """Open a socket for the replies to these source addresses. Raises OSError without CAP_NET_RAW."""
        self._turns = turns
        self._introduced: set[tuple[str, Address | None]] = set()
        """The devices and source addresses from which a question was sent."""
        self._socket = PacketSocket(_filter(sources), is_filter_optional=True)  # `_read` ignores other frames too
        self._socket.set_buffer(_BUFFER_BYTES)
        self._owners: dict[tuple[str, Address], list[Callable[[bytes], None]]] = {}
        self._listeners: dict[int, Callable[[Segment | Unreachable, bytes], None]] = {}
        """By our port. Each gets a packet, and the MAC address that has sent it."""
        first = _random(2)
        self._ports = (_FIRST_PORT | number & 0xFFF for number in itertools.count(first))
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._socket, self._read)

    def close(self) -> None:
        self._loop.remove_reader(self._socket)
        self._socket.close()

    def mac(self, device: str) -> bytes | None:
        """Return the MAC address of a device, or None if it is no Ethernet device."""
        return self._socket.mac(device)

    def _read(self) -> None:
        for frame in self._socket.receive():
            if frame.is_outgoing or frame.device == "lo":
                continue
            if (found := neighbors.decode_ownership(frame.data)) is not None and found.is_answer:
                for note in self._owners.get((frame.device, found.address), ()):
                    note(found.mac)
            elif (seen := probes.decode(frame.data)) is not None:
                ports = (
                    (seen.target_port, seen.source_port) if isinstance(seen, Segment) else (seen.original.source_port,)
                )
                for port in self._listeners.keys() & ports:
                    self._listeners[port](seen, frame.data[neighbors.SOURCE_MAC])

    async def _wait(self, event: asyncio.Event, seconds: float) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await event.wait()
        if not event.is_set():
            self._read()  # this process may have been stalled
        return event.is_set()

    async def owners(
        self, device: str, mac: bytes, source: Address | None, vip: Address, seconds: float
    ) -> list[bytes] | None:
        """The MAC addresses that answer ARP or neighbor discovery for the VIP.

        None if the question or one of its retries got no turn: a single request can be lost.
        """
        if not await self._turns.wait(device, vip, unless_announced=True):
            self._introduce(device, mac, source, vip)
            return None
        self._introduced.add((device, source))
        found: dict[bytes, None] = {}
        answered = asyncio.Event()

        def note(owner: bytes) -> None:
            found[owner] = None
            answered.set()

        self._owners.setdefault((device, vip), []).append(note)
        for attempt in range(ATTEMPTS):
            if attempt and not await self._turns.wait(device, vip, attempt=attempt):
                return list(found) or None
            self._socket.try_send(device, neighbors.question(mac, vip, source))
            if await self._wait(answered, seconds / ATTEMPTS):
                await asyncio.sleep(_OTHERS_SECONDS)
                break
        return list(found)

    def _introduce(self, device: str, mac: bytes, source: Address | None, vip: Address) -> None:
        """Send one question without a turn, from which the master that announces the VIP learns our MAC address.

        Otherwise its kernel would ask for us, which costs as many packets. A router that ignores gratuitous ARP would
        learn from that broadcast, and then stay with this master after a failover test.
        """
        if source is None or (device, source) in self._introduced or self._turns.pace.announcer(device, vip) is None:
            return
        self._introduced.add((device, source))
        self._socket.try_send(device, neighbors.question(mac, vip, source))

    async def ask_port(
        self,
        device: str,
        path: Path,
        port: Port,
        seconds: float,
        *,
        is_balanced: bool,
        as_one_client: bool = False,
        vrf: str | None = None,
        tunnel: Callable[[bytes], None] | None = None,
    ) -> PortAnswer:
        """Each attempt has another source port, so that a virtual server can choose another real server.

        `is_balanced`: the port may be a virtual server. `as_one_client`: all attempts have the same source port,
        so they reach the same real server, and only make up for lost packets. `vrf`: that of the device.
        `tunnel`: sends the frames instead of the device.
        """
        send = tunnel or partial(self._socket.try_send, device)
        probe = _Probe(path, port)
        payloads: list[bytes | None] = [*probe.datagrams] if port.protocol == "udp" else [None] * _SYNS
        used = [next(self._ports)] * len(payloads) if as_one_client else [next(self._ports) for _ in payloads]
        sinks = ExitStack()
        try:
            for ours, payload in zip(used, payloads, strict=True):
                if ours not in self._listeners and self._turns.is_limited(device, path.target):
                    with suppress(OSError):  # the port is in use
                        _open_sink(sinks, path.source.version, Port(ours, port.protocol), vrf)
                self._listeners[ours] = probe.received
                if payload is None:
                    send(probes.tcp_frame(path, ours, port.number, probe.sequence, SYN))
                else:
                    send(probes.udp_frame(path, ours, port.number, payload))
                self._read()  # the answers to many probes would overflow the buffer
                is_done = await self._wait(probe.done, seconds / len(payloads))
                if is_done or (as_one_client and probe.answer.result is Result.ANSWERED):
                    break
        finally:
            for ours in used:
                if self._listeners.pop(ours, None) is not None and port.protocol == "tcp":
                    for frame in probe.last_frames(ours, is_balanced=is_balanced):
                        send(frame)
            sinks.close()
        return probe.answer


def _open_sink(stack: ExitStack, version: int, port: Port, vrf: str | None) -> None:
    """Open a socket that swallows the answers to a source port of our frames.

    Otherwise the kernel would refuse each answer with a reset or an ICMP error, and first send ARP for the VIP.
    """
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    kind = socket.SOCK_STREAM if port.protocol == "tcp" else socket.SOCK_DGRAM
    sink = stack.enter_context(socket.socket(family, kind))
    if vrf is not None:
        sink.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, vrf.encode())
    sink.bind(("", port.number))
    if port.protocol == "tcp":
        # The kernel silently drops packets with a lower TTL. A socket filter would need CAP_NET_ADMIN on new kernels.
        sink.setsockopt(*_MIN_TTL_OPTIONS[version], _HIGHEST_TTL)
        sink.listen()


class _Probe:
    """Judges the packets that arrive for the question to one port."""

    def __init__(self, path: Path, port: Port) -> None:
        self._path, self._port = path, port
        self.sequence = _random(3)
        self._acknowledgments: dict[int, int] = {}
        """The number that acknowledges the SYN of the server, by our port."""
        self.datagrams = Datagrams(port, path.target)
        self.done = asyncio.Event()
        self.answer = self.datagrams.silence if port.protocol == "udp" else PortAnswer(port, Result.SILENT)

    def last_frames(self, ours: int, *, is_balanced: bool) -> list[bytes]:
        """Return the frames that end a TCP attempt. The program on the server never sees a connection.

        IPVS ignores a reset in a half-open connection, and would count that for 60 s. So an ACK completes it for IPVS,
        after the first reset has ended it for the server. Two resets follow, because an open one would count longer.
        """
        frame = partial(probes.tcp_frame, self._path, ours, self._port.number, self.sequence + 1)
        if not is_balanced:
            return [frame(RST)]
        return [frame(RST), frame(ACK, self._acknowledgments.get(ours, 0)), frame(RST), frame(RST)]

    def received(self, seen: Segment | Unreachable, mac: bytes | None = None) -> None:
        if isinstance(seen, Segment) and seen.flags & SYN and seen.flags & ACK:
            self._acknowledgments[seen.target_port] = (seen.sequence + 1) & 0xFFFFFFFF
        if not self.done.is_set() and (answer := self._judge(seen)) is not None:
            self.answer = replace(answer, mac=mac)
            self.done.set()

    def _judge(self, seen: Segment | Unreachable) -> PortAnswer | None:
        path, port = self._path, self._port
        segment = seen if isinstance(seen, Segment) else seen.original
        if segment.protocol != (probes.TCP if port.protocol == "tcp" else probes.UDP):
            return None
        if isinstance(seen, Unreachable):
            if segment.source != path.source or segment.target not in (path.target, *port.nat_servers):
                return None
            if seen.is_port:
                return PortAnswer(port, Result.REFUSED)
            return PortAnswer(port, Result.SILENT, f"rejected by {seen.sender}")
        if seen.source == path.source:
            # The master has chosen this machine as real server, whose kernel drops packets from its own address.
            may_be_balanced = port.is_virtual_server or port.may_be_marked
            if may_be_balanced and (port.protocol == "udp" or seen.sequence == self.sequence):
                self.answer = PortAnswer(port, Result.ANSWERED, "forwarded to this machine")
            return None
        if seen.target != path.source:
            return None
        if port.protocol == "udp":
            return self.datagrams.judge(seen.payload, seen.source)
        if seen.acknowledged != self.sequence + 1 or not seen.flags & ACK:
            return None
        if seen.flags & RST:
            return PortAnswer(port, Result.REFUSED, is_reset=True)
        if seen.source != path.target:
            return PortAnswer(port, Result.OTHER_ADDRESS, sender=seen.source)
        return PortAnswer(port, Result.ANSWERED)


def _random(length: int) -> int:
    return int.from_bytes(os.urandom(length), "big")
