"""The effect of FILE_CHECK and BFD_CHECK on the weight and the pool."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.messages import Reconfigured, Started, TrackedValueChanged
from pyvrrp.core.lvs.tracked_checks import TrackedBfdCheck, TrackedFileCheck
from pyvrrp.model.checkers import BfdCheck, FileCheck, TrackedCheckConfig
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import TrackFile
from tests.unit.core.lvs.helpers.samples import RS1, RS2, Driver, config, real_server, virtual_server

FILE = TrackFile(name="load", file="/run/load")


def following(*tracked_checks: TrackedCheckConfig, file: TrackFile = FILE, weight: int = 10) -> Config:
    server = replace(real_server(RS1, checks=0, weight=weight), tracked_checks=tracked_checks)
    return replace(config(virtual_server(server, real_server(RS2, checks=0))), track_files=(file,))


@pytest.mark.parametrize(
    ("own", "value", "up", "contribution"),
    [
        ((None, None), 5, True, 5),
        ((3, None), 5, True, 15),
        ((3, True), 5, True, -15),
        ((0, None), 0, True, 0),
        ((0, None), 5, False, 0),
        ((0, True), 0, False, 0),
        ((0, True), 5, True, 0),
        ((1, None), -(1 << 31), False, 0),
        ((2, None), -(1 << 30), False, 0),
        ((2, None), (1 << 31) - 1, True, (1 << 31) - 1),
    ],
)
def test_the_effect_of_the_number_in_a_file(
    own: tuple[int | None, bool | None], value: int, up: bool, contribution: int
) -> None:
    check = FileCheck(track_file="load", weight=own[0], reverse=own[1])
    machine = TrackedFileCheck(check, FILE, value)
    assert (machine.up, machine.contribution) == (up, contribution)


def test_a_file_changes_the_weight_and_the_state_of_the_server() -> None:
    driver = Driver(following(FileCheck(track_file="load")), table={})
    assert driver.weights == {"10.0.0.1:80": 10, "10.0.0.2:80": 1}
    driver.handle(TrackedValueChanged(driver.at, "/run/load", -4))
    assert driver.weights["10.0.0.1:80"] == 6
    assert driver.logs == [
        "Changing weight from 10 to 6 for active service [10.0.0.1]:tcp:80 of VS [192.0.2.10]:tcp:80"
    ]
    driver.handle(TrackedValueChanged(driver.at, "/run/load", -20))
    assert driver.weights["10.0.0.1:80"] == 0
    driver.handle(TrackedValueChanged(driver.at, "/run/load", -(1 << 31)))
    assert list(driver.weights) == ["10.0.0.2:80"]
    assert "File check of [/run/load] RS([10.0.0.1]:tcp:80) is DOWN" in driver.logs
    driver.handle(TrackedValueChanged(driver.at, "/run/load", 0))
    assert driver.weights["10.0.0.1:80"] == 10


def test_a_reload_uses_the_present_numbers() -> None:
    driver = Driver(following(FileCheck(track_file="load")), table={})
    driver.handle(Reconfigured(driver.at, following(FileCheck(track_file="load"), weight=5), {"/run/load": 2}))
    assert driver.weights["10.0.0.1:80"] == 7
    driver.handle(Reconfigured(driver.at, following(weight=5)))
    assert driver.weights["10.0.0.1:80"] == 5


def test_a_changed_weight_of_the_file_is_used() -> None:
    before = following(FileCheck(track_file="load"))
    driver = Driver(before, table={})
    driver.handle(TrackedValueChanged(driver.at, "/run/load", 3))
    assert driver.weights["10.0.0.1:80"] == 13
    driver.handle(Reconfigured(driver.at, replace(before, track_files=(replace(FILE, weight=2),)), {"/run/load": 3}))
    assert driver.weights["10.0.0.1:80"] == 16


@pytest.mark.parametrize("alpha", [False, True])
def test_the_state_before_a_session_was_up(alpha: bool) -> None:
    machine = TrackedBfdCheck(BfdCheck(name="B", alpha=alpha))
    assert machine.up is not alpha
    assert not machine.snapshot().checked
    expected = f"the session has not come up yet; it counts as {'down' if alpha else 'up'}"
    assert machine.snapshot().last_error == expected
    assert [log.text for log in machine.changed(1, "RS")] == ["BFD check of [B] RS(RS) is UP"]
    assert (machine.up, machine.changed(1, "RS")) == (True, [])
    assert [log.text for log in machine.changed(0, "RS")] == ["BFD check of [B] RS(RS) is DOWN"]
    assert not machine.up


def test_a_reload_keeps_the_state_of_a_session() -> None:
    configuration = following(BfdCheck(name="B"))
    driver = Driver(configuration, table={})
    driver.handle(TrackedValueChanged(driver.at, "B", 0))
    assert list(driver.weights) == ["10.0.0.2:80"]
    driver.reload(configuration)
    assert list(driver.weights) == ["10.0.0.2:80"]


def test_a_new_worker_keeps_the_state_of_a_session() -> None:
    configuration = following(BfdCheck(name="B"))
    driver = Driver(configuration, table={})
    driver.handle(TrackedValueChanged(driver.at, "B", 0))
    successor = Balancer(2)
    successor.handle(Started(driver.at, configuration, driver.balancer.snapshot(None)))
    assert [str(endpoint) for _, endpoint in successor.alive()] == ["10.0.0.2:80"]
    assert not successor.snapshot(None).virtual_servers[0].real_servers[0].alive
