"""Finds out where the default gateway sends the packets for a VIP. Clients behind it depend on its neighbor cache.

All pings are frames to a MAC address, so the routes and the firewall of this machine do not matter. Gateways drop
different kinds of pings, so there are several. `deliveries` decides what the answers mean.

Only the master sends from the VIP. Some gateways learn MAC addresses from such packets, and would send the clients to
a backup.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from ipaddress import ip_address
from typing import Final

from pyvrrp.data_classes import frozen, mutable
from pyvrrp.kernel.routes.route_lookups import default_gateway
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.net import Address
from pyvrrp.reachability.answers import ARP_LIMIT, Vip
from pyvrrp.reachability.deliveries import PING_TTL, PINGS_FROM_VIP, Evidence, GatewayAnswer, Hop, Ping, parse_mac
from pyvrrp.reachability.direct import Direct
from pyvrrp.reachability.turns import Turns
from pyvrrp.reachability.vips import TIMEOUT_SECONDS, Machine, VipAccess
from pyvrrp.wire import neighbors, probes
from pyvrrp.wire.frames import is_virtual_mac
from pyvrrp.wire.probes import ACK, SYN, Path, Segment

MAX_VIPS: Final = 32
"""Routers limit the packets for their CPU, so more pings could be lost."""
_WAITS_SECONDS: Final = (0.1, 0.3, 0.8)
"""How long each attempt waits for the answers."""
_GAP_SECONDS: Final = 0.02
"""The time between the pings for two VIPs."""
_BUFFER_BYTES: Final = 1 << 20


@frozen
class Question:
    vip: Vip
    earlier: GatewayAnswer | None = None
    """The same gateway is asked again. A backup may lack the route to it."""
    master_mac: str = ""
    """On a backup: the MAC address that answers for the VIP."""


def ask_gateways(questions: Sequence[Question], *, virtual: Collection[Address] = ()) -> list[GatewayAnswer]:
    """Ask in the network namespace of this thread. Returns one answer for each question.

    Raises KernelError, OSError. `virtual`: the VIPs of all instances, which are not this machine's own addresses.
    """
    all_vips = {*virtual, *(question.vip.address.ip for question in questions)}
    machine = Machine(all_vips)
    targets = []
    for question in questions:
        access = machine.access_to(question.vip)
        targets.append(_Target(question, access, _find_gateway(question, access, all_vips)))
    _leave_out_surplus(_with_gateway(targets))
    if _with_gateway(targets):
        try:
            asyncio.run(_find_macs(_with_gateway(targets)))
            _ping(_with_gateway(targets))
        except PermissionError:
            for target in _with_gateway(targets):
                target.leave_out("that needs root, or the capability CAP_NET_RAW")
    return [target.answer for target in targets]


@mutable
class _Target:
    """One VIP, and what is known about it so far."""

    question: Question
    access: VipAccess
    answer: GatewayAnswer

    @property
    def gateway(self) -> tuple[str, str]:
        """The device and the address."""
        return self.access.device, self.answer.gateway

    @property
    def own_address(self) -> Address:
        assert self.access.source is not None
        return self.access.source.ip

    def leave_out(self, doubt: str) -> None:
        self.answer = _not_asked(self.question, doubt)


def _with_gateway(targets: Sequence[_Target]) -> list[_Target]:
    return [target for target in targets if target.answer.gateway]


def _not_asked(question: Question, doubt: str) -> GatewayAnswer:
    return GatewayAnswer(vip=str(question.vip.address.ip), doubt=doubt)


def _find_gateway(question: Question, access: VipAccess, all_vips: Collection[Address]) -> GatewayAnswer:
    """Return an answer that has only the gateway, or the reason why none can be asked."""
    vip, earlier = question.vip, question.earlier
    address = vip.address.ip
    if earlier is not None and not earlier.gateway:
        return earlier
    if not access.has_arp:
        return _not_asked(question, f"the VIP is on {vip.device}, which has no neighbors")
    if access.source is None or access.source_device != access.device:
        return _not_asked(question, f"this director has no IPv{address.version} address of its own on {access.device}")
    if vip.is_here and address not in access.local:
        return _not_asked(question, "this director no longer has the VIP")
    if earlier is not None:
        return GatewayAnswer(vip=str(address), gateway=earlier.gateway, gateway_mac=earlier.gateway_mac)
    found = default_gateway(address if vip.is_here else access.source.ip)
    if found is None or found.address in all_vips:
        return _not_asked(question, f"this director has no default gateway for IPv{address.version}")
    if found.device not in (access.device, vip.device):
        return _not_asked(question, f"the default gateway is on {found.device}, but the VIP is on {access.device}")
    return GatewayAnswer(vip=str(address), gateway=str(found.address))


def _leave_out_surplus(targets: Sequence[_Target]) -> None:
    """A ping makes the gateway ask for the VIP, now or some seconds later. So a limit for ARP allows only one VIP."""
    gateways = set()
    count = 0
    for target in targets:
        vip = target.question.vip
        limit = vip.arp_limits.key(target.access.device, vip.address.version)
        if vip.arp_limits.interval(limit) and target.gateway in gateways:
            target.leave_out("the configuration limits ARP or neighbor discovery, so only one VIP is tested")
        elif count == MAX_VIPS:
            target.leave_out(f"only {MAX_VIPS} VIPs are tested with the gateway")
        else:
            gateways.add(target.gateway)
            count += 1


async def _find_macs(targets: Sequence[_Target]) -> None:
    """Add the MAC addresses of the gateways to the answers. Raises OSError."""
    unknown = [target for target in targets if not target.answer.gateway_mac]
    if not unknown:
        return
    owners: dict[tuple[str, str], list[bytes] | None] = {}
    sources = list({target.own_address for target in unknown})
    with closing(Turns(unknown[0].question.vip.arp_limits)) as turns, closing(Direct(sources, turns)) as direct:
        for target in unknown:
            device, address = target.gateway
            own_mac = direct.mac(device)
            if own_mac is None:
                target.leave_out(f"{device} is not an Ethernet device")
                continue
            if target.gateway not in owners:
                question = direct.owners(device, own_mac, target.own_address, ip_address(address), TIMEOUT_SECONDS)
                owners[target.gateway] = await question
            if macs := owners[target.gateway]:
                target.answer = replace(target.answer, gateway_mac=macs[0].hex(":"))
            elif macs is None:
                target.leave_out(ARP_LIMIT)
            else:
                protocol = "ARP" if target.own_address.version == 4 else "neighbor discovery"
                target.leave_out(f"the gateway {address} does not answer {protocol}")


def _ping(targets: Sequence[_Target]) -> None:
    """Complete the answers. Raises OSError."""
    with closing(_Line([target.question.vip for target in targets])) as line:
        all_probes = [_Probe(target, line) for target in targets]
        for attempt, seconds in enumerate(_WAITS_SECONDS):
            waiting = [probe for probe in all_probes if not probe.evidence.is_decided]
            if not waiting:
                break
            for probe in waiting:
                probe.send(is_first=attempt == 0)
                line.listen(_GAP_SECONDS)
            line.listen(seconds)
    for target, probe in zip(targets, all_probes, strict=True):
        target.answer = probe.evidence.answer()


def _own_macs(target: _Target, macs: Mapping[str, bytes]) -> set[bytes]:
    """Return the MAC addresses which show that a frame is for this director."""
    vip = target.question.vip
    own = set(macs.values())
    if vip.is_here:
        return own
    # All directors have a virtual MAC address, and a switch may flood the frames for it.
    shared = {macs.get(vip.device)} - {macs.get(target.access.device)}
    return {mac for mac in own - shared if not is_virtual_mac(mac)}


class _Probe:
    """Sends the pings for one VIP."""

    def __init__(self, target: _Target, line: _Line) -> None:
        self._vip = target.question.vip
        self._device = target.access.device
        self._own_address = target.own_address
        self._gateway = replace(target.answer, is_master=self._vip.is_here)
        self._gateway_mac = parse_mac(target.answer.gateway_mac)
        self._master_mac = parse_mac(target.question.master_mac)
        self._line = line
        self.evidence = Evidence(self._gateway, target.own_address, _own_macs(target, line.macs))
        self._numbers = {ping: line.expect_ping(self.evidence, ping) for ping in Ping}
        if not self._vip.is_here:
            line.expect_clients(self.evidence, self._vip.address.ip)

    def send(self, *, is_first: bool) -> None:
        own, vip = self._own_address, self._vip.address.ip
        gateway = ip_address(self._gateway.gateway)
        self._send(Ping.THROUGH, own, vip, PING_TTL)
        if self._vip.is_here:
            self._send(Ping.FROM_VIP, vip, gateway, PING_TTL)
            self._send(Ping.FROM_VIP_EXPIRING, vip, own, 1)
            self._send(Ping.FROM_OWN, own, gateway, PING_TTL)
            self._send(Ping.FROM_OWN_EXPIRING, own, vip, 1)
            if detour := self.evidence.detour:
                self._send(Ping.TO_DETOUR, own, gateway, 1, to=detour)
        elif self._master_mac and not is_first:
            # This ping arrives earlier. If the master limits pings, it may be the only one that is answered.
            self._send(Ping.DIRECT, own, vip, PING_TTL, to=self._master_mac)

    def _send(self, ping: Ping, source: Address, target: Address, ttl: int, *, to: bytes = b"") -> None:
        device = self._vip.device if ping in PINGS_FROM_VIP else self._device
        target_mac = to or self._gateway_mac
        if (source_mac := self._line.macs.get(device)) is not None:
            path = Path(source_mac, target_mac, source, target)
            self._line.send(device, probes.echo_frame(path, self._numbers[ping], ttl))


class _Line:
    """A packet socket for all devices, which adds each frame that arrives to the evidence for its VIP."""

    def __init__(self, vips: Sequence[Vip]) -> None:
        """Raises OSError without CAP_NET_RAW."""
        watched = [vip.address.ip for vip in vips if not vip.is_here]
        self._socket = PacketSocket(_filter(watched), is_filter_optional=True)  # `_receive` ignores other frames too
        self._socket.set_buffer(_BUFFER_BYTES)
        self.macs = self._socket.macs()
        self._pings: dict[int, tuple[Evidence, Ping]] = {}
        self._watched: dict[Address, Evidence] = {}

    def close(self) -> None:
        self._socket.close()

    def expect_ping(self, evidence: Evidence, ping: Ping) -> int:
        """Return the number of the ping. It is random, so only a machine that has seen the ping can answer it."""
        number = int.from_bytes(os.urandom(4))
        self._pings[number] = evidence, ping
        return number

    def expect_clients(self, evidence: Evidence, vip: Address) -> None:
        self._watched[vip] = evidence

    def send(self, device: str, frame: bytes) -> None:
        self._socket.try_send(device, frame)

    def listen(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        last_read = end + seconds  # this process may be stalled, so it also reads what is left, but not for ever
        while self._socket.wait(end - time.monotonic()):
            self._receive()
            if time.monotonic() > last_read:
                return

    def _receive(self) -> None:
        for frame in self._socket.receive():
            if frame.is_outgoing or frame.device == "lo":
                continue
            target_mac, source_mac = frame.data[:6], frame.data[6:12]
            if (echo := probes.decode_echo(frame.data)) is not None:
                if echo.number in self._pings:
                    evidence, ping = self._pings[echo.number]
                    evidence.note_ping(ping, echo, target_mac, Hop(source_mac, probes.ttl_of(frame.data)))
                continue
            seen = probes.decode(frame.data)
            if isinstance(seen, Segment) and seen.flags & (SYN | ACK) == SYN and seen.target in self._watched:
                self._watched[seen.target].note_client(target_mac, source_mac)


def _filter(watched: Sequence[Address]) -> list[bpf.Instruction]:
    """Keep ICMP, and the SYNs for these VIPs. A director has much other traffic."""
    program: list[bpf.Instruction] = []
    # The offsets are those of the protocol, the last four bytes of the destination, and the TCP flags.
    for version, ethertype, icmp, protocol_at, target_at, flags_at in (
        (4, neighbors.ETHERTYPE_IPV4, probes.ICMP, 23, 30, 47),
        (6, neighbors.ETHERTYPE_IPV6, neighbors.IPPROTO_ICMPV6, 20, 50, 67),
    ):
        steps: list[bpf.Instruction] = [(bpf.LOAD_BYTE, 0, 0, protocol_at), (bpf.JUMP_EQUAL, 0, 1, icmp), bpf.KEEP]
        steps += [(bpf.LOAD_BYTE, 0, 0, flags_at), (bpf.AND, 0, 0, SYN | ACK), (bpf.JUMP_EQUAL, 1, 0, SYN), bpf.DROP]
        steps.append((bpf.LOAD_WORD, 0, 0, target_at))
        last_words = [int(vip) & 0xFFFFFFFF for vip in watched if vip.version == version]
        steps += bpf.keep_any_of(last_words)
        steps.append(bpf.DROP)
        program += [(bpf.LOAD_HALF, 0, 0, 12), (bpf.JUMP_EQUAL, 0, len(steps), ethertype), *steps]
    return [*program, bpf.DROP]
