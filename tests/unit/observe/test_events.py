from __future__ import annotations

import json
import os
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.control import NoDaemonError, VersionError
from pyvrrp.observe.events import OWNER_FILE, Event, EventReader, find_events, last_events
from pyvrrp.observe.selection import AmbiguousError, own_namespace
from tests.unit.observe.helpers.example_status import DAEMON

HEAD = '{"format":1,"pyvrrp":"0.1.0"}\n'


def lines(*texts: str) -> str:
    return "".join(json.dumps({"at": 7, "kind": "state", "subject": "web", "text": text}) + "\n" for text in texts)


def texts(events: list[Event]) -> list[str]:
    return [event.text for event in events]


def test_the_last_events_of_all_segments(tmp_path: Path) -> None:
    (tmp_path / "events-9.jsonl").write_text(HEAD + lines("a", "b"))
    (tmp_path / "events-10.jsonl").write_text(HEAD + lines("c"))
    assert texts(last_events(str(tmp_path), 2)) == ["b", "c"]
    assert texts(last_events(str(tmp_path), 9)) == ["a", "b", "c"]
    assert last_events(str(tmp_path), 1) == [Event(at=7, kind="state", subject="web", text="c")]


def test_other_releases(tmp_path: Path) -> None:
    """Unknown members are ignored and missing ones have defaults, unless the number of the format says otherwise."""
    file = tmp_path / "events-1.jsonl"
    file.write_text(
        '{"format":1,"colour":"red"}\n{"at":7,"kind":"moon","subject":"web","text":"a","depth":{"x":[1]},"times":3}\n'
    )
    assert last_events(str(tmp_path), 5) == [Event(at=7, kind="moon", subject="web", text="a", times=3)]
    file.write_text('{"format":2,"pyvrrp":"9.9"}\n' + lines("a"))
    with pytest.raises(VersionError, match=r"pyvrrp 9\.9 in format 2"):
        last_events(str(tmp_path), 5)


def test_a_line_that_was_not_completed(tmp_path: Path) -> None:
    file = tmp_path / "events-1.jsonl"
    file.write_text(HEAD + lines("a") + '{"at":7,"ki')
    with closing(EventReader(str(tmp_path))) as reader:
        assert texts(reader.read()) == ["a"]
        with file.open("a") as more:
            more.write("\n" + lines("b") + '[1]\n"x"\n\n' + lines("z").replace("7", "7" * 30) + lines("c"))
        assert texts(reader.read()) == ["b", "c"]
    assert texts(last_events(str(tmp_path), 9)) == ["a", "b", "c"]


def test_reading_goes_on_in_the_next_segment_and_after_a_removal(tmp_path: Path) -> None:
    directory = tmp_path / "events"
    reader = EventReader(str(directory))
    assert reader.read() == []
    directory.mkdir()
    (directory / "events-1.jsonl").write_text(HEAD + lines("a"))
    assert texts(reader.read()) == ["a"]
    with (directory / "events-1.jsonl").open("a") as file:
        file.write(lines("b"))
    (directory / "events-2.jsonl").write_text(HEAD + lines("c"))
    (directory / "events-3.jsonl").write_text(HEAD)
    assert texts(reader.read()) == ["b", "c"]
    for file in directory.iterdir():
        file.unlink()
    assert reader.read() == []
    (directory / "events-1.jsonl").write_text(HEAD + lines("d"))
    assert texts(reader.read()) == ["d"]
    assert reader.read() == []
    reader.close()


def test_merged_events_have_their_place_and_come_once(tmp_path: Path) -> None:
    def line(at: int, text: str, times: int = 1) -> str:
        return json.dumps({"at": at, "kind": "state", "subject": "web", "text": text, "times": times}) + "\n"

    segment, merged = tmp_path / "events-1.jsonl", tmp_path / "events-merged.jsonl"
    segment.write_text(HEAD + line(1, "a") + line(5, "b"))
    merged.write_text(line(3, "up", 7) + line(9, "down", 7))
    assert texts(last_events(str(tmp_path), 9)) == ["a", "up", "b", "down"]
    assert texts(last_events(str(tmp_path), 2)) == ["b", "down"]
    with closing(EventReader(str(tmp_path))) as reader:
        assert texts(reader.read()) == ["a", "up", "b", "down"]
        assert reader.read() == []
        merged.write_text(line(3, "up", 7) + line(11, "down", 8))
        assert [event.at for event in reader.read()] == [11]
        with segment.open("a") as file:
            file.write(line(3, "up", 7) + line(11, "down", 8) + line(12, "c"))
        assert texts(last_events(str(tmp_path), 9)) == ["a", "b", "up", "down", "c"]
        merged.unlink()
        assert texts(reader.read()) == ["c"]


@pytest.mark.parametrize("variable", ["monitor", "missing", "monitor:missing"])
def test_the_state_directory_of_another_service_is_ignored(
    variable: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def daemon(base: str) -> str:
        directory = tmp_path / base / "run-keepalived"
        directory.mkdir(parents=True)
        (directory / OWNER_FILE).write_text(to_json_text(DAEMON))
        return str(directory)

    (tmp_path / "monitor/cache").mkdir(parents=True)
    monkeypatch.setattr("pyvrrp.observe.events.STATE_DIRECTORY", str(tmp_path / "default"))
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path / variable))
    default = daemon("default")
    assert find_events() == default
    named = daemon(variable.partition(":")[0])
    assert find_events() == named


def test_the_daemon_is_chosen_as_in_show(tmp_path: Path) -> None:
    def find(**options: str) -> str:
        found = find_events(base=str(tmp_path / "state"), sockets=str(tmp_path / "run"), **options)
        return Path(found).name

    def daemon(name: str, pid: int, namespace: int, netns: str | None = None) -> None:
        (tmp_path / "state" / name).mkdir(parents=True)
        owner = replace(DAEMON, pid=pid, net_namespace_id=namespace, net_namespace=netns, config_file=f"/etc/{name}")
        (tmp_path / "state" / name / OWNER_FILE).write_text(to_json_text(owner))

    (tmp_path / "run").mkdir()
    with pytest.raises(NoDaemonError, match="pyvrrpd has not run yet"):
        find()
    daemon("one", 1, 1)
    assert find() == "one"
    daemon("two", 2, 2, "blue")
    with pytest.raises(AmbiguousError, match=r"--socket .*/2\.sock  pid 2, namespace blue, /etc/two"):
        find()
    os.utime(tmp_path / "state" / "two" / OWNER_FILE, (0, 0))
    with pytest.raises(AmbiguousError, match=r"/etc/two\n.*/etc/one$"):
        find()
    assert find(netns="blue") == "two"
    assert find(socket="/run/pyvrrp/1.sock") == "one"
    with pytest.raises(NoDaemonError, match="no daemon with red"):
        find(netns="red")
    (tmp_path / "run" / "2.sock").touch()
    assert find() == "two", "the only one that runs"
    (tmp_path / "run" / "1.sock").touch()
    daemon("three", 3, own_namespace())
    (tmp_path / "run" / "3.sock").touch()
    assert find() == "three", "the only one in this network namespace"
    (tmp_path / "run" / "3.sock").unlink()
    assert find() == "three", "it has ended, and only others run"
    (tmp_path / "run" / "3.sock").touch()
    daemon("ended", 3, own_namespace())
    os.utime(tmp_path / "state" / "ended" / OWNER_FILE, (0, 0))
    assert find() == find(socket="/run/pyvrrp/3.sock") == "three", "its process id was that of another one before"
