"""What `pyvrrp.wire.probes` had up to version 0.13.0."""

from __future__ import annotations

from pyvrrp.net import Address
from pyvrrp.wire.neighbors import decode_ownership


def owner(frame: bytes) -> tuple[Address, bytes] | None:
    """The address and the MAC address in an ARP reply or a neighbor advertisement; None for other frames."""
    found = decode_ownership(frame)
    return (found.address, found.mac) if found is not None and found.is_answer else None
