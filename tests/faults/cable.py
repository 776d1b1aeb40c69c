"""A bad cable: it loses, delays, doubles and reorders packets. The kernel of the host may have no `netem`.

A director's port leaves the bridge, and a thread carries the frames between the port and a new port of the bridge.
"""

from __future__ import annotations

import contextlib
import heapq
import itertools
import random
import select
import socket
import threading
import time
from dataclasses import dataclass

from tests.topology.helpers.net import Host, Net, inside

_SOL_PACKET = 263
_PACKET_VNET_HDR = 15
"""Each frame has a header that says which checksums the sender left to the hardware."""
_ETH_P_ALL = 3
_PROTOCOL = 10 + 14 + 9
"""Offset of the protocol of an IPv4 packet in a frame with that header."""
_VRRP = 112
_LATE = 0.05
"""Seconds by which others overtake a packet that is reordered."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Quality:
    """Shares of packets, and seconds."""

    loss: float = 0
    delay: float = 0
    duplicate: float = 0
    reorder: float = 0
    directions: str = "both"
    """`in` or `out`: only packets to or from the director are treated in this way."""


class Cable:
    def __init__(self, net: Net, host: Host, bridge: str, quality: Quality) -> None:
        self.quality = quality
        self._net, self._bridge = net, bridge
        self._port = net.port(host, "eth0")
        self._inner, self._outer = f"{host.name}-in", f"{host.name}-out"
        switch = net.switch
        switch.netlink.link("add", ifname=self._inner, kind="veth", peer={"ifname": self._outer})
        switch.netlink.link("set", index=switch.index(self._port), master=0)
        switch.netlink.link("set", index=switch.index(self._outer), master=switch.index(bridge), state="up")
        switch.set_link(self._inner, up=True)
        with inside(switch.namespace):
            self._ends = [socket.socket(socket.AF_PACKET, socket.SOCK_RAW) for _ in range(2)]
        for end, device in zip(self._ends, (self._port, self._inner), strict=True):
            end.setsockopt(_SOL_PACKET, _PACKET_VNET_HDR, 1)
            end.bind((device, _ETH_P_ALL))
            end.setblocking(False)
        self.advert_at = 0.0
        """When the director last advertised."""
        self._random = random.Random(1)
        self._open = True
        self._thread = threading.Thread(target=self._carry, daemon=True)
        self._thread.start()

    def _carry(self) -> None:
        waiting: list[tuple[float, int, socket.socket, bytes]] = []
        number = itertools.count()
        while self._open:
            pause = max(0.0, min(0.1, waiting[0][0] - time.monotonic())) if waiting else 0.1
            for source in select.select(self._ends, [], [], pause)[0]:
                with contextlib.suppress(OSError):
                    frame, address = source.recvfrom(70_000)
                    if address[2] != socket.PACKET_OUTGOING:
                        outwards = source is self._ends[0]
                        if outwards and frame[_PROTOCOL] == _VRRP:
                            self.advert_at = time.monotonic()
                        for delay in self._delays(outwards=outwards):
                            place = time.monotonic() + delay, next(number), self._ends[outwards], frame
                            heapq.heappush(waiting, place)
            while waiting and waiting[0][0] <= time.monotonic():
                with contextlib.suppress(OSError):
                    waiting[0][2].send(waiting[0][3])
                heapq.heappop(waiting)

    def _delays(self, *, outwards: bool) -> list[float]:
        """When the copies of a packet arrive; none if it is lost."""
        quality, chance = self.quality, self._random.random
        if quality.directions not in ("both", "out" if outwards else "in"):
            return [0]
        if chance() < quality.loss:
            return []
        delay = quality.delay + (_LATE if chance() < quality.reorder else 0)
        return [delay] * (2 if chance() < quality.duplicate else 1)

    def close(self) -> None:
        """Put the good cable back."""
        self._open = False
        self._thread.join()
        for end in self._ends:
            end.close()
        switch = self._net.switch
        switch.netlink.link("del", index=switch.index(self._inner))
        switch.netlink.link("set", index=switch.index(self._port), master=switch.index(self._bridge))
