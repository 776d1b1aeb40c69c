"""Branch `check` of KEEPALIVED-MIB: virtual servers, their groups, and real servers."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from ipaddress import IPv4Address
from typing import Final, TypeAlias

from pyvrrp.core.lvs.snapshot import RealServerSnapshot, Traffic, VirtualServerSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.exporters.snmp.agentx import Oid
from pyvrrp.exporters.snmp.mibs.mib import (
    Change,
    Column,
    Table,
    address_type,
    counter,
    counter64,
    gauge,
    integer,
    scalars,
    switch,
    text,
    writable,
)
from pyvrrp.exporters.snmp.mibs.source import KEEPALIVED, Source, per_entry, quoted
from pyvrrp.model.config import GlobalDefs
from pyvrrp.model.globals import IpvsTimeouts
from pyvrrp.model.lvs import AddressRange, GroupMark, Protocol, ServiceFlag, SorryServer, VirtualServer
from pyvrrp.model.real_server import (
    WEIGHT_MAX,
    Forwarding,
    RealServer,
    ServerDefaults,
    Tunnel,
    TunnelChecksum,
    TunnelType,
)
from pyvrrp.net import AF_INET, Address
from pyvrrp.observe.layout import Rate, Rates
from pyvrrp.time_units import SECOND, Micros

CHECK: Final = (*KEEPALIVED, 3)
VIRTUAL_SERVER_TABLE: Final = (*CHECK, 3, 1)
REAL_SERVER_TABLE: Final = (*CHECK, 4, 1)
_SCHEDULERS: Final = {
    name: number
    for number, name in enumerate(
        ("rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sh", "sed", "nq", "fo", "ovf", "mh", "twos"), 1
    )
}
_OTHER_SCHEDULER: Final = 99
_PROTOCOLS: Final = {Protocol.TCP: 1, Protocol.UDP: 2, Protocol.SCTP: 3}
_FORWARDING: Final = {Forwarding.NAT: 1, Forwarding.DR: 2, Forwarding.TUN: 3}
_TUNNELS: Final = {TunnelType.IPIP: 1, TunnelType.GUE: 2, TunnelType.GRE: 3}
_CHECKSUMS: Final = {TunnelChecksum.NOCSUM: 1, TunnelChecksum.CSUM: 2, TunnelChecksum.REMCSUM: 3}
_IPIP: Final = Tunnel(type=TunnelType.IPIP)
_NO_TRAFFIC: Final = Traffic()
_NO_RATE: Final[Rate] = (0.0,) * 5
_SINGLE_CLIENT: Final = IPv4Address("255.255.255.255")


@frozen
class Service:
    """A virtual server: its configuration, its state and the rates of its counters."""

    config: VirtualServer
    state: VirtualServerSnapshot | None
    rates: Rates
    definitions: GlobalDefs

    @property
    def checks(self) -> ServerDefaults:
        return self.config.defaults

    @property
    def traffic(self) -> Traffic:
        return (self.state.traffic if self.state else None) or _NO_TRAFFIC

    @property
    def rate(self) -> Rate:
        return (self.rates.of(self.state.name) if self.state else None) or _NO_RATE

    @property
    def address(self) -> Address | None:
        endpoint = self.config.key.endpoint
        return None if endpoint is None else endpoint.address

    @property
    def first(self) -> RealServer | SorryServer:
        """The real server whose forwarding method is shown for the virtual server."""
        return self.config.real_servers[0]


@frozen
class Server:
    """A real server or a sorry server."""

    config: RealServer | SorryServer
    state: RealServerSnapshot | None
    service: Service

    @property
    def real(self) -> RealServer | None:
        """None for the sorry server, which has no checks."""
        return self.config if isinstance(self.config, RealServer) else None

    @property
    def checks(self) -> ServerDefaults | None:
        return None if self.real is None else self.real.defaults or self.service.checks

    @property
    def traffic(self) -> Traffic:
        return (self.state.traffic if self.state else None) or _NO_TRAFFIC

    @property
    def rate(self) -> Rate:
        state, service = self.state, self.service.state
        if state is None or service is None:
            return _NO_RATE
        return self.service.rates.of(service.name, state.address) or _NO_RATE


Row: TypeAlias = Service | Server


def _rate(at: int) -> Callable[[Row], int]:
    return lambda row: round(row.rate[at])


_RATES: Final = ("RateCps", "RateInPPS", "RateOutPPS", "RateInBPS", "RateOutBPS")
"""Connections, packets and bytes per second."""


def _split_rates(first: int) -> tuple[Column, ...]:
    """Two columns for each rate: its low and its high 32 bits."""
    columns = []
    for at, name in enumerate(_RATES):
        get = _rate(at)
        columns.append(gauge(first + 2 * at, f"{name}Low", lambda row, get=get: get(row) & 0xFFFFFFFF))  # type: ignore[misc]
        columns.append(gauge(first + 2 * at + 1, f"{name}High", lambda row, get=get: get(row) >> 32))  # type: ignore[misc]
    return tuple(columns)


def _wide_rates(first: int) -> tuple[Column, ...]:
    return tuple(counter64(first + at, f"{name}64", _rate(at)) for at, name in enumerate(_RATES))


def _traffic(first: int) -> tuple[Column, ...]:
    return (
        counter(first, "StatsInPkts", lambda row: row.traffic.in_packets),
        counter(first + 1, "StatsOutPkts", lambda row: row.traffic.out_packets),
        counter64(first + 2, "StatsInBytes", lambda row: row.traffic.in_bytes),
        counter64(first + 3, "StatsOutBytes", lambda row: row.traffic.out_bytes),
        *(gauge(first + 4 + at, name, _rate(at)) for at, name in enumerate(_RATES)),
    )


def _traffic64(first: int) -> tuple[Column, ...]:
    return (
        counter64(first, "StatsConns64", lambda row: row.traffic.connections),
        counter64(first + 1, "StatsInPkts64", lambda row: row.traffic.in_packets),
        counter64(first + 2, "StatsOutPkts64", lambda row: row.traffic.out_packets),
        *_split_rates(first + 3),
    )


def _seconds(number: int, name: str, field: str) -> Column:
    def get(row: Row) -> int:
        return int(getattr(row.checks, field, 0)) // SECOND

    return gauge(number, name, get)


def _microseconds(number: int, name: str, field: str) -> Column:
    def get(row: Row) -> Micros:
        return int(getattr(row.checks, field, 0))

    return gauge(number, name, get)


def _tunnel(first: int, of: Callable[[Row], RealServer | SorryServer]) -> tuple[Column, ...]:
    def tunnel(row: Row) -> Tunnel | None:
        server = of(row)
        return server.tunnel or _IPIP if server.forwarding is Forwarding.TUN else None

    def get_port(row: Row) -> int | None:
        found = tunnel(row)
        return found.port if found is not None and found.type is TunnelType.GUE else None

    def get_checksum(row: Row) -> int | None:
        found = tunnel(row)
        return None if found is None or found.type is TunnelType.IPIP else _CHECKSUMS[found.checksum]

    return (
        integer(first, "TunnelType", lambda row: None if (found := tunnel(row)) is None else _TUNNELS[found.type]),
        gauge(first + 1, "TunnelPort", get_port),
        integer(first + 2, "TunnelCsum", get_checksum),
    )


def _alive(row: Service) -> int:
    servers = row.state.real_servers if row.state else ()
    return sum(server.alive for server in servers if not server.sorry)


def _quorum_up(row: Service) -> bool:
    return row.state is not None and row.state.quorum_up


def _service_type(row: Service) -> int:
    """The kind of virtual server: fwmark(1), ip(2) or group(3)."""
    if row.config.group is not None:
        return 3
    return 1 if row.config.key.endpoint is None else 2


def _service_family(row: Service) -> int:
    """The address family: ipv4(1) or ipv6(2). For a group, it is that of the real servers."""
    family = row.config.key.family
    if family:
        return 1 if family == AF_INET else 2
    return address_type(row.first.endpoint.address) or 0


def _mask(row: Service) -> IPv4Address | None:
    """The IPv4 mask for persistence: clients in the same network use the same real server."""
    if _service_family(row) != 1:
        return None
    mask = row.config.persistence_netmask
    return mask if isinstance(mask, IPv4Address) else _SINGLE_CLIENT


def _prefix(row: Service) -> int | None:
    """The IPv6 prefix length for persistence. For a firewall mark or a group, and without a setting, it is the number
    that the kernel gets, as in keepalived."""
    if row.address is not None and row.address.version == 4:
        return None
    mask = row.config.persistence_netmask
    return mask if isinstance(mask, int) else int.from_bytes((mask or _SINGLE_CLIENT).packed, sys.byteorder)


def _flag(number: int, name: str, flag: ServiceFlag) -> Column:
    """A flag of the service. What it means depends on the scheduler, so that several columns show the same flag."""
    return switch(number, name, lambda row: row.config.flags & flag)


TYPE: Final = integer(2, "Type", _service_type)
GROUP_NAME: Final = text(3, "NameOfGroup", lambda row: row.config.key.group)
FWMARK: Final = gauge(4, "FwMark", lambda row: row.config.key.fwmark or None)
ADDRESS_TYPE: Final = integer(5, "AddrType", _service_family)
ADDRESS: Final = text(6, "Address", lambda row: row.address)
PORT: Final = gauge(7, "Port", lambda row: None if row.address is None else row.config.key.endpoint.port)
PROTOCOL: Final = integer(8, "Protocol", lambda row: _PROTOCOLS.get(row.config.key.protocol))
SERVERS_TOTAL: Final = gauge(20, "RealServersTotal", lambda row: len(row.config.real_servers))
SERVERS_UP: Final = gauge(21, "RealServersUp", _alive)
QUORUM: Final = gauge(22, "Quorum", lambda row: row.config.quorum)
QUORUM_STATUS: Final = switch(23, "QuorumStatus", _quorum_up)

VIRTUAL_SERVER: Final = (
    TYPE,
    GROUP_NAME,
    FWMARK,
    ADDRESS_TYPE,
    ADDRESS,
    PORT,
    PROTOCOL,
    integer(9, "LoadBalancingAlgo", lambda row: _SCHEDULERS.get(row.config.scheduler, _OTHER_SCHEDULER)),
    integer(10, "LoadBalancingKind", lambda row: _FORWARDING[row.first.forwarding]),
    switch(11, "Status", lambda row: row.state is not None and row.state.in_kernel is not False),
    text(12, "VirtualHost", lambda row: row.config.virtualhost),
    switch(13, "Persist", lambda row: row.config.persistence_timeout),
    gauge(14, "PersistTimeout", lambda row: row.config.persistence_timeout or None),
    text(15, "PersistGranularity", _mask),
    _seconds(16, "DelayLoop", "delay_loop"),
    switch(17, "HaSuspend", lambda row: row.config.ha_suspend),
    switch(18, "Alpha", lambda row: row.checks.alpha),
    switch(19, "Omega", lambda row: row.config.omega),
    SERVERS_TOTAL,
    SERVERS_UP,
    QUORUM,
    QUORUM_STATUS,
    text(24, "QuorumUp", lambda row: quoted(row.config.quorum_up)),
    text(25, "QuorumDown", lambda row: quoted(row.config.quorum_down)),
    gauge(26, "Hysteresis", lambda row: row.config.hysteresis),
    gauge(27, "StatsConns", lambda row: row.traffic.connections),
    *_traffic(28),
    _flag(37, "OPS", ServiceFlag.ONE_PACKET),
    *_traffic64(38),
    gauge(51, "PersistGranularity6", _prefix),
    switch(52, "Hashed", lambda row: False),
    _flag(53, "SHFallback", ServiceFlag.SCHED_1),
    _flag(54, "SHPort", ServiceFlag.SCHED_2),
    _flag(55, "Sched3", ServiceFlag.SCHED_3),
    integer(56, "ActionWhenDown", lambda row: 2 if row.checks.inhibit_on_failure else 1),
    gauge(57, "Retry", lambda row: row.checks.retry),
    _seconds(58, "DelayBeforeRetry", "delay_before_retry"),
    _seconds(59, "Warmup", "warmup"),
    integer(60, "Weight", lambda row: row.checks.weight),
    switch(61, "SmtpAlert", lambda row: row.definitions.mails_quorum(row.config)),
    _flag(62, "MHFallback", ServiceFlag.SCHED_1),
    _flag(63, "MHPort", ServiceFlag.SCHED_2),
    _microseconds(64, "DelayLoopUsec", "delay_loop"),
    _microseconds(65, "DelayBeforeRetrUsec", "delay_before_retry"),
    _microseconds(66, "WarmupUsec", "warmup"),
    _microseconds(67, "ConnTimeoutUsec", "connect_timeout"),
    *_tunnel(68, lambda row: row.first),  # type: ignore[union-attr]  # a virtual server
    text(71, "Name", lambda row: row.config.snmp_name),
    text(72, "QuorumUpPath", lambda row: row.config.quorum_up and row.config.quorum_up.words[0]),
    text(73, "QuorumDownPath", lambda row: row.config.quorum_down and row.config.quorum_down.words[0]),
    *_wide_rates(74),
)


def _weight(row: Server) -> int | None:
    """The weight in IPVS while the server is up, and the configured one while it is down."""
    if row.real is None:
        return None
    return row.state.weight if row.state is not None and row.state.alive else row.real.weight


def _new_weight(row: Server, value: int) -> Change | None:
    if row.real is None or not 0 <= value <= WEIGHT_MAX:
        return None
    service, server = str(row.service.config.key), str(row.real.endpoint)
    return Change(virtual_server=service, real_server=server, field="weight", value=value)


def _failed_checks(row: Server) -> int | None:
    if row.real is None:
        return None
    return 0 if row.state is None else sum(not checker.up for checker in row.state.checkers)


def _inhibit(row: Server) -> int | None:
    """What happens to a failed server: remove(1) or inhibit(2)."""
    if row.real is None:
        return None
    return 2 if row.real.inhibit_on_failure else 1


SERVER_ADDRESS_TYPE: Final = integer(3, "AddrType", lambda row: address_type(row.config.endpoint.address))
SERVER_ADDRESS: Final = text(4, "Address", lambda row: row.config.endpoint.address)
SERVER_PORT: Final = gauge(5, "Port", lambda row: row.config.endpoint.port)
SERVER_STATUS: Final = switch(6, "Status", lambda row: row.real and (row.state is not None and row.state.alive))

REAL_SERVER: Final = (
    integer(2, "Type", lambda row: 2 if row.real is None else 1),
    SERVER_ADDRESS_TYPE,
    SERVER_ADDRESS,
    SERVER_PORT,
    SERVER_STATUS,
    writable(integer(7, "Weight", _weight), _new_weight),
    gauge(8, "UpperConnectionLimit", lambda row: row.real and (row.real.upper_threshold or None)),
    gauge(9, "LowerConnectionLimit", lambda row: row.real and (row.real.lower_threshold or None)),
    integer(10, "ActionWhenDown", _inhibit),
    text(11, "NotifyUp", lambda row: row.real and quoted(row.real.notify_up)),
    text(12, "NotifyDown", lambda row: row.real and quoted(row.real.notify_down)),
    gauge(13, "FailedChecks", _failed_checks),
    gauge(14, "StatsConns", lambda row: row.traffic.connections),
    gauge(15, "StatsActiveConns", lambda row: row.state.active_connections if row.state else 0),
    gauge(16, "StatsInactiveConns", lambda row: row.state.inactive_connections if row.state else 0),
    gauge(17, "StatsPersistentConns", lambda row: 0),
    *_traffic(18),
    *_traffic64(27),
    integer(40, "ForwardingMethod", lambda row: _FORWARDING[row.config.forwarding]),
    text(41, "VirtualHost", lambda row: row.real and row.real.virtualhost),
    switch(42, "Alpha", lambda row: getattr(row.checks, "alpha", False)),
    gauge(43, "Retry", lambda row: getattr(row.checks, "retry", 0)),
    _seconds(44, "DelayBeforeRetry", "delay_before_retry"),
    _seconds(45, "Warmup", "warmup"),
    _seconds(46, "DelayLoop", "delay_loop"),
    switch(47, "SmtpAlert", lambda row: row.real is not None and row.service.definitions.mails_checks(row.real)),
    _microseconds(48, "DelayBeforeRetryUsec", "delay_before_retry"),
    _microseconds(49, "WarmupUsec", "warmup"),
    _microseconds(50, "DelayLoopUsec", "delay_loop"),
    _microseconds(51, "ConnTimeoutUsec", "connect_timeout"),
    *_tunnel(52, lambda row: row.config),  # type: ignore[arg-type, return-value]  # a real server
    text(55, "Name", lambda row: row.real and row.real.snmp_name),
    text(56, "NotifyUpPath", lambda row: row.real and row.real.notify_up and row.real.notify_up.words[0]),
    text(57, "NotifyDownPath", lambda row: row.real and row.real.notify_down and row.real.notify_down.words[0]),
    *_wide_rates(58),
    gauge(
        63, "NotRunCheckers", lambda row: sum(not checker.checked for checker in row.state.checkers) if row.state else 0
    ),
)


def _entry_type(entry: GroupMark | AddressRange) -> int:
    """The kind of a group's entry: fwmark(1), ip(2) or range(3)."""
    if isinstance(entry, GroupMark):
        return 1
    return 2 if entry.first == entry.last else 3


def _address_of(number: int, name: str, field: str, kind: int) -> Column:
    """A column with an address. Only entries of this kind have it."""
    return text(number, name, lambda entry: getattr(entry, field) if _entry_type(entry) == kind else None)


GROUP_MEMBER: Final = (
    integer(2, "Type", _entry_type),
    gauge(3, "FwMark", lambda entry: getattr(entry, "mark", None)),
    integer(4, "AddrType", lambda entry: address_type(getattr(entry, "first", None))),
    _address_of(5, "Address", "first", 2),
    _address_of(6, "Addr1", "first", 3),
    _address_of(7, "Addr2", "last", 3),
    gauge(8, "Port", lambda entry: getattr(entry, "port", None)),
)

SYNC_DAEMON: Final = (
    switch(1, "Enabled", lambda daemon: daemon is not None),
    text(2, "Interface", lambda daemon: getattr(daemon, "interface", None)),
    text(3, "VrrpInstance", lambda daemon: getattr(daemon, "instance", None)),
    integer(4, "SyncId", lambda daemon: getattr(daemon, "id", None)),
    integer(5, "MaxLen", lambda daemon: getattr(daemon, "maxlen", None)),
    integer(6, "Port", lambda daemon: getattr(daemon, "port", None)),
    integer(7, "TTL", lambda daemon: getattr(daemon, "ttl", None)),
    integer(8, "McastGroupAddrType", lambda daemon: address_type(getattr(daemon, "group", None))),
    text(9, "McastGroupAddrValue", lambda daemon: getattr(daemon, "group", None)),
)
_TIMEOUTS: Final = (
    integer(1, "lvsTimeoutTcp", lambda timeouts: timeouts.tcp or None),
    integer(2, "lvsTimeoutTcpFin", lambda timeouts: timeouts.tcpfin or None),
    integer(3, "lvsTimeoutUdp", lambda timeouts: timeouts.udp or None),
)


def servers(service: Service) -> Iterator[Server]:
    """The servers of a virtual server. The sorry server comes first, as in keepalived."""
    states = {(server.address, server.sorry): server for server in service.state.real_servers} if service.state else {}
    sorry = service.config.sorry_server
    if sorry is not None:
        yield Server(sorry, states.get((str(sorry.endpoint), True)), service)
    for server in service.config.real_servers:
        yield Server(server, states.get((str(server.endpoint), False)), service)


def tables(source: Source) -> Iterator[Table]:
    rates = source.rates or Rates(source.status)
    services: dict[Oid, Service] = {
        (number,): Service(config, state, rates, source.config.global_defs)
        for number, config, state in source.virtual_servers
    }
    groups = source.config.virtual_server_groups
    members: dict[Oid, object] = {}
    for number, group in enumerate(groups, 1):
        members |= per_entry((number,), [*group.marks, *group.ranges])
    backends: dict[Oid, object] = {}
    for index, service in services.items():
        backends |= per_entry(index, servers(service))
    yield Table((*CHECK, 1, 1), (text(2, "Name", lambda group: group.name),), per_entry((), groups))
    yield Table((*CHECK, 2, 1), GROUP_MEMBER, members)
    yield Table(VIRTUAL_SERVER_TABLE, VIRTUAL_SERVER, services)
    yield Table(REAL_SERVER_TABLE, REAL_SERVER, backends)
    ipvs = source.config.global_defs.ipvs
    yield scalars((*CHECK, 6), SYNC_DAEMON, ipvs and ipvs.lvs_sync_daemon)
    yield scalars((*CHECK, 7), _TIMEOUTS, (ipvs and ipvs.lvs_timeouts) or IpvsTimeouts())
