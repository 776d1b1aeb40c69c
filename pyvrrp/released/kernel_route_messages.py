"""`kernel.route_comparison` has replaced these functions. It also compares options."""

import sys
from typing import Final

from pyvrrp.kernel.netlink import attributes
from pyvrrp.kernel.route_messages import (
    RTA_DST,
    RTA_GATEWAY,
    RTA_OIF,
    RTA_PREFSRC,
    RTA_PRIORITY,
    RTA_SRC,
    RTA_TABLE,
    RTMSG,
)

_RULE_INVERT: Final = 2
_DISTINCTIVE: Final = (RTA_DST, RTA_SRC, RTA_OIF, RTA_GATEWAY, RTA_PRIORITY, RTA_PREFSRC)
"""Attributes that distinguish routes, if both routes have them."""


def is_route(wanted: bytes, present: bytes) -> bool:
    """Whether a dumped route is the one of an encoded message. The kernel adds missing fields."""
    ours, theirs = RTMSG.unpack_from(wanted), RTMSG.unpack_from(present)
    if ours[:4] != theirs[:4] or ours[7] != theirs[7]:
        return False
    found, there = attributes(wanted, RTMSG.size), attributes(present, RTMSG.size)
    if _table(wanted, found) != _table(present, there):
        return False
    if RTA_DST not in found and RTA_DST in there:
        return False
    return all(there.get(kind) == found[kind] for kind in _DISTINCTIVE if kind in found)


def is_rule(wanted: bytes, present: bytes) -> bool:
    """Whether a rule of the kernel is the one of an encoded message."""
    ours, theirs = RTMSG.unpack_from(wanted), RTMSG.unpack_from(present)
    if ours[:4] != theirs[:4] or ours[7] != theirs[7] or (ours[8] ^ theirs[8]) & _RULE_INVERT:
        return False
    found, there = attributes(wanted, RTMSG.size), attributes(present, RTMSG.size)
    if _table(wanted, found) != _table(present, there):
        return False
    return all(there.get(kind) == value for kind, value in found.items() if kind != RTA_TABLE)


def _table(body: bytes, found: dict[int, bytes]) -> int:
    return int.from_bytes(found[RTA_TABLE], sys.byteorder) if RTA_TABLE in found else body[4]
