"""Chooses the ports of a VIP whose open connections stay with the old master."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

from pyvrrp.model.config import Config
from pyvrrp.model.lvs import Protocol
from pyvrrp.net import Address


class Flow(NamedTuple):
    """The addresses and ports of the TCP packets that arrive for one connection."""

    client: Address
    client_port: int
    vip: Address
    port: int

    @property
    def vip_and_port(self) -> tuple[Address, int]:
        return self.vip, self.port

    def from_other_end(self) -> Flow:
        """The flow of the client's socket, if the client is on this machine too."""
        return Flow(client=self.vip, client_port=self.port, vip=self.client, port=self.client_port)


def balanced_ports(config: Config) -> dict[Address, set[int]]:
    """The TCP ports of virtual servers, by address. Port 0 stands for all."""
    found: dict[Address, set[int]] = {}
    for server in config.virtual_servers:
        for key in server.services():
            if key.endpoint is not None and key.protocol is Protocol.TCP:
                found.setdefault(key.endpoint.address, set()).add(key.endpoint.port)
    return found


def local_ports(
    *, listening: Iterable[int], connected: Collection[int], translated: Iterable[int], balanced: Collection[int]
) -> tuple[int, ...]:
    """The ports of local programs and containers.

    A port with `connected` clients counts without a listening socket: its program may be stopping softly, or may have
    opened a connection from the VIP. A listening socket does not count if NAT or IPVS has `translated` the connections
    to its port, or if the port is `balanced` by a virtual server.
    """
    if 0 in balanced:
        return tuple(sorted(connected))
    return tuple(sorted(set(listening).difference(translated, balanced).union(connected)))


def required_ports(*, on_wildcard: Iterable[int], in_use: Collection[int], ephemeral: int) -> tuple[int, ...]:
    """The ports that listen on a wildcard address, and whose open connections show that they serve the VIP.

    The directors compare sockets that are bound to a VIP anyway. From `ephemeral` on, each has other numbers.
    """
    return tuple(sorted({port for port in on_wildcard if port in in_use and port < ephemeral}))
