"""Addresses that follow the health of virtual servers."""

from __future__ import annotations

from dataclasses import replace

from pyvrrp.core.lvs.ipvs_table import AddService, RemoveService
from pyvrrp.core.lvs.messages import (
    AnnounceAddresses,
    AnnouncementsApplied,
    ApplyTable,
    CancelCheck,
    CheckFinished,
    CheckNotStarted,
    IpvsFailed,
    IpvsRefused,
    Refusal,
    ReportRealServer,
    StopRequested,
    TableRead,
    WithdrawalRequested,
)
from pyvrrp.core.notes import Log
from pyvrrp.model.lvs import GroupMark, ServiceKey, VirtualServerGroup
from pyvrrp.net import AF_INET, AF_INET6
from pyvrrp.supervision.reload.overrides import apply_drain
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.announcing import ADDRESS, OTHER_PORT, Announcing, announced
from tests.unit.core.lvs.helpers.samples import RS1, RS2, RS3, VIP, config, real_server, target_of, virtual_server


def test_it_is_announced_after_all_servers_were_checked() -> None:
    driver = Announcing(config(announced(real_server(RS1), real_server(RS2), real_server(RS3))), table={})
    checks = [driver.next_check() for _ in range(3)]
    for check, error in zip(checks[:2], (None, "connection refused"), strict=True):
        driver.handle(CheckFinished(driver.at, check.id, error))
        assert (driver.state, driver.shown.announced) == ((False, False), False)
    assert driver.shown.reason == f"real server {target_of(checks[2])} has not been checked yet"
    driver.handle(CheckNotStarted(driver.at, checks[2].id, "no such device"))
    assert (driver.state, driver.shown.announced, driver.shown.reason) == ((True, True), True, None)
    assert driver.logs[0] == "Announcing 192.0.2.10/32 on lo"


def test_it_is_withdrawn_before_ipvs_changes() -> None:
    driver = Announcing(config(announced(real_server(RS1))), table={})
    driver.check(RS1, None)
    driver.take_down(RS1)
    assert [type(action) for action in driver.actions if not isinstance(action, Log)][:2] == [
        AnnounceAddresses,
        ReportRealServer,
    ]
    assert driver.logs[0] == (
        "Withdrawing 192.0.2.10/32 on lo: virtual server 192.0.2.10:80 has no quorum."
        " IPVS serves its clients for another 5 s"
    )
    assert (driver.state, driver.shown.serves_until) == ((False, True), driver.at + 5 * SECOND)
    assert (driver.balancer.deadline() or 0) <= driver.at + 5 * SECOND
    driver.check(RS1, None)
    assert driver.state == (True, True)
    driver.take_down(RS1)
    driver.wait(5)
    assert (driver.state, driver.shown.serves_until) == ((False, False), None)


def test_after_an_interruption_it_waits_for_the_other_servers() -> None:
    """Otherwise the first healthy server would get the connections of all others."""
    driver = Announcing(config(announced(real_server(RS1), real_server(RS2))), table={})
    for server in (RS1, RS2):
        driver.check(server, None)
    for server in (RS1, RS2):
        driver.take_down(server)
    assert driver.state == (False, True)
    driver.check(RS1, None)
    assert (driver.state, driver.shown.reason) == ((False, True), f"real server {RS2} has not been checked yet")
    assert (driver.balancer.deadline() or 0) <= driver.at + SECOND
    driver.check(RS2, "connection refused")
    assert driver.state == (True, True)


def test_the_last_server_stays_in_ipvs_until_another_one_is_healthy() -> None:
    """With an empty pool, IPVS refuses the clients that routers still send."""
    both = config(announced(real_server(RS1), real_server(RS2)))
    driver = Announcing(both, table={})
    for server in (RS1, RS2):
        driver.check(server, None)
    for server in (RS1, RS2):
        driver.take_down(server)
    assert list(driver.weights) == [str(RS2)]
    successor = Announcing(both, previous=driver.balancer.snapshot(None))
    assert successor.weights == driver.weights
    driver.check(RS1, None)
    assert list(driver.weights) == [str(RS1)]


def test_virtual_servers_share_an_address() -> None:
    both = config(announced(real_server(RS1), linger=1), announced(real_server(RS2), key=OTHER_PORT, linger=9))
    driver = Announcing(both, table={})
    driver.check(RS1, None)
    driver.check(RS2, None)
    assert driver.state == (True, True)
    driver.take_down(RS1)
    assert (driver.state, driver.shown.serves_until) == ((False, True), driver.at + 9 * SECOND)
    driver.reload(config(both.virtual_servers[1]))
    assert driver.state == (True, True)


def test_without_ipvs_it_is_withdrawn() -> None:
    driver = Announcing(config(announced(real_server(RS1))))
    driver.check(RS1, None)
    assert (driver.state, driver.shown.reason) == ((False, False), "the IPVS table has not been read yet")
    driver.handle(TableRead(driver.at, {}))
    assert driver.state == (True, True)
    assert isinstance(driver.actions[-1], AnnounceAddresses)
    driver.handle(IpvsFailed(driver.at, "initialize ipvs: gone", absent=True))
    assert (driver.state, driver.shown.reason) == ((False, True), "IPVS is not available")


def test_if_ipvs_refuses_the_service_it_is_not_announced() -> None:
    driver = Announcing(config(announced(real_server(RS1))), table={})
    add = next(operation for operation in driver.operations if isinstance(operation, AddService))
    driver.handle(IpvsRefused(driver.at, (Refusal(add, "add 192.0.2.10:80: no such scheduler"),)))
    driver.check(RS1, None)
    assert (driver.state, driver.shown.reason) == ((False, False), "IPVS has refused virtual server 192.0.2.10:80")
    driver.handle(TableRead(driver.at, driver.balancer.wanted()))
    assert driver.state == (True, True)


def test_a_reload_adds_changes_and_removes_it() -> None:
    plain = virtual_server(real_server(RS1))
    driver = Announcing(config(plain), table={})
    driver.check(RS1, None)
    assert driver.balancer.snapshot(None).announcements == ()
    driver.reload(config(replace(plain, announce=(ADDRESS,))))
    assert driver.state == (True, True)
    moved = replace(ADDRESS, dev="dummy0")
    driver.reload(config(replace(plain, announce=(moved,))))
    assert driver.last.addresses == (moved,)
    driver.reload(config(plain))
    assert driver.last == AnnounceAddresses((), (ADDRESS, moved))
    assert driver.balancer.snapshot(None).announcements == ()
    driver.wait(10)
    assert driver.last == AnnounceAddresses((), ())


def test_a_worker_that_replaces_a_dead_one_keeps_it() -> None:
    before = config(announced(real_server(RS1)))
    driver = Announcing(before, table={})
    driver.check(RS1, None)
    successor = Announcing(before, previous=driver.balancer.snapshot(None))
    assert successor.state == (True, True)
    assert successor.shown.since == driver.shown.since
    successor.handle(TableRead(successor.at, {}))
    assert successor.state == (True, True)


def test_the_stop() -> None:
    driver = Announcing(config(announced(real_server(RS1), linger=20)), table={})
    driver.check(RS1, None)
    driver.handle(WithdrawalRequested(driver.at))
    assert (driver.state, driver.balancer.serves_until) == ((False, True), driver.at + 20 * SECOND)
    driver.check(RS1, None)
    assert driver.state == (False, True)
    driver.handle(StopRequested(driver.at))
    assert [type(action) for action in driver.actions if not isinstance(action, (Log, CancelCheck))] == [
        AnnounceAddresses,
        ApplyTable,
    ]
    assert driver.last == AnnounceAddresses((), ())
    assert driver.balancer.deadline() is None


def test_addresses_that_cannot_be_added_or_withdrawn() -> None:
    driver = Announcing(config(announced(real_server(RS1))), table={})
    driver.check(RS1, None)
    driver.handle(AnnouncementsApplied(driver.at, ((ADDRESS, "no such device"),)))
    assert driver.logs == ["Cannot announce 192.0.2.10/32 on lo: no such device. Trying again"]
    assert (driver.shown.announced, driver.shown.reason) == (False, "no such device")
    driver.handle(AnnouncementsApplied(driver.at, (), (ADDRESS,)))
    assert driver.logs[0] == "Announcing 192.0.2.10/32 on lo"
    assert "was not added by this daemon" in driver.logs[1]
    assert (driver.shown.announced, driver.shown.foreign) == (True, True)


def test_a_removed_virtual_server_is_served_until_its_linger_time_is_over() -> None:
    other = virtual_server(real_server(RS2), key=OTHER_PORT)
    driver = Announcing(config(announced(real_server(RS1)), other), table={})
    driver.check(RS1, None)
    driver.reload(config(other))
    assert (driver.state, driver.operations) == ((False, True), [])
    assert set(driver.balancer.wanted()) == {VIP, OTHER_PORT}
    driver.wait(5)
    assert (driver.state, driver.operations) == ((False, False), [RemoveService(VIP)])
    driver.reload(config(announced(real_server(RS1)), other))
    driver.check(RS1, None)
    driver.reload(config(other))
    driver.reload(config(announced(real_server(RS1)), other))
    driver.check(RS1, None)
    driver.wait(5)
    assert (driver.state, set(driver.balancer.wanted())) == ((True, True), {VIP, OTHER_PORT})


def test_the_next_worker_removes_services_that_serve_their_last_clients() -> None:
    group = VirtualServerGroup(name="web", marks=(GroupMark(7, AF_INET6), GroupMark(8, AF_INET)))
    key = ServiceKey(0, None, None, group="web")
    other = virtual_server(real_server(RS2), key=OTHER_PORT)
    driver = Announcing(config(announced(real_server(RS1)), announced(real_server(RS1), key=key, group=group), other))
    driver.handle(TableRead(driver.at, {}))
    driver.reload(config(other))
    table = driver.balancer.wanted()
    assert len(table) == 4
    successor = Announcing(config(other), table=table, previous=driver.balancer.snapshot(None))
    assert successor.operations == [RemoveService(key) for key in table if key != OTHER_PORT]


def test_a_drained_director_serves_clients_without_a_limit() -> None:
    before = config(announced(real_server(RS1)))
    driver = Announcing(before, table={})
    driver.check(RS1, None)
    drained = apply_drain(before, {"director": []})
    driver.reload(drained)
    assert (driver.state, driver.shown.reason, driver.shown.served) == ((False, True), "pyvrrp drain --director", True)
    driver.wait(600)
    assert driver.state == (False, True)
    successor = Announcing(drained, previous=driver.balancer.snapshot(None))
    assert successor.state == (False, True)
    driver.handle(WithdrawalRequested(driver.at))
    assert driver.balancer.serves_until < driver.at
    successor.reload(before)
    successor.handle(TableRead(successor.at, {}))
    assert successor.state == (True, True)
