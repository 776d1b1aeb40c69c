"""Finds out on a real server with DR or TUN whether its gateway forwards packets that come from the VIP.

The server sends packets for itself to the MAC address of the gateway, which routes them back. A director drops the
one from the VIP, because Linux accepts no IPv4 packet from an address that it has itself. IPv6 has no such rule.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from enum import Enum, auto
from ipaddress import IPv4Address
from typing import Final

from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.net import Address
from pyvrrp.wire import neighbors, probes

_ATTEMPTS: Final = 3
_WAIT_SECONDS: Final = 0.15
"""For each attempt."""
_TRACEROUTE_PORT: Final = 33434
_UNUSED: Final = IPv4Address("198.18.0.1")
"""Nobody has this address (RFC 2544), so only a proxy answers ARP for it."""
_FILTER: Final[Sequence[bpf.Instruction]] = (
    (bpf.LOAD_HALF, 0, 0, 12),
    (bpf.JUMP_EQUAL, 2, 0, neighbors.ETHERTYPE_ARP),
    (bpf.LOAD_HALF, 0, 0, 36),
    (bpf.JUMP_EQUAL, 0, 1, _TRACEROUTE_PORT),
    bpf.KEEP,
    bpf.DROP,
)
"""Keeps ARP and the probes."""


class Verdict(Enum):
    FORWARDS = auto()
    HAS_VIP = auto()
    """It does not forward the packet from the VIP, and it answers ARP for the VIP: it is a director."""
    DROPS = auto()
    """It forwards the packet from the server's own address, but not that from the VIP."""
    UNKNOWN = auto()
    """Many routers send no packet back into the network from which it came."""


def ask(gateway: Address, device: str, own: Address, vip: Address) -> Verdict:
    """`own` is the server's address in the network of the gateway. Raises OSError without CAP_NET_RAW."""
    with closing(PacketSocket(_FILTER, device=device, is_filter_optional=True)) as line:
        if not (own_mac := line.mac(device)):
            return Verdict.UNKNOWN
        who_is_gateway = neighbors.question(own_mac, gateway, own)
        if not (gateway_mac := _find_mac(line, device, who_is_gateway, gateway)):
            return Verdict.UNKNOWN
        tokens = {vip: os.urandom(8), own: os.urandom(8)}
        questions = [neighbors.question(own_mac, address, own) for address in (_UNUSED, vip)]
        for source, token in tokens.items():
            path = probes.Path(own_mac, gateway_mac, source, own)
            questions.append(probes.udp_frame(path, _TRACEROUTE_PORT, _TRACEROUTE_PORT, token))
        questions.append(who_is_gateway)  # its answer comes after all others
        verdict, forwards_own, its_addresses = Verdict.UNKNOWN, False, set()
        for _ in range(_ATTEMPTS):
            for frame in _exchange(line, device, questions):
                if tokens[vip] in frame:
                    return Verdict.FORWARDS
                forwards_own |= tokens[own] in frame
                if (owner := neighbors.decode_ownership(frame)) and owner.mac == gateway_mac:
                    its_addresses.add(owner.address)
                verdict = _judge(has_vip=vip in its_addresses and _UNUSED not in its_addresses, forwards=forwards_own)
                if verdict is Verdict.UNKNOWN and owner and owner.address == gateway:
                    break  # only a finding needs the time for a late packet from the VIP
    return verdict


def _judge(*, has_vip: bool, forwards: bool) -> Verdict:
    """For a gateway that has not forwarded the packet from the VIP. `forwards`: the other packet."""
    if has_vip:
        return Verdict.HAS_VIP
    return Verdict.DROPS if forwards else Verdict.UNKNOWN


def _find_mac(line: PacketSocket, device: str, question: bytes, address: Address) -> bytes | None:
    frames = (frame for _ in range(_ATTEMPTS) for frame in _exchange(line, device, [question]))
    owners = filter(None, map(neighbors.decode_ownership, frames))
    return next((owner.mac for owner in owners if owner.address == address), None)


def _exchange(line: PacketSocket, device: str, questions: Sequence[bytes]) -> Iterator[bytes]:
    """Send the frames, and yield those that arrive for this machine during one attempt."""
    for question in questions:
        line.try_send(device, question)
    end = time.monotonic() + _WAIT_SECONDS
    while (left := end - time.monotonic()) > 0 and line.wait(left):
        yield from (frame.data for frame in line.receive() if frame.is_for_this_device)
