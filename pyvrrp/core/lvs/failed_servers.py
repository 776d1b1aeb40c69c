"""Finds clients that stick to a failed server in IPVS, and the sysctl that moves them to another one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from pyvrrp.model.lvs import Protocol, ServiceFlag, VirtualServer

GONE: Final = "net/ipv4/vs/expire_nodest_conn"
"""IPVS forgets the connections of a server that has left its table."""
WITHOUT_WEIGHT: Final = "net/ipv4/vs/expire_quiescent_template"
"""IPVS forgets which persistent clients belong to a server with weight 0."""


class StayingClients(NamedTuple):
    clients: str
    """Which clients stay where, as the beginning of a sentence."""
    setting: str | None
    """The kernel setting that lets them change, if it is 1. None: only without `inhibit_on_failure`."""


def staying_clients(virtual: VirtualServer, *, has_udp_mark: bool = False) -> Iterator[StayingClients]:
    """The clients of a virtual server that do not change to another server by themselves.

    `has_udp_mark`: the firewall gives its mark only to UDP packets. The configuration does not show that.
    """
    if len(virtual.real_servers) < 2 and virtual.sorry_server is None:
        return
    inhibited = any(real.inhibit_on_failure for real in virtual.real_servers.kinds())
    failed = "stay with a real server that has failed"
    if virtual.persistence_timeout:
        if inhibited:
            yield StayingClients(f"with inhibit_on_failure, persistent clients {failed}", WITHOUT_WEIGHT)
        if virtual.sorry_server is not None and virtual.sorry_server.inhibit:
            text = "with sorry_server_inhibit, persistent clients stay with the sorry server after an outage"
            yield StayingClients(text, WITHOUT_WEIGHT)
    is_udp = virtual.key.protocol is Protocol.UDP or has_udp_mark
    if is_udp and not virtual.flags & ServiceFlag.ONE_PACKET:
        if inhibited:
            yield StayingClients(f"with inhibit_on_failure, UDP clients {failed}", None)
        else:
            yield StayingClients(f"UDP clients that use the same port again {failed}", GONE)
