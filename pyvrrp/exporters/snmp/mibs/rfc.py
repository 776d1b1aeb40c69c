"""VRRP-MIB (RFC 2787) and VRRPv3-MIB (RFC 6527).

VRRP-MIB shows the instances of version 2 with IPv4 addresses, VRRPv3-MIB all instances. In both, the index of an
instance begins with the kernel's number of its interface, also if it has a virtual MAC device.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from ipaddress import IPv4Address
from typing import Final

from pyvrrp.core.vrrp.snapshot import Cause, Stats
from pyvrrp.exporters.snmp.agentx import Oid, Type
from pyvrrp.exporters.snmp.mibs.mib import (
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
    ticks,
)
from pyvrrp.exporters.snmp.mibs.source import Instance, Source
from pyvrrp.model.vrrp import AuthType
from pyvrrp.observe.counter_names import COUNTER_NAMES
from pyvrrp.observe.status import Status
from pyvrrp.time_units import CENTISECOND, MILLISECOND, SECOND

VRRP2: Final = (1, 3, 6, 1, 2, 1, 68)
VRRP3: Final = (1, 3, 6, 1, 2, 1, 207)
_STATES: Final = {"BACKUP": 2, "MASTER": 3}
_INITIALIZE: Final = 1
_AUTHENTICATION: Final = {AuthType.PASS: 2, AuthType.AH: 3}
_ACTIVE: Final = 1
"""RowStatus."""
_NO_STATS: Final = Stats()
_REASONS: Final = {Cause.PRIORITY_ZERO: 1, Cause.HIGHER: 2, Cause.CANNOT_SERVE: 2, Cause.OWNER: 2}
_MASTER_NO_RESPONSE: Final = 3


def _stats(row: Instance) -> Stats:
    return _NO_STATS if row.state is None else row.state.stats


def _count(field: str) -> Callable[[Instance], int]:
    return lambda row: int(getattr(_stats(row), field))


def _total(field: str) -> Callable[[Source], int]:
    """The sum of a counter over all instances."""
    return lambda source: sum(getattr(_stats(row), field) for _, row in source.instances)


def _state(row: Instance) -> int:
    return _INITIALIZE if row.state is None else _STATES.get(row.state.state, _INITIALIZE)


def _mac(row: Instance) -> bytes | None:
    facts = row.source.links.get(row.device)
    return None if facts is None else facts.mac


def _uptime(row: Instance) -> int:
    """Hundredths of a second since the instance left INIT or FAULT."""
    if row.state is None or row.state.state not in _STATES:
        return 0
    began = [
        transition.at
        for transition in row.state.transitions
        if transition.old not in _STATES and transition.new in _STATES
    ]
    start = began[-1] if began else row.source.status.daemon.started
    return int(row.source.status.taken - start) // CENTISECOND


def master_reason(cause: Cause) -> int:
    """The reason why an instance became MASTER: priority(1), preempted(2) or masterNoResponse(3)."""
    return _REASONS.get(cause, _MASTER_NO_RESPONSE)


def _master_reason(row: Instance) -> int:
    """The reason why the instance became MASTER the last time, or notMaster(0)."""
    transitions = () if row.state is None else row.state.transitions
    return next(
        (master_reason(transition.cause) for transition in reversed(transitions) if transition.new == "MASTER"), 0
    )


PROTOCOL_ERRORS: Final = {"ip_ttl_err": 1, "vers_err": 2, "chk_err": 3}
"""Counters, and the values of vrrpv3StatisticsProtoErrReason."""


def protocol_errors(known: Mapping[str, int], earlier: Status | None, status: Status) -> dict[str, int]:
    """The last protocol error of each instance: the one whose counter has increased since the earlier status."""
    before = {instance.name: instance.stats for instance in earlier.instances} if earlier is not None else {}
    found = dict(known)
    for instance in status.instances:
        old = before.get(instance.name, _NO_STATS)
        for counter_name, number in PROTOCOL_ERRORS.items():
            if getattr(instance.stats, counter_name) > getattr(old, counter_name):
                found[instance.name] = number
    return found


MASTER_ADDRESS2: Final = (*VRRP2, 1, 3, 1, 7)
OPERATIONS2: Final = (
    text(2, "vrrpOperVirtualMacAddr", _mac),
    integer(3, "vrrpOperState", _state),
    switch(4, "vrrpOperAdminState", lambda row: True),
    integer(5, "vrrpOperPriority", lambda row: row.config.priority),
    integer(6, "vrrpOperIpAddrCount", lambda row: len(row.config.virtual_ipaddress)),
    Column(7, "vrrpOperMasterIpAddr", Type.IP_ADDRESS, lambda row: row.master_address or IPv4Address(0)),
    Column(8, "vrrpOperPrimaryIpAddr", Type.IP_ADDRESS, lambda row: row.primary_address or IPv4Address(0)),
    integer(
        9,
        "vrrpOperAuthType",
        lambda row: _AUTHENTICATION.get(row.config.authentication.type, 1) if row.config.authentication else 1,
    ),
    integer(11, "vrrpOperAdvertisementInterval", lambda row: row.config.advert_int // SECOND),
    switch(12, "vrrpOperPreemptMode", lambda row: row.config.preempt),
    ticks(13, "vrrpOperVirtualRouterUpTime", _uptime),
    integer(14, "vrrpOperProtocol", lambda row: 1),
    integer(15, "vrrpOperRowStatus", lambda row: _ACTIVE),
)
STATISTICS2: Final = tuple(
    counter(names.mib2[0], f"vrrpStats{names.mib2[1]}", _count(names.field)) for names in COUNTER_NAMES if names.mib2
)
NODE2: Final = (
    integer(1, "vrrpNodeVersion", lambda source: 2),
    switch(2, "vrrpNotificationCntl", lambda source: source.observers.enable_traps),
)
ROUTER2: Final = (
    counter(1, "vrrpRouterChecksumErrors", _total("chk_err")),
    counter(2, "vrrpRouterVersionErrors", _total("vers_err")),
    counter(3, "vrrpRouterVrIdErrors", _total("vrid_err")),
)

MASTER_ADDRESS3: Final = (*VRRP3, 1, 1, 1, 1, 3)
REASON3: Final = (*VRRP3, 1, 2, 5, 1, 2)
PROTOCOL_ERROR3: Final = (*VRRP3, 1, 2, 5, 1, 6)
OPERATIONS3: Final = (
    text(3, "vrrpv3OperationsMasterIpAddr", lambda row: row.master_address or _no_address(row)),
    text(4, "vrrpv3OperationsPrimaryIpAddr", lambda row: row.primary_address or _no_address(row)),
    text(5, "vrrpv3OperationsVirtualMacAddr", _mac),
    integer(6, "vrrpv3OperationsStatus", _state),
    gauge(7, "vrrpv3OperationsPriority", lambda row: row.config.priority),
    integer(8, "vrrpv3OperationsAddrCount", lambda row: len(row.config.virtual_ipaddress)),
    integer(9, "vrrpv3OperationsAdvInterval", lambda row: row.config.advert_int // CENTISECOND),
    switch(10, "vrrpv3OperationsPreemptMode", lambda row: row.config.preempt),
    switch(11, "vrrpv3OperationsAcceptMode", lambda row: row.config.accept),
    ticks(12, "vrrpv3OperationsUpTime", _uptime),
    integer(13, "vrrpv3OperationsRowStatus", lambda row: _ACTIVE),
)
STATISTICS3: Final = (
    *(
        # Only the first column has 32 bits.
        (counter if names.mib3[0] == 1 else counter64)(
            names.mib3[0], f"vrrpv3Statistics{names.mib3[1]}", _count(names.field)
        )
        for names in COUNTER_NAMES
        if names.mib3
    ),
    integer(2, "vrrpv3StatisticsNewMasterReason", _master_reason),
    integer(6, "vrrpv3StatisticsProtoErrReason", lambda row: row.source.protocol_errors.get(row.config.name, 0)),
    ticks(12, "vrrpv3StatisticsRowDiscontinuityTime", lambda row: 0),
    gauge(13, "vrrpv3StatisticsRefreshRate", lambda row: row.config.advert_int // MILLISECOND),
)
ROUTER3: Final = (
    counter64(1, "vrrpv3RouterChecksumErrors", _total("chk_err")),
    counter64(2, "vrrpv3RouterVersionErrors", _total("vers_err")),
    counter64(3, "vrrpv3RouterVrIdErrors", _total("vrid_err")),
    ticks(4, "vrrpv3GlobalStatisticsDiscontinuityTime", lambda source: 0),
)
_ASSOCIATED: Final = (integer(2, "RowStatus", lambda row: _ACTIVE),)


def _no_address(row: Instance) -> bytes:
    return bytes(4 if row.config.family == 4 else 16)


def index2(row: Instance) -> Oid | None:
    """The index of the instance in VRRP-MIB, or None if VRRP-MIB does not contain it."""
    index = row.source.index(row.config.interface)
    if index is None or row.config.version != 2 or row.config.family != 4 or not row.config.virtual_ipaddress:
        return None
    return index, row.config.virtual_router_id


def index3(row: Instance) -> Oid | None:
    """The index of the instance in VRRPv3-MIB, or None if VRRPv3-MIB does not contain it."""
    index = row.source.index(row.config.interface)
    if index is None or not row.config.virtual_ipaddress:
        return None
    return index, row.config.virtual_router_id, address_type(row.config.virtual_ipaddress[0].address) or 0


def _associated(rows: dict[Oid, Instance], *, with_length: bool) -> dict[Oid, object]:
    """A row for each advertised address. The index ends with the bytes of the address. Their number is before them if
    the type of the index allows several lengths (RFC 2578 §7.7)."""
    return {
        (*index, *([len(vip.address.packed)] if with_length else []), *vip.address.packed): vip
        for index, row in rows.items()
        for vip in row.config.virtual_ipaddress
    }


def tables2(source: Source) -> Iterator[Table]:
    """VRRP-MIB."""
    rows = {index: row for _, row in source.instances if (index := index2(row)) is not None}
    yield scalars((*VRRP2, 1), NODE2, source)
    yield scalars((*VRRP2, 2), ROUTER2, source)
    yield Table((*VRRP2, 1, 3, 1), OPERATIONS2, rows)
    yield Table((*VRRP2, 1, 4, 1), _ASSOCIATED, _associated(rows, with_length=False))
    yield Table((*VRRP2, 2, 4, 1), STATISTICS2, rows)


def tables3(source: Source) -> Iterator[Table]:
    """VRRPv3-MIB."""
    rows = {index: row for _, row in source.instances if (index := index3(row)) is not None}
    yield scalars((*VRRP3, 1, 2), ROUTER3, source)
    yield Table((*VRRP3, 1, 1, 1, 1), OPERATIONS3, rows)
    yield Table((*VRRP3, 1, 1, 2, 1), _ASSOCIATED, _associated(rows, with_length=True))
    yield Table((*VRRP3, 1, 2, 5, 1), STATISTICS3, rows)
