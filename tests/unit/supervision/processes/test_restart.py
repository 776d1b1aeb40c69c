"""When a daemon keeps its state for the next start. `tests/topology/restart/test_restart.py` has a real daemon."""

from __future__ import annotations

import json
import socket
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.core.notes import Kind, Note
from pyvrrp.model.config import Config
from pyvrrp.runtime.messages import Happened, SnapshotReport, report_frame
from pyvrrp.runtime.spawn import StartedWorker
from pyvrrp.supervision.processes import kept_state
from pyvrrp.supervision.processes.kept_state import reason_to_release, take, warn_if_unwatched
from pyvrrp.supervision.processes.worker_process import WorkerProcess
from pyvrrp.supervision.service_unit import is_restart
from pyvrrp.time_units import SECOND
from tests.unit.daemon.helpers.samples import VRRP_INSTANCE


async def reason(state: str = "MASTER", **changes: Any) -> str | None:
    """Why a daemon with one instance must remove everything."""
    instance = replace(VRRP_INSTANCE, **changes)
    snapshot = json.dumps({"instances": [{"name": instance.name, "state": state}]}).encode()
    return await reason_to_release(Config(vrrp_instances=(instance,)), snapshot)


@pytest.fixture
def restarting(monkeypatch: pytest.MonkeyPatch) -> pytest.MonkeyPatch:
    monkeypatch.setattr(kept_state, "is_restart", lambda unit: True)
    monkeypatch.setattr(kept_state, "is_watched", lambda unit: True)
    monkeypatch.setattr(kept_state, "test_command", lambda *arguments: None)
    return monkeypatch


async def test_there_must_be_time_for_the_start(restarting: pytest.MonkeyPatch) -> None:
    assert await reason(advert_int=SECOND) is None
    assert str(await reason(advert_int=SECOND // 10)).startswith("another director can take over A ")
    assert await reason("BACKUP", advert_int=SECOND // 10) is None


async def test_the_daemon_must_be_able_to_start_again(restarting: pytest.MonkeyPatch) -> None:
    restarting.setattr(kept_state, "test_command", lambda *arguments: "no such file")
    assert await reason() == "the daemon could not start again: no such file"
    restarting.setattr(kept_state, "is_watched", lambda unit: False)
    assert str(await reason()).endswith(" --release")
    restarting.setattr(kept_state, "is_restart", lambda unit: False)
    assert await reason() == "systemd does not start the daemon again"


@pytest.mark.parametrize(
    ("jobs", "restarts"),
    [(" 42 a.service restart running", True), (" 42 a.service stop running", False), ("No jobs running.", False)],
)
def test_systemctl_says_whether_it_is_a_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, jobs: str, restarts: bool
) -> None:
    program = tmp_path / "systemctl"
    program.write_text(f"#!/bin/sh\necho '{jobs}'\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    assert is_restart("a.service") is restarts
    assert not is_restart(None)


async def test_the_daemon_says_at_its_start_what_the_service_lacks(monkeypatch: pytest.MonkeyPatch) -> None:
    logged: list[str] = []
    for is_watched in (True, False):
        monkeypatch.setattr(kept_state, "is_watched", lambda unit, found=is_watched: found)
        await warn_if_unwatched(lambda level, text: logged.append(text))  # type: ignore[arg-type]
    (text,) = logged
    assert text.startswith("keep_state_on_restart has no effect: ")
    assert " ExecStopPost=-/" in text


@pytest.mark.parametrize(("age", "used"), [(1, True), (100, False), (-100, False)])
def test_an_old_state_is_ignored(tmp_path: Path, age: int, used: bool) -> None:
    path = tmp_path / "x.kept"
    since = time.monotonic_ns() // 1000 - age * SECOND
    path.write_text(json.dumps({"since": since, "snapshots": {"vrrp": "{}"}}))
    assert (take(str(path)) is not None) is used
    assert not path.exists()


def test_events_of_a_former_worker_are_kept() -> None:
    """It may have changed its state while the program was replaced, and be of another version."""
    ours, theirs = socket.socketpair()
    with theirs:
        former = WorkerProcess(StartedWorker("vrrp", 1 << 23, ours), Config())
        events = Happened((Note(kind=Kind.STATE, subject="web", text="MASTER to BACKUP", at=7),))
        assert former.read(report_frame(events)) == (events, b"")
        assert former.read(b'{"body": {"kind": "Happened", "notes": [{"unknown": 1}]}}') == (None, b"")
        assert former.read(b'{"body": {"kind": "Later"}}') == (None, b"")
        assert former.read(b'{"body": {"kind": "Told", "answers": 0}}\n{}') == (SnapshotReport(0), b"{}")
        former.close()
