"""When a virtual server counts as lost for `track_virtual_servers`."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.lvs.messages import ReportPools, TrackedValueChanged
from pyvrrp.model.checkers import BfdCheck, FileCheck, TrackedCheckConfig
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.tracked import TrackFile
from pyvrrp.model.tracked_pools import Health, TrackedPools
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import NAME, RS1, Driver, config, real_server, virtual_server

FILE = TrackFile(name="load", file="/run/load")


def tracking(virtual: VirtualServer) -> Driver:
    pools = TrackedPools(("V",), (NAME,), SECOND)
    return Driver(replace(config(virtual), track_files=(FILE,), tracked_pools=(pools,)), table={})


def reports_after(driver: Driver, subject: str, value: int) -> list[Health]:
    actions = driver.handle(TrackedValueChanged(driver.at, subject, value))
    return [result.health for action in actions if isinstance(action, ReportPools) for result in action.results]


def test_the_hysteresis_applies_in_both_directions() -> None:
    server = real_server(RS1, checks=0, weight=10, tracked_checks=(FileCheck(track_file="load"),))
    driver = tracking(virtual_server(server, quorum=5, hysteresis=2))
    reports = {weight: reports_after(driver, FILE.file, weight - 10) for weight in (3, 2, 6, 7)}
    assert reports == {3: [], 2: [Health.LOST], 6: [], 7: [Health.SERVING]}


@pytest.mark.parametrize(
    ("check", "subject", "up", "down"),
    [(FileCheck(track_file="load", weight=0), FILE.file, 0, 1), (BfdCheck(name="link"), "link", 1, 0)],
    ids=["FILE_CHECK", "BFD_CHECK"],
)
def test_a_failed_tracked_check_loses_the_pool(check: TrackedCheckConfig, subject: str, up: int, down: int) -> None:
    driver = tracking(virtual_server(real_server(RS1, checks=0, tracked_checks=(check,))))
    reports_after(driver, subject, up)
    assert reports_after(driver, subject, down) == [Health.LOST]
    assert reports_after(driver, subject, up) == [Health.SERVING]
