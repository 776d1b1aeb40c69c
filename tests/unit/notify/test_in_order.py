"""Notify scripts that run one after another, as real processes."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.model.scripts import Command
from pyvrrp.notify.in_order import ScriptQueues
from pyvrrp.time_units import MINUTE, SECOND
from tests.unit.notify.helpers.script_log import ScriptLog
from tests.waiting import eventually


class Queues:
    """The queues of a test. A script records its begin and end, and runs until a file with its name exists."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.bed = ScriptLog(directory)
        self.queues = ScriptQueues(self.bed.notifier, self.bed.lines)
        self.queues.limit = MINUTE

    def run(self, name: str, source: str = "INSTANCE V") -> None:
        notes, go = self.bed.notes, self.directory / name
        text = f"echo {name} >> {notes}; until test -e {go}; do sleep 0.01; done; echo end {name} >> {notes}"
        self.queues.run(source, "(V)", f"notify_{name}", Command(("/bin/sh", "-c", text)), (), None)

    def end(self, name: str) -> None:
        (self.directory / name).touch()

    async def noted(self, *notes: str) -> None:
        await eventually(lambda: self.bed.notes.exists() and self.bed.notes.read_text().splitlines() == list(notes))


@pytest.mark.slow
async def test_one_after_the_other(tmp_path: Path) -> None:
    play = Queues(tmp_path)
    for name in ("master", "any", "later"):
        play.run(name)
    await play.noted("master")
    for name in ("later", "any", "master"):
        play.end(name)
    await play.noted("master", "end master", "any", "end any", "later", "end later")
    play.run("master")
    await play.bed.notifier.settle(10)
    assert play.bed.lines == []


@pytest.mark.slow
async def test_outdated_states_are_skipped(tmp_path: Path) -> None:
    play = Queues(tmp_path)
    for state in ("master", "backup", "fault"):
        play.queues.skip_waiting("INSTANCE V")
        play.run(state)
        play.end(state) if state != "master" else None
    await play.noted("master")
    play.run("other", "GROUP V")
    play.end("other")
    await play.noted("master", "other", "end other")
    play.end("master")
    await play.noted("master", "other", "end other", "end master", "fault", "end fault")
    assert play.bed.lines == ["(V) notify_backup is skipped: the state changed again before it could start"]


@pytest.mark.slow
async def test_a_script_that_hangs_is_stopped_when_another_one_waits(tmp_path: Path) -> None:
    play = Queues(tmp_path)
    play.queues.limit = SECOND // 2
    play.run("master")
    await play.noted("master")
    play.run("backup")
    play.end("backup")
    await play.noted("master", "backup", "end backup")
    assert play.bed.lines[0] == "(V) notify_master still runs after 0.5 s and is stopped: notify_backup waits"


async def test_a_script_that_cannot_be_started_does_not_stop_the_queue(tmp_path: Path) -> None:
    play = Queues(tmp_path)
    play.queues.run("INSTANCE V", "(V)", "notify", Command(("/nonexistent",)), (), None)
    play.run("backup")
    play.end("backup")
    await play.noted("backup", "end backup")
    await play.bed.notifier.settle(10)


async def test_at_the_end_of_the_daemon_the_last_scripts_start(tmp_path: Path) -> None:
    play = Queues(tmp_path)
    play.run("master")
    play.run("stop")
    play.queues.start_waiting()
    play.end("stop")
    await eventually(lambda: "end stop" in play.bed.noted())
    play.end("master")
    await play.bed.notifier.settle(10)
