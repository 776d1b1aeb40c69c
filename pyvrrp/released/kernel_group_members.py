"""Notices other machines that join or leave a multicast group, by their reports of IGMPv3 and MLDv2.

A BACKUP sends nothing else. A switch with snooping may keep the reports to itself, so silence proves nothing.
"""

from __future__ import annotations

import socket
from collections.abc import Collection
from contextlib import suppress
from ipaddress import ip_address
from struct import Struct
from typing import Final

from pyvrrp.net import Address
from pyvrrp.released.wire_group_reports import REPORT_GROUPS, REPORT_TYPES, decode

_KIND: Final = socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
_MEMBERSHIP4: Final = Struct("=4s4xi")
_MEMBERSHIP6: Final = Struct("=16sI")
_ICMP6_FILTER: Final = 1
_BLOCKED: Final = Struct("=8I")
"""A bit for each type of ICMPv6."""
_INTERFACES: Final = 20
_BUFFER: Final = 1 << 15
_MOST: Final = 128
"""Maximum number of members, and of reports that one call reads from a socket. Anybody on the network can send them."""


class GroupMembers:
    """The reports wait in the kernel until `read`, so they never wake the process."""

    def __init__(self) -> None:
        self.last_sender: Address | None = None
        """Who has last sent something else to this machine, and has not left since."""
        self._members: set[Address] = set()
        self._sockets: dict[int, socket.socket] = {}
        """By IP version."""
        self._groups: frozenset[Address] = frozenset()

    def watch(self, places: Collection[tuple[int, Address]]) -> None:
        """Receive the reports on these interfaces, by index, about these groups. One socket can do so for 20
        interfaces, which is enough to find another director."""
        self._groups = frozenset(group for _, group in places)
        for index, version in sorted({(index, group.version) for index, group in places})[:_INTERFACES]:
            with suppress(OSError):  # also if the socket is a member already
                line, group = self._sockets.get(version) or self._open(version), REPORT_GROUPS[version].packed
                if version == 4:
                    line.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, _MEMBERSHIP4.pack(group, index))
                else:
                    line.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, _MEMBERSHIP6.pack(group, index))

    def add(self, members: Collection[Address]) -> None:
        self._members.update(members)

    def read(self) -> set[Address]:
        """The addresses of the known members, those of this machine too."""
        for version, line in self._sockets.items():
            with suppress(OSError):  # no more are waiting
                for _ in range(_MOST):
                    packet, (sender, *_) = line.recvfrom(1500)
                    message = packet[4 * (packet[0] & 15) :] if version == 4 else packet  # without the IP header
                    for is_member in decode(message, version, self._groups):
                        self._note(ip_address(sender.partition("%")[0]), is_member=is_member)
        return self._members if self.last_sender is None else self._members | {self.last_sender}

    def forget_last_sender(self) -> None:
        """It has failed without a report."""
        if (sender := self.last_sender) is not None:
            self.read()
            self._note(sender, is_member=False)

    def _note(self, sender: Address, *, is_member: bool) -> None:
        if not is_member:
            self._members.discard(sender)
            if sender == self.last_sender:
                self.last_sender = None
        elif len(self._members) < _MOST and not sender.is_unspecified:
            self._members.add(sender)

    def _open(self, version: int) -> socket.socket:
        if version == 4:
            line = socket.socket(socket.AF_INET, _KIND, socket.IPPROTO_IGMP)
        else:
            line = socket.socket(socket.AF_INET6, _KIND, socket.IPPROTO_ICMPV6)
            words = [0xFFFFFFFF] * 8
            words[REPORT_TYPES[6] // 32] ^= 1 << REPORT_TYPES[6] % 32
            line.setsockopt(socket.IPPROTO_ICMPV6, _ICMP6_FILTER, _BLOCKED.pack(*words))
        line.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER)
        self._sockets[version] = line
        return line
