"""A tickle is a TCP segment that makes a client repeat its sequence numbers (RFC 9293, section 3.10.7.4)."""

from __future__ import annotations

from struct import Struct
from typing import Final

from pyvrrp.wire.checksum import checksum
from pyvrrp.wire.connections import FourTuple

_TCP: Final = 6
_SYN, _ACK = 0x02, 0x10
_HEADER: Final = Struct("!HHIIBBHH2x")
"""Both ports, both sequence numbers, the header length, the flags, the window and the checksum."""
_SEQUENCE: Final = 1
"""Any number is wrong, but 0 is harmful: a new entry in conntrack takes it for the answer to a SYN, and then drops most
packets of the client."""
_WINDOW: Final = 1024
_PSEUDO_HEADER_END: Final = bytes((0, _TCP, 0, _HEADER.size))
"""It has the same sum as the end of the pseudo header of IPv6."""


def encode_tickle(connection: FourTuple, *, has_syn: bool) -> bytes:
    """Return the segment for the client. `connection` has the addresses and ports of the client's packets."""
    return _encode(connection.reverse(), _ACK | (_SYN if has_syn else 0))


def encode_probe(connection: FourTuple, *, has_syn: bool = True) -> bytes:
    """Return a SYN or an ACK in the client's name. The server's socket answers with an ACK (RFC 5961, section 4.2).

    That ACK has the right numbers. A client ignores it, or resets the socket if it no longer has the connection.
    """
    return _encode(connection, _SYN if has_syn else _ACK)


def _encode(flow: FourTuple, flags: int) -> bytes:
    fields = flow.source_port, flow.destination_port, _SEQUENCE, _SEQUENCE, _HEADER.size << 2, flags, _WINDOW
    pseudo_header = flow.source + flow.destination + _PSEUDO_HEADER_END
    return _HEADER.pack(*fields, checksum(pseudo_header + _HEADER.pack(*fields, 0)))
