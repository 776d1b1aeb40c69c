from __future__ import annotations

import asyncio
import grp
import os
import stat
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.core.vrrp.snapshot import Cause, Transition
from pyvrrp.daemon.commands import describe, run_command
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import SyncGroup
from pyvrrp.observe.codec import JSON
from pyvrrp.observe.control import BadRequestError, CommandRequest
from pyvrrp.observe.events import Event, find_events, last_events
from pyvrrp.runtime import files
from pyvrrp.runtime.log import Log
from pyvrrp.supervision.events import history
from pyvrrp.supervision.events.files import SEGMENT, SEGMENTS, EventFiles
from pyvrrp.supervision.events.history import EventWriter, History
from pyvrrp.supervision.events.limit import PER_KIND, PER_SUBJECT, EventLimit
from pyvrrp.time_units import MINUTE, SECOND, Micros
from pyvrrp.workers.vrrp.reports import note_of
from tests.fakes.log import LogLines
from tests.unit.observe.helpers.example_status import DAEMON


def written(directory: Path, *notes: Note) -> list[Event]:
    config = Config(vrrp_sync_groups=(SyncGroup(name="G", members=("web", "db")),))
    history = History(str(directory), Log([], Level.DEBUG), lambda: config, lambda: DAEMON)
    history.add(notes)
    history.close()
    return last_events(str(directory), 100)


def transition(name: str, cause: Cause, at: Micros, detail: str = "") -> Note:
    return note_of(
        Transition(instance=name, at=at, old="MASTER", new="BACKUP", cause=cause, detail=detail, priority=100)
    )


def test_listeners_get_each_note(tmp_path: Path) -> None:
    heard: list[str] = []
    events = History(str(tmp_path), Log([], Level.DEBUG), Config, lambda: DAEMON)
    events.listeners.append(lambda note: heard.append(note.text))
    events.add(Note(kind=Kind.STATE, subject="web", text=text) for text in ("one", "two"))
    events.note(Kind.DAEMON, "", "three")
    assert heard == ["one", "two", "three"]


def test_a_killed_daemon_has_an_end_in_the_events(tmp_path: Path) -> None:
    """It could not write one itself. The next daemon does it, but not after an ordinary stop or `pyvrrp restart`."""
    started = Note(kind=Kind.DAEMON, subject="", text="pyvrrpd 0.1.0 started with /a.conf")
    master = Note(kind=Kind.STATE, subject="web", text="BACKUP to MASTER", state="MASTER")
    ends = [
        Note(kind=Kind.DAEMON, subject="", text="pyvrrpd stops"),
        Note(kind=Kind.COMMAND, subject="", text="pyvrrp restart"),
    ]
    written(tmp_path, started, master)
    texts = [event.text for event in written(tmp_path, started)]
    assert texts[2].startswith("pyvrrpd had ended without a stop")
    assert texts[3:] == ["MASTER to STOP", started.text]
    for end in ends:
        written(tmp_path, end)
        assert [event.text for event in written(tmp_path, started)][-2:] == [end.text, started.text]


def test_causes_are_found_among_the_notes_of_all_workers(tmp_path: Path) -> None:
    """They arrive in any order."""
    now = time.monotonic_ns() // 1000
    events = written(
        tmp_path,
        transition("db", Cause.GROUP, now + 3, "web"),
        transition("web", Cause.FAILOVER, now + 2),
        Note(kind=Kind.COMMAND, subject="", text="pyvrrp failover web", at=now + 1),
    )
    assert [event.subject for event in events] == ["", "web", "db"]
    assert events[-1].causes == (
        "the instance follows its sync group: web",
        "web changed from MASTER to BACKUP",
        "an operator ran pyvrrp failover web",
    )
    assert events[-1].names == ("G",)


def test_an_instance_that_follows_another_at_the_same_time_comes_after_it(tmp_path: Path) -> None:
    now = time.monotonic_ns() // 1000
    events = written(tmp_path, transition("db", Cause.GROUP, now, "web"), transition("web", Cause.NO_PEER, now))
    assert [event.subject for event in events] == ["web", "db"]
    assert events[-1].causes[1] == "web changed from MASTER to BACKUP"


def test_only_elections_follow_from_a_priority(tmp_path: Path) -> None:
    now = time.monotonic_ns() // 1000
    priority = Note(kind=Kind.PRIORITY, subject="web", text="priority 100 to 50", at=now)
    for cause, is_election in ((Cause.PREEMPTED, True), (Cause.INTERFACE_DOWN, False), (Cause.RECOVERED, False)):
        causes = written(tmp_path, priority, transition("web", cause, now + 1))[-1].causes
        assert ("the priority of web changed from 100 to 50" in causes) is is_election


def test_a_priority_explains_one_election_at_most(tmp_path: Path) -> None:
    """A director that has a higher priority since some seconds does not lose because of that."""
    now = time.monotonic_ns() // 1000
    higher = Note(kind=Kind.PRIORITY, subject="web", text="priority 70 to 100", at=now)
    lost, won = (
        note_of(Transition(instance="web", at=now + 1, old=old, new=new, cause=cause, detail="", priority=100))
        for old, new, cause in (("MASTER", "BACKUP", Cause.PREEMPTED), ("BACKUP", "MASTER", Cause.HIGHER))
    )
    again = replace(won, at=now + 2)
    for notes, is_cause in (((higher, lost), False), ((higher, won), True), ((higher, won, again), False)):
        causes = written(tmp_path, *notes)[-1].causes
        assert ("the priority of web changed from 70 to 100" in causes) is is_cause


def test_nobody_waits_for_a_disk_that_does_not_answer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    events = History(str(tmp_path), Log([], Level.DEBUG), Config, lambda: DAEMON)
    with monkeypatch.context() as patch:
        patch.setattr(EventFiles, "write", lambda files, events: time.sleep(600))
        patch.setattr(history, "CHILD_TIMEOUT_SECONDS", 0.1)
        for text in ("first", "second"):
            events.note(Kind.DAEMON, "", text)
            events.close()
    monkeypatch.setattr(history, "CHILD_TIMEOUT_SECONDS", 60)
    events.close()
    assert [event.text for event in last_events(str(tmp_path), 10)] == ["first", "second"]


def test_a_clock_that_is_set_back_makes_no_causes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    history = History(str(tmp_path), Log([], Level.DEBUG), Config, lambda: DAEMON)
    now = time.monotonic_ns() // 1000
    history.add([Note(kind=Kind.COMMAND, subject="", text="pyvrrp failover web", at=now)])
    history.close()
    hour_ago = time.time_ns() - 3600 * 10**9
    monkeypatch.setattr(time, "time_ns", lambda: hour_ago)
    history.add([transition("web", Cause.FAILOVER, now + 10 * MINUTE)])
    history.close()
    assert last_events(str(tmp_path), 1)[0].causes == ("an operator ran pyvrrp failover",)


def test_old_events_are_not_causes(tmp_path: Path) -> None:
    now = time.monotonic_ns() // 1000
    priority = Note(kind=Kind.PRIORITY, subject="web", text="priority 100 to 50", at=now - MINUTE - SECOND)
    late = transition("web", Cause.PREEMPTED, now, "192.0.2.2, priority 90")
    assert written(tmp_path, priority, late)[-1].causes == (
        "there was an advertisement of higher priority: 192.0.2.2, priority 90",
    )


def test_a_tracker_is_the_cause_of_a_fault(tmp_path: Path) -> None:
    now = time.monotonic_ns() // 1000
    script = Note(kind=Kind.TRACKER, subject="fit", text="script fails", why="exit status 3", at=now)
    fault = transition("web", Cause.TRACKED_SCRIPT, now + 1, "fit: exit status 3")
    assert written(tmp_path, fault, script)[-1].causes == ("a tracked script failed: fit: exit status 3",)


@pytest.mark.parametrize(
    ("name", "arguments", "command"),
    [
        ("failover", {"name": "web", "force": True, "wait": None}, "failover web --force"),
        ("drain", {"server": "10.0.0.1:80", "from": "192.0.2.10"}, "drain 10.0.0.1:80 --from 192.0.2.10"),
        (
            "server",
            {"action": "add", "server": "10.0.0.1:80", "virtual_server": "192.0.2.10", "weight": 5, "save": False},
            "server add 10.0.0.1:80 --to 192.0.2.10 --weight 5",
        ),
        (
            "server",
            {"action": "weight", "server": "10.0.0.1:80", "virtual_server": None, "weight": 0, "save": True},
            "server weight 10.0.0.1:80 0 --save",
        ),
    ],
)
def test_a_command_is_described_as_it_can_be_typed(name: str, arguments: dict[str, JSON], command: str) -> None:
    assert describe(CommandRequest(name=name, arguments=arguments)) == f"pyvrrp {command}"


def test_a_refused_command_is_an_event_with_its_reason() -> None:
    notes: list[tuple[object, ...]] = []
    daemon: Any = SimpleNamespace(
        running=SimpleNamespace(config=Config()), history=SimpleNamespace(note=lambda *words: notes.append(words))
    )
    request = CommandRequest(name="failover", arguments={"name": "web"})
    with pytest.raises(BadRequestError) as refusal:
        asyncio.run(run_command(daemon, request, root=True))
    assert notes[-1] == (Kind.COMMAND, "", "pyvrrp failover web: refused", str(refusal.value))


class Files(EventFiles):
    """The event files of a daemon."""

    def __init__(self, directory: Path) -> None:
        self.lines = LogLines()
        super().__init__(str(directory), DAEMON, self.lines)


def event(number: int, subject: str = "web", state: str | None = None) -> Event:
    return Event(at=number, kind="state", subject=subject, text=str(number), state=state)


def numbers(directory: Path) -> list[int]:
    return [event.at for event in last_events(str(directory), 10**6)]


@pytest.mark.slow
def test_ten_thousand_events_in_a_bounded_space(tmp_path: Path) -> None:
    directory = tmp_path / "state" / "run-keepalived"
    files = Files(directory)
    total = SEGMENTS * SEGMENT + 100
    for start in range(0, total, 2600):
        assert files.write(event(number) for number in range(start, min(start + 2600, total)))
        kept = numbers(directory)
        assert kept == list(range(kept[0], kept[-1] + 1))
        assert len(kept) >= min(kept[-1] + 1, 10_000)
    files.close()
    assert len(list(directory.glob("events-*"))) == SEGMENTS
    assert files.lines == []


def test_ten_thousand_is_what_the_manual_promises() -> None:
    assert (SEGMENTS - 1) * (SEGMENT - 1) >= 10_000


def test_a_restart_goes_on_after_a_torn_line(tmp_path: Path) -> None:
    files = Files(tmp_path)
    files.write([event(1), event(2)])
    files.close()
    newest = tmp_path / "events-1.jsonl"
    os.truncate(newest, newest.stat().st_size - 5)  # killed while it wrote
    files = Files(tmp_path)
    files.write([event(3)])
    assert numbers(tmp_path) == [1, 3]
    assert len(list(tmp_path.glob("events-*"))) == 1


def test_events_wait_while_the_disk_cannot_be_written(tmp_path: Path) -> None:
    directory = tmp_path / "state"
    directory.write_text("in the way")
    files = Files(directory)
    assert not files.write([event(1)])
    assert not files.write([event(2)])
    assert len(files.lines) == 1
    assert files.lines[0].startswith(f"cannot write events to {directory}: ")
    assert not files.write(event(number) for number in range(3, 3000))
    assert len(files.lines) == 1
    directory.unlink()
    assert files.write([event(3000)])
    assert numbers(directory) == list(range(1000, 3001))


def test_a_disk_that_becomes_full(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = Files(tmp_path)
    files.write([event(1)])
    write = os.write
    with monkeypatch.context() as patch:
        patch.setattr(os, "write", lambda file, data: write(file, data[: len(data) // 2 + 3]))
        assert not files.write([event(2), event(3)])
    assert numbers(tmp_path) == [1, 2]
    assert files.write([event(4)])
    assert numbers(tmp_path) == [1, 2, 3, 4]


def test_a_directory_that_is_removed_is_made_again(tmp_path: Path) -> None:
    files = Files(tmp_path / "state")
    files.write([event(1)])
    for file in (tmp_path / "state").iterdir():
        file.unlink()
    files.write([event(2)])
    assert numbers(tmp_path / "state") == [2]
    assert find_events(base=str(tmp_path)) == str(tmp_path / "state"), "pyvrrp events finds them"


def test_a_group_may_read_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "GROUP", grp.getgrgid(os.getgid()).gr_name)
    Files(tmp_path / "state").write([event(1)])
    modes = {file.name: stat.S_IMODE(file.stat().st_mode) for file in (tmp_path / "state").iterdir()}
    assert modes == {"daemon.json": 0o640, "events-1.jsonl": 0o640}
    assert stat.S_IMODE((tmp_path / "state").stat().st_mode) == 0o755


@pytest.mark.slow
def test_a_flapping_interface_leaves_the_other_events(tmp_path: Path) -> None:
    limit, files = EventLimit(), Files(tmp_path)
    files.write([event(0, "other")])
    day = 24 * 3600
    for second in range(day):
        flap = event(second + 1, state="FAULT" if second % 2 else "BACKUP")
        at = second * SECOND
        if (one := limit.add(flap, at)) is not None:
            files.write([one])
        if second % 60 == 0:
            files.write(limit.due(at))
    files.write(limit.due(day * SECOND, ending=True))
    kept = last_events(str(tmp_path), 10**6)
    assert kept[0].subject == "other"
    assert len(kept) < 500
    assert sum(event.times for event in kept) == day + 1
    assert kept[-1].at == day


@pytest.mark.slow
def test_a_daemon_that_starts_again_and_again_leaves_the_other_events(tmp_path: Path) -> None:
    files = Files(tmp_path)
    files.write([event(0, "other")])
    for second in range(1, 4000, 4):
        at = second * SECOND
        limit = EventLimit()
        for former in files.former(500):
            limit.count(former, former.at * SECOND)
        files.write(filter(None, [limit.add(event(second), at)]))
        files.write(limit.due(at, ending=True))
    kept = numbers(tmp_path)
    assert kept[0] == 0
    assert len(kept) < 50


def test_the_newest_event_is_there_however_many_were_before_it(tmp_path: Path) -> None:
    writer = EventWriter(str(tmp_path))
    for number in range(100):
        if number == 95:  # another daemon continues
            writer = EventWriter(str(tmp_path))
        state = "FAULT" if number % 2 else "MASTER"
        note = Note(kind=Kind.STATE, subject="web", text=f"to {state}", state=state)
        writer.save([(time.monotonic_ns() // 1000, note)], {}, lambda: DAEMON, ending=False)
        events = last_events(str(tmp_path), 1000)
        assert events[-1].state == state
        assert sum(event.times for event in events) == number + 1
    assert len(events) < 2 * PER_SUBJECT.burst + 10


@pytest.mark.slow
def test_many_orderly_restarts_are_no_crashes(tmp_path: Path) -> None:
    started = Note(kind=Kind.DAEMON, subject="", text="pyvrrpd 0.1.0 started with /a.conf")
    stopped = Note(kind=Kind.DAEMON, subject="", text="pyvrrpd stops")
    for _ in range(PER_SUBJECT.burst + 10):
        events = written(tmp_path, started, stopped)
        assert events[-1].text == stopped.text
        assert not [event for event in events if "killed" in event.text]


@pytest.mark.slow
def test_thousands_of_servers_that_fail_together() -> None:
    limit = EventLimit()
    written = [limit.add(event(1, f"server {number}", "DOWN"), 5 * SECOND) for number in range(20_000)]
    assert len([event for event in written if event is not None]) == PER_KIND.burst
    merged = limit.due(6 * SECOND + PER_KIND.pause)
    assert [event.times for event in merged] == [20_000 - PER_KIND.burst]
    assert limit.add(event(2, "server 1", "UP"), 7 * SECOND) is not None, "another state has a limit of its own"


def test_different_commands_are_never_merged() -> None:
    limit = EventLimit()
    commands = [Event(at=number, kind=Kind.COMMAND, subject="", text=f"pyvrrp drain {number}") for number in range(99)]
    assert [limit.add(command, command.at) for command in commands] == commands


def test_a_few_events_are_never_merged() -> None:
    limit = EventLimit()
    assert all(limit.add(event(number), 5 * SECOND) for number in range(PER_SUBJECT.burst))


def test_an_event_is_public_only_if_all_its_causes_are(tmp_path: Path) -> None:
    server = Note(kind=Kind.SERVER, subject="192.0.2.21:80", text="DOWN", why="no answer from url(/token)")
    quorum = Note(kind=Kind.QUORUM, subject="pool", text="has lost its quorum", after=((Kind.SERVER, server.subject),))
    tracker = Note(kind=Kind.TRACKER, subject="db", text="script fails", why="exit status 1")
    state = Note(kind=Kind.STATE, subject="web", text="MASTER to FAULT", after=((Kind.TRACKER, "db"),))
    events = written(tmp_path, server, quorum, tracker, state)
    assert [event.is_public for event in events] == [False, False, True, True]
