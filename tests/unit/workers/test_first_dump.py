"""The VRRP worker imports the modules for dump files at the first signal, and only once."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock, call

import pytest

from pyvrrp.runtime.signals import Request
from pyvrrp.workers.worker import Worker
from tests.waiting import eventually


async def test_repeated_signals_wait_for_one_import(monkeypatch: pytest.MonkeyPatch) -> None:
    load, files, log = AsyncMock(side_effect=[TimeoutError("no answer from the disk"), None]), Mock(), Mock()
    monkeypatch.setattr("pyvrrp.workers.dump_requests.import_in_steps", load)
    monkeypatch.setattr("pyvrrp.runtime.dump_files.VrrpDumpFiles", lambda *_: files)
    worker = Worker("vrrp", Mock(descriptors=[]), Mock(has_starter=False), log)
    worker._running = True
    worker._dump(Request.JSON)
    await eventually(lambda: log.called)
    for request in (Request.STATS, Request.DATA) * 3:
        worker._dump(request)
    await eventually(lambda: files.write.called)
    assert load.await_count == 2, "one has failed, and one serves all later signals"
    assert files.write.call_args_list == [call(Request.STATS), call(Request.DATA)]
