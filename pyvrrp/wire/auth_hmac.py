"""Encodes and decodes the trailer of auth_hmac behind VRRP messages (draft-cassen-vrrp-auth-hmac)::

 0                   1                   2                   3
 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|   Scheme (1)  |    Key ID     |          Reserved (0)         |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|                  Seconds since 1970, UTC                      |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|     Fraction of the second    |           Counter             |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
|        HMAC-SHA256, its first 128 bits (16 bytes)             |
+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
"""

from __future__ import annotations

import hmac
from struct import Struct
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import WireError, WireReason
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.wire.vrrp import TRAILER_LENGTH, without_checksum

SCHEME_SHA256_128: Final = 1
MAC_LENGTH: Final = 16
NO_MAC: Final = bytes(MAC_LENGTH)
_TRAILER = Struct("!BBHQ16s")
_PSEUDO = Struct("!BBBB16s")


@frozen(kw_only=True)
class Trailer:
    key_id: int
    """1 to 255."""
    sequence: int
    """64 bits: seconds, fraction of the second, and counter."""
    mac: bytes = NO_MAC

    @property
    def seconds(self) -> int:
        return self.sequence >> 32


def sequence_at(utc: Micros) -> int:
    """The sequence number for a time in microseconds since 1970, with the counter 0."""
    whole, micros = divmod(utc, SECOND)
    return (whole & 0xFFFFFFFF) << 32 | (micros << 16) // SECOND << 16


def encode_trailer(trailer: Trailer) -> bytes:
    return _TRAILER.pack(SCHEME_SHA256_128, trailer.key_id, 0, trailer.sequence, trailer.mac)


def decode_trailer(data: bytes) -> Trailer:
    """Decode a trailer.

    Raises WireError: LENGTH if it has not 28 bytes, TYPE for an unknown scheme, PROTOCOL for invalid fields.
    """
    if len(data) != TRAILER_LENGTH:
        raise WireError(WireReason.LENGTH, f"trailer of {len(data)} bytes")
    scheme, key_id, reserved, sequence, mac = _TRAILER.unpack(data)
    if scheme != SCHEME_SHA256_128:
        raise WireError(WireReason.TYPE, f"scheme {scheme}")
    if reserved or not key_id:
        raise WireError(WireReason.PROTOCOL, f"key {key_id}, reserved field {reserved}")
    return Trailer(key_id=key_id, sequence=sequence, mac=mac)


def message_authentication_code(key: bytes, source: Address, message: bytes, trailer: Trailer) -> bytes:
    """Compute the signature of the source address, the message and the trailer.

    The checksum of the message and the signature itself count as zeros. The destination is not signed.
    """
    version, virtual_router_id = message[0] >> 4, message[1]
    pseudo = _PSEUDO.pack(source.version, version, virtual_router_id, 0, source.packed)
    blank = _TRAILER.pack(SCHEME_SHA256_128, trailer.key_id, 0, trailer.sequence, NO_MAC)
    return hmac.digest(key, b"".join((pseudo, without_checksum(message), blank)), "sha256")[:MAC_LENGTH]
