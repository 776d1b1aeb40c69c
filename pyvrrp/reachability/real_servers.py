"""Asks each real server with DR or TUN for the VIP, with the packet that IPVS would send to it.

A health check goes to the server's own address, so it passes although the server lacks the VIP. A connection through
the master shows that some server fails, but not which, and the scheduler may never choose that one.
"""

from __future__ import annotations

import asyncio
import socket
import struct
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from ipaddress import ip_interface
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.kernel.devices.rtnetlink import dump_addresses
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.kernel.routes.route_lookups import find_route
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.model.real_server import Tunnel, TunnelChecksum, TunnelType
from pyvrrp.net import Address, Interface
from pyvrrp.reachability.answers import ARP_LIMIT, Port, PortAnswer, Result
from pyvrrp.reachability.direct import Direct
from pyvrrp.reachability.turns import Turns
from pyvrrp.wire import neighbors
from pyvrrp.wire.checksum import checksum
from pyvrrp.wire.probes import Path

IPIP: Final = Tunnel(type=TunnelType.IPIP)
"""The tunnel of a server with TUN that names none."""
BEGIN_SECONDS: Final = 5.0
"""No question begins later than this."""
TIMEOUT_SECONDS: Final = 1.5
"""For ARP, and for each port."""
_AT_ONCE: Final = 256
"""Maximum number of servers that are asked at the same time."""
_NO_MAC: Final = bytes(6)
_GRE_HAS_CHECKSUM: Final = b"\x80\x00"
_IP_PROTOCOLS: Final = {4: socket.IPPROTO_IPIP, 6: socket.IPPROTO_IPV6}
"""The numbers for a packet inside another one, by its IP version."""


@frozen(kw_only=True)
class Question:
    """Does a real server answer on a port of a VIP?"""

    server: Address
    vip: Address
    port: Port
    device: str
    """The device of the route to the server."""
    source: Address
    """This machine's own address on that device, with the IP version of the VIP."""
    tunnel: Tunnel | None = None
    """None for DR."""


@dataclass(slots=True, repr=False)  # asyncio.run formats its result, which is slow for thousands of servers
class Answers:
    ports: dict[Question, PortAnswer] = field(default_factory=dict)
    macs: dict[Address, list[bytes]] = field(default_factory=dict)
    """The MAC addresses of the servers with DR."""


def choose_source(own: Iterable[Interface], server: Address, vip: Address, *, is_direct: bool) -> Address | None:
    """Choose `Question.source` among the addresses of the device. `is_direct`: the server has DR."""
    usable = (held for held in own if held.version == vip.version)
    source = max(usable, key=lambda held: (server in held.network, not held.is_link_local), default=None)
    return None if source is None or (source.is_link_local and not is_direct) else source.ip


class Routes:
    """Makes questions from the routes and addresses that this machine has now."""

    def __init__(self, vips: Collection[Address]) -> None:
        """Raises KernelError."""
        with closing(Netlink(NETLINK_ROUTE)) as netlink:
            self._addresses = dump_addresses(netlink)
        self._vips = vips

    def question(self, server: Address, vip: Address, port: Port, tunnel: Tunnel | None) -> Question | None:
        """None if the server cannot be asked, for example because it is this machine."""
        if not port.number or not port.has_request or any(held.address == server for held in self._addresses):
            return None
        try:
            index, gateway = find_route(server)
        except KernelError:
            return None
        on_device = (held for held in self._addresses if held.index == index and held.usable)
        own = (ip_interface((held.address, held.prefix_length)) for held in on_device if held.address not in self._vips)
        source = choose_source(own, server, vip, is_direct=tunnel is None)
        if source is None or (tunnel is None and gateway is not None):
            return None
        device = socket.if_indextoname(index)
        return Question(server=server, vip=vip, port=port, device=device, source=source, tunnel=tunnel)


def ask(questions: Sequence[Question], limits: ArpLimits) -> Answers:
    """Return an answer for each question. Raises OSError without CAP_NET_RAW."""
    return asyncio.run(_ask(questions, limits))


async def _ask(questions: Sequence[Question], limits: ArpLimits) -> Answers:
    by_server: dict[Address, list[Question]] = {}
    for question in dict.fromkeys(questions):
        by_server.setdefault(question.server, []).append(question)
    sources = list({question.source for question in questions})
    with closing(Turns(limits)) as turns, closing(Direct(sources, turns)) as direct:
        asker = _Asker(direct)
        await asyncio.gather(*map(asker.ask_server, by_server.values()))
    return asker.answers


class _Asker:
    def __init__(self, direct: Direct) -> None:
        self.answers = Answers()
        self._direct = direct
        self._slots = asyncio.Semaphore(_AT_ONCE)
        self._deadline = time.monotonic() + BEGIN_SECONDS

    async def ask_server(self, questions: Sequence[Question]) -> None:
        """Ask for one port after the other, because a firewall may limit the rate of new connections."""
        async with self._slots:
            for question in questions:
                self.answers.ports[question] = await self._ask_port(question)

    async def _ask_port(self, question: Question) -> PortAnswer:
        if time.monotonic() > self._deadline:
            return _not_asked(question, f"the test begins connections only for {BEGIN_SECONDS:g} s")
        if question.tunnel is None:
            return await self._ask_neighbor(question)
        try:
            with _open_tunnel(question, question.tunnel) as send:
                return await self._connect(question, _NO_MAC, _NO_MAC, send)
        except OSError as error:
            return _not_asked(question, f"this machine cannot send through the tunnel ({error.strerror})")

    async def _ask_neighbor(self, question: Question) -> PortAnswer:
        server, own_mac = question.server, self._direct.mac(question.device)
        if own_mac is None:
            return _not_asked(question, f"{question.device} is not an Ethernet device")
        if server not in self.answers.macs:
            macs = await self._direct.owners(question.device, own_mac, question.source, server, TIMEOUT_SECONDS)
            if macs is None:
                return _not_asked(question, ARP_LIMIT)
            self.answers.macs[server] = macs
        answer = _not_asked(question, "no answer to ARP or neighbor discovery came")
        for mac in self.answers.macs[server]:  # Linux answers ARP on each of its interfaces in the network
            answer = await self._connect(question, own_mac, mac)
            if answer.result is Result.ANSWERED:
                break
        return answer

    async def _connect(
        self, question: Question, own_mac: bytes, mac: bytes, tunnel: Callable[[bytes], None] | None = None
    ) -> PortAnswer:
        path = Path(own_mac, mac, question.source, question.vip)
        return await self._direct.ask_port(
            question.device,
            path,
            question.port,
            TIMEOUT_SECONDS,
            is_balanced=question.port.is_virtual_server,
            as_one_client=True,
            tunnel=tunnel,
        )


def _not_asked(question: Question, reason: str) -> PortAnswer:
    return PortAnswer(question.port, Result.NOT_ASKED, reason)


@contextmanager
def _open_tunnel(question: Question, tunnel: Tunnel) -> Iterator[Callable[[bytes], None]]:
    """Yield a function that sends the packet in a frame through the tunnel to the server. Raises OSError."""
    family = socket.AF_INET if question.server.version == 4 else socket.AF_INET6
    inner = _IP_PROTOCOLS[question.vip.version]
    if tunnel.type is TunnelType.GUE:
        opened = socket.socket(family, socket.SOCK_DGRAM)
    else:
        opened = socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_GRE if tunnel.type is TunnelType.GRE else inner)

    def send(frame: bytes) -> None:
        header = b""
        if tunnel.type is TunnelType.GUE:
            header = struct.pack("!BBH", 0, inner, 0)
        elif tunnel.type is TunnelType.GRE:
            header = _gre_header(frame[neighbors.ETHERTYPE], frame[neighbors.PACKET], tunnel)
        with suppress(OSError):  # an ICMP error about an earlier packet; the server then counts as silent
            opened.send(header + frame[neighbors.PACKET])

    with opened:
        opened.setblocking(False)
        opened.connect((str(question.server), tunnel.port))
        yield send


def _gre_header(ethertype: bytes, packet: bytes, tunnel: Tunnel) -> bytes:
    """The header of RFC 2784. A device with the option `csum` drops packets without a checksum."""
    if tunnel.checksum is not TunnelChecksum.CSUM:
        return bytes(2) + ethertype
    start = _GRE_HAS_CHECKSUM + ethertype
    return start + struct.pack("!HH", checksum(start + bytes(4) + packet), 0)
