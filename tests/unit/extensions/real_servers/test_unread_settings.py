"""Commands in the time in which the daemon cannot read overrides.json."""

from __future__ import annotations

import asyncio
import errno
import json
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from pyvrrp.supervision.reload import overrides_file
from tests.topology.helpers.lab import instance
from tests.unit.extensions.real_servers.helpers.slow_workers import SlowWorkers, pool

A, B = "10.0.0.1:80", "10.0.0.2:80"
STORED = {"drain": {A: [], "director": []}, "failover": {"web": "on"}}


def start_unread(directory: Path, monkeypatch: pytest.MonkeyPatch) -> SlowWorkers:
    running = SlowWorkers(directory, instance("web") + pool({A: 1, B: 1}))
    Path(running.overrides.path).parent.mkdir(exist_ok=True)
    Path(running.overrides.path).write_text(json.dumps(STORED))
    monkeypatch.setattr(overrides_file, "_load", lambda _: (OSError(errno.EIO, "Input/output error"), []))
    running.start()
    running.workers.read_instances = AsyncMock(return_value=[])
    return running


@pytest.mark.parametrize(
    ("command", "arguments"),
    [("undrain", {"server": A}), ("undrain", {"director": True}), ("resume", {"name": "web"})],
)
async def test_no_command_says_that_there_is_nothing_to_undo(
    command: str, arguments: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    running = start_unread(tmp_path, monkeypatch)
    assert "overrides.json cannot be read yet" in str(await running.ask(command, **arguments))
    monkeypatch.undo()
    running.read_overrides()
    await running.in_turn(lambda: asyncio.sleep(0))
    assert await running.ask(command, **arguments) is True


async def test_a_drain_of_this_time_can_be_undone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The disk may never answer."""
    running = start_unread(tmp_path, monkeypatch)
    await running.ask("drain", server=B)
    assert running.serving() == {A: 1}
    assert await running.ask("undrain", server=B) is True
    assert running.serving() == {A: 1, B: 1}
