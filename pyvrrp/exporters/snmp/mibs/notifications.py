"""SNMP notifications (traps) about changes between two statuses.

The variables of KEEPALIVED-MIB's notifications have no index, as in keepalived: their names end at the column.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from ipaddress import ip_address
from typing import Any, Final, TypeAlias

from pyvrrp.core.vrrp.snapshot import GroupSnapshot, Stats, Transition
from pyvrrp.data_classes import mutable
from pyvrrp.exporters.snmp.agentx import Oid, Type, Value, VarBind
from pyvrrp.exporters.snmp.mibs import global_objects, lvs, rfc, vrrp
from pyvrrp.exporters.snmp.mibs.mib import Column, value_of
from pyvrrp.exporters.snmp.mibs.source import STATES, UNKNOWN_STATE, Instance, Source
from pyvrrp.observe.layout import Rates
from pyvrrp.time_units import Micros

Notification: TypeAlias = "tuple[VarBind, ...]"

_TRAP_OID: Final = (1, 3, 6, 1, 6, 3, 1, 1, 4, 1, 0)
_GROUP_CHANGE: Final = (*vrrp.VRRP, 10, 0, 1)
_INSTANCE_CHANGE: Final = (*vrrp.VRRP, 10, 0, 2)
_SERVER_CHANGE: Final = (*lvs.CHECK, 5, 0, 1)
_QUORUM_CHANGE: Final = (*lvs.CHECK, 5, 0, 2)
_NEW_MASTER2: Final = (*rfc.VRRP2, 0, 1)
_NEW_MASTER3: Final = (*rfc.VRRP3, 0, 1)
_AUTHENTICATION_FAILURE2: Final = (*rfc.VRRP2, 0, 2)
_PROTOCOL_ERROR3: Final = (*rfc.VRRP3, 0, 2)
_PACKET_SOURCE2: Final = (*rfc.VRRP2, 1, 5)
_AUTHENTICATION_ERROR2: Final = (*rfc.VRRP2, 1, 6)
_AUTHENTICATION_ERRORS: Final = {"invalid_authtype": 1, "authtype_mismatch": 2, "auth_failure": 3}
"""Counters, and the values of vrrpTrapAuthErrorType."""
_GROUP: Final = (*vrrp.VRRP, 1, 1)
_INSTANCE: Final = (*vrrp.VRRP, 3, 1)
_SERVICE_ADDRESS: Final = (lvs.TYPE, lvs.GROUP_NAME, lvs.FWMARK, lvs.ADDRESS_TYPE, lvs.ADDRESS, lvs.PORT)
_SERVICE_COUNTS: Final = (lvs.SERVERS_UP, lvs.SERVERS_TOTAL)
_SERVER: Final = (lvs.SERVER_ADDRESS_TYPE, lvs.SERVER_ADDRESS, lvs.SERVER_PORT, lvs.SERVER_STATUS)


@mutable
class Changes:
    """Finds changes that have not been reported yet."""

    after: Micros = 0
    """Time of the last reported change of a VRRP state."""
    _stats: dict[str, Stats] = field(default_factory=dict)
    """The counters of each instance in the last status."""
    _quorums: dict[str, bool] = field(default_factory=dict)
    _servers: dict[tuple[str, str], bool] = field(default_factory=dict)

    def find(self, source: Source) -> list[Notification]:
        """Make notifications about all changes since the last call."""
        observers = source.observers
        found = []
        if source.status.vrrp is not None:
            found += list(self._vrrp(source))
            found += list(self._errors(source))
        if observers.enable_snmp_checker and source.status.lvs is not None:
            found += list(self._lvs(source))
        return found

    def stop(self, source: Source) -> Iterator[Notification]:
        """Make notifications about the end of all instances and sync groups, because the daemon stops."""
        if not source.observers.enable_snmp_vrrp:
            return
        for _, instance in source.instances:
            yield _instance_change(instance, "STOP")
        for group in source.config.vrrp_sync_groups:
            yield _group_change(source, group.name, "STOP")

    def _vrrp(self, source: Source) -> Iterator[Notification]:
        """Notifications about VRRP, in the order of the changes."""
        assert source.status.vrrp is not None
        changes: list[tuple[Micros, int, list[Notification]]] = []
        for _, instance in source.instances:
            if instance.state is not None:
                changes += [
                    (transition.at, 1, list(_instance(instance, transition)))
                    for transition in instance.state.transitions
                    if transition.at > self.after
                ]
        if source.observers.enable_snmp_vrrp:
            for group in source.status.vrrp.sync_groups:
                changes += [
                    (at, 2 if state == "MASTER" else 0, [_group_change(source, group.name, state)])
                    for at, state in _states_of_group(group, source)
                    if at > self.after
                ]
        changes.sort(key=lambda change: change[:2])
        for at, _, notifications in changes:
            self.after = max(self.after, at)
            yield from notifications

    def _errors(self, source: Source) -> Iterator[Notification]:
        """One notification for each kind of error that an instance has counted since the last status."""
        stats = {}
        for _, instance in source.instances:
            if instance.state is not None:
                name = instance.config.name
                stats[name] = instance.state.stats
                if name in self._stats:
                    yield from _errors(instance, self._stats[name], stats[name])
        self._stats = stats

    def _lvs(self, source: Source) -> Iterator[Notification]:
        rates = Rates(source.status)
        quorums, servers = {}, {}
        for _, config, state in source.virtual_servers:
            if state is None:
                continue
            service = lvs.Service(config, state, rates, source.config.global_defs)
            for server in lvs.servers(service):
                if server.real is None or server.state is None:
                    continue
                key = state.name, server.state.address
                servers[key] = server.state.alive
                # When the daemon starts, a working server is not reported.
                failed = any(checker.checked and not checker.up for checker in server.state.checkers)
                if self._servers.get(key, server.state.alive or failed) != server.state.alive:
                    about = _variables(lvs.REAL_SERVER_TABLE, _SERVER, server)
                    yield _notification(
                        _SERVER_CHANGE, *about, *_service(service), *_counts(service), _router_id(source)
                    )
            quorums[state.name] = state.quorum_up
            if self._quorums.get(state.name) != state.quorum_up:
                quorum = _variables(lvs.VIRTUAL_SERVER_TABLE, (lvs.QUORUM_STATUS, lvs.QUORUM), service)
                yield _notification(_QUORUM_CHANGE, *_service(service), *quorum, *_counts(service), _router_id(source))
        self._quorums, self._servers = quorums, servers


def _notification(kind: Oid, *variables: VarBind) -> Notification:
    return VarBind(_TRAP_OID, Value(Type.OBJECT_IDENTIFIER, kind)), *variables


def _router_id(source: Source) -> VarBind:
    return VarBind(global_objects.ROUTER_ID, Value(Type.OCTET_STRING, source.status.daemon.router_id.encode()))


def _variables(entry: Oid, columns: Sequence[Column], row: Any) -> Iterator[VarBind]:
    """The values of these columns, without an index."""
    for column in columns:
        if (value := value_of(column, row)) is not None:
            yield VarBind((*entry, column.number), value)


def _service(service: lvs.Service) -> Iterator[VarBind]:
    """The variables that identify a virtual server: its group, firewall mark or address."""
    columns = _SERVICE_ADDRESS if service.address is not None else _SERVICE_ADDRESS[:3]
    yield from _variables(lvs.VIRTUAL_SERVER_TABLE, (*columns, lvs.PROTOCOL), service)


def _counts(service: lvs.Service) -> Iterator[VarBind]:
    return _variables(lvs.VIRTUAL_SERVER_TABLE, _SERVICE_COUNTS, service)


def _states_of_group(group: GroupSnapshot, source: Source) -> Iterator[tuple[Micros, str]]:
    """The changes of a sync group's state, from those of its members."""
    members = [
        instance.state
        for _, instance in source.instances
        if instance.state is not None and instance.config.name in group.members
    ]
    changes = sorted(
        (transition.at, transition.instance, transition.new) for member in members for transition in member.transitions
    )
    states = {member.name: member.transitions[0].old for member in members if member.transitions}
    before = "INIT"
    for at, name, state in changes:
        states[name] = state
        now = set(states.values())
        if "FAULT" in now:
            group_state = "FAULT"
        elif now == {"MASTER"}:
            group_state = "MASTER"
        else:
            group_state = "BACKUP"
        if group_state != before:
            yield at, group_state
        before = group_state


def _group_change(source: Source, name: str, state: str) -> Notification:
    group = VarBind((*_GROUP, 2), Value(Type.OCTET_STRING, name.encode()))
    return _notification(_GROUP_CHANGE, group, _state(_GROUP, 3, state), _router_id(source))


def _instance_change(instance: Instance, state: str) -> Notification:
    (name,), (initial,) = (tuple(_variables(_INSTANCE, (vrrp.INSTANCE[at],), instance)) for at in (0, 3))
    return _notification(_INSTANCE_CHANGE, name, _state(_INSTANCE, 4, state), initial, _router_id(instance.source))


def _state(entry: Oid, column: int, state: str) -> VarBind:
    return VarBind((*entry, column), Value(Type.INTEGER, STATES.get(state, UNKNOWN_STATE)))


def _errors(instance: Instance, before: Stats, now: Stats) -> Iterator[Notification]:
    """About refused advertisements of one instance."""
    observers = instance.source.observers
    state = instance.state
    assert state is not None
    if observers.vrrp_mib and (index := rfc.index2(instance)) is not None:
        sender = ip_address(state.last_reject_source or "0.0.0.0")
        for number in _counted(_AUTHENTICATION_ERRORS, before, now):
            yield _notification(
                _AUTHENTICATION_FAILURE2,
                VarBind((*_PACKET_SOURCE2, *index), Value(Type.IP_ADDRESS, sender.packed)),
                VarBind((*_AUTHENTICATION_ERROR2, *index), Value(Type.INTEGER, number)),
            )
    if observers.vrrpv3_mib and (index := rfc.index3(instance)) is not None:
        for number in _counted(rfc.PROTOCOL_ERRORS, before, now):
            reason = VarBind((*rfc.PROTOCOL_ERROR3, *index), Value(Type.INTEGER, number))
            yield _notification(_PROTOCOL_ERROR3, reason)


def _counted(numbers: Mapping[str, int], before: Stats, now: Stats) -> list[int]:
    """The numbers of the counters that have increased."""
    return [number for counter, number in numbers.items() if getattr(now, counter) > getattr(before, counter)]


def _instance(instance: Instance, change: Transition) -> Iterator[Notification]:
    """Notifications about a change of an instance's state."""
    observers = instance.source.observers
    if observers.enable_snmp_vrrp:
        yield _instance_change(instance, change.new)
    if change.new != "MASTER":
        return
    address = instance.own_address
    packed = b"" if address is None else address.packed
    if observers.vrrp_mib and (index2 := rfc.index2(instance)) is not None:
        value = Value(Type.IP_ADDRESS, packed or bytes(4))
        yield _notification(_NEW_MASTER2, VarBind((*rfc.MASTER_ADDRESS2, *index2), value))
    if observers.vrrpv3_mib and (index3 := rfc.index3(instance)) is not None:
        yield _notification(
            _NEW_MASTER3,
            VarBind((*rfc.MASTER_ADDRESS3, *index3), Value(Type.OCTET_STRING, packed)),
            VarBind((*rfc.REASON3, *index3), Value(Type.INTEGER, rfc.master_reason(change.cause))),
        )
