from __future__ import annotations

import json
import time
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from pyvrrp.cli.events import events, parse_since
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.events import OWNER_FILE
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import DAEMON, EPOCH
from tests.unit.observe.helpers.samples import change, pool_change

NODE = {"at": EPOCH, "kind": "server", "subject": "192.0.2.7:80", "text": "DOWN", "names": ["192.0.2.10:80"]}
WEB = {"at": EPOCH + 1, "kind": "state", "subject": "web", "text": "BACKUP to MASTER", "causes": ["one\x1b[2J", "two"]}
MERGED = {"at": EPOCH + 2, "kind": "state", "subject": "web", "text": "x", "times": 9, "since": EPOCH - SECOND}


@pytest.fixture(autouse=True)
def some_events(state_directory: Path) -> None:
    directory = state_directory / "run-keepalived"
    directory.mkdir(parents=True)
    (directory / OWNER_FILE).write_text(to_json_text(DAEMON))
    lines = ['{"format":1}', *map(json.dumps, (NODE, WEB, MERGED))]
    (directory / "events-1.jsonl").write_text("\n".join(lines) + "\n")


def test_each_event_has_its_causes_below_it(capsys: pytest.CaptureFixture[str]) -> None:
    times = (datetime.fromtimestamp(at / SECOND) for at in (EPOCH, EPOCH - SECOND))
    first, before = (at.isoformat(" ", "milliseconds") for at in times)
    assert events() == 0
    assert capsys.readouterr().out.splitlines() == [
        f"{first} 192.0.2.7:80: DOWN",
        f"{first} web: BACKUP to MASTER",
        "    because one\\x1b[2J",
        "    because two",
        f"{first} web: x (the last of 9 similar events since {before})",
    ]


@pytest.mark.parametrize(
    ("name", "subjects"),
    [("web", ["web", "web"]), ("192.0.2.7", ["192.0.2.7:80"]), ("192.0.2.10:80", ["192.0.2.7:80"]), ("db", [])],
)
def test_events_of_one_name(capsys: pytest.CaptureFixture[str], name: str, subjects: list[str]) -> None:
    assert events(name, json_output=True) == (0 if subjects else 1)
    out, err = capsys.readouterr()
    assert [json.loads(line)["subject"] for line in out.splitlines()] == subjects
    assert ("there is no event of db" in err) is not bool(subjects)


def test_an_event_that_was_written_late_has_its_place(
    state_directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """But not after the clock was set back by an hour."""
    times = (3600.0, 3599.5, 3601.0, 1.0)
    with (state_directory / "run-keepalived/events-1.jsonl").open("a") as file:
        file.writelines(json.dumps({**NODE, "at": EPOCH + round(at * 10**6), "subject": "late"}) + "\n" for at in times)
    assert events("late", json_output=True) == 0
    shown = [json.loads(line)["at"] - EPOCH for line in capsys.readouterr().out.splitlines()]
    assert shown == [3599_500_000, 3600_000_000, 3601_000_000, 1_000_000]


def test_a_virtual_address_as_in_show(state_directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with (state_directory / "run-keepalived/events-1.jsonl").open("a") as file:
        file.write(json.dumps({**NODE, "subject": "lan", "names": ["192.0.2.9"]}) + "\n")
    for name in ("192.0.2.9", "192.0.2.9/24"):
        assert events(name) == 0
        assert " lan: " in capsys.readouterr().out
    assert events("192.0.2.8/24") == 1


def test_json_has_iso_times(capsys: pytest.CaptureFixture[str]) -> None:
    assert events(since=EPOCH + 2, json_output=True) == 0
    (line,) = capsys.readouterr().out.splitlines()
    shown = json.loads(line)
    assert (shown["time"], shown["since_time"]) == ("2026-09-21T14:13:20.000002Z", "2026-09-21T14:13:19.000000Z")
    assert shown["at"] == EPOCH + 2
    assert shown["causes"] == []


def test_an_ipv6_address_in_another_spelling(state_directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with (state_directory / "run-keepalived/events-1.jsonl").open("a") as file:
        file.write(json.dumps({**NODE, "subject": "[2001:db8::7]:80"}) + "\n")
    for name in ("[2001:0DB8::7]:80", "[2001:db8::7]", "2001:db8:0::7"):
        assert events(name) == 0
        assert capsys.readouterr().out.endswith(" [2001:db8::7]:80: DOWN\n")


def test_an_age_or_a_time() -> None:
    now = time.time_ns() // 1000
    assert 0 <= parse_since("1h30m") - (now - 5400 * SECOND) < 60 * SECOND
    assert parse_since("2026-09-21T14:13:20+00:00") == EPOCH
    midnight = datetime.now().replace(hour=0, minute=0, second=0, microsecond=0)
    yesterday = midnight - timedelta(days=1)
    for text, expected in (
        ("today", midnight),
        ("0:00", midnight),
        ("yesterday", yesterday),
        ("yesterday 14:00", yesterday + timedelta(hours=14)),
        ("23:59:59", yesterday + timedelta(hours=23, minutes=59, seconds=59)),  # the last one
    ):
        assert parse_since(text) == expected.timestamp() * SECOND, text
    with pytest.raises(ValueError, match="'yesterday noon' is"):
        parse_since("yesterday noon")
    with pytest.raises(ValueError, match="'soon' is neither an age nor a time; examples: 1h"):
        parse_since("soon")


def store_outage(state_directory: Path, *, has_vrrp: bool = True) -> None:
    outage = [pool_change(20, "DOWN"), pool_change(44, "UP")]
    masters = [change(1, "MASTER", names=("192.0.2.10",)), change(1, "MASTER", name="mail", names=("192.0.2.11",))]
    stored = [*masters, *outage] if has_vrrp else [replace(event, names=event.names[:1]) for event in outage]
    lines = ['{"format":1}', *map(to_json_text, stored)]
    (state_directory / "run-keepalived/events-1.jsonl").write_text("\n".join(lines) + "\n")


@pytest.mark.parametrize(
    ("name", "instances", "has_outage"),
    [
        (None, ["web", "mail"], True),
        *(
            (name, ["web"], True)
            for name in ("web", "192.0.2.10", "192.0.2.10/24", "192.0.2.10:80", "[192.0.2.10]:tcp:80")
        ),
        ("192.0.2.10:443", ["web"], False),
        ("mail", ["mail"], False),
        ("192.0.2.99:80", [], False),
    ],
)
def test_the_outages_of_one_name(
    state_directory: Path,
    capsys: pytest.CaptureFixture[str],
    name: str | None,
    instances: list[str],
    *,
    has_outage: bool,
) -> None:
    store_outage(state_directory)
    assert events(name, timeline=True) == (0 if instances else 1)
    assert ("TCP 192.0.2.10:80 served nobody for 24 s" in capsys.readouterr().out) is has_outage
    events(name, timeline=True, json_output=True)
    rows = list(map(json.loads, capsys.readouterr().out.splitlines()))
    assert [row["instance"] for row in rows] == instances
    assert sum(len(row["outages"]) for row in rows) == has_outage


@pytest.mark.parametrize("has_vrrp", [True, False])
def test_an_outage_as_json(state_directory: Path, capsys: pytest.CaptureFixture[str], *, has_vrrp: bool) -> None:
    store_outage(state_directory, has_vrrp=has_vrrp)
    assert events("192.0.2.10", timeline=True, json_output=True) == 0
    row = json.loads(capsys.readouterr().out)
    assert row["owners"] == ["this machine"]
    (outage,) = row["outages"]
    assert datetime.fromisoformat(outage.pop("end_time")) - datetime.fromisoformat(
        outage.pop("begin_time")
    ) == timedelta(seconds=24)
    assert outage == {
        "virtual_server": "[192.0.2.10]:tcp:80",
        "address": "192.0.2.10:80",
        "instance": "web" if has_vrrp else None,
        "state": "DOWN",
        "begin": EPOCH + 20 * SECOND,
        "end": EPOCH + 44 * SECOND,
        "directors": ["this machine"],
        "causes": ["no real server is up"],
        "times": 1,
        "is_whole": True,
    }
