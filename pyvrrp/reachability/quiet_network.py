"""The first step of the search for a split brain: it finds out cheaply that no other machine has our VIPs.

It sends the same probes as `neighborhood`, and waits behind a socket filter. It decodes no frame, so the supervisor can
run it with its privileges. The filter must pass each frame that `extensions.split_brain.neighborhood.look` takes for a
conflict.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Collection, Sequence
from contextlib import closing, suppress
from typing import Final

from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, Address, Place
from pyvrrp.reachability.places import MAX_PROBES
from pyvrrp.wire import neighbors
from pyvrrp.wire.vrrp import AH_LENGTH

_MAX_COMPARISONS: Final = 100
"""The kernel limits the size of a filter. With more addresses or IDs, the filter passes all."""
_DIRECTION: Final = 0xFFFFF004
"""SKF_AD_PKTTYPE: a load from here gives one of the constants `socket.PACKET_*`."""

_IPV4_PROTOCOL: Final = 23
"""The offset in a frame."""
_VIRTUAL_ROUTER_ID: Final = 1
"""The offset in a VRRP message."""


async def is_quiet(places: Sequence[Place], virtual_router_ids: Collection[int], seconds: float) -> bool:
    """Whether nobody claims one of the VIPs or advertises one of the IDs in this time. Raises KernelError, OSError."""
    vips = [address for _, address in places]
    with closing(PacketSocket(_filter(vips, virtual_router_ids))) as packets:
        for device, address in places[:MAX_PROBES]:
            if (mac := packets.mac(device)) is not None:
                packets.try_send(device, neighbors.question(mac, address))
        arrived = asyncio.Event()
        loop = asyncio.get_running_loop()
        loop.add_reader(packets, arrived.set)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await arrived.wait()
        finally:
            loop.remove_reader(packets)
        return not packets.wait(0)


def _filter(vips: Collection[Address], virtual_router_ids: Collection[int]) -> list[bpf.Instruction]:
    our_ids = _keep_any_of(virtual_router_ids)
    our_ipv4 = _keep_any_of({int(vip) for vip in vips if vip.version == 4})
    our_ipv6 = _keep_any_of({int(vip) & 0xFFFFFFFF for vip in vips if vip.version == 6})
    arp = [
        (bpf.LOAD_WORD, 0, 0, neighbors.ARP_TARGET.start),
        # The answer to a probe goes to 0.0.0.0.
        *_if_equal(0, (bpf.LOAD_WORD, 0, 0, neighbors.ARP_SENDER.start), *our_ipv4),
    ]
    ipv4 = [
        (bpf.LOAD_HEADER_LENGTH, 0, 0, neighbors.PACKET.start),
        (bpf.LOAD_BYTE, 0, 0, _IPV4_PROTOCOL),
        *_if_equal(IPPROTO_VRRP, (bpf.LOAD_BYTE_INDEXED, 0, 0, neighbors.PACKET.start + _VIRTUAL_ROUTER_ID), *our_ids),
        *_if_equal(
            IPPROTO_AH, (bpf.LOAD_BYTE_INDEXED, 0, 0, neighbors.PACKET.start + AH_LENGTH + _VIRTUAL_ROUTER_ID), *our_ids
        ),
    ]
    icmpv6 = [
        (bpf.LOAD_BYTE, 0, 0, neighbors.IPV6_PAYLOAD),
        *_if_equal(
            neighbors.NEIGHBOR_ADVERTISEMENT, (bpf.LOAD_WORD, 0, 0, neighbors.NEIGHBOR_TARGET.stop - 4), *our_ipv6
        ),
    ]
    ipv6 = [
        (bpf.LOAD_BYTE, 0, 0, neighbors.IPV6_NEXT_HEADER),
        *_if_equal(IPPROTO_VRRP, (bpf.LOAD_BYTE, 0, 0, neighbors.IPV6_PAYLOAD + _VIRTUAL_ROUTER_ID), *our_ids),
        *_if_equal(neighbors.IPPROTO_ICMPV6, *icmpv6),
    ]
    return [
        (bpf.LOAD_WORD, 0, 0, _DIRECTION),
        *_if_equal(socket.PACKET_OUTGOING),
        (bpf.LOAD_HALF, 0, 0, neighbors.ETHERTYPE.start),
        *_if_equal(neighbors.ETHERTYPE_ARP, *arp),
        *_if_equal(neighbors.ETHERTYPE_IPV4, *ipv4),
        *_if_equal(neighbors.ETHERTYPE_IPV6, *ipv6),
        bpf.DROP,
    ]


def _if_equal(value: int, *steps: bpf.Instruction) -> list[bpf.Instruction]:
    """If the loaded number has this value, run the steps, and drop the frame unless they keep it."""
    branch = [*steps, bpf.DROP]
    return [(bpf.JUMP_EQUAL, 1, 0, value), (bpf.JUMP, 0, 0, len(branch)), *branch]


def _keep_any_of(values: Collection[int]) -> list[bpf.Instruction]:
    if len(values) > _MAX_COMPARISONS:
        return [bpf.KEEP]
    return list(bpf.keep_any_of(sorted(values)))
