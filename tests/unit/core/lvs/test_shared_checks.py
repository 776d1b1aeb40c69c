"""Identical checks are made once, without delaying any result."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

import pytest

from pyvrrp.core.lvs.messages import CancelCheck, CheckFinished, Reconfigured, StartCheck, TimePassed
from pyvrrp.core.lvs.shared_checks import Spread
from pyvrrp.core.notes import BOUNDS
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import RS1, RS2, Driver, config, endpoint, real_server, virtual_server


def service(number: int) -> ServiceKey:
    return ServiceKey.of(endpoint(f"192.0.2.{number}:80"), Protocol.TCP)


def shared(*delay_loops: int, **timing: object) -> Config:
    """A virtual server for each delay_loop in seconds, all with the same real server."""
    return config(
        *(
            virtual_server(real_server(RS1, timing={"delay_loop": loop * SECOND, **timing}), key=service(number))
            for number, loop in enumerate(delay_loops, 1)
        )
    )


def up(driver: Driver) -> list[bool]:
    return [server.real_servers[0].checkers[0].up for server in driver.balancer.snapshot(None).virtual_servers]


def runs(driver: Driver, until: int) -> list[int]:
    """The times at which checks begin. Each one fails at once if RS1 is dead."""
    begun: list[int] = []
    while (deadline := driver.balancer.deadline()) is not None and deadline <= until:
        driver.at = max(driver.at, deadline)
        for action in driver.handle(TimePassed(driver.at)):
            if isinstance(action, StartCheck):
                begun.append(driver.at)
                driver.handle(CheckFinished(driver.at, action.id, "refused" if RS1 in driver.dead else None))
    return begun


def test_the_same_server_in_many_virtual_servers_is_checked_once() -> None:
    driver = Driver(shared(6, 6, 6, 6))
    begun = runs(driver, driver.at + 60 * SECOND)
    assert [later - earlier for earlier, later in pairwise(begun)] == [6 * SECOND] * (len(begun) - 1)
    assert len(begun) == 10
    checkers = [server.real_servers[0].checkers[0] for server in driver.balancer.snapshot(None).virtual_servers]
    assert {checker.last_run for checker in checkers} == {begun[-1]}
    assert {checker.shared for checker in checkers} == {4}


def test_the_result_applies_to_all_virtual_servers() -> None:
    driver = Driver(shared(6, 6, retry=0))
    runs(driver, driver.at + 20 * SECOND)
    assert up(driver) == [True, True]
    driver.dead.add(RS1)
    runs(driver, driver.at + 7 * SECOND)
    assert up(driver) == [False, False]


def test_each_checker_has_its_own_delay_loop() -> None:
    driver = Driver(shared(2, 30))
    began = driver.at
    assert 40 <= len(runs(driver, driver.at + 90 * SECOND)) <= 49
    slow = driver.balancer.snapshot(None).virtual_servers[1].real_servers[0].checkers[0]
    assert slow.last_run is not None
    assert slow.last_run > began + 55 * SECOND


def test_each_checker_has_its_own_retries() -> None:
    impatient = virtual_server(real_server(RS1, timing={"retry": 0}), key=service(1))
    patient = virtual_server(real_server(RS1, timing={"retry": 2}), key=service(2))
    driver = Driver(config(impatient, patient))
    runs(driver, driver.at + 20 * SECOND)
    driver.dead.add(RS1)
    seen = []
    for _ in range(3):
        deadline = driver.balancer.deadline()
        assert deadline is not None
        runs(driver, deadline)
        seen.append(up(driver))
    assert seen == [[False, True], [False, True], [False, False]]


def test_checkers_with_different_options_are_not_shared() -> None:
    (one,) = real_server(RS1).checkers
    slower = replace(one, connect=replace(one.connect, connect_timeout=SECOND))  # type: ignore[union-attr, arg-type]
    driver = Driver(
        config(
            virtual_server(replace(real_server(RS1), checkers=(one, slower)), key=service(1)),
            virtual_server(real_server(RS2), key=service(2)),
        )
    )
    found = driver.balancer.snapshot(None).virtual_servers
    assert [checker.shared for virtual in found for checker in virtual.real_servers[0].checkers] == [1, 1, 1]


def test_a_check_that_ends_early_is_not_repeated() -> None:
    driver = Driver(shared(6, 6))
    deadline = driver.balancer.deadline()
    assert deadline is not None
    (check,) = [action for action in driver.handle(TimePassed(deadline + 5)) if isinstance(action, StartCheck)]
    driver.handle(CheckFinished(deadline - 5, check.id, None))
    assert driver.balancer.deadline() == deadline - 5 + 6 * SECOND


def test_checks_are_spread_again_after_a_delay_of_the_process() -> None:
    timing = {"delay_loop": 20 * SECOND, "warmup": 20 * SECOND}
    servers = [real_server(endpoint(f"10.1.0.{n}:80"), timing=timing) for n in range(1, 41)]
    driver = Driver(config(virtual_server(*servers)))
    runs(driver, driver.at + 60 * SECOND)
    driver.at += 8 * SECOND  # the process was delayed
    runs(driver, driver.at + 19 * SECOND)
    begun = runs(driver, driver.at + 40 * SECOND)
    assert len(begun) == 80
    assert max(later - earlier for earlier, later in pairwise(begun)) < 2 * SECOND


def test_a_new_checker_is_due_together_with_the_others() -> None:
    driver = Driver(shared(6))
    runs(driver, driver.at + 20 * SECOND)
    driver.reload(shared(6, 6))
    runs(driver, driver.at + 10 * SECOND)  # its first check is at the same time as without the others
    begun = runs(driver, driver.at + 30 * SECOND)
    assert {later - earlier for earlier, later in pairwise(begun)} == {6 * SECOND}


@pytest.mark.parametrize(("left", "cancelled"), [(1, 0), (0, 1)])
def test_a_running_check_without_checkers_is_cancelled(left: int, cancelled: int) -> None:
    driver = Driver(shared(6, 6))
    driver.next_check()
    kept = config(*shared(6, 6).virtual_servers[:left])
    actions = driver.handle(Reconfigured(driver.at, kept))
    assert sum(isinstance(action, CancelCheck) for action in actions) == cancelled


def test_a_reload_changes_the_options_from_the_next_check_on() -> None:
    driver = Driver(shared(6, 6))
    driver.reload(shared(6, 6, retry=1))
    assert len(runs(driver, driver.at + 30 * SECOND)) == 5
    assert [server.real_servers[0].checkers[0].shared for server in driver.balancer.snapshot(None).virtual_servers] == [
        2,
        2,
    ]


@pytest.mark.parametrize("every", [1, 2, 5, 8, 13, 55])
def test_first_checks_are_spread_evenly(every: int) -> None:
    draw = Spread(7)
    drawn = sorted([draw(1_000_000) for _ in range(1000 * every)][::every])
    gaps = [later - earlier for earlier, later in pairwise(drawn)]
    assert max(gaps) < 20_000  # 1,000 on average; random ones reach 10,000
    assert drawn[-1] <= 1_000_000


def test_the_duration_of_a_shared_check_is_counted_once_and_shown_for_each_checker() -> None:
    driver = Driver(shared(6, 6))
    check = driver.next_check()
    driver.at += SECOND // 4
    driver.handle(CheckFinished(driver.at, check.id, None))
    snapshot = driver.balancer.snapshot(None)
    ((keyword, histogram),) = snapshot.check_durations
    assert (keyword, sum(histogram.counts), histogram.total) == ("TCP_CHECK", 1, SECOND // 4)
    assert histogram.counts[BOUNDS.index(SECOND // 2)] == 1
    assert [server.real_servers[0].checkers[0].took for server in snapshot.virtual_servers] == [SECOND // 4] * 2


def test_the_duration_counts_from_the_start_of_a_check_that_began_early() -> None:
    driver = Driver(shared(6, 6))
    due = driver.balancer.deadline()
    assert due is not None
    (check,) = driver.handle(TimePassed(due - 3, early=6))
    assert isinstance(check, StartCheck)
    driver.handle(CheckFinished(due - 1, check.id, None))
    ((_, histogram),) = driver.balancer.snapshot(None).check_durations
    assert histogram.total == 2
    later = driver.balancer.deadline()
    assert later is not None
    assert later > due + 5 * SECOND, "it is not repeated at once"
