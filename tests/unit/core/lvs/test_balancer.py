"""All virtual servers: deadlines, a missing IPVS module, reload, restart and stop."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.ipvs_table import (
    AddDestination,
    AddService,
    Destination,
    DestinationState,
    Flush,
    RemoveDestination,
    RemoveService,
    Service,
    ServiceState,
    SetDestination,
    SetService,
    Table,
)
from pyvrrp.core.lvs.messages import (
    ApplyTable,
    CancelCheck,
    CheckFinished,
    CheckNotStarted,
    IpvsAvailable,
    IpvsFailed,
    IpvsRefused,
    ReadTable,
    Refusal,
    ReportIpvs,
    ReportRealServer,
    ReportVirtualServer,
    StartCheck,
    Started,
    StopRequested,
    TableRead,
    TimePassed,
)
from pyvrrp.core.lvs.reconciler import RETRY
from pyvrrp.core.lvs.snapshot import LvsSnapshot, Traffic
from pyvrrp.model.checkers import ConnectOptions, HttpCheck, Url
from pyvrrp.model.config import FlushOnStop
from pyvrrp.model.lvs import Protocol, ServiceFlag, ServiceKey
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.net import AF_INET, AF_INET6
from pyvrrp.observe.codec import from_json, to_json
from pyvrrp.time_units import SECOND
from tests.linear import Life, assert_linear
from tests.unit.core.lvs.helpers.samples import (
    NAME,
    RS1,
    RS2,
    RS3,
    SORRY,
    TIMING,
    VIP,
    Driver,
    config,
    endpoint,
    real_server,
    virtual_server,
)

PAIR = config(virtual_server(real_server(RS1), real_server(RS2)))
OTHER = ServiceKey.of(endpoint("192.0.2.11:80"), Protocol.TCP)


ADVICE = "IPVS: changes with ipvsadm do not stay. Use instead: pyvrrp server weight 10.0.0.1:80 9 --from 192.0.2.10:80"


# Checks and their deadlines


def test_first_checks_are_spread_over_the_warmup() -> None:
    servers = [real_server(endpoint(f"10.1.{n // 250}.{n % 250 + 1}:80")) for n in range(500)]
    driver = Driver(config(virtual_server(*servers)))
    starts: list[int] = []
    while len(starts) < 500:
        deadline = driver.balancer.deadline()
        assert deadline is not None
        starts += [deadline for action in driver.handle(TimePassed(deadline)) if isinstance(action, StartCheck)]
    assert starts[0] >= 101 * SECOND
    assert starts[-1] <= 105 * SECOND
    assert len(set(starts)) > 450


def test_the_same_seed_and_events_give_the_same_actions() -> None:
    assert Driver(PAIR).next_check() == Driver(PAIR).next_check()


def test_a_running_check_is_not_started_again() -> None:
    driver = Driver(config(virtual_server(real_server(RS1))))
    check = driver.next_check()
    assert driver.balancer.deadline() is None
    assert driver.handle(TimePassed(driver.at + 3600 * SECOND)) == []
    driver.handle(CheckFinished(driver.at, check.id, None))
    assert driver.balancer.deadline() == driver.at + 6 * SECOND


def test_nothing_happens_before_the_deadline() -> None:
    driver = Driver(PAIR)
    deadline = driver.balancer.deadline()
    assert deadline is not None
    assert driver.handle(TimePassed(deadline - 1)) == []


def test_a_check_that_could_not_be_made_has_no_effect() -> None:
    driver = Driver(config(virtual_server(real_server(RS1))), table={})
    check = driver.next_check()
    driver.handle(CheckNotStarted(driver.at, check.id, "cannot bind to 10.9.9.9:0"))
    assert driver.logs == ["TCP connection to [10.0.0.1]:tcp:80 cannot be checked: cannot bind to 10.9.9.9:0"]
    assert driver.weights == {"10.0.0.1:80": 1}
    before = driver.at
    driver.next_check()
    assert driver.at == before + 6 * SECOND


@pytest.mark.parametrize("event", [CheckFinished(1, 99, "refused"), CheckNotStarted(1, 99, "no")])
def test_the_result_of_a_removed_check_is_ignored(event: CheckFinished | CheckNotStarted) -> None:
    assert Driver(PAIR).handle(event) == []


# IPVS


def test_the_table_is_read_first_and_then_filled() -> None:
    driver = Driver(PAIR)
    assert driver.actions[-1] == ReadTable()
    assert driver.operations == []
    driver.handle(TableRead(driver.at, {}))
    assert [type(operation) for operation in driver.operations] == [AddService, AddDestination, AddDestination]
    assert driver.balancer.ready


def test_without_virtual_servers_ipvs_is_not_touched() -> None:
    assert Driver(config()).actions == []


def test_an_old_table_is_corrected_and_other_services_are_not_changed() -> None:
    driver = Driver(PAIR)
    left: Table = {
        VIP: (
            Service(key=VIP, scheduler="lc"),
            {
                RS1: Destination(endpoint=RS1, forwarding=Forwarding.NAT, weight=9),
                RS3: Destination(endpoint=RS3, forwarding=Forwarding.DR, weight=1),
            },
        ),
        OTHER: (Service(key=OTHER, scheduler="lc"), {}),
    }
    driver.handle(TableRead(driver.at, left))
    assert [type(operation) for operation in driver.operations] == [
        SetService,
        AddDestination,
        SetDestination,
        RemoveDestination,
    ]
    assert driver.logs == [
        f"VS {NAME} is already in IPVS with other settings: changing them",
        f"Removing destination 10.0.0.3:80 from VS {NAME}: it is not one of its real servers",
        ADVICE,
    ]


def test_lvs_flush_empties_the_table_once_at_start() -> None:
    left: Table = {OTHER: (Service(key=OTHER, scheduler="lc"), {})}
    driver = Driver(replace(PAIR, global_defs=replace(PAIR.global_defs, lvs_flush=True)), table=left)
    assert [type(operation) for operation in driver.operations][:2] == [Flush, AddService]
    driver.handle(TableRead(driver.at, driver.balancer.wanted()))
    assert driver.operations == []


def test_without_ipvs_the_table_is_not_changed_until_it_is_available() -> None:
    driver = Driver(PAIR)
    first = driver.balancer.deadline()
    driver.handle(IpvsFailed(driver.at, "initialize ipvs: this kernel has no IPVS", absent=True))
    assert "No load balancing" in driver.logs[1]
    assert driver.balancer.deadline() == first  # a check
    assert driver.handle(TimePassed(first - 1)) == []
    assert driver.handle(IpvsAvailable(first - 1)) == [ReadTable()]
    driver.handle(TableRead(first - 1, {}))
    assert [type(operation) for operation in driver.operations] == [AddService, AddDestination, AddDestination]
    # The request of the daemon has loaded the module.
    assert driver.handle(IpvsAvailable(first - 1)) == []
    driver.handle(IpvsFailed(first - 1, "use ipvs: its module was unloaded", absent=True))
    assert driver.logs[0] == "IPVS: Can't use ipvs: its module was unloaded"
    assert driver.balancer.deadline() == first


def test_without_virtual_servers_a_missing_ipvs_is_not_logged() -> None:
    driver = Driver(config())
    assert driver.handle(IpvsFailed(driver.at, "use ipvs: its module was unloaded", absent=True)) == []
    assert driver.handle(IpvsAvailable(driver.at)) == []


def test_without_ipvs_checks_continue_and_errors_are_retried() -> None:
    driver = Driver(PAIR)
    start = driver.at
    driver.handle(IpvsFailed(driver.at, "initialize ipvs: this kernel has no IPVS"))
    assert driver.logs[0] == "IPVS: Can't initialize ipvs: this kernel has no IPVS"
    assert ReportIpvs("Can't initialize ipvs: this kernel has no IPVS") in driver.actions
    driver.take_down(RS1)
    assert not any(isinstance(action, ApplyTable) for action in driver.actions)
    assert ReadTable() in driver.handle(TimePassed(start + RETRY))
    assert driver.handle(IpvsFailed(start + RETRY, "initialize ipvs: this kernel has no IPVS")) == []
    driver.handle(TableRead(start + 2 * RETRY, {}))
    assert driver.logs == ["IPVS is available now"]
    assert ReportIpvs(None) in driver.actions
    assert [type(operation) for operation in driver.operations] == [AddService, AddDestination]
    assert driver.balancer.snapshot(None).ipvs_problem is None


def test_an_error_is_logged_once_and_the_table_is_read_every_30_seconds() -> None:
    driver = Driver(PAIR, table={})
    refused = driver.operations[1]
    refusal = IpvsRefused(driver.at, (Refusal(refused, "add destination: weight or thresholds out of range"),))
    present = {VIP: (Service(key=VIP, scheduler="rr"), {RS2: driver.balancer.wanted()[VIP][1][RS2]})}

    assert driver.handle(refusal)[-1] == ReadTable()
    assert driver.logs == ["IPVS: add destination: weight or thresholds out of range"]
    driver.handle(TableRead(driver.at, present))
    assert (driver.logs, driver.operations) == ([], [refused])
    assert driver.handle(refusal) == []

    assert ReadTable() in driver.handle(TimePassed(driver.at + RETRY))
    driver.handle(TableRead(driver.at + RETRY, driver.balancer.wanted()))
    assert driver.logs == ["IPVS table is in sync again"]
    assert ReadTable() not in driver.handle(TimePassed(driver.at + 9 * RETRY))


# Reload


def test_an_unchanged_reload_changes_nothing() -> None:
    driver = Driver(PAIR, table={})
    driver.take_down(RS1)
    deadline = driver.balancer.deadline()
    assert driver.reload(PAIR) == [ReadTable()]
    assert driver.balancer.deadline() == deadline
    driver.handle(TableRead(driver.at, driver.balancer.wanted()))
    assert driver.actions == []
    assert driver.weights == {"10.0.0.2:80": 1}


def test_a_reload_corrects_changes_by_other_programs() -> None:
    driver = Driver(PAIR, table={})
    driver.reload(PAIR)
    driver.handle(TableRead(driver.at, {}))
    assert len(driver.operations) == 3
    assert driver.logs == [
        "IPVS table was changed by another program: TCP 192.0.2.10:80 (rr) is missing",
        "IPVS table differs from the configuration: correcting 3 entries",
    ]


def test_scheduler_and_weight_are_changed_in_place() -> None:
    driver = Driver(PAIR, table={})
    changed = replace(virtual_server(real_server(RS1, weight=5), real_server(RS2)), scheduler="wrr")
    driver.reload(config(changed))
    assert driver.logs == [f"Changing weight from 1 to 5 for active service [10.0.0.1]:tcp:80 of VS {NAME}"]
    assert [type(operation) for operation in driver.operations] == [SetService, SetDestination]


def test_a_changed_weight_can_lose_the_quorum() -> None:
    driver = Driver(config(virtual_server(real_server(RS1, weight=3), real_server(RS2), quorum=3)), table={})
    driver.take_down(RS2)
    driver.reload(config(virtual_server(real_server(RS1, weight=2), real_server(RS2), quorum=3)))
    assert ReportVirtualServer(VIP, False) in driver.actions


def test_a_reload_removes_and_adds_real_servers() -> None:
    driver = Driver(PAIR, table={})
    check = driver.next_check(RS1)
    driver.reload(config(virtual_server(real_server(RS2), real_server(RS3))))
    assert f"service [10.0.0.1]:tcp:80 no longer exist in VS {NAME}" in driver.logs
    assert ReportRealServer(VIP, RS1, False) in driver.actions
    assert CancelCheck(check.id) in driver.actions
    assert [type(operation) for operation in driver.operations] == [AddDestination, RemoveDestination]
    assert driver.handle(CheckFinished(driver.at, check.id, "refused")) == []
    driver.take_down(RS3)


def test_a_reload_that_adds_ops_says_which_clients_stay() -> None:
    driver = Driver(PAIR, table={})
    with_ops = config(replace(PAIR.virtual_servers[0], flags=ServiceFlag.ONE_PACKET))
    for is_logged in (True, False):
        driver.reload(with_ops)
        assert any("ops applies to new clients" in line for line in driver.logs) is is_logged


def test_a_reload_removes_and_adds_virtual_servers() -> None:
    driver = Driver(PAIR, table={})
    driver.reload(config(virtual_server(real_server(RS1), key=OTHER)))
    assert f"Removing Virtual Server {NAME}" in driver.logs
    assert ReportRealServer(VIP, RS1, False) in driver.actions
    reported = [action for action in driver.actions if isinstance(action, ReportVirtualServer)]
    assert reported == [ReportVirtualServer(VIP, False), ReportVirtualServer(OTHER, True)]
    assert [type(operation) for operation in driver.operations] == [AddService, AddDestination, RemoveService]
    assert list(driver.balancer.wanted()) == [OTHER]


def test_a_service_whose_removal_was_refused_is_removed_later() -> None:
    driver = Driver(PAIR, table={})
    held = driver.balancer.wanted()[VIP]
    driver.reload(config())
    driver.handle(TableRead(driver.at, {VIP: held}))
    assert driver.operations == [RemoveService(VIP)]
    driver.handle(IpvsRefused(driver.at, (Refusal(RemoveService(VIP), "no"),)))
    driver.handle(TableRead(driver.at, {VIP: held}))
    assert driver.operations == [RemoveService(VIP)]


def test_new_virtual_servers_begin_with_the_results_of_equal_checks() -> None:
    """For example after another port. Otherwise clients would reach a dead server until its first check."""
    driver = Driver(PAIR, table={})
    driver.take_down(RS1)
    driver.check(RS2, None)
    alpha = real_server(RS2, timing={"alpha": True})
    driver.reload(config(virtual_server(real_server(RS1), alpha, real_server(RS3), key=OTHER)))
    assert list(driver.weights) == [str(RS2), str(RS3)]
    assert ReportRealServer(OTHER, RS1, False, "=> CHECK failed on service <=") in driver.actions
    driver.reload(config(virtual_server(alpha, real_server(RS3), real_server(RS1), key=OTHER)))
    assert list(driver.weights) == [str(RS2), str(RS3)]
    driver.reload(config(virtual_server(real_server(RS1))))
    assert ReportVirtualServer(VIP, False, "Starting with quorum down") in driver.actions


def test_a_reload_replaces_a_sorry_server_in_use() -> None:
    driver = Driver(config(virtual_server(real_server(RS1), sorry_server=SORRY)), table={})
    driver.take_down(RS1)
    other = replace(SORRY, endpoint=endpoint("10.0.0.8:80"))
    driver.reload(config(virtual_server(real_server(RS1), sorry_server=other)))
    assert driver.weights == {"10.0.0.8:80": 1}
    assert [type(operation) for operation in driver.operations] == [AddDestination, RemoveDestination]
    driver.reload(config(virtual_server(real_server(RS1))))
    assert driver.weights == {}


def test_a_reload_changes_inhibit_on_failure_while_the_server_is_down() -> None:
    driver = Driver(PAIR, table={})
    driver.take_down(RS1)
    driver.reload(config(virtual_server(real_server(RS1, inhibit_on_failure=True), real_server(RS2))))
    assert driver.weights == {"10.0.0.2:80": 1, "10.0.0.1:80": 0}
    driver.reload(PAIR)
    assert driver.weights == {"10.0.0.2:80": 1}


def test_virtual_servers_without_real_servers_and_duplicates_are_ignored() -> None:
    first, second = virtual_server(real_server(RS1)), virtual_server(real_server(RS2))
    driver = Driver(config(first, second, virtual_server(key=OTHER)), table={})
    assert list(driver.balancer.wanted()) == [VIP]
    assert driver.weights == {"10.0.0.1:80": 1}


# New worker, stop, snapshot


def test_a_new_worker_continues_with_the_states_of_the_snapshot() -> None:
    driver = Driver(PAIR, table={})
    driver.take_down(RS1)
    reported = from_json(LvsSnapshot, json.loads(json.dumps(to_json(driver.balancer.snapshot(None)))))
    successor = Driver(PAIR, previous=reported)
    assert successor.weights == {"10.0.0.2:80": 1}
    assert not any("quorum" in text for text in successor.logs)
    assert successor.handle(TableRead(0, driver.balancer.wanted())) == []
    since = {server.address: server.since for server in reported.virtual_servers[0].real_servers}
    now = successor.balancer.snapshot(None).virtual_servers[0].real_servers[0]
    assert (now.alive, now.since) == (False, since["10.0.0.1:80"])


def test_a_new_worker_removes_services_that_its_configuration_does_not_have() -> None:
    """The former one worked with an earlier configuration until its end."""
    driver = Driver(PAIR, table={})
    other = config(virtual_server(real_server(RS1), key=OTHER))
    successor = Driver(other, table=driver.balancer.wanted(), previous=driver.balancer.snapshot(None))
    assert RemoveService(VIP) in successor.operations


def test_a_new_worker_does_not_report_the_lost_quorum_again() -> None:
    pair = config(virtual_server(real_server(RS1), sorry_server=SORRY))
    driver = Driver(pair, table={})
    driver.take_down(RS1)
    reported = driver.balancer.snapshot(None)
    successor = Driver(pair, previous=reported)
    successor_shown = successor.balancer.snapshot(None)
    assert successor.weights == {str(SORRY.endpoint): 1}
    since = [
        [server.since for server in shown.virtual_servers[0].real_servers] for shown in (reported, successor_shown)
    ]
    assert since[0] == since[1]
    assert not any(isinstance(action, ReportVirtualServer) for action in successor.actions)
    assert not any("quorum" in text or "sorry" in text for text in successor.logs)


def test_a_new_worker_distinguishes_checkers_of_the_same_port() -> None:
    target = ConnectOptions(target=RS1)
    checkers = tuple(HttpCheck(timing=TIMING, connect=target, urls=(Url(path=path),)) for path in ("/broken", "/well"))
    pair = config(virtual_server(RealServer(endpoint=RS1, checkers=checkers), real_server(RS2)))
    driver = Driver(pair, table={})
    while not any(text.startswith("Removing service") for text in driver.logs):
        started = driver.next_check(RS1)
        assert isinstance(started.checker, HttpCheck)
        error = "HTTP status code 500" if started.checker.urls[0].path == "/broken" else None
        driver.handle(CheckFinished(driver.at, started.id, error))
    assert Driver(pair, previous=driver.balancer.snapshot(None)).weights == {"10.0.0.2:80": 1}


def test_a_new_worker_distinguishes_the_families_of_a_firewall_mark() -> None:
    ipv4 = virtual_server(real_server(RS1), real_server(RS2), key=ServiceKey(AF_INET, None, None, 7))
    ipv6 = virtual_server(real_server(endpoint("fd00::1@80")), key=ServiceKey(AF_INET6, None, None, 7))
    driver = Driver(config(ipv4, ipv6), table={})
    driver.take_down(RS1)
    successor = Driver(config(ipv4, ipv6), previous=driver.balancer.snapshot(None))
    assert list(successor.balancer.wanted()[ipv4.key][1]) == [RS2]


def test_a_new_worker_does_not_flush_the_table() -> None:
    flushing = replace(PAIR, global_defs=replace(PAIR.global_defs, lvs_flush=True))
    reported = Driver(flushing, table={}).balancer.snapshot(None)
    assert not any(isinstance(op, Flush) for op in Driver(flushing, previous=reported, table={}).operations)


@pytest.mark.parametrize("how", [FlushOnStop.NO, FlushOnStop.SERVICES])
def test_a_stop_removes_our_services_and_cancels_checks(how: FlushOnStop) -> None:
    driver = Driver(replace(PAIR, global_defs=replace(PAIR.global_defs, lvs_flush_on_stop=how)), table={})
    check = driver.next_check(RS1)
    driver.handle(StopRequested(driver.at))
    assert driver.operations == [RemoveService(VIP)]
    assert CancelCheck(check.id) in driver.actions
    assert (f"Shutting down service [10.0.0.2]:tcp:80 from VS {NAME}" in driver.logs) == (how is FlushOnStop.NO)
    assert driver.balancer.deadline() is None
    assert driver.handle(CheckFinished(driver.at, check.id, "refused")) == []


def test_lvs_flush_on_stop_empties_the_whole_table() -> None:
    driver = Driver(replace(PAIR, global_defs=replace(PAIR.global_defs, lvs_flush_on_stop=FlushOnStop.ALL)), table={})
    driver.handle(StopRequested(driver.at))
    assert driver.operations == [Flush()]


def test_a_stop_without_release_keeps_the_table() -> None:
    driver = Driver(PAIR, table={})
    assert driver.handle(StopRequested(driver.at, release=False)) == []


def test_a_stop_without_ipvs_sends_nothing() -> None:
    driver = Driver(PAIR)
    driver.handle(IpvsFailed(driver.at, "initialize ipvs: no", absent=True))
    driver.handle(StopRequested(driver.at))
    assert driver.operations == []


def test_a_stop_removes_our_services_after_a_failed_reading() -> None:
    driver = Driver(PAIR, table={})
    driver.handle(IpvsFailed(driver.at, "read the IPVS table: no buffer space available"))
    driver.handle(StopRequested(driver.at))
    assert driver.operations == [RemoveService(VIP)]


def test_a_stop_removes_our_services_if_ipvs_appeared_late() -> None:
    driver = Driver(PAIR)
    driver.handle(IpvsFailed(driver.at, "initialize ipvs: this kernel has no IPVS", absent=True))
    driver.handle(TableRead(driver.at, {}))
    driver.handle(StopRequested(driver.at))
    assert driver.operations == [RemoveService(VIP)]


def test_services_that_a_stop_cannot_remove_are_logged() -> None:
    driver = Driver(PAIR, table={})
    driver.handle(StopRequested(driver.at))
    driver.handle(IpvsRefused(driver.at, (Refusal(RemoveService(VIP), f"remove service {NAME}: no"),)))
    assert driver.logs == [f"IPVS: not removed: remove service {NAME}: no"]
    driver.handle(IpvsFailed(driver.at, "netlink: no"))
    assert driver.logs == ["IPVS: our services could not be removed: can't netlink: no"]


def test_the_snapshot_has_states_and_counters() -> None:
    driver = Driver(config(virtual_server(real_server(RS1), real_server(RS2), sorry_server=SORRY)), table={})
    driver.take_down(RS2)
    counted = Traffic(connections=3, in_packets=10, out_packets=9, in_bytes=1000, out_bytes=9000)
    service, pool = driver.balancer.wanted()[VIP]
    kernel = {
        VIP: (
            ServiceState(service=service, traffic=counted),
            {RS1: DestinationState(pool[RS1], 2, 1, 3, 10, 9, 1000, 9000)},
        )
    }
    (virtual,) = driver.balancer.snapshot(kernel).virtual_servers
    assert (virtual.name, virtual.address, virtual.protocol, virtual.scheduler) == (NAME, "192.0.2.10:80", "TCP", "rr")
    assert (virtual.in_kernel, virtual.traffic, virtual.quorum_up) == (True, counted, True)
    one, two, sorry = virtual.real_servers
    assert (one.alive, one.in_pool, one.in_kernel, one.active_connections) == (True, True, True, 2)
    assert (one.inactive_connections, one.traffic, one.forwarding) == (1, counted, "NAT")
    assert (two.alive, two.in_pool, two.in_kernel, two.traffic) == (False, False, False, None)
    assert two.checkers[0].last_error == "connection refused"
    assert (sorry.sorry, sorry.in_pool, sorry.in_kernel) == (True, False, False)
    assert driver.balancer.snapshot(None).virtual_servers[0].in_kernel is None


@pytest.mark.slow
def test_checks_and_failures_of_a_large_pool_take_linear_time() -> None:
    assert_linear(checks_of_a_pool, few=200)


def checks_of_a_pool(count: int) -> Life:
    servers = [real_server(endpoint(f"10.0.{n // 250}.{n % 250 + 1}:80"), timing={"retry": 0}) for n in range(count)]
    balancer = Balancer(1)
    balancer.handle(Started(0, config(virtual_server(*servers))))
    checks: set[int] = set()

    def start_all() -> None:
        while len(checks) < count:
            checks.update(action.id for action in balancer.handle(TimePassed(balancer.deadline())))

    yield "start the checks", start_all
    yield "all fail", lambda: [balancer.handle(CheckFinished(6 * SECOND, check, "refused")) for check in checks]
    assert balancer.wanted()[VIP][1] == {}


def test_a_worker_without_pools_does_not_miss_ipvs() -> None:
    driver = Driver(config(virtual_server(real_server(RS1))))
    driver.handle(IpvsFailed(0, "initialize ipvs: this kernel has no IPVS", absent=True))
    assert not driver.balancer.summary().ipvs_ready
    driver.reload(config())
    summary = driver.balancer.summary()
    assert (summary.ipvs_ready, summary.ipvs_problem) == (True, None)
