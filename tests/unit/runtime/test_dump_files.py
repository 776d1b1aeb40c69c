"""The dump files of the VRRP worker. tests/interop/test_dump_files.py compares them with those of keepalived."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.core.vrrp.messages import Reconfigured
from pyvrrp.runtime import dump_files
from pyvrrp.runtime.dump_files import VrrpDumpFiles
from pyvrrp.runtime.signals import Request
from tests.conformance.helpers.play import SimulatedDirector, director, instance, vip
from tests.waiting import eventually


def dump_files_of(d: SimulatedDirector, lines: list[str]) -> VrrpDumpFiles:
    return VrrpDumpFiles(
        lambda level, text: lines.append(text),
        lambda: d.config,
        lambda: (d.router.summary(), d.router.instances()),
        None,
    )


async def test_a_file_has_the_state_of_its_signal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    before = instance(virtual_ipaddress=(vip("192.0.2.7/24"), vip("192.0.2.8/24")))
    after = replace(before, virtual_ipaddress=before.virtual_ipaddress[:1])
    d, lines = director(before), list[str]()
    d.start()
    files = dump_files_of(d, lines)
    files.write(Request.DATA)
    await asyncio.sleep(0)  # the child process has the state
    d.do(Reconfigured(d.now, replace(d.config, vrrp_instances=(after,))))
    await eventually((tmp_path / "keepalived.data").exists)
    assert "192.0.2.8" in (tmp_path / "keepalived.data").read_text()
    assert len(lines) == 1, lines


@pytest.mark.slow
async def test_a_master_does_not_wait_for_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    d, lines = director(instance()), list[str]()
    d.start()
    files = dump_files_of(d, lines)
    with monkeypatch.context() as patch:
        patch.setattr(dump_files, "_WRITE_TIMEOUT_SECONDS", 2)
        patch.setattr(dump_files, "write_text", lambda path, text: time.sleep(600))
        files.write(Request.DATA)
        await eventually(lambda: len(lines) == 2)
    assert lines[1] == "no answer from the disk, or from the user database"
    files.write(Request.JSON)
    await eventually((tmp_path / "keepalived.json").exists)


async def test_counters_are_cleared(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    d, lines = director(instance()), list[str]()
    d.start()
    d.run(10)
    files, path = dump_files_of(d, lines), tmp_path / "keepalived.stats"
    texts = []
    for request in (Request.STATS_CLEAR, Request.STATS):
        files.write(request)
        await eventually(lambda: path.exists() and not files._waiting)
        texts.append(path.read_text())
        path.unlink()
    assert "Became master: 1" in texts[0]
    assert "Became master: 0" in texts[1]


async def test_only_the_first_json_dump_is_logged_by_default(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(VrrpDumpFiles, "_write_all", AsyncMock())
    levels = []
    files = VrrpDumpFiles(lambda level, _: levels.append(level.name), Mock(), Mock(), None)
    for request in (Request.DATA, Request.JSON, Request.JSON, Request.DATA, Request.JSON):
        files.write(request)
    assert levels == ["INFO", "INFO", "DEBUG", "INFO", "DEBUG"]
