"""What `pyvrrp.wire.probes` had up to version 0.14.0."""

from __future__ import annotations

from pyvrrp.net import Address
from pyvrrp.wire.neighbors import decode_ownership
from pyvrrp.wire.probes import _ETHERNET, _is_ip, _packet


def owner(frame: bytes) -> tuple[Address, bytes] | None:
    """The address and the MAC address in an ARP reply or a neighbor advertisement; None for other frames."""
    found = decode_ownership(frame)
    return (found.address, found.mac) if found is not None and found.is_answer else None


def addresses_of(frame: bytes) -> tuple[Address, Address] | None:
    """The source and the destination of an IP packet; None for other frames."""
    found = _packet(frame[_ETHERNET.size :]) if _is_ip(frame) else None
    return None if found is None else found[1:3]
