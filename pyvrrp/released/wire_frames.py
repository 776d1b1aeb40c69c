"""What `pyvrrp.wire.frames` had up to version 0.13.0."""

from __future__ import annotations

from pyvrrp.errors import WireError
from pyvrrp.net import Address
from pyvrrp.wire import neighbors
from pyvrrp.wire.frames import Announcement, decode


def claimed_address(frame: bytes, *, answers_only: bool = False) -> tuple[Address, bytes] | None:
    """The address that the sender of the frame claims, and its MAC address.

    `answers_only`: of ARP packets, only the answers to `neighbors.question` count.
    """
    try:
        packet = neighbors.decode_arp(frame)
    except WireError:
        seen = decode(frame)
        return (seen.address, seen.mac) if isinstance(seen, Announcement) else None
    is_answer = packet.operation == neighbors.REPLY and packet.target.is_unspecified
    counts = is_answer if answers_only else not packet.sender.is_unspecified
    return (packet.sender, packet.sender_mac) if counts else None
