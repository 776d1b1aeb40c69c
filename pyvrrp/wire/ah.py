"""Encodes and decodes the header between the IPv4 header and a VRRPv2 message (RFC 2338 §5.3.6.3, RFC 4302 §2)::

 0                   1                   2                   3
 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|  Next Header  |  Payload Len  |           Reserved            |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|                 Security Parameters Index                     |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|                    Sequence Number Field                      |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|                Integrity Check Value (12 bytes)               |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
"""

from __future__ import annotations

import hmac
from ipaddress import IPv4Address
from struct import Struct
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import WireError, WireReason
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, VRRP_TTL
from pyvrrp.wire.md5 import md5
from pyvrrp.wire.vrrp import AH_LENGTH

ICV_LENGTH: Final = 12
"""Length of the integrity check value in bytes (HMAC-MD5-96, RFC 2403)."""
NO_ICV: Final = bytes(ICV_LENGTH)

_AH = Struct("!BBHII12s")
_PAYLOAD_LENGTH: Final = AH_LENGTH // 4 - 2
"""In words of 32 bits, minus two (RFC 4302 §2.2)."""
_IP_HEADER = Struct("!BBHHHBBH4s4s")


@frozen(kw_only=True)
class AuthenticationHeader:
    spi: int
    """Security parameters index, 32 bits. keepalived uses the sender's IPv4 address."""
    sequence: int
    """Sequence number, 32 bits."""
    icv: bytes = NO_ICV
    """Integrity check value, 12 bytes."""
    next_header: int = IPPROTO_VRRP


def encode_ah(header: AuthenticationHeader) -> bytes:
    return _AH.pack(header.next_header, _PAYLOAD_LENGTH, 0, header.spi, header.sequence, header.icv)


def decode_ah(data: bytes) -> tuple[AuthenticationHeader, bytes]:
    """Decode the header. Also returns the message behind it.

    Raises WireError: TOO_SHORT, PROTOCOL if the next header is not VRRP, LENGTH for a header of another size.
    """
    if len(data) < AH_LENGTH:
        raise WireError(WireReason.TOO_SHORT, f"authentication header of {len(data)} bytes")
    next_header, length, _, spi, sequence, icv = _AH.unpack_from(data)
    if next_header != IPPROTO_VRRP:
        raise WireError(WireReason.PROTOCOL, f"protocol {next_header} behind the authentication header")
    if length != _PAYLOAD_LENGTH:
        raise WireError(WireReason.LENGTH, f"authentication header of {4 * (length + 2)} bytes")
    return AuthenticationHeader(spi=spi, sequence=sequence, icv=icv), data[AH_LENGTH:]


def integrity_check_value(
    key: bytes,
    source: IPv4Address,
    destination: IPv4Address,
    identification: int,
    header: AuthenticationHeader,
    message: bytes,
) -> bytes:
    """Compute the integrity check value of IPv4 header, `header` and message.

    Fields that may change on the way are zero. RFC 4302 §3.3.3.1.1.1 includes the TTL in them, but keepalived does so
    only for unicast, and so does this function.

    It works in FIPS mode too, for tools such as the simulator. The daemon obeys that mode: see `check_fips_mode`.
    """
    ttl = VRRP_TTL if destination.is_multicast else 0
    total = _IP_HEADER.size + AH_LENGTH + len(message)
    fields = (0x45, 0, total, identification, 0, ttl, IPPROTO_AH, 0, source.packed, destination.packed)
    blank = _AH.pack(header.next_header, _PAYLOAD_LENGTH, 0, header.spi, header.sequence, NO_ICV)
    return hmac.digest(key, b"".join((_IP_HEADER.pack(*fields), blank, message)), md5)[:ICV_LENGTH]
