"""Completes IPVS copies, so that the kernel binds them to their real servers. This module does no I/O.

IPVS finds the service of a copy by its firewall mark or its VIP, and then the real server by its
address and port. Two kinds of records lack a part of that:

- The template of a mark, or of all ports of a VIP, has the real port 0 even if its server has a
  port. IPVS discards an unbound template, so the client would get another server.
- A connection from /proc/net/ip_vs_conn has no mark. `expire_nodest_conn` misses an unbound
  connection, so a UDP flow would stay with a failed server.

The missing parts come from the configuration, because IPVS lacks a server while its check fails,
and never changes the mark or the port of an existing entry.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from ipaddress import ip_address
from socket import IPPROTO_UDP
from typing import Final

from pyvrrp.daemon.connections.place import BindingPool
from pyvrrp.wire import ipvs_connections as ipvs

_CACHED_DESTINATIONS: Final = 4096
_FTP_DATA_PORT: Final = 20
_FTP_PORT: Final = 21
_FIRST_HIGH_PORT: Final = 1024


class Binder:
    def __init__(self, pools: Sequence[BindingPool]) -> None:
        self.pools = pools
        self._by_server: dict[bytes, list[tuple[BindingPool, int]]] = {}
        """For the address of each real server: its pools, and its port in each."""
        for pool in pools:
            for address, port in pool.servers:
                self._by_server.setdefault(ip_address(address).packed, []).append((pool, port))
        # A large table has many records for few destinations.
        self._cached_port = lru_cache(_CACHED_DESTINATIONS)(self._find_port)
        self._cached_mark = lru_cache(_CACHED_DESTINATIONS)(self._find_mark)

    def prepare(self, records: list[bytes]) -> list[bytes]:
        """Return what the kernel must get for these records, in this order."""
        if not self.pools:
            return records
        prepared = []
        for record in map(self.complete, records):
            prepared.append(record)
            is_udp_flow = ipvs.protocol(record) == IPPROTO_UDP and not ipvs.is_template(record)
            if is_udp_flow and ipvs.mark(record):
                # The counters of a mark mix all protocols, so `drain --wait` would take an active
                # flow for a TCP connection. But only an active record can change a flow's server.
                prepared.append(ipvs.inactive(record))
        return prepared

    def complete(self, record: bytes) -> bytes:
        """Return the record in the form that this director's kernel needs."""
        server = ipvs.real_address(record)
        if server not in self._by_server:
            return record
        protocol, virtual_port, real_port, _ = ipvs.destination(record)
        vip = ipvs.virtual_address(record)
        if ipvs.is_template(record):
            if real_port:
                return record
            return ipvs.with_real_port(record, self._cached_port(protocol, vip, server))
        if ipvs.mark(record):  # the master's sync daemon has reported it
            return record
        mark = self._cached_mark(protocol, vip, virtual_port, server, real_port)
        return ipvs.with_mark(record, mark)

    def _find_port(self, protocol: int, target: bytes, server: bytes) -> int:
        """Return the real port for a template, or 0. Without a protocol, `target` begins with a mark.

        If the pool has the address twice, either port leads the client to the same place: IPVS does
        not translate the ports of such a template's connections.
        """
        for pool, port in self._by_server[server]:
            if protocol:
                if _has_service(pool, protocol, target, 0):
                    return port
            elif int.from_bytes(target[:4], "big") in pool.marks:
                return port
        return 0

    def _find_mark(self, protocol: int, vip: bytes, virtual_port: int, server: bytes, real_port: int) -> int:
        """Return the mark for a connection. It is 0 unless exactly one pool can have the connection.

        With the mark of a wrong pool, a failed check of that pool would end a working connection.
        """
        by_address: set[tuple[int, ...]] = set()
        by_firewall: set[tuple[int, ...]] = set()
        for pool, port in self._by_server[server]:
            if pool.ranges:
                if _has_service(pool, protocol, vip, virtual_port):
                    by_address.add(pool.marks)
                continue
            # Only the firewall knows the VIPs and ports of this pool, so the real port must decide.
            keeps_port = pool.is_persistent or port == 0
            if real_port == (virtual_port if keeps_port else port):
                by_firewall.add(pool.marks)
        candidates = by_address or by_firewall
        if len(candidates) != 1:
            return 0
        marks = candidates.pop()
        return marks[0] if marks else 0  # the marks of one group share their health checks


def _has_service(pool: BindingPool, protocol: int, vip: bytes, port: int) -> bool:
    """Whether the pool has this VIP and port among its addresses."""
    if protocol != pool.protocol:
        return False
    service_ports = {port, 0}
    if pool.is_persistent and (port == _FTP_DATA_PORT or port >= _FIRST_HIGH_PORT):
        service_ports.add(_FTP_PORT)  # IPVS gives such a service the data connections too
    for first, last, service_port in pool.ranges:
        if service_port in service_ports:
            lowest = ip_address(first).packed
            if len(vip) == len(lowest) and lowest <= vip <= ip_address(last).packed:
                return True
    return False
