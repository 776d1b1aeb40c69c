"""Branch `vrrp` of KEEPALIVED-MIB except routes and rules: sync groups, instances, addresses and trackers."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from pyvrrp.core.vrrp.snapshot import GroupSnapshot, TrackerSnapshot
from pyvrrp.exporters.snmp.agentx import Oid
from pyvrrp.exporters.snmp.mibs.mib import Change, Column, Table, address_type, gauge, integer, switch, text, writable
from pyvrrp.exporters.snmp.mibs.source import (
    KEEPALIVED,
    NOTIFY,
    STATES,
    UNKNOWN_STATE,
    Instance,
    Source,
    per_entry,
    quoted,
)
from pyvrrp.model.addresses import Scope, VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.notify import Notify
from pyvrrp.model.tracked import Tracked, Tracker, TrackProcess
from pyvrrp.model.vrrp import State, SyncGroup
from pyvrrp.time_units import CENTISECOND, SECOND

VRRP: Final = (*KEEPALIVED, 2)
SCOPES: Final = {Scope.HOST: 1, Scope.LINK: 2, Scope.SITE: 5, Scope.GLOBAL: 14}
"""The InetScopeType for each scope of the kernel."""
_NO_ADDRESS: Final = bytes(4)


def _has_script(notify: Notify) -> bool:
    names = ("notify_master", "notify_backup", "notify_fault", "notify_stop", "notify_deleted", "notify")
    return any(getattr(notify, name) for name in names)


# Sync groups

_Group = tuple[SyncGroup, "GroupSnapshot | None", Config]


def _group_notify(row: _Group) -> Notify:
    return row[0].notify or NOTIFY


GROUP: Final = (
    text(2, "Name", lambda row: row[0].name),
    integer(3, "State", lambda row: STATES.get(row[1].state, UNKNOWN_STATE) if row[1] else UNKNOWN_STATE),
    switch(4, "SmtpAlert", lambda row: row[2].global_defs.mails_states(row[0])),
    switch(5, "NotifyExec", lambda row: _has_script(_group_notify(row))),
    text(6, "ScriptMaster", lambda row: quoted(_group_notify(row).notify_master)),
    text(7, "ScriptBackup", lambda row: quoted(_group_notify(row).notify_backup)),
    text(8, "ScriptFault", lambda row: quoted(_group_notify(row).notify_fault)),
    text(9, "Script", lambda row: quoted(_group_notify(row).notify)),
    switch(10, "TrackingWeight", lambda row: row[0].sync_group_tracking_weight),
    text(11, "ScriptStop", lambda row: quoted(_group_notify(row).notify_stop)),
)
MEMBER: Final = (text(2, "Name", lambda name: name),)


# Instances


def _state(row: Instance) -> int:
    return UNKNOWN_STATE if row.state is None else STATES.get(row.state.state, UNKNOWN_STATE)


def _wanted_state(row: Instance) -> int:
    """The state that the instance would have without the faults of other members of its sync group."""
    alone = row.state is not None and row.state.sync_group is None
    return STATES["BACKUP"] if alone and _state(row) == STATES["FAULT"] else _state(row)


def _advert_int(row: Instance) -> int:
    """The advertisement interval: seconds in version 2, hundredths of a second in version 3."""
    return row.config.advert_int // (SECOND if row.config.version == 2 else CENTISECOND)


def _accept(row: Instance) -> int:
    """The accept mode. It is 0 in version 2, which does not have it."""
    if row.config.version == 2:
        return 0
    return 1 if row.config.accept else 2


def _sync_daemon(row: Instance) -> str | None:
    """The interface of the IPVS sync daemon that follows the instance."""
    ipvs = row.source.config.global_defs.ipvs
    daemon = None if ipvs is None else ipvs.lvs_sync_daemon
    return daemon.interface if daemon is not None and daemon.instance == row.config.name else None


def _own(row: Instance, kind: Tracker) -> list[Tracked]:
    """The trackers of the instance itself, without those of its sync group."""
    groups = row.source.config.vrrp_sync_groups
    shared = {tracked.name for group in groups if row.config.name in group.members for tracked in getattr(group, kind)}
    return [tracked for tracked in getattr(row.config, kind) if tracked.name not in shared]


def _addresses_set(row: Instance) -> bool:
    return row.state is not None and any(address.present for address in row.state.addresses)


def _priority(row: Instance, value: int) -> Change | None:
    return Change(instance=row.config.name, field="priority", value=value) if 0 < value < 256 else None


def _switched(field: str, *versions: int) -> Callable[[Instance, int], Change | None]:
    """Make a function that sets a field to true(1) or false(2). `versions`: the VRRP versions that have it; empty:
    all."""

    def change(row: Instance, value: int) -> Change | None:
        allowed = value in (1, 2) and (not versions or row.config.version in versions)
        return Change(instance=row.config.name, field=field, value=int(value == 1)) if allowed else None

    return change


INSTANCE: Final = (
    text(2, "Name", lambda row: row.config.name),
    gauge(3, "VirtualRouterId", lambda row: row.config.virtual_router_id),
    integer(4, "State", _state),
    integer(5, "InitialState", lambda row: 2 if row.config.state is State.MASTER or row.config.is_owner else 1),
    integer(6, "WantedState", _wanted_state),
    writable(integer(7, "BasePriority", lambda row: row.config.priority), _priority),
    integer(8, "EffectivePriority", lambda row: row.state and row.state.effective_priority),
    switch(9, "VipsStatus", _addresses_set),
    text(10, "PrimaryInterface", lambda row: row.device),
    switch(11, "TrackPrimaryIf", lambda row: _own(row, Tracker.INTERFACE)),
    gauge(12, "AdvertisementsInt", _advert_int),
    writable(switch(13, "Preempt", lambda row: row.config.preempt), _switched("preempt")),
    gauge(14, "PreemptDelay", lambda row: row.config.preempt_delay // SECOND),
    integer(15, "AuthType", lambda row: row.config.authentication.type if row.config.authentication else 0),
    switch(16, "LvsSyncDaemon", lambda row: _sync_daemon(row) is not None),
    text(17, "LvsSyncInterface", _sync_daemon),
    text(18, "SyncGroup", lambda row: row.state and row.state.sync_group),
    gauge(19, "GarpDelay", lambda row: row.config.garp.delay // SECOND),
    switch(20, "SmtpAlert", lambda row: row.source.config.global_defs.mails_states(row.config)),
    switch(21, "NotifyExec", lambda row: _has_script(row.notify)),
    text(22, "ScriptMaster", lambda row: quoted(row.notify.notify_master)),
    text(23, "ScriptBackup", lambda row: quoted(row.notify.notify_backup)),
    text(24, "ScriptFault", lambda row: quoted(row.notify.notify_fault)),
    text(25, "ScriptStop", lambda row: quoted(row.notify.notify_stop)),
    text(26, "Script", lambda row: quoted(row.notify.notify)),
    writable(integer(27, "Accept", _accept), _switched("accept", 3)),
    writable(
        switch(28, "PromoteSecondaries", lambda row: row.config.promote_secondaries),
        _switched("promote_secondaries"),
    ),
    writable(switch(29, "UseLinkbeat", lambda row: row.config.linkbeat_use_polling), _switched("linkbeat_use_polling")),
    integer(30, "VrrpVersion", lambda row: row.config.version),
    text(31, "ScriptMstrRxLowerPri", lambda row: quoted(row.notify.notify_master_rx_lower_pri)),
    text(32, "ScriptDeleted", lambda row: quoted(row.notify.notify_deleted)),
    switch(33, "NotifyDeleted", lambda row: row.notify.reports_deleted),
    integer(34, "MulticastAddressType", lambda row: _multicast(row) and address_type(row.config.mcast_dst_ip)),
    text(35, "MulticastAddress", lambda row: row.config.mcast_dst_ip if _multicast(row) else None),
    switch(36, "V3ChecksumAsV2", lambda row: row.config.v3_checksum_as_v2 if row.config.version == 3 else None),
)


def _multicast(row: Instance) -> bool | None:
    return None if row.config.unicast_peer or row.config.no_peer else True


# Virtual addresses

_Address = tuple[VirtualAddress, bool, bool, Source]
"""The address, whether it is advertised, whether it exists in the kernel, and the source."""

ADDRESS: Final = (
    integer(2, "Type", lambda row: address_type(row[0].address)),
    text(3, "Value", lambda row: row[0].address),
    text(4, "Broadcast", lambda row: (row[0].broadcast or _NO_ADDRESS) if row[0].address.version == 4 else None),
    gauge(5, "Mask", lambda row: row[0].interface.network.prefixlen),
    integer(6, "Scope", lambda row: SCOPES.get(row[0].scope, 14)),
    integer(7, "IfIndex", lambda row: row[3].index(row[0].dev)),
    text(8, "IfName", lambda row: row[0].dev),
    text(9, "IfAlias", lambda row: row[0].label),
    switch(10, "Status", lambda row: row[2]),
    switch(11, "Advertising", lambda row: row[1]),
    text(12, "Peer", lambda row: row[0].peer),
)


def _addresses(row: Instance) -> list[_Address]:
    present = {(vip.address, vip.dev) for vip in row.state.addresses if vip.present} if row.state else set()
    return [
        (vip, number < len(row.config.virtual_ipaddress), (str(vip.interface), vip.dev) in present, row.source)
        for number, vip in enumerate(row.config.addresses)
    ]


def _static_addresses(source: Source) -> list[_Address]:
    """The addresses that exist while the daemon runs. They are not advertised."""
    vrrp = source.status.vrrp
    present = {entry.text for entry in vrrp.static if entry.present} if vrrp is not None else set()
    return [
        (static, False, f"address {static.interface} dev {static.dev}" in present, source)
        for static in source.config.static_ipaddress
    ]


# Trackers of instances and groups

TRACKED_INTERFACE: Final = (
    text(1, "Name", lambda tracked: tracked.name),
    integer(2, "Weight", lambda tracked: tracked.weight),
    switch(3, "WgtRev", lambda tracked: tracked.reverse),
)
TRACKED: Final = (
    text(2, "Name", lambda tracked: tracked.name),
    integer(3, "Weight", lambda tracked: tracked.weight),
    switch(4, "WgtRev", lambda tracked: tracked.reverse),
)
_OF_INSTANCES: Final = {Tracker.INTERFACE: 4, Tracker.SCRIPT: 5, Tracker.FILE: 12, Tracker.BFD: 17, Tracker.PROCESS: 20}
_OF_GROUPS: Final = {Tracker.INTERFACE: 14, Tracker.SCRIPT: 15, Tracker.FILE: 16, Tracker.BFD: 19, Tracker.PROCESS: 22}
"""The numbers of the tables for sync groups, by kind of tracker."""

_SCRIPT_RESULTS: Final = {"fails": 2, "succeeds": 3}
_SCRIPT_NOT_RUN: Final = 1
SCRIPT: Final = (
    text(2, "Name", lambda row: row[0].name),
    text(3, "Command", lambda row: quoted(row[0].script)),
    integer(4, "Interval", lambda row: row[0].interval // SECOND),
    integer(5, "Weight", lambda row: row[0].weight),
    integer(6, "Result", lambda row: _SCRIPT_RESULTS.get(_state_text(row), _SCRIPT_NOT_RUN)),
    gauge(7, "Rise", lambda row: row[0].rise),
    gauge(8, "Fall", lambda row: row[0].fall),
    switch(9, "WgtRev", lambda row: row[0].reverse),
    text(10, "Path", lambda row: row[0].script.words[0]),
    gauge(11, "IntervalUsec", lambda row: row[0].interval),
    gauge(12, "TimeoutUsec", lambda row: row[0].timeout or row[0].interval),
)
FILE: Final = (
    text(2, "Name", lambda row: row[0].name),
    text(3, "Path", lambda row: row[0].file),
    integer(4, "Result", lambda row: int(_state_text(row)) if _state_text(row).lstrip("-").isdecimal() else 0),
    integer(5, "Weight", lambda row: row[0].weight),
    switch(6, "WgtRev", lambda row: row[0].reverse),
)
BFD: Final = (
    text(2, "Name", lambda row: row[0].name),
    integer(3, "Result", lambda row: int(_state_text(row) == "up")),
    integer(4, "Weight", lambda row: row[0].weight),
    switch(5, "WgtRev", lambda row: row[0].reverse),
)
_MATCHES: Final = {None: 0, "exact": 1, "initial": 2, "partial": 3}


def _count(row: tuple[TrackProcess, TrackerSnapshot | None]) -> int:
    """The number of processes that run."""
    digits = row[1].detail.split()[0] if row[1] is not None and row[1].detail else "0"
    return int(digits) if digits.isdecimal() else 0


PROCESS: Final = (
    text(2, "Name", lambda row: row[0].name),
    text(3, "Path", lambda row: row[0].process[0]),
    text(4, "Params", lambda row: " ".join(row[0].process[1:])),
    integer(5, "ParamMatch", lambda row: _MATCHES.get(row[0].param_match, 0)),
    integer(6, "Weight", lambda row: row[0].weight),
    switch(7, "WgtRev", lambda row: row[0].reverse),
    gauge(8, "Quorum", lambda row: row[0].quorum),
    integer(9, "QuorumMax", lambda row: -1 if row[0].quorum_max is None else row[0].quorum_max),
    gauge(10, "ForkDelay", lambda row: row[0].fork_delay),
    gauge(11, "TerminateDelay", lambda row: row[0].terminate_delay),
    switch(12, "FullCommand", lambda row: row[0].full_command or row[0].param_match is not None),
    integer(13, "CurProc", _count),
    switch(14, "Result", lambda row: _state_text(row) == "runs"),
)


def _state_text(row: tuple[object, TrackerSnapshot | None]) -> str:
    return "" if row[1] is None else row[1].state


def tables(source: Source) -> Iterator[Table]:
    groups = list(enumerate(source.config.vrrp_sync_groups, 1))
    vrrp = source.status.vrrp
    states = {group.name: group for group in vrrp.sync_groups} if vrrp is not None else {}
    yield _table(1, GROUP, {(number,): (group, states.get(group.name), source.config) for number, group in groups})
    yield _table(2, MEMBER, _entries((number, group.members) for number, group in groups))
    instances = list(source.instances)
    yield _table(3, INSTANCE, {(number,): instance for number, instance in instances})
    addresses = ((number, _addresses(instance)) for number, instance in instances)
    yield _table(6, ADDRESS, _entries([(0, _static_addresses(source)), *addresses]))
    known = {(tracker.kind, tracker.name): tracker for tracker in vrrp.trackers} if vrrp is not None else {}
    config = source.config
    objects_of: tuple[tuple[Tracker, int, Sequence[Column], Sequence[Any]], ...] = (
        (Tracker.SCRIPT, 9, SCRIPT, config.vrrp_scripts),
        (Tracker.FILE, 13, FILE, config.track_files),
        (Tracker.BFD, 18, BFD, [session for session in config.bfd_instances if session.vrrp]),
        (Tracker.PROCESS, 21, PROCESS, config.track_processes),
    )
    # As in keepalived, these tables show the weight of the object itself, also if the instance has another one.
    own_weight = {
        kind: {definition.name: definition for definition in objects} for kind, _, _, objects in objects_of[1:]
    }
    columns: Sequence[Column]
    for kind in _OF_INSTANCES:
        columns = TRACKED_INTERFACE if kind is Tracker.INTERFACE else TRACKED
        shown = own_weight.get(kind, {})
        for table, owners in (
            (_OF_INSTANCES[kind], [(number, _own(instance, kind)) for number, instance in instances]),
            (_OF_GROUPS[kind], [(number, getattr(group, kind)) for number, group in groups]),
        ):
            yield _table(
                table, columns, _entries((n, [shown.get(t.name, t) for t in tracked]) for n, tracked in owners)
            )
    for kind, table, columns, objects in objects_of:
        rows = [(definition, known.get((kind.value, definition.name))) for definition in objects]
        yield _table(table, columns, per_entry((), rows))


def _table(number: int, columns: Sequence[Column], rows: Mapping[Oid, object]) -> Table:
    return Table((*VRRP, number, 1), columns, rows)


def _entries(owners: Iterable[tuple[int, Iterable[object]]]) -> dict[Oid, object]:
    """The rows of all owners. The index is the number of the owner and the number of the entry."""
    return {index: entry for number, entries in owners for index, entry in per_entry((number,), entries).items()}
