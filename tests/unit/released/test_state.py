"""Files of earlier releases in /var/lib/pyvrrp can be read completely: events, and settings made with commands.

`COMMIT/state` has directories that daemons of that release wrote.
"""

import json
from pathlib import Path

import pytest

from pyvrrp.cli.events import to_document
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.events import find_events, last_events, merged_events
from pyvrrp.observe.known_directors import read_known_directors
from pyvrrp.supervision.reload.overrides import with_overrides
from pyvrrp.supervision.reload.overrides_file import Overrides
from tests.unit.released.helpers.documents import contains

DIRECTORIES = sorted(Path(__file__).parent.glob("*/state/*"))


def ident(directory):
    return f"{directory.parts[-3]}-{directory.name}"


def having(name):
    return pytest.mark.parametrize(
        "directory", [directory for directory in DIRECTORIES if (directory / name).exists()], ids=ident
    )


@pytest.mark.parametrize("directory", DIRECTORIES, ids=ident)
def test_all_events_can_be_read(directory):
    lines = [json.loads(line) for line in (directory / "events-1.jsonl").read_text().splitlines()]
    merged = {event.at for event in merged_events(str(directory))}
    events = [event for event in last_events(str(directory), len(lines) + 1) if event.at not in merged]
    assert len(events) == len(lines) - 1 > 5, "all but the first line, which has the format"
    assert all(contains(to_json(event), line) for event, line in zip(events, lines[1:], strict=True))


@having("events-merged.jsonl")
def test_frequent_events_can_be_read(directory):
    lines = (directory / "events-merged.jsonl").read_text().splitlines()
    (event,) = merged_events(str(directory))
    assert [to_json(event)] == [to_json(event) | json.loads(line) for line in lines]
    assert event.times == 60
    assert event in last_events(str(directory), 1000)


@having("other-directors.json")
def test_what_other_directors_have_reported_can_be_read(directory):
    stored = json.loads((directory / "other-directors.json").read_text())["directors"]
    (director,) = read_known_directors(str(directory))
    assert (director.address, director.name) == (stored[0]["address"], stored[0]["name"])
    events = [event.read() for event in director.events]
    assert len(events) == len(stored[0]["events"]) > 5
    assert None not in events


@pytest.mark.parametrize("directory", DIRECTORIES, ids=ident)
def test_the_events_of_a_daemon_are_found(directory, tmp_path):
    pid = json.loads((directory / "daemon.json").read_text())["pid"]
    assert find_events(socket=f"{pid}.sock", base=str(directory.parent), sockets=str(tmp_path)) == str(directory)


@pytest.mark.parametrize("directory", DIRECTORIES, ids=ident)
def test_what_operators_have_set_is_in_effect(directory):
    overrides = Overrides(str(directory))
    log = []
    with_overrides(Config(), overrides.values, lambda level, text: log.append(text))
    assert (overrides.problem, log) == (None, [])
    assert overrides.values == json.loads((directory / "overrides.json").read_text()) != {}


@pytest.mark.parametrize("directory", DIRECTORIES, ids=lambda path: path.parts[-3])
def test_stored_events_print_with_the_same_keys(directory):
    keys = {"time", "at", "kind", "subject", "text", "causes", "state", "names", "times", "since", "since_time"}
    assert {key for event in last_events(str(directory), 100) for key in to_document(event)} == keys
