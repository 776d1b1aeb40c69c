"""Recognizes the ports that another director need not have.

Such a port comes and goes with a call or a transfer, or the kernel has chosen its number. The kernel does not say
which ones these are. So the rules rather overlook a port of a service than demand a temporary one.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from pyvrrp.site.programs import by_process

EPHEMERAL: Final = 32768
"""From this port on, the kernel has probably chosen the number."""
_FIRST_UNPRIVILEGED: Final = 1024
_FIRST_MEDIA_PORT: Final = 10000
"""By default, Asterisk, FreeSWITCH and rtpengine relay calls on UDP ports from here on."""
_NFS: Final = 2049
_SERVICES: Final = frozenset({1194, 1701, 1812, 1813, _NFS, 3478, 4500, 4569, *range(5060, 5100)})
"""OpenVPN, L2TP, RADIUS, NFS, STUN, IPsec, IAX and SIP. These ports are never temporary."""
_ANNOUNCING_PORTS: Final = frozenset({21, 990, _NFS})
"""A server for FTP or NFS tells its clients which other ports it has."""


class ProgramPorts:
    """The ports of one program."""

    def __init__(self, name: str, ports: Iterable[tuple[str, int]]) -> None:
        """`ports` has protocols and numbers. An empty `name` stands for all programs that this user may not see."""
        self._program, self._ports = by_process(name), set(ports)
        numbers = {number for _, number in self._ports}
        self._has_several = len(numbers) > 1
        self._has_low_port = min(numbers) < EPHEMERAL
        self._announces_ports = name.startswith("rpc.") or bool(name and numbers & _ANNOUNCING_PORTS)

    def is_temporary(self, protocol: str, number: int, *, is_bound: bool) -> bool:
        """Decides about one of the ports. `is_bound`: its socket does not have a wildcard address."""
        if number < _FIRST_UNPRIVILEGED or number in _SERVICES:
            return False
        if self._program.binds_only_configured_ports:
            if is_bound:
                return False
        elif self._announces_ports:
            return True
        if protocol == "tcp":
            return number >= EPHEMERAL and self._has_low_port
        if number < EPHEMERAL and ("tcp", number) in self._ports:  # such as a DNS server on port 5300
            return False
        if not is_bound:  # the program may send its own requests from there
            return self._has_several or number >= EPHEMERAL
        has_rtcp_partner = ("udp", number ^ 1) in self._ports  # RTP has an even port, and RTCP the next one
        return has_rtcp_partner or (self._has_several and number >= _FIRST_MEDIA_PORT)


def by_program(ports: Iterable[tuple[str, str, int]]) -> dict[str, ProgramPorts]:
    """Groups ports by the name of their program. Each has that name, a protocol and a number."""
    groups: dict[str, list[tuple[str, int]]] = {}
    for name, protocol, number in ports:
        groups.setdefault(name, []).append((protocol, number))
    return {name: ProgramPorts(name, group) for name, group in groups.items()}
