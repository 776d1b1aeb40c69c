"""Reads the listening sockets, with their programs."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from socket import AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP, if_nameindex
from typing import Final

from pyroute2.netlink.diag import SS_CLOSE, SS_LISTEN, DiagSocket, inet_diag_msg

from pyvrrp.tools.diagnosis.facts import Listener, Process

_KINDS: Final = (("tcp", IPPROTO_TCP, SS_LISTEN), ("udp", IPPROTO_UDP, SS_CLOSE))
_SOCKOPT: Final = 22
"""INET_DIAG_SOCKOPT, from Linux 5.10 on."""
_FREE_BIND: Final = 0b100100
"""Its bits for IP_FREEBIND and IP_TRANSPARENT."""


class _Message(inet_diag_msg):  # type: ignore[misc]
    """pyroute2 does not know the attribute with the socket's options."""

    nla_map = (*inet_diag_msg.nla_map[:_SOCKOPT], ("INET_DIAG_SOCKOPT", "uint8"))


def read_listeners(programs: Iterable[Process]) -> Iterator[Listener]:
    """The sockets of the current network namespace. Only root sees the owners of all of them. OSError."""
    with DiagSocket() as netlink:
        netlink.marshal.msg_map = dict.fromkeys((AF_INET, AF_INET6), _Message)
        netlink.bind()
        sockets = {
            f"socket:[{found['idiag_inode']}]": (name, found)
            for name, protocol, state in _KINDS
            for family in (AF_INET, AF_INET6)
            for found in netlink.get_sock_stats(family=family, states=1 << state, protocol=protocol)
            if isinstance(found, _Message)  # otherwise an error: the kernel lacks this family
        }
    owners: dict[str, list[Process]] = {link: [] for link in sockets}
    for program in programs:
        for link in owners.keys() & _open_files(program.pid):
            owners[link].append(program)
    devices = dict(if_nameindex())
    for link, (protocol_name, found) in sockets.items():
        address = ip_address(found["idiag_src"])
        is_full = protocol_name == "tcp" and found["idiag_rqueue"] > found["idiag_wqueue"]
        yield Listener(
            protocol=protocol_name,
            address=(address.ipv4_mapped if isinstance(address, IPv6Address) else None) or address,
            port=found["idiag_sport"],
            ipv6_only=bool(found.get_attr("INET_DIAG_SKV6ONLY")),
            free_bind=bool((found.get_attr("INET_DIAG_SOCKOPT") or 0) & _FREE_BIND),
            device=devices.get(found["idiag_if"], ""),
            is_stuck=is_full or {owner.is_stopped for owner in owners[link]} == {True},
            owners=tuple(owners[link]),
        )


def _open_files(pid: int) -> Iterator[str]:
    with suppress(OSError):  # it has exited, or belongs to another user
        for number in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):  # it was closed
                yield os.readlink(f"/proc/{pid}/fd/{number}")
