"""Changes of other programs in IPVS are corrected. Time-outs and synchronisation daemons are set and restored."""

from __future__ import annotations

import shlex
import socket
from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import pytest

from pyvrrp.core.lvs.ipvs_settings import SetTimeouts, Settings, StartSync, StopSync, SyncRole, plan_sync
from pyvrrp.core.lvs.ipvs_table import AddDestination, Destination, RemoveDestination, SetDestination, SetService, Table
from pyvrrp.core.lvs.messages import (
    ApplyTable,
    IpvsFailed,
    IpvsRefused,
    ReadTable,
    Refusal,
    StopRequested,
    TableRead,
    TimePassed,
)
from pyvrrp.core.lvs.reconciler import PERIOD, RATE, SLICE, AuditSchedule
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.globals import IpvsGlobals, IpvsTimeouts, SyncDaemon
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.supervision.reload.overrides import has_name
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import RS1, RS2, RS3, VIP, Driver, config, real_server, virtual_server
from tests.unit.docs.helpers.pages import wrong

SERVED = virtual_server(real_server(RS1, checks=0), real_server(RS2, checks=0))
BEFORE = IpvsTimeouts(tcp=900, tcpfin=120, udp=300)

ADVICE = (
    "IPVS: changes with ipvsadm do not stay. Use instead: pyvrrp server remove 10.0.0.2:80 --from 192.0.2.10:80; "
    "pyvrrp server weight 10.0.0.1:80 9 --from 192.0.2.10:80; "
    "pyvrrp server add 10.0.0.3:80 --to 192.0.2.10:80 --weight 1"
)


def audited(driver: Driver) -> tuple[ServiceKey, ...]:
    """Let time pass until the audit asks for some services."""
    deadline = driver.balancer.deadline()
    assert deadline is not None
    driver.at = deadline
    (read,) = driver.handle(TimePassed(driver.at))
    assert isinstance(read, ReadTable)
    assert read.keys is not None
    return read.keys


def changed(driver: Driver, *, without: tuple[Endpoint, ...] = (), **settings: Any) -> Table:
    """The wanted table, changed by somebody else."""
    service, pool = driver.balancer.wanted()[VIP]
    return {VIP: (replace(service, **settings), {at: real for at, real in pool.items() if at not in without})}


def test_the_audit_corrects_changes_by_other_programs() -> None:
    driver = Driver(config(SERVED), table={})
    keys = audited(driver)
    assert keys == (VIP,)
    service, pool = driver.balancer.wanted()[VIP]
    stranger = replace(pool[RS1], endpoint=RS3)
    theirs = {RS1: replace(pool[RS1], weight=9), RS3: stranger}
    driver.handle(TableRead(driver.at, {VIP: (replace(service, scheduler="wlc"), theirs)}, keys=keys))
    assert driver.operations == [
        SetService(service),
        AddDestination(VIP, pool[RS2]),
        SetDestination(VIP, pool[RS1]),
        RemoveDestination(VIP, RS3),
    ]
    assert driver.logs == [
        "IPVS table was changed by another program: TCP 192.0.2.10:80 is wlc, not rr",
        "IPVS table was changed by another program: TCP 192.0.2.10:80 -> 10.0.0.1:80 is NAT weight 9, not NAT weight 1",
        "IPVS table was changed by another program: TCP 192.0.2.10:80 -> 10.0.0.2:80 (NAT weight 1) is missing",
        "IPVS table was changed by another program: TCP 192.0.2.10:80 -> 10.0.0.3:80 (NAT weight 1) is not configured",
        "IPVS table differs from the configuration: correcting 4 entries",
        ADVICE,
    ]


def test_the_audit_logs_nothing_without_changes() -> None:
    driver = Driver(config(SERVED), table={})
    for _ in range(3):
        before = driver.at
        keys = audited(driver)
        assert driver.at - before == PERIOD
        assert driver.handle(TableRead(driver.at, driver.balancer.wanted(), keys=keys)) == []


def test_there_is_no_audit_while_ipvs_refuses_an_operation() -> None:
    driver = Driver(config(SERVED), table={})
    refusal = Refusal(AddDestination(VIP, driver.balancer.wanted()[VIP][1][RS1]), "add destination: refused")
    driver.handle(IpvsRefused(driver.at, (refusal,)))
    driver.handle(TableRead(driver.at, changed(driver, without=(RS1,))))
    driver.handle(IpvsRefused(driver.at, (refusal,)))
    assert driver.balancer.deadline() == driver.at + 30 * SECOND
    assert driver.handle(TimePassed(driver.at + 30 * SECOND)) == [ReadTable()]


def test_there_is_no_audit_without_ipvs() -> None:
    driver = Driver(config(SERVED), table={})
    driver.handle(IpvsFailed(driver.at, "read the IPVS table: gone"))
    assert driver.handle(TimePassed(driver.at + PERIOD)) == []


def test_a_large_table_is_audited_in_parts() -> None:
    audit = AuditSchedule()
    keys = [ServiceKey(2, None, None, number) for number in range(1, 5001)]
    audit.begin(0, dict.fromkeys(keys, 9))
    seen: list[ServiceKey] = []
    at = 0
    while len(seen) < len(keys):
        assert audit.due is not None
        at = audit.due
        slice_ = audit.slice(at)
        assert 0 < len(slice_) * 9 <= SLICE
        seen += slice_
    assert seen == keys
    assert at >= len(keys) * 9 * SECOND // RATE - SECOND
    assert audit.slice(at)[0] == keys[0]


def test_a_large_service_is_audited_alone() -> None:
    audit = AuditSchedule()
    small, large = ServiceKey(2, None, None, 1), ServiceKey(2, None, None, 2)
    audit.begin(0, {small: 10, large: 20_000})
    assert audit.slice(0) == (small,)
    assert audit.slice(0) == (large,)
    assert audit.due == 40 * SECOND


def test_a_stall_during_a_read_delays_the_audit_by_one_period_at_most() -> None:
    audit = AuditSchedule()
    audit.begin(0, {ServiceKey(2, None, None, 1): 3})
    audit.slice(0)
    audit.finished(SECOND, took=SECOND)
    assert audit.due == SECOND + PERIOD


# Time-outs and synchronisation daemons


def with_ipvs(**settings: Any) -> Config:
    return config(SERVED, ipvs=IpvsGlobals(**settings))


def test_timeouts_are_set_and_restored_at_stop() -> None:
    driver = Driver(with_ipvs(lvs_timeouts=IpvsTimeouts(tcp=60, udp=300)))
    driver.handle(TableRead(driver.at, {}, Settings(timeouts=BEFORE)))
    assert driver.operations[-1] == SetTimeouts(IpvsTimeouts(tcp=60))
    driver.handle(StopRequested(driver.at))
    assert driver.operations[-1] == SetTimeouts(BEFORE)


def test_a_reload_without_timeouts_restores_the_old_ones() -> None:
    driver = Driver(with_ipvs(lvs_timeouts=IpvsTimeouts(tcp=60)))
    driver.handle(TableRead(driver.at, {}, Settings(timeouts=BEFORE)))
    driver.reload(config(SERVED))
    driver.handle(TableRead(driver.at, driver.balancer.wanted(), Settings(timeouts=replace(BEFORE, tcp=60))))
    assert driver.operations == [SetTimeouts(IpvsTimeouts(tcp=900))]
    driver.handle(StopRequested(driver.at))
    assert not any(isinstance(operation, SetTimeouts) for operation in driver.operations)


def test_a_new_worker_restores_the_original_timeouts() -> None:
    configuration = with_ipvs(lvs_timeouts=IpvsTimeouts(tcp=60))
    first = Driver(configuration)
    first.handle(TableRead(first.at, {}, Settings(timeouts=BEFORE)))
    second = Driver(configuration, previous=first.balancer.snapshot(None))
    second.handle(TableRead(second.at, first.balancer.wanted(), Settings(timeouts=replace(BEFORE, tcp=60))))
    assert second.operations == []
    second.handle(StopRequested(second.at))
    assert second.operations[-1] == SetTimeouts(BEFORE)


def test_both_synchronisation_daemons_run_from_start_to_stop() -> None:
    sync = SyncDaemon(interface="eth1", id=7)
    driver = Driver(with_ipvs(lvs_sync_daemon=sync))
    stray = SyncDaemon(interface="eth9", id=0)
    driver.handle(TableRead(driver.at, {}, Settings(daemons={SyncRole.BACKUP: stray})))
    assert driver.operations[-3:] == [
        StopSync(SyncRole.BACKUP),
        StartSync(SyncRole.MASTER, sync),
        StartSync(SyncRole.BACKUP, sync),
    ]
    running = {role: replace(sync, maxlen=1472, port=8848, ttl=1) for role in SyncRole}
    driver.reload(with_ipvs(lvs_sync_daemon=sync))
    driver.handle(TableRead(driver.at, driver.balancer.wanted(), Settings(daemons=running)))
    assert driver.actions == []
    driver.handle(StopRequested(driver.at))
    assert driver.operations[-2:] == [StopSync(SyncRole.MASTER), StopSync(SyncRole.BACKUP)]


def test_a_maxlen_that_the_kernel_changes_restarts_nothing() -> None:
    small = SyncDaemon(interface="eth1", id=0, maxlen=100)
    large = replace(small, maxlen=65507, group=ip_address("ff02::99"))
    assert plan_sync({SyncRole.MASTER: small}, {SyncRole.MASTER: small}) == []
    assert plan_sync({SyncRole.BACKUP: small}, {SyncRole.BACKUP: replace(small, maxlen=1024)}) == []
    for role in SyncRole:
        assert plan_sync({role: large}, {role: replace(large, maxlen=65487)}) == []
        assert plan_sync({role: small}, {role: replace(small, maxlen=1200)}) != []


def test_other_synchronisation_daemons_are_not_changed() -> None:
    running = {SyncRole.MASTER: SyncDaemon(interface="eth1", id=0)}
    for sync in (SyncDaemon(interface="eth1", instance="VI_1"), None):
        driver = Driver(with_ipvs(lvs_sync_daemon=sync))
        driver.handle(TableRead(driver.at, {}, Settings(daemons=running)))
        driver.handle(StopRequested(driver.at))
        assert not any(isinstance(operation, (StartSync, StopSync)) for operation in driver.operations)


def test_a_reload_without_the_daemon_stops_it() -> None:
    sync = SyncDaemon(interface="eth1")
    driver = Driver(with_ipvs(lvs_sync_daemon=sync))
    driver.handle(TableRead(driver.at, {}, Settings()))
    driver.reload(config(SERVED))
    running = {role: replace(sync, id=0) for role in SyncRole}
    driver.handle(TableRead(driver.at, driver.balancer.wanted(), Settings(daemons=running)))
    assert driver.operations == [StopSync(SyncRole.MASTER), StopSync(SyncRole.BACKUP)]


def test_entries_that_exist_at_the_start_are_logged() -> None:
    driver = Driver(config(SERVED))
    stranger = Destination(endpoint=RS3, forwarding=0, weight=1)
    service, _ = driver.balancer.wanted()[VIP]
    driver.handle(TableRead(driver.at, {VIP: (service, {RS3: stranger})}))
    assert driver.logs == [
        "Removing destination 10.0.0.3:80 from VS [192.0.2.10]:tcp:80: it is not one of its real servers"
    ]
    assert any(isinstance(action, ApplyTable) for action in driver.actions)


@pytest.mark.parametrize("key", [VIP, ServiceKey(socket.AF_INET, None, None, 7)])
def test_the_log_has_commands_that_do_what_someone_did_with_ipvsadm(key: ServiceKey) -> None:
    configuration = config(virtual_server(real_server(RS1, checks=0), real_server(RS2, checks=0), key=key))
    driver = Driver(configuration, table={})
    service, pool = driver.balancer.wanted()[key]
    for changed in (
        {**pool, RS1: replace(pool[RS1], weight=0)},
        {**pool, RS1: replace(pool[RS1], weight=7)},
        {**pool, RS3: replace(pool[RS1], endpoint=RS3)},
        {RS1: pool[RS1]},
    ):
        driver.handle(TableRead(driver.at, {key: (service, changed)}))
        words = shlex.split(driver.logs[-1].partition("Use instead: ")[2])
        assert wrong(words) is None
        virtual = words[1 + max(words.index(option) for option in ("--from", "--to") if option in words)]
        assert has_name(configuration.virtual_servers[0], virtual)
