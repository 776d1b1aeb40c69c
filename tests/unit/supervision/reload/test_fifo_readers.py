"""Which reloads restart the scripts that read FIFOs."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.config import load
from pyvrrp.supervision.jobs import Jobs
from pyvrrp.supervision.reload.running_config import RunningConfig
from tests.unit.config.helpers.files import source
from tests.unit.tools.diagnosis.helpers.hosts import web
from tests.waiting import eventually


@pytest.fixture
def running(tmp_path: Path) -> RunningConfig:
    loaded = load(source(f"global_defs {{\nnotify_fifo {tmp_path}/fifo\n}}\n{web()}"))
    workers = Mock(end_readers=AsyncMock())
    workers.configure.side_effect = lambda config, done: done(())
    parts = {name: Mock() for name in ("history", "service_manager", "configured")}
    parts |= {"jobs": Jobs(lambda: False), "workers": workers, "status": Mock(dropped={})}
    made = RunningConfig(loaded, Mock(return_value=loaded), "file", "pid", str(tmp_path), Mock(), **parts)
    made.files_answer = AsyncMock(return_value=None)
    return made


async def test_sighup_restarts_them(running: RunningConfig) -> None:
    running.request_reload()
    await eventually(lambda: running.workers.configure.called)
    running.workers.end_readers.assert_awaited_once()


async def test_the_command_restarts_them(running: RunningConfig) -> None:
    assert (await running.reload()).applied
    running.workers.end_readers.assert_awaited_once()


async def test_a_refused_reload_and_the_reload_of_a_restart_leave_them(running: RunningConfig) -> None:
    running.files_answer.side_effect = ["the disk does not answer", None]
    assert not (await running.reload()).applied
    assert (await running.reload_before_restart()).applied
    running.workers.end_readers.assert_not_called()
