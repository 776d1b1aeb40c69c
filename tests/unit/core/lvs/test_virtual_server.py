"""Quorum, sorry server and inhibit_on_failure, with their log lines."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.config.lvs.server_changes import apply_lines, parse_change
from pyvrrp.core.lvs.ipvs_table import AddDestination, RemoveDestination, SetDestination
from pyvrrp.core.lvs.messages import ReportRealServer, ReportVirtualServer
from pyvrrp.model.lvs import SorryServer
from tests.unit.core.lvs.helpers.samples import (
    NAME,
    RS1,
    RS2,
    RS3,
    SORRY,
    VIP,
    Driver,
    config,
    real_server,
    virtual_server,
)

BOTH = (real_server(RS1, weight=2), real_server(RS2))


def kinds(driver: Driver) -> list[type]:
    return [type(operation) for operation in driver.operations]


def test_servers_are_in_the_pool_before_any_check() -> None:
    driver = Driver(config(virtual_server(*BOTH)))
    assert driver.weights == {"10.0.0.1:80": 2, "10.0.0.2:80": 1}
    assert f"Gained quorum 1+0=1 <= 3 for VS {NAME}" in driver.logs
    assert ReportVirtualServer(VIP, True) in driver.actions


def test_failed_servers_are_removed_and_recovered_ones_are_added() -> None:
    driver = Driver(config(virtual_server(*BOTH)), table={})
    driver.take_down(RS1)
    assert driver.logs[-1] == f"Removing service [10.0.0.1]:tcp:80 from VS {NAME}"
    assert driver.operations == [RemoveDestination(VIP, RS1)]
    assert ReportRealServer(VIP, RS1, False) in driver.actions
    driver.check(RS1, None)
    assert driver.logs == [
        "TCP connection to [10.0.0.1]:tcp:80 success.",
        f"Adding service [10.0.0.1]:tcp:80 to VS {NAME}",
    ]
    assert kinds(driver) == [AddDestination]
    assert driver.weights == {"10.0.0.2:80": 1, "10.0.0.1:80": 2}


def test_inhibit_on_failure_keeps_a_failed_server_with_weight_0() -> None:
    driver = Driver(config(virtual_server(real_server(RS1, inhibit_on_failure=True), real_server(RS2))), table={})
    driver.take_down(RS1)
    assert driver.logs[-1] == f"Disabling service [10.0.0.1]:tcp:80 of VS {NAME}"
    assert kinds(driver) == [SetDestination]
    assert driver.weights["10.0.0.1:80"] == 0
    driver.check(RS1, None)
    assert driver.logs[-1] == f"Enabling service [10.0.0.1]:tcp:80 of VS {NAME}"
    assert driver.weights["10.0.0.1:80"] == 1


def test_without_a_sorry_server_the_other_servers_stay_below_quorum() -> None:
    driver = Driver(config(virtual_server(*BOTH, quorum=3)), table={})
    driver.take_down(RS2)
    assert f"Lost quorum 3-0=3 > 2 for VS {NAME}" in driver.logs
    assert ReportVirtualServer(VIP, False) in driver.actions
    assert driver.weights == {"10.0.0.1:80": 2}


def test_the_sorry_server_replaces_all_servers_below_quorum() -> None:
    driver = Driver(config(virtual_server(*BOTH, quorum=3, sorry_server=SORRY)), table={})
    driver.take_down(RS2)
    assert driver.logs[-4:] == [
        f"Removing service [10.0.0.2]:tcp:80 from VS {NAME}",
        f"Lost quorum 3-0=3 > 2 for VS {NAME}",
        f"Adding sorry server [10.0.0.9]:tcp:80 to VS {NAME}",
        f"Removing alive servers from the pool for VS {NAME}",
    ]
    assert kinds(driver) == [AddDestination, RemoveDestination, RemoveDestination]
    assert driver.weights == {"10.0.0.9:80": 1}
    driver.check(RS2, None)
    assert driver.logs[-3:] == [
        f"Gained quorum 3+0=3 <= 3 for VS {NAME}",
        f"Removing sorry server [10.0.0.9]:tcp:80 from VS {NAME}",
        f"Adding alive servers to the pool for VS {NAME}",
    ]
    assert kinds(driver) == [AddDestination, AddDestination, RemoveDestination]
    assert driver.weights == {"10.0.0.1:80": 2, "10.0.0.2:80": 1}


def test_a_recovered_server_is_not_added_below_quorum() -> None:
    driver = Driver(config(virtual_server(*BOTH, real_server(RS3), quorum=4, sorry_server=SORRY)), table={})
    for server in (RS2, RS3):
        driver.take_down(server)
    driver.check(RS3, None)
    assert f"Adding service [10.0.0.3]:tcp:80 to VS {NAME}" in driver.logs
    assert driver.operations == []
    assert driver.weights == {"10.0.0.9:80": 1}


def test_below_quorum_inhibited_servers_stay_with_weight_0() -> None:
    servers = (real_server(RS1, inhibit_on_failure=True), real_server(RS2))
    driver = Driver(config(virtual_server(*servers, quorum=2, sorry_server=SORRY)), table={})
    driver.take_down(RS2)
    assert driver.weights == {"10.0.0.1:80": 0, "10.0.0.9:80": 1}


def test_hysteresis() -> None:
    driver = Driver(
        config(virtual_server(real_server(RS1), real_server(RS2), real_server(RS3), quorum=2, hysteresis=1))
    )
    driver.take_down(RS1)
    driver.take_down(RS2)
    assert not any("quorum" in text for text in driver.logs)
    driver.take_down(RS3)
    assert f"Lost quorum 2-1=1 > 0 for VS {NAME}" in driver.logs
    for server in (RS1, RS2):
        driver.check(server, None)
        assert not any("quorum" in text for text in driver.logs)
    driver.check(RS3, None)
    assert f"Gained quorum 2+1=3 <= 3 for VS {NAME}" in driver.logs


def test_servers_with_weight_0_do_not_count_for_the_quorum() -> None:
    driver = Driver(config(virtual_server(real_server(RS1, weight=0), quorum=0, sorry_server=SORRY)))
    assert driver.weights == {"10.0.0.9:80": 1}


def test_starting_below_quorum_with_a_sorry_server() -> None:
    driver = Driver(config(virtual_server(real_server(RS1, timing={"alpha": True}), sorry_server=SORRY)))
    assert f"Starting with quorum down for VS {NAME}" in driver.logs
    assert ReportVirtualServer(VIP, False) in driver.actions
    assert driver.weights == {"10.0.0.9:80": 1}


def test_starting_below_quorum_without_a_sorry_server_is_not_logged() -> None:
    driver = Driver(config(virtual_server(real_server(RS1, timing={"alpha": True}))))
    assert not any("quorum" in text for text in driver.logs)
    assert driver.weights == {}


def test_an_inhibited_sorry_server_stays_with_weight_0() -> None:
    driver = Driver(config(virtual_server(real_server(RS1), sorry_server=replace(SORRY, inhibit=True))), table={})
    assert driver.weights == {"10.0.0.1:80": 1, "10.0.0.9:80": 0}
    driver.take_down(RS1)
    assert f"Enabling sorry server [10.0.0.9]:tcp:80 of VS {NAME}" in driver.logs
    assert driver.weights == {"10.0.0.9:80": 1}


@pytest.mark.parametrize("inhibit", [False, True])
def test_a_real_server_can_be_the_sorry_server(inhibit: bool) -> None:
    sorry = SorryServer(endpoint=RS1, inhibit=inhibit)
    driver = Driver(config(virtual_server(*BOTH, quorum=3, sorry_server=sorry)), table={})
    assert driver.weights == {"10.0.0.1:80": 2, "10.0.0.2:80": 1}
    driver.take_down(RS2)
    assert driver.weights == {"10.0.0.1:80": 1}
    assert kinds(driver) == [SetDestination, RemoveDestination]


@pytest.mark.parametrize("change", ["removed", "weight 0"])
def test_the_quorum_is_not_more_than_the_weights_after_pyvrrp_server(change: str) -> None:
    before = config(virtual_server(*BOTH, real_server(RS3), quorum=4, sorry_server=SORRY))
    driver = Driver(before, table={})
    changes = (parse_change(f"10.0.0.1:80 {change} {NAME}".split()),)
    driver.reload(replace(before, virtual_servers=apply_lines(before.virtual_servers, changes, pytest.fail)[0]))
    assert driver.balancer.snapshot(None).virtual_servers[0].quorum == 2
    assert driver.weights["10.0.0.2:80"] == driver.weights["10.0.0.3:80"] == 1
    assert not any("quorum" in text for text in driver.logs)
    driver.reload(before)
    assert driver.balancer.snapshot(None).virtual_servers[0].quorum == 4


def test_the_only_server_with_weight_0_loses_the_quorum() -> None:
    driver = Driver(config(virtual_server(real_server(RS1))), table={})
    driver.reload(config(virtual_server(real_server(RS1, weight=0))))
    assert f"Lost quorum 1-0=1 > 0 for VS {NAME}" in driver.logs
    driver.reload(config(virtual_server(real_server(RS1, weight=2))))
    assert f"Gained quorum 1+0=1 <= 2 for VS {NAME}" in driver.logs


def test_both_thresholds_reach_ipvs() -> None:
    driver = Driver(config(virtual_server(real_server(RS1, upper_threshold=100, lower_threshold=60))), table={})
    (added,) = (operation.destination for operation in driver.operations if isinstance(operation, AddDestination))
    assert (added.upper_threshold, added.lower_threshold) == (100, 60)


@pytest.mark.parametrize("is_down", [False, True])
def test_a_server_that_a_reload_removes_is_reported_down_once(is_down: bool) -> None:
    driver = Driver(config(virtual_server(*BOTH)), table={})
    actions = list(driver.take_down(RS1)) if is_down else []
    actions += driver.reload(config(virtual_server(BOTH[1])))
    assert actions.count(ReportRealServer(VIP, RS1, False)) == 1
