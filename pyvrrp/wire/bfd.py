"""Encodes and decodes BFD control packets (RFC 5880 §4.1).

`decode` makes the checks of RFC 5880 §6.8.6 that only need the packet. `core.bfd` makes those that need the session.
"""

from __future__ import annotations

from enum import IntEnum
from struct import Struct
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import WireError, WireReason
from pyvrrp.time_units import Micros

VERSION: Final = 1
LENGTH: Final = 24
"""Length in bytes of a packet without authentication section."""
_LENGTH_WITH_AUTHENTICATION: Final = 26
_PACKET = Struct("!BBBBIIIII")
_POLL: Final = 0x20
_FINAL: Final = 0x10
_CONTROL_PLANE_INDEPENDENT: Final = 0x08
_AUTHENTICATION: Final = 0x04
_DEMAND: Final = 0x02
_MULTIPOINT: Final = 0x01


class SessionState(IntEnum):
    ADMIN_DOWN = 0
    DOWN = 1
    INIT = 2
    UP = 3


class Diagnostic(IntEnum):
    """The reason why a session left the state Up. Other numbers up to 31 are reserved, but may be received."""

    NONE = 0
    EXPIRED = 1
    ECHO_FAILED = 2
    NEIGHBOR_SIGNALED = 3
    FORWARDING_PLANE_RESET = 4
    PATH_DOWN = 5
    CONCATENATED_PATH_DOWN = 6
    ADMIN_DOWN = 7
    REVERSE_CONCATENATED_PATH_DOWN = 8


@frozen(kw_only=True)
class ControlPacket:
    """A control packet, without its authentication section::

     0                   1                   2                   3
     0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
    +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
    |Vers |  Diag   |Sta|P|F|C|A|D|M|  Detect Mult  |    Length     |
    +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
    |                       My Discriminator                        |
    +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
    |                      Your Discriminator                       |
    +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
    |                    Desired Min TX Interval                    |
    +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
    |                   Required Min RX Interval                    |
    +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
    |                 Required Min Echo RX Interval                 |
    +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
    """

    state: SessionState
    diagnostic: int = 0
    """0..31, see `Diagnostic`."""
    poll: bool = False
    final: bool = False
    control_plane_independent: bool = False
    authenticated: bool = False
    """Whether an authentication section follows."""
    demand: bool = False
    multiplier: int
    """Detection multiplier, 1..255."""
    my_discriminator: int
    """1..4294967295."""
    your_discriminator: int
    """0 if the sender does not know it yet."""
    desired_min_tx: Micros
    required_min_rx: Micros
    """0 if the sender wants no periodic packets."""
    required_min_echo_rx: Micros = 0


def encode(packet: ControlPacket) -> bytes:
    """Encode a packet without authentication section (24 bytes)."""
    flags = (
        packet.state << 6
        | packet.poll * _POLL
        | packet.final * _FINAL
        | packet.control_plane_independent * _CONTROL_PLANE_INDEPENDENT
        | packet.demand * _DEMAND
    )
    return _PACKET.pack(
        VERSION << 5 | packet.diagnostic,
        flags,
        packet.multiplier,
        LENGTH,
        packet.my_discriminator,
        packet.your_discriminator,
        packet.desired_min_tx,
        packet.required_min_rx,
        packet.required_min_echo_rx,
    )


def decode(data: bytes) -> ControlPacket:
    """Decode a packet. Raises WireError if RFC 5880 §6.8.6 discards it. Bytes after its length are ignored."""
    if len(data) < LENGTH:
        raise WireError(WireReason.TOO_SHORT, f"{len(data)} bytes")
    first, flags, multiplier, length, mine, yours, desired_min_tx, required_min_rx, echo = _PACKET.unpack_from(data)
    if first >> 5 != VERSION:
        raise WireError(WireReason.VERSION, f"{first >> 5}, not {VERSION}")
    minimum = _LENGTH_WITH_AUTHENTICATION if flags & _AUTHENTICATION else LENGTH
    if not minimum <= length <= len(data):
        raise WireError(WireReason.LENGTH, f"the length field says {length}, the packet has {len(data)} bytes")
    if not multiplier:
        raise WireError(WireReason.MULTIPLIER, "0")
    if flags & _MULTIPOINT:
        raise WireError(WireReason.MULTIPOINT)
    if not mine:
        raise WireError(WireReason.DISCRIMINATOR, "my discriminator is 0")
    state = SessionState(flags >> 6)
    if not yours and state > SessionState.DOWN:
        raise WireError(WireReason.DISCRIMINATOR, f"your discriminator is 0 in state {state.name}")
    return ControlPacket(
        state=state,
        diagnostic=first & 31,
        poll=bool(flags & _POLL),
        final=bool(flags & _FINAL),
        control_plane_independent=bool(flags & _CONTROL_PLANE_INDEPENDENT),
        authenticated=bool(flags & _AUTHENTICATION),
        demand=bool(flags & _DEMAND),
        multiplier=multiplier,
        my_discriminator=mine,
        your_discriminator=yours,
        desired_min_tx=desired_min_tx,
        required_min_rx=required_min_rx,
        required_min_echo_rx=echo,
    )
