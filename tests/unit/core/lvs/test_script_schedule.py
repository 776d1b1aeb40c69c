"""MISC_CHECK: when the script runs, and the effect of its exit status on the weight."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from pyvrrp.core.lvs.messages import CheckFinished
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.model.checkers import CheckTiming, MiscCheck
from pyvrrp.model.config import Config
from pyvrrp.model.scripts import Command
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import RS1, RS2, Driver, config, real_server, virtual_server

NAME = "[10.0.0.1]:tcp:80 VS [192.0.2.10]:tcp:80"


def scripted(*, dynamic: bool = False, weight: int = 10, **timing: Any) -> Config:
    check = MiscCheck(
        timing=CheckTiming(**{"delay_loop": 10 * SECOND, "retry": 0, "warmup": 0, **timing}),
        command=Command(("/bin/check", "a")),
        timeout=5 * SECOND,
        dynamic=dynamic,
    )
    server = replace(real_server(RS1, checks=0, weight=weight), checkers=(check,))
    return config(virtual_server(server, real_server(RS2, checks=0)))


def run(driver: Driver, status: int | None, takes: int = 0) -> None:
    """The next run of the script has this exit status; None is a failure."""
    check = driver.next_check()
    driver.at += takes
    driver.handle(CheckFinished(driver.at, check.id, "exited with status 1" if status is None else None, status or 0))


def test_the_interval_is_between_the_starts_of_a_script() -> None:
    driver = Driver(scripted())
    run(driver, 0)
    started = driver.at
    run(driver, 0, takes=4 * SECOND)
    assert driver.at == started + 14 * SECOND
    assert driver.balancer.deadline() == started + 20 * SECOND
    run(driver, 0, takes=25 * SECOND)
    assert driver.balancer.deadline() == driver.at


def test_a_script_that_always_fails_is_logged_once() -> None:
    driver = Driver(scripted(retry=1), table={})
    said: list[str] = []
    for _ in range(20):
        run(driver, None)
        said += driver.logs
    assert [text for text in said if text.startswith("Misc check")] == [
        f"Misc check for [{NAME}] by [/bin/check] failed (exited with status 1)."
    ]


def test_log_lines_of_failure_and_recovery() -> None:
    driver = Driver(scripted(retry=1), table={})
    run(driver, 0)
    run(driver, None)
    assert driver.logs == []
    run(driver, None)
    assert driver.logs[0] == f"Misc check for [{NAME}] by [/bin/check] failed after 1 retry (exited with status 1)."
    assert list(driver.weights) == ["10.0.0.2:80"]
    run(driver, 0)
    assert driver.logs[0] == f"Misc check for [{NAME}] by [/bin/check] succeeded."
    assert "10.0.0.1:80" in driver.weights


def test_the_exit_status_sets_the_weight() -> None:
    driver = Driver(scripted(dynamic=True, retry=1), table={})
    seen = []
    for status in (52, 2, 0, 255, None):
        run(driver, status)
        seen.append(driver.weights["10.0.0.1:80"])
    assert seen == [50, 0, 10, 253, 253]
    run(driver, None)
    assert "10.0.0.1:80" not in driver.weights
    run(driver, 0)
    assert driver.weights["10.0.0.1:80"] == 10


def test_the_weight_by_exit_status_is_used_for_the_quorum() -> None:
    configuration = scripted(dynamic=True)
    virtual = replace(configuration.virtual_servers[0], quorum=8)
    driver = Driver(config(virtual), table={})
    run(driver, 4)
    assert "Lost quorum 8-0=8 > 3 for VS [192.0.2.10]:tcp:80" in driver.logs


def test_without_misc_dynamic_the_exit_status_does_not_set_the_weight() -> None:
    driver = Driver(scripted(), table={})
    run(driver, 52)
    assert driver.weights["10.0.0.1:80"] == 10


def test_the_exit_status_overrides_a_changed_weight() -> None:
    driver = Driver(scripted(dynamic=True), table={})
    run(driver, 52)
    driver.reload(scripted(dynamic=True, weight=20))
    assert driver.weights["10.0.0.1:80"] == 50
    run(driver, 0)
    assert driver.weights["10.0.0.1:80"] == 20


def test_a_new_worker_keeps_the_weight() -> None:
    driver = Driver(scripted(dynamic=True), table={})
    run(driver, 52)
    reported: LvsSnapshot = driver.balancer.snapshot(None)
    assert Driver(scripted(dynamic=True), previous=reported).weights["10.0.0.1:80"] == 50
