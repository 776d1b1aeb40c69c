"""Completes IPVS copies, so that the kernel binds them to their real servers. This module does no I/O.

IPVS finds the service of a copy by its firewall mark or its VIP, and then the real server by its
address and port. Two kinds of records lack a part of that:

- The template of a mark, or of all ports of a VIP, has the real port 0 even if its server has a
  port. IPVS discards an unbound template, so the client would get another server.
- A UDP flow from /proc/net/ip_vs_conn has no mark. `expire_nodest_conn` misses an unbound flow, so
  it would stay with a failed server.

TCP and SCTP connections get no mark. They cannot move to another server, and IPVS would drop their
bound copies if a check fails only on the backup. The exception is TUN: an unbound copy forwards
nothing to the real server.

The missing parts come from the configuration, because IPVS lacks a server while its check fails,
and never changes the mark or the port of an existing entry.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from ipaddress import ip_address
from socket import IPPROTO_TCP, IPPROTO_UDP
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.extensions.link.helper_settings import BindingPool
from pyvrrp.wire import ipvs_connections as ipvs

_CACHED_SERVICES: Final = 4096
_FTP_DATA_PORT: Final = 20
_FTP_PORT: Final = 21
_FIRST_HIGH_PORT: Final = 1024

_Marks: TypeAlias = tuple[int, ...]
"""The firewall marks of one pool. A group can have several, and a pool for a VIP has none."""


class _VirtualPort(NamedTuple):
    protocol: int
    port: int


class _MarkedServer(NamedTuple):
    mark: int
    server: bytes


class _RealPort(NamedTuple):
    server: bytes
    port: int
    """0 if IPVS does not translate the port."""


class _VipRange(NamedTuple):
    first: bytes
    last: bytes
    marks: _Marks
    ports: dict[bytes, int]
    """The port of each real server."""


class Binder:
    """Hundreds of pools can share their real servers, so it looks them up in indexes."""

    def __init__(self, pools: Sequence[BindingPool]) -> None:
        self.pools = pools
        self._servers: set[bytes] = set()
        self._ranges: dict[_VirtualPort, list[_VipRange]] = {}
        """The VIPs for each protocol and virtual port."""
        self._template_ports: dict[_MarkedServer, int] = {}
        """The real port for each mark and real server."""
        self._firewall_marks: dict[_RealPort, set[_Marks]] = {}
        """The marks of the pools without VIPs."""
        for pool in pools:
            self._add_pool(pool)
        # A large table has many records for few services.
        self._cached_ranges = lru_cache(_CACHED_SERVICES)(self._find_ranges)

    def _add_pool(self, pool: BindingPool) -> None:
        ports: dict[bytes, int] = {}
        for address, port in pool.servers:
            server = ip_address(address).packed
            self._servers.add(server)
            ports.setdefault(server, port)
            for mark in pool.marks:
                self._template_ports.setdefault(_MarkedServer(mark, server), port)
            if not pool.ranges:
                real_port = _RealPort(server, 0 if pool.is_persistent else port)
                self._firewall_marks.setdefault(real_port, set()).add(pool.marks)
        for first, last, virtual_port in pool.ranges:
            vips = _VipRange(ip_address(first).packed, ip_address(last).packed, pool.marks, ports)
            self._ranges.setdefault(_VirtualPort(pool.protocol, virtual_port), []).append(vips)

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
        if server not in self._servers:
            return record
        protocol, virtual_port, real_port, _ = ipvs.destination(record)
        vip = ipvs.virtual_address(record)
        if ipvs.is_template(record):
            if real_port:
                return record
            return ipvs.with_real_port(record, self._find_port(protocol, vip, server))
        if protocol != IPPROTO_UDP and not ipvs.is_tunneled(record):
            return record
        if ipvs.mark(record):  # the master's sync daemon has reported it
            return record
        candidates = self._find_marks(protocol, vip, virtual_port, server, real_port)
        mark = _choose_mark(candidates, is_tunneled=ipvs.is_tunneled(record))
        return ipvs.with_mark(record, mark)

    def _find_port(self, protocol: int, target: bytes, server: bytes) -> int:
        """Return the real port for a template, or 0. Without a protocol, `target` begins with a mark.

        If the pool has the address twice, either port leads the client to the same place: IPVS does
        not translate the ports of such a template's connections.
        """
        if not protocol:
            mark = int.from_bytes(target[:4], "big")
            return self._template_ports.get(_MarkedServer(mark, server), 0)
        for vips in self._cached_ranges(protocol, target, 0):
            if server in vips.ports:
                return vips.ports[server]
        return 0

    def _find_marks(self, protocol: int, vip: bytes, virtual_port: int, server: bytes, real_port: int) -> set[_Marks]:
        """Return the marks of each pool that can have this flow."""
        ranges = self._cached_ranges(protocol, vip, virtual_port)
        candidates = {vips.marks for vips in ranges if server in vips.ports}
        if not candidates:
            # Only the firewall knows the VIPs of the other pools, so the real port must decide.
            candidates.update(self._firewall_marks.get(_RealPort(server, real_port), ()))
            if real_port == virtual_port:
                candidates.update(self._firewall_marks.get(_RealPort(server, 0), ()))
        return candidates

    def _find_ranges(self, protocol: int, vip: bytes, port: int) -> list[_VipRange]:
        """Return the ranges that have this VIP, with this port or with all ports."""
        found = []
        service_ports = {port, 0}
        if protocol == IPPROTO_TCP and (port == _FTP_DATA_PORT or port >= _FIRST_HIGH_PORT):
            service_ports.add(_FTP_PORT)  # IPVS can give such a service the data connections too
        for service_port in service_ports:
            for vips in self._ranges.get(_VirtualPort(protocol, service_port), ()):
                is_same_family = len(vip) == len(vips.first)
                if is_same_family and vips.first <= vip <= vips.last:
                    found.append(vips)
        return found


def _choose_mark(candidates: set[_Marks], *, is_tunneled: bool) -> int:
    """Return the mark for a flow that belongs to one of these pools, or 0.

    With the mark of a wrong pool, a failed check of that pool would end a working flow. Only a
    tunneled flow takes that risk, because it would always break without a mark.
    """
    if len(candidates) > 1 and not is_tunneled:
        return 0
    marks = min(candidates, default=())
    return marks[0] if marks else 0  # the marks of one group share their health checks
