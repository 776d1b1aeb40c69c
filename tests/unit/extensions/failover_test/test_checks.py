"""The daemon's side of `failover --test --check`. The tests of `tools.failover_client` have both sides."""

from __future__ import annotations

import asyncio
import time

import pytest

from pyvrrp.extensions.failover_test import checks
from pyvrrp.observe.failover_report import Stage


async def test_a_stall_of_the_daemon_does_not_count_against_the_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    def stall() -> None:
        time.sleep(0.6)

    monkeypatch.setattr(checks, "_SLACK_SECONDS", 0)
    monkeypatch.setattr("pyvrrp.runtime.waiting._STEP_SECONDS", 0.005)
    check = checks.Check("token", limit=0.5)
    run = asyncio.create_task(check.run(Stage.BEFORE))
    await check.next_stage()
    stall()
    await asyncio.sleep(0.01)
    check.report("exit status 1")
    assert await run == "exit status 1"
