"""What would add up over months: writes to the disk, zombies and tracebacks."""

from __future__ import annotations

import json
import os
import socket
import time
import traceback
import weakref
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pyvrrp.config.gc_pause import pause_gc
from pyvrrp.extensions.cloud.hetzner import Hetzner
from pyvrrp.extensions.cloud.provider import CloudError
from pyvrrp.extensions.peers import pair
from pyvrrp.extensions.peers.this_director import ThisDirector
from pyvrrp.kernel.process import child
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.known_directors import FILE, KnownDirector, read_known_directors
from pyvrrp.observe.timeline import read_timeline
from pyvrrp.supervision.events.history import EventWriter, History
from pyvrrp.supervision.processes.former_workers import FormerWorkers
from pyvrrp.time_units import SECOND
from tests.unit.extensions.peers.helpers.directors import B
from tests.unit.observe.helpers.example_status import DAEMON
from tests.unit.observe.helpers.samples import change


class Master:
    """It receives the events of a backup with a history of 300 kB. The clock is simulated."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = self.written = 0
        self.directory = directory
        monkeypatch.setattr(pair, "time", SimpleNamespace(monotonic=lambda: self.now))
        monkeypatch.setattr(pair, "in_child", self._call)
        monkeypatch.setattr(History, "_start", Mock())
        self.history = History(str(directory), Mock(), Mock(), Mock())
        self.pair = pair.Pair(Mock(), self.history, Mock(), Mock())
        self.receive(*(f"{number:2900}" for number in range(110)))
        self.pair._others.compare_clock(B, 0, 0)

    async def _call(self, function: Callable[[], object], _: float) -> object:
        result = function()
        if function == self.pair._write:
            self.written += (self.directory / FILE).stat().st_size
        return result

    def receive(self, *events: str) -> None:
        for topic, text in ThisDirector().describe_events(events).items():
            self.pair.listeners[topic](B, text)

    async def wait(self, seconds: int) -> None:
        self.now += seconds
        self.pair.connected([B], is_master=True)
        if self.pair._work is not None:
            await self.pair._work

    def last_saved(self) -> str:
        return read_known_directors(str(self.directory))[0].events[-1].line


@pytest.fixture
async def master(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Master:
    made = Master(tmp_path, monkeypatch)
    await made.wait(1)
    assert made.written > 300_000
    return made


@pytest.mark.slow
@pytest.mark.parametrize("with_failovers", [False, True])
async def test_a_flapping_backup_costs_less_than_200_mb_a_day(master: Master, with_failovers: bool) -> None:
    while master.now < 3600:
        master.receive(f"event at {master.now}")
        if with_failovers:
            master.history.changed()
        await master.wait(6)
    assert master.written * 24 < 200e6


@pytest.mark.parametrize("cause", ["time", "failover", "stop"])
async def test_delayed_events_are_saved(master: Master, cause: str) -> None:
    master.receive("news")
    await master.wait(30)
    assert master.last_saved() != "news"
    if cause == "stop":
        master.history.close()
    elif cause == "failover":
        master.history.changed()
        await master.wait(5)
    else:
        await master.wait(360)
    assert master.last_saved() == "news"


async def test_the_timeline_draws_no_state_for_unsaved_time(master: Master) -> None:
    (master.directory / "events-1.jsonl").write_text('{"format":1}\n')
    now = time.time_ns() // 1000
    end = now + 3600 * SECOND

    def drawn(*live: KnownDirector) -> list[tuple[str, bool]]:
        ((_, spans),) = read_timeline(str(master.directory), 0, end, live).histories[0].directors
        return [(span.state, span.end == end) for span in spans]

    for seconds, state, wait in ((-60, "BACKUP", 400), (600, "MASTER", 30)):
        master.receive(to_json_text(replace(change(0, state), at=now + seconds * SECOND)))
        await master.wait(wait)
    assert drawn(*master.pair.received_events()) == [("BACKUP", False), ("MASTER", True)]

    after_crash = pair.Pair(Mock(), Mock(directory=str(master.directory)), Mock(), Mock())
    await after_crash._remember()
    assert drawn() == drawn(*after_crash.received_events()) == [("BACKUP", False)]


def test_a_replaced_event_writer_is_freed_at_once(tmp_path: Path) -> None:
    """The supervisor gets a new one for each change of state."""
    with pause_gc():
        writer = EventWriter(str(tmp_path))
        writer.save([], {}, lambda: DAEMON, ending=False)
        reference = weakref.ref(writer)
        del writer
        assert reference() is None


def test_a_new_program_reaps_all_inherited_children_except_the_workers() -> None:
    def zombies() -> list[bool]:
        worker, writer = child.fork(int), child.fork(int)
        for pid in (worker, writer):
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        state = {
            "workers": [{"role": "vrrp", "pid": worker, "descriptor": socket.socket().detach()}],
            "previous": None,
            "given_up": [],
            "version": "0.15.0",
        }
        reading, writing = os.pipe()
        os.write(writing, json.dumps(state).encode())
        os.close(writing)
        FormerWorkers.of_former_program(reading)
        child.reap()
        return [os.path.exists(f"/proc/{pid}") for pid in (worker, writer)]

    assert child.wait_for(zombies, 60) == [True, False]


async def test_the_error_of_a_missing_token_does_not_grow(tmp_path: Path) -> None:
    cloud, depths = Hetzner(str(tmp_path / "token")), set()
    for _ in range(3):
        with pytest.raises(CloudError, match="cannot be read") as caught:
            await cloud._call("GET", "/floating_ips")
        depths.add(len(traceback.extract_tb(caught.tb)))
    assert len(depths) == 1
