"""Tells the default gateway that this director has a VIP, also if the gateway ignores gratuitous ARP.

A claim is an ordinary ARP request or neighbor solicitation for the gateway, with the VIP as its source. The gateway
must learn the sender's MAC address from it (RFC 826, RFC 4861 §7.2.3). The kernel sends such requests too, which is
how a gateway can learn the other director during a failover test.
"""

from __future__ import annotations

import math
import socket
import time
from collections.abc import Collection, Sequence
from contextlib import closing
from typing import Final

from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.kernel.routes.route_lookups import default_gateway
from pyvrrp.kernel.sockets.packet_socket import SEND_ONLY, PacketSocket
from pyvrrp.net import Address
from pyvrrp.reachability.answers import Vip
from pyvrrp.reachability.pacing import ArpPace
from pyvrrp.reachability.vips import Machine
from pyvrrp.time_units import seconds
from pyvrrp.wire import neighbors

_MAX_SECONDS: Final = 30.0
_GAP_SECONDS: Final = 0.02
"""Routers limit the packets for their CPU."""
_URGENT_SECONDS: Final = 1.0
"""Switches count the packets in a second. So urgent claims exceed a limit by one packet at most."""


def claim(vips: Sequence[Vip], *, virtual: Collection[Address], is_urgent: bool) -> list[Vip]:
    """Send one claim for each VIP. Returns those for which there was no time. Raises KernelError, OSError.

    `virtual`: the VIPs of all instances. `is_urgent`: clients may be cut off. Then a claim waits only briefly for its
    turn, because limited gratuitous ARPs can leave no pause for minutes.
    """
    machine = Machine(virtual)
    end = time.monotonic() + _MAX_SECONDS
    left_out = []
    with closing(PacketSocket(protocol=SEND_ONLY)) as line, closing(ArpPace(vips[0].arp_limits)) as pace:
        for vip in vips:
            access = machine.access_to(vip)
            gateway = default_gateway(vip.address.ip)
            mac = line.mac(vip.device)
            if gateway is None or gateway.address in virtual or gateway.device not in (access.device, vip.device):
                continue
            if mac is None or not access.has_arp:
                continue
            if not _wait_for_turn(pace, access.device, vip.address.version, end, is_urgent=is_urgent):
                left_out.append(vip)
            elif _is_here(vip):
                line.try_send(vip.device, neighbors.question(mac, gateway.address, vip.address.ip))
                time.sleep(_GAP_SECONDS)
    return left_out


def _wait_for_turn(pace: ArpPace, device: str, version: int, end: float, *, is_urgent: bool) -> bool:
    """Return False if the time is over."""
    interval = seconds(pace.limits.interval(pace.limits.key(device, version)))
    send_anyway_at = time.monotonic() + max(_URGENT_SECONDS, interval) if is_urgent else math.inf
    while (now := time.monotonic()) < end:
        delay = pace.take_turn(device, version)
        if not delay or now >= send_anyway_at:
            return True
        time.sleep(delay)
    return False


def _is_here(vip: Vip) -> bool:
    """The claim of a director that has become backup meanwhile would cut the clients off."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        entries = rt.dump_addresses(netlink, socket.if_nametoindex(vip.device))
    return any(entry.address == vip.address.ip for entry in entries)
