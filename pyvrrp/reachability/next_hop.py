"""Finds out whether the master forwards packets. Like traceroute, it sends probes whose TTL ends there.

Linux answers such a probe only if it forwards, and has a route to the target. It decides that before the forward rules
and before source NAT. So a usual firewall does not disturb the probe, and the probe does not test the firewall.

A firewall can raise the TTL before that decision. Then the master sends a redirect instead, or it forwards the probe to
this director's address on another interface. Both show that it forwards.
"""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Collection, Sequence
from contextlib import closing
from dataclasses import replace
from ipaddress import ip_address
from itertools import islice
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.kernel.routes.route_lookups import Packet, next_hops
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.net import Address, family
from pyvrrp.reachability.answers import Vip
from pyvrrp.reachability.deliveries import parse_mac
from pyvrrp.reachability.vips import Machine, VipAccess
from pyvrrp.wire import neighbors, probes

_MAX_SIDES: Final = 8
"""The maximum number of interfaces on which the master is asked."""
_NEIGHBORS: Final = 2
"""The number of targets in the subnet. One of them can be an address of the master."""
_WAIT_SECONDS: Final = 0.5
PROBE_PORT: Final = 33434
"""That of traceroute."""
_FIRST_DYNAMIC_PORT: Final = 49152
_FAR_AWAY: Final = {4: ip_address("198.18.0.1"), 6: ip_address("2001:2::1")}
"""The Internet does not use these addresses, so only a default route leads to them."""
_ICMP: Final = {4: probes.ICMP, 6: neighbors.IPPROTO_ICMPV6}


@frozen
class HopAnswer:
    """How the master has answered the probes of one IP version."""

    was_asked: bool = False
    """False if this director has no address beside a VIP, or does not know the MAC address of the master."""
    forwards: bool = False
    has_default_route: bool | None = None
    """None if that was not asked, or not answered."""
    may_be_filtered: bool = False
    """No answer came, and the firewall of this director might not send one either."""


def has_default_route(vips: Sequence[Vip], virtual: Collection[Address]) -> bool:
    """Whether this master has a route to the Internet for the clients of these VIPs. Raises KernelError."""
    for vip, access in _sides(vips, virtual):
        assert access.source is not None
        client = next((host for host in access.source.network.hosts() if host not in access.local), None)
        if client is None:
            continue
        try:
            packet = Packet(_FAR_AWAY[client.version], client, input_device=socket.if_nametoindex(vip.device))
            if next_hops([packet])[0] is not None:
                return True
        except (KernelError, OSError):  # the device has gone
            continue
    return False


def ask_master(
    vips: Sequence[Vip], macs: dict[Address, str], virtual: Collection[Address], *, with_default_route: bool
) -> HopAnswer:
    """Send probes to the MAC addresses that answer for the VIPs, which have one IP version.

    Raises KernelError, OSError.
    """
    sides = _sides([vip for vip in vips if vip.address.ip in macs], virtual)
    if not sides:
        return HopAnswer()
    version = sides[0][0].address.version
    port = _FIRST_DYNAMIC_PORT + int.from_bytes(os.urandom(2)) % (65536 - _FIRST_DYNAMIC_PORT)
    token, was_asked = os.urandom(8), False
    with closing(PacketSocket(_answer_filter(version), is_filter_optional=True)) as line:
        for vip, access in sides:
            assert access.source is not None
            own_address, own_mac = access.source.ip, line.mac(access.device)
            if own_mac is None:
                continue
            near = _near_targets(access, [other for _, other in sides], virtual)
            for target in [_FAR_AWAY[version], *near] if with_default_route else near:
                path = probes.Path(own_mac, parse_mac(macs[vip.address.ip]), own_address, target)
                was_asked |= line.try_send(access.device, probes.udp_frame(path, port, PROBE_PORT, token, ttl=1))
        frames = _receive(line)
    decoded = filter(None, map(probes.decode_router_error, frames))
    errors = [e for e in decoded if (e.original.source_port, e.original.target_port) == (port, PROBE_PORT)]
    was_routed = any(token in frame and probes.shows_routing(frame) for frame in frames)
    far = [error.has_expired for error in errors if error.original.target == _FAR_AWAY[version]]
    return HopAnswer(
        was_asked=was_asked,
        forwards=was_routed or any(error.has_expired for error in errors),
        has_default_route=any(far) if far else None,
        may_be_filtered=not (errors or was_routed) and not any(_can_send_error(vip, access) for vip, access in sides),
    )


def _near_targets(access: VipAccess, all_accesses: Sequence[VipAccess], virtual: Collection[Address]) -> list[Address]:
    """Return addresses to which the master has a route, even without a default route.

    The source of the probe is only the last resort, because switches can drop a packet to its sender as an attack.
    """
    assert access.source is not None
    hosts = (host for host in access.source.network.hosts() if host not in access.local and host not in virtual)
    own = (other.source.ip for other in all_accesses if other.source is not None and other.source != access.source)
    on_other_side = islice((address for address in own if not address.is_link_local), 1)
    return [*islice(hosts, _NEIGHBORS), *on_other_side] or [access.source.ip]


def _sides(vips: Sequence[Vip], virtual: Collection[Address]) -> list[tuple[Vip, VipAccess]]:
    """Return one VIP for each interface on which this director has an address of its own."""
    machine = Machine(virtual)
    sides: dict[str, tuple[Vip, VipAccess]] = {}
    for vip in vips:
        access = machine.access_to(replace(vip, is_here=False))
        if access.has_arp and access.source is not None and access.source_device == access.device:
            sides.setdefault(access.device, (vip, access))
        if len(sides) == _MAX_SIDES:
            break
    return list(sides.values())


def _answer_filter(version: int) -> list[bpf.Instruction]:
    """Keep ICMP, and the probes themselves."""
    protocol_at, port_at = (23, 36) if version == 4 else (20, 56)
    return [
        (bpf.LOAD_BYTE, 0, 0, protocol_at),
        (bpf.JUMP_EQUAL, 2, 0, _ICMP[version]),
        (bpf.LOAD_HALF, 0, 0, port_at),
        (bpf.JUMP_EQUAL, 0, 1, PROBE_PORT),
        bpf.KEEP,
        bpf.DROP,
    ]


def _receive(line: PacketSocket) -> list[bytes]:
    """Return the frames for this machine. A switch that floods a probe to another interface shows nothing."""
    frames: list[bytes] = []
    end = time.monotonic() + _WAIT_SECONDS
    while line.wait(end - time.monotonic()):
        frames += (frame.data for frame in line.receive() if frame.is_for_this_device)
        if time.monotonic() >= end:
            break
    return frames


def _can_send_error(vip: Vip, access: VipAccess) -> bool:
    """Whether the firewall of this director lets "time exceeded" out. The master probably has the same rules.

    The message quotes no packet, so the master ignores it.
    """
    address = vip.address.ip
    if address in access.local:
        return False  # as during a drain: the message would not leave this machine
    try:
        with socket.socket(family(address), socket.SOCK_RAW | socket.SOCK_NONBLOCK, _ICMP[address.version]) as line:
            line.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, access.device.encode())
            line.sendto(probes.empty_time_exceeded(address.version), (str(address), 0))
    except OSError:  # EPERM if a rule drops it
        return False
    return True
