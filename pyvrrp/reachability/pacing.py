"""Decides when an ARP request or a neighbor solicitation may be sent, if the configuration limits these packets.

A switch counts all that arrives on a port: the packets of the VRRP worker, of commands and of the kernel. The answer to
a question counts on the other director's port. These senders do not know each other, but all can be heard. So a
question waits until both directors have been quiet for two intervals. Gratuitous ARPs leave no such pause, and
therefore always go first. Two senders that use the same pause still keep the limit together.
"""

from __future__ import annotations

import time
from ipaddress import ip_address
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.packet_socket import PacketSocket
from pyvrrp.model.arp_limits import ArpLimits, LimitKey
from pyvrrp.net import Address
from pyvrrp.time_units import seconds
from pyvrrp.wire import neighbors
from pyvrrp.wire.frames import Announcement, decode

ASKING_SECONDS: Final = 5.0
"""How long one step of a command waits for its turns. Then it leaves out the remaining addresses, and says so."""
_QUIET_INTERVALS: Final = 2
POLL_SECONDS: Final = 0.01
"""A packet counts from the time when it is read, so it must be read soon."""
_SHORT_SECONDS: Final = 0.001
"""An event loop cannot wait for less than this time."""
_ARP_ADDRESSES: Final = (neighbors.ARP_SENDER, neighbors.ARP_TARGET)
"""The sender and the target in a frame with ARP."""
_FILTER: Final[tuple[bpf.Instruction, ...]] = (
    (bpf.LOAD_HALF, 0, 0, 12),
    (bpf.JUMP_EQUAL, 7, 0, neighbors.ETHERTYPE_ARP),
    (bpf.JUMP_EQUAL, 0, 5, neighbors.ETHERTYPE_IPV6),
    (bpf.LOAD_BYTE, 0, 0, 20),
    (bpf.JUMP_EQUAL, 0, 3, neighbors.IPPROTO_ICMPV6),
    (bpf.LOAD_BYTE, 0, 0, 54),
    (bpf.JUMP_EQUAL, 2, 0, neighbors.NEIGHBOR_SOLICITATION),
    (bpf.JUMP_EQUAL, 1, 0, neighbors.NEIGHBOR_ADVERTISEMENT),
    bpf.DROP,
    bpf.KEEP,
)


class ArpPace:
    """Gives out turns. Without a limit, each turn comes at once, and no socket is opened."""

    def __init__(self, limits: ArpLimits) -> None:
        """Without CAP_NET_RAW, it hears nothing, and only keeps its own turns apart."""
        self.limits = limits
        self._vips = {ip_address(vip).packed for vip in limits.vips}
        self._began = time.monotonic()
        self._busy_until: dict[LimitKey, float] = {}
        self._announced: dict[tuple[str, int, str], bytes] = {}
        self._socket = _listen() if limits.longest else None

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()

    def take_turn(self, device: str, version: int, packets: int = 1) -> float:
        """Return 0 if the caller may send now. Otherwise return the seconds after which it should try again.

        `packets`: how many the caller or the kernel will send for this turn.
        """
        key = self.limits.key(device, version)
        pause = _QUIET_INTERVALS * seconds(self.limits.interval(key))
        if not pause:
            return 0.0
        left = self.time_to_turn(key)
        if left > _SHORT_SECONDS:
            return min(left, POLL_SECONDS)
        time.sleep(max(0.0, left))
        self._busy_until[key] = time.monotonic() + (packets - 1) * pause
        return 0.0

    def time_to_turn(self, key: LimitKey) -> float:
        """Return the seconds until the next turn, if no other packet comes first. It is 0 or less if it has come."""
        self.read()
        pause = _QUIET_INTERVALS * seconds(self.limits.interval(key))
        return self._busy_until.get(key, self._began) + pause - time.monotonic()

    @property
    def descriptor(self) -> int | None:
        """A caller that does not poll must call `read` whenever this file descriptor is readable."""
        return None if self._socket is None else self._socket.fileno()

    def announcer(self, device: str, vip: Address) -> bytes | None:
        """Return the MAC address of another machine that has announced a VIP of this VIP's instance meanwhile.

        With many VIPs, the announcement of this one can take minutes.
        """
        return self._announced.get(self._announcement_key(device, vip))

    def _announcement_key(self, device: str, vip: Address) -> tuple[str, int, str]:
        instance = self.limits.vips.get(str(vip), str(vip))
        return self.limits.interface(device), vip.version, instance

    def read(self) -> None:
        """Count the packets that have passed."""
        if self._socket is None:
            return
        for frame in self._socket.receive():
            self.note(frame.device, frame.data, is_own=frame.is_outgoing)

    def note(self, device: str, frame: bytes, *, is_own: bool) -> None:
        """Count a frame with ARP or neighbor discovery. Of other machines, only frames about a VIP count."""
        is_arp = int.from_bytes(frame[neighbors.ETHERTYPE]) == neighbors.ETHERTYPE_ARP
        addresses = [frame[part] for part in (_ARP_ADDRESSES if is_arp else [neighbors.NEIGHBOR_TARGET])]
        if not is_own and self._vips.isdisjoint(addresses):
            return
        key = self.limits.key(device, 4 if is_arp else 6)
        self._busy_until[key] = max(self._busy_until.get(key, 0.0), time.monotonic())
        if not is_own and isinstance(seen := decode(frame), Announcement):
            self._announced[self._announcement_key(device, seen.address)] = seen.mac


def _listen() -> PacketSocket | None:
    try:
        return PacketSocket(_FILTER)
    except (OSError, KernelError):
        return None
