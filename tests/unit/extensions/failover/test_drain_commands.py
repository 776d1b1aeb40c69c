"""What the commands decide and print before and during a drain."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_interface
from typing import Any

import pytest

from pyvrrp.config import load
from pyvrrp.core.drain.messages import Result, Role
from pyvrrp.core.vrrp.snapshot import InstanceTracker
from pyvrrp.extensions.failover.drain_command import check_way_back, find_obstacle
from pyvrrp.extensions.real_servers import drain_command
from pyvrrp.kernel.netfilter import nftables
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.restart_obstacle import restart_obstacle
from pyvrrp.observe.status import DrainSnapshot
from pyvrrp.time_units import MINUTE
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Device
from pyvrrp.tools.diagnosis.pools.real_server import arp
from tests.unit.cli.helpers.commands import run
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, MASTER
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

RESTING = replace(
    MASTER,
    state="BACKUP",
    preempt=True,
    gives_way="pyvrrp failover",
    resumed_priority=90,
    master_priority=100,
    trackers=(),
)
DRAIN = DrainSnapshot(
    id="1", name="web", role=Role.OLD, peer="192.0.2.2", connections=1, began=0, duration=MINUTE, result=None
)
FILE = InstanceTracker(kind="track_file", name="load", failure="is 50")
SCRIPT = InstanceTracker(kind="track_script", name="proxy", weight=60, failure="fails")


@pytest.mark.parametrize(
    ("change", "obstacle"),
    [
        ({}, ""),
        ({"trackers": (SCRIPT,)}, "track_script proxy fails here, so this director cannot take over yet"),
        ({"trackers": (replace(SCRIPT, weight=10),), "resumed_priority": 140}, ""),
        (
            {"trackers": (FILE,), "resumed_priority": 100},
            "track_file load is 50 here, so this director cannot take over yet",
        ),
        ({"trackers": (FILE,), "resumed_priority": 101}, ""),
        ({"trackers": (SCRIPT,), "preempt": False}, ""),
        ({"trackers": (SCRIPT,), "state": "MASTER"}, ""),
        ({"trackers": (SCRIPT,), "gives_way": ""}, ""),
        ({"state": "FAULT", "faults": ("eth0 is down",)}, "this director has a fault (eth0 is down)"),
        ({"master_address": None}, f"{MASTER.name} has no master"),
    ],
)
def test_resume_must_not_preempt_later_without_a_drain(change: dict[str, Any], obstacle: str) -> None:
    assert find_obstacle([replace(RESTING, **change)]) == obstacle


def test_a_test_needs_nftables_for_the_way_back(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(nftables, "_LIBRARY", "libmissing.so")
    with pytest.raises(BadRequestError, match=r"for the way back, this director needs nftables 1\.0"):
        check_way_back()


@pytest.mark.parametrize("command", ["failover", "failover --test", "resume"])
@pytest.mark.parametrize("duration", ["0", "25h"])
def test_a_duration_out_of_range_is_a_wrong_command_line(command: str, duration: str) -> None:
    result = run(*command.split(), "web", "--drain", duration)
    assert result.returncode == 2
    assert "--drain must be more than 0, and 24 hours at most" in result.stderr


@pytest.mark.parametrize(
    ("name", "result", "problems"),
    [(MASTER.sync_group, None, 0), (MASTER.sync_group, Result.FINISHED, 2), ("other", None, 2)],
)
def test_doctor_accepts_the_vip_of_a_drain_on_lo(name: str, result: Result | None, problems: int) -> None:
    loopback = Device(name="lo", arp=False, addresses=(ip_interface("192.0.2.10/32"),))
    drain = replace(DRAIN, name=name, result=result)
    host = replace(HOST, devices={**HOST.devices, "lo": loopback})
    case = Case("k.conf", load(source(web())), host, status=replace(EXAMPLE_STATUS, drains=(drain,)))
    assert len(list(arp(case))) == problems


def test_a_restart_must_not_end_a_drain() -> None:
    harmless = replace(DRAIN, result=Result.RETURNED), replace(DRAIN, connections=0)
    assert restart_obstacle(harmless, 0) == ""
    assert restart_obstacle((*harmless, replace(DRAIN, role=Role.NEW)), MINUTE // 4) == (
        "a restart would end the drain of web, and break 1 open connection of 192.0.2.2."
        " Try again after the drain, which ends within 45s"
    )
    assert "drain of web. Try" in restart_obstacle([replace(DRAIN, began=None, connections=0)], 0)


async def test_the_drain_of_an_instance_is_another_command() -> None:
    with pytest.raises(BadRequestError, match=r"web is not a real server.*: pyvrrp failover web --drain 5m$"):
        await drain_command.run(load(source(web())), {"server": "web"})
