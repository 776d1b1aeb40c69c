"""How the transfers of an FTP session reach its real server. Weight 0 can break both ways, depending on a sysctl."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from pyvrrp.model.lvs import Protocol, VirtualServer
from pyvrrp.model.real_server import Forwarding

FTP_PORT: Final = 21


def client_ports(virtual: VirtualServer) -> set[int]:
    """The TCP ports to which clients connect. For a firewall mark and for port 0, those of the real servers."""
    ports = set()
    if virtual.group is not None and virtual.key.protocol is Protocol.TCP:
        ports = {range_.port for range_ in virtual.group.ranges}
    elif virtual.key.endpoint is not None and virtual.key.protocol is Protocol.TCP:
        ports = {virtual.key.endpoint.port}
    if 0 in ports or virtual.key.fwmark or (virtual.group is not None and virtual.group.marks):
        ports.update(endpoint.port for endpoint, _ in virtual.real_servers.places())
    return ports


def has_persistent_transfers(virtual: VirtualServer) -> bool:
    """Whether persistence leads them to their server. With expire_quiescent_template, weight 0 ends that."""
    return bool(virtual.persistence_timeout) and FTP_PORT in client_ports(virtual)


def has_translated_transfers(virtual: VirtualServer, module_ports: Collection[int]) -> bool:
    """Whether they depend on the entries that the module ip_vs_ftp creates for sessions on these ports.

    With expire_nodest_conn, IPVS discards such an entry if its server has weight 0.
    """
    if client_ports(virtual).isdisjoint(module_ports) or has_persistent_transfers(virtual):
        return False
    return any(real.forwarding is Forwarding.NAT for real in virtual.real_servers.kinds())
