"""When the snapshot names a health check that only keeps its last result."""

from __future__ import annotations

import pytest

from pyvrrp.core.lvs.messages import AddressesChanged, CheckNotStarted
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import RS1, RS2, VIP, Driver, config, real_server, virtual_server


def cannot_check(driver: Driver, times: int = 1) -> None:
    for _ in range(times):
        check = driver.next_check(RS1)
        driver.handle(CheckNotStarted(driver.at, check.id, "the table is full"))


def kept(driver: Driver) -> list[tuple[str, str, str]]:
    return [(one.kind, one.name, one.cause) for one in driver.balancer.summary().kept_results]


@pytest.mark.parametrize(("retry", "attempts"), [(0, 2), (1, 2), (5, 4)])
def test_it_is_named_when_its_retries_would_be_used_up(retry: int, attempts: int) -> None:
    timing = {"delay_loop": 6 * SECOND, "retry": retry, "delay_before_retry": 3 * SECOND}
    driver = Driver(config(virtual_server(real_server(RS1, timing=timing))), table={})
    cannot_check(driver, attempts - 1)
    assert kept(driver) == []
    cannot_check(driver)
    assert kept(driver) == [("TCP_CHECK", str(RS1), "the table is full")]


@pytest.mark.parametrize("error", [None, "refused"])
def test_any_result_ends_it(error: str | None) -> None:
    driver = Driver(config(virtual_server(real_server(RS1))), table={})
    cannot_check(driver, 5)
    driver.check(RS1, error)
    assert kept(driver) == []
    cannot_check(driver)
    assert kept(driver) == [], "the time begins again"


def test_a_reload_ends_it_only_for_a_removed_server() -> None:
    driver = Driver(config(virtual_server(real_server(RS1))), table={})
    cannot_check(driver, 5)
    driver.reload(config(virtual_server(real_server(RS1), real_server(RS2))))
    assert len(kept(driver)) == 1
    driver.reload(config(virtual_server(real_server(RS2))))
    assert kept(driver) == []


def test_a_check_that_ha_suspend_has_stopped_is_not_named() -> None:
    driver = Driver(config(virtual_server(real_server(RS1), ha_suspend=True)), table={})
    driver.handle(AddressesChanged(driver.at, (VIP.endpoint.address,)))
    cannot_check(driver, 5)
    assert len(kept(driver)) == 1
    driver.handle(AddressesChanged(driver.at, ()))
    assert kept(driver) == []
