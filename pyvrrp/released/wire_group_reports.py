"""Decodes the reports with which a machine joins or leaves multicast groups: IGMPv3 (RFC 3376 §4.2) and MLDv2 (RFC 3810
§5.2). They differ only in the type and in the length of an address."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import IPv4Address, IPv6Address
from struct import Struct
from typing import Final

from pyvrrp.net import Address

REPORT_GROUPS: Final[dict[int, Address]] = {4: IPv4Address("224.0.0.22"), 6: IPv6Address("ff02::16")}
"""The destination of reports, by IP version."""
REPORT_TYPES: Final = {4: 0x22, 6: 143}

_HEADER: Final = 8
_RECORD: Final = Struct("!BBH")
"""Its type, the number of words after its sources, and the number of sources. The group follows."""
_IS_MEMBER: Final = {2: True, 3: False, 4: True}
"""By type of record: MODE_IS_EXCLUDE, CHANGE_TO_INCLUDE_MODE, CHANGE_TO_EXCLUDE_MODE."""


def decode(message: bytes, version: int, groups: Collection[Address]) -> Iterator[bool]:
    """Whether the sender is a member, for each record about one of these groups. Other bytes yield nothing."""
    if len(message) < _HEADER or message[0] != REPORT_TYPES[version]:
        return
    at, size, wanted = _HEADER, 4 if version == 4 else 16, {group.packed for group in groups}
    while at + _RECORD.size + size <= len(message):
        kind, words, sources = _RECORD.unpack_from(message, at)
        at += _RECORD.size
        if kind in _IS_MEMBER and message[at : at + size] in wanted:
            yield _IS_MEMBER[kind]
        at += size * (1 + sources) + 4 * words
