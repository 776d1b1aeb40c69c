"""The supervisor tells the process of `run_unit` which units should run. At its end, the process starts none."""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
from pyvrrp.extensions import run_unit as units
from pyvrrp.extensions.run_unit import program
from pyvrrp.extensions.run_unit.program import Runner
from pyvrrp.model.vrrp import InstanceOptions, SyncGroup
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.status import UnitSnapshot
from pyvrrp.runtime import helper_process
from pyvrrp.runtime.takeover_time import read_snapshot, without_masters
from tests.unit.observe.helpers.example_status import GROUP, MASTER
from tests.unit.tools.simulate.helpers.stage import config, instance
from tests.waiting import eventually

RUNS = InstanceOptions(run_unit=("dhcpd.service",))
LOST = replace(MASTER, addresses=tuple(replace(vip, present=False) for vip in MASTER.addresses))


@pytest.fixture
def told() -> list[Any]:
    return []


@pytest.mark.parametrize("in_group", [False, True])
@pytest.mark.parametrize(
    ("now", "runs"),
    [
        (MASTER, True),
        (replace(LOST, state="MASTER"), None),  # the addresses come first
        (replace(LOST, state="BACKUP"), False),
        (replace(MASTER, state="BACKUP"), None),  # a new worker, which keeps the addresses
        (replace(MASTER, state="BACKUP", addresses=(), resuming=True), None),
        (replace(LOST, state="INIT"), False),
        (replace(LOST, state="FAULT"), False),
        (replace(LOST, state="STOP"), False),
    ],
)
def test_wanted_state(told: list[Any], now: InstanceSnapshot, runs: bool | None, in_group: bool) -> None:
    group = replace(GROUP, state=now.state, members=(now.name,))
    snapshot = to_json_text(VrrpSnapshot(instances=(now,), sync_groups=(group,))).encode()
    workers: Any = SimpleNamespace(
        vrrp_snapshot=lambda: read_snapshot(snapshot),
        left=lambda role: None,
        run_helper=lambda role, task, said: told.append(json.loads(task.frame)["units"]),
    )
    options = None if in_group else RUNS
    group_config = SyncGroup(name=group.name, members=group.members, options=RUNS if in_group else None)
    process = units.UnitsProcess(workers, history=None, log=lambda *_: None)  # type: ignore[arg-type]
    process.configure(config(instance(name=now.name, options=options), groups=(group_config,)))
    assert [unit["runs"] for unit in told[-1]] == [runs]
    workers.vrrp_snapshot = lambda: read_snapshot(without_masters(snapshot, {now.name})[0])
    process.status_changed()
    assert [unit["runs"] for unit in told[-1]] == [False], "another director may take over from a crashed worker"
    process.configure(config())
    assert [unit["runs"] for unit in told[-1]] == [False], "its instance was removed"


async def test_an_unexpected_answer_does_not_end_the_care_for_a_unit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    states: list[UnitSnapshot] = []
    monkeypatch.setattr(program, "tell_state", states.append)
    monkeypatch.setattr(helper_process, "_channel", Mock(), raising=False)
    monkeypatch.setattr(program, "_BUSY_POLL_SECONDS", 0)
    answers: list[tuple[str, ...]] = [("active", ""), ("active",)]
    runner = Runner("dhcpd.service", SimpleNamespace(state=AsyncMock(side_effect=lambda unit: answers.pop())))  # type: ignore[arg-type]
    runner.update(units.DesiredUnit(unit="dhcpd.service", owner="V", state="MASTER", runs=True))
    await eventually(lambda: not answers)
    runner.stop()
    assert states[-1].text == "runs"


async def test_a_unit_is_not_started_after_the_end() -> None:
    """It changes at the moment when the process stops it for good."""
    asked: list[str] = []

    async def state(unit: str) -> tuple[str, str]:
        asked.append(unit)
        return "active", ""

    runner = Runner("dhcpd.service", SimpleNamespace(state=state))  # type: ignore[arg-type]
    runner.update(units.DesiredUnit(unit="dhcpd.service", owner="V", state="MASTER", runs=True))
    for _ in range(10):
        await asyncio.sleep(0)
    assert asked == ["dhcpd.service"]
    runner.changed.set()
    runner.stop()
    for _ in range(10):
        await asyncio.sleep(0)
    assert asked == ["dhcpd.service"]


@pytest.mark.parametrize(
    ("failure", "text"),
    [("failed", "should run, but is failed"), ("auto-restart", "should run, but has ended")],
)
async def test_a_failure_counts_until_an_attempt_succeeds(monkeypatch, failure, text) -> None:
    states = []
    monkeypatch.setattr(program, "tell_state", states.append)
    monkeypatch.setattr(helper_process, "_channel", Mock(), raising=False)
    monkeypatch.setattr(program, "_BUSY_POLL_SECONDS", 0)
    attempt = ("activating", "start")
    answers = [("inactive", ""), attempt, (failure, ""), attempt, (failure, ""), attempt, ("active", "")]

    async def state(unit):
        return answers.pop(0) if len(answers) > 1 else answers[0]

    runner = Runner("dhcpd.service", SimpleNamespace(state=state, start=AsyncMock()))
    monkeypatch.setattr(runner.changed, "wait", lambda: asyncio.sleep(0))
    runner.update(units.DesiredUnit(unit="dhcpd.service", owner="V", state="MASTER", runs=True))
    runner._backoff = 0
    await eventually(lambda: states and states[-1].text == "runs")
    runner.stop()
    again = ("has failed, and starts again", False)
    expected = [("starts", True), (text, False), again, (text, False), again, ("runs", True)]
    assert [(unit.text, unit.is_well) for unit in states] == expected
