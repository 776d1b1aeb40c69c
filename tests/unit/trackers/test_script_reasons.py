"""The status has the present words of a failed script, and not those of its first failure."""

from __future__ import annotations

from pathlib import Path

from pyvrrp.kernel.user_scripts.processes import Process, spawn
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.trackers.scripts import ScriptTracker
from tests.fakes.log import LogLines
from tests.waiting import eventually


async def test_a_new_reason_is_reported_once_although_its_numbers_change(tmp_path: Path) -> None:
    flag = tmp_path / "started"
    noise = "pid $$, object at 0x$(od -An -N8 -tx8 /dev/urandom | tr -d ' ')"  # as in the errors of Python's requests
    text = f'[ -e {flag} ] && state=read-only; echo "{noise}: the database is ${{state:-down}}" >&2; exit 1'
    details: list[str] = []
    runs: list[Process] = []

    def start(script: VrrpScript) -> Process:
        runs.append(spawn(script.script.words, None, listen=True))
        return runs[-1]

    tracker = ScriptTracker(start, LogLines(), lambda name, is_up, detail: details.append(tracker.stderr(name)))
    command = Command(("/bin/sh", "-c", text))
    tracker.run([VrrpScript(name="chk", script=command, interval=20 * MILLISECOND, timeout=30 * SECOND)])
    await eventually(lambda: len(runs) > 3)
    flag.touch()
    enough = len(runs) + 3
    await eventually(lambda: len(runs) > enough and not tracker.is_running("chk"))
    tracker.stop()
    assert [detail.rpartition(": ")[2] for detail in details] == ["the database is down", "the database is read-only"]
