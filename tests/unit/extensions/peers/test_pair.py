"""What two directors say to each other, and what follows from it. Each test passes the messages on by hand."""

from __future__ import annotations

import json
import time
from contextlib import suppress
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.config.load import load
from pyvrrp.extensions.peers import other_directors
from pyvrrp.extensions.peers.other_directors import OtherDirectors
from pyvrrp.extensions.peers.pair import Pair
from pyvrrp.extensions.peers.this_director import EVENTS, INSTANCES, ThisDirector, pack, unpack
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.known_directors import FILE, KnownDirector, KnownDirectors, read_known_directors
from pyvrrp.observe.others import ClosedPort
from pyvrrp.supervision.reload.overrides import apply_drain
from pyvrrp.time_units import SECOND
from pyvrrp.tools.diagnosis.neighbors.network import differing_settings
from tests.unit.config.helpers.files import source
from tests.unit.extensions.peers.helpers.directors import A, B, seen, state, told

CONF = """
vrrp_instance %s {
    interface eth0
    virtual_router_id 5
    virtual_ipaddress {
        192.0.2.10/24
    }
}
virtual_server 192.0.2.10 80 {
    protocol TCP
    %s
    real_server 10.0.0.1 80 {
        weight 3
    }
}
"""


def test_only_what_has_changed_is_sent() -> None:
    own = ThisDirector()
    many = [state(f"web{number}") for number in range(1000)]
    first = own.describe_instances(many, 0)
    assert set(first) == set(INSTANCES)
    assert own.describe_instances(many, 0) == {}
    many[7] = state("web7", state="MASTER")
    second = own.describe_instances(many, 0)
    assert len(second) == 1
    assert len("".join(second.values())) < 3000
    (last,) = own.describe_instances([*many[:7], *many[8:]], 0).values()
    assert '"web7"' not in unpack(last)
    lines = [f"event {number}" for number in range(250)]
    assert set(own.describe_events(lines)) == set(EVENTS[:3])
    assert set(own.describe_events([*lines, "new"])) == {EVENTS[2]}


def test_directors_know_how_their_servers_and_settings_differ() -> None:
    here, there, others = ThisDirector(), ThisDirector(), OtherDirectors()
    group = "vrrp_sync_group both {\n group {\n %s\n }\n}\n"
    here.describe_settings(load(source(CONF % ("web", "") + group % "web")).config)
    here.describe_instances([state()], 0)
    here.describe_servers([["TCP 192.0.2.10:80", "10.0.0.1:80 10.0.0.2:80 10.0.0.3:80", "1 0 1"]])
    second = (CONF % ("x", "")).replace(".10", ".11").replace("router_id 5", "router_id 6")
    told(
        others,
        there.describe_settings(load(source(CONF % ("main", "quorum 2") + second + group % "main\n x")).config),
        there.describe_instances([state("main", state="MASTER")], 0),
        there.describe_servers([["TCP 192.0.2.10:80", "10.0.0.1:80 10.0.0.2:80 10.0.0.4:80", "0 0 1"]]),
        {"director": "{}"},
    )
    found = seen(others, here)
    assert [(server.real_server, server.is_up) for server in found.servers] == [("10.0.0.1:80", False)]
    assert "virtual_server [192.0.2.10]:tcp:80: quorum is 1 here and 2 there" in found.differences
    assert not any(difference.startswith("web") for difference in found.differences), (
        "the same instance has another name there"
    )
    assert "x only there" in found.differences
    assert [difference for difference in found.differences if "group" in difference] == [
        "vrrp_sync_group both: x only there"
    ]


def test_a_server_that_is_drained_on_one_director_only() -> None:
    """After a takeover, it would get connections during its maintenance."""
    here, there, others = ThisDirector(), ThisDirector(), OtherDirectors()
    config = load(source(CONF % ("web", ""))).config
    here.describe_settings(apply_drain(config, {"10.0.0.1:80": []}))
    told(others, there.describe_settings(config), {"director": "{}"})
    (difference,) = seen(others, here).differences
    assert "real_server 10.0.0.1:80 is weight 3 NAT (drained) here and weight 3 NAT there" in difference
    assert "pyvrrp undrain" in str(differing_settings(difference, "k.conf").suggestion)


@pytest.mark.parametrize(
    "text",
    ["", "{", "[1]", '[["web"]]', '[["web", 3]]', '[["web", {"state": 3}]]', "9" * 300_000, "zlib !", "[" * 100_000]
    + [json.dumps([["web", {"name": "web", "state": "MASTER", "since": since}]]) for since in (-1, 10**30)],
)
def test_a_wrong_message_changes_nothing(text: str) -> None:
    here = OtherDirectors()
    told(here, dict.fromkeys((*INSTANCES, "director", "servers1", "settings1", "events1"), text), {"director": "{}"})
    found = seen(here, ThisDirector())
    assert found.instances == found.servers == found.differences == ()
    assert here.known(()) != []


def test_a_compressed_message_cannot_fill_the_memory() -> None:
    assert unpack(pack("a" * 200_000)) == "a" * 200_000
    with pytest.raises(ValueError, match="too long"):
        unpack(pack("a" * 900_000))


def test_strangers_cannot_fill_the_list(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 1000 * SECOND
    monkeypatch.setattr(other_directors, "monotonic", lambda: now)
    here = OtherDirectors()
    for number in range(99):
        told(here, {"director": "{}"}, peer=f"192.0.2.{number}")
    here.refresh(ThisDirector())
    assert len(here.seen or ()) == 16
    for number in range(99):
        now += 9 * SECOND
        here.connected([f"198.51.100.{number}"])
    assert [other.address for other in here.known(())].count("198.51.100.98") == 1, "it replaces a lost one"
    assert len(here.known(())) == 16


@pytest.mark.slow
def test_a_director_cannot_fill_the_memory_or_the_disk() -> None:
    here, many = OtherDirectors(), [state(f"web{number}") for number in range(9999)]
    told(here, ThisDirector().describe_instances(many, 0), {"director": "{}"})
    assert len(seen(here, ThisDirector()).instances) == 4000
    told(here, ThisDirector().describe_events(["x" * 9000, "usual"]))
    here.compare_clock(B, 0, 0)
    assert [event.line for event in here.known(())[0].events] == ["usual"]


def test_the_log_does_not_follow_each_change_of_another_director(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 1000.0
    monkeypatch.setattr("pyvrrp.extensions.peers.pair.time.monotonic", lambda: now)
    log = Mock()
    pair = Pair(Mock(), Mock(), log, Mock())
    pair._due.clear()
    pair._throttled_until = float("inf")  # without the disk
    pair.describe("a", [state(state="MASTER")])
    pair.listeners["director"](B, "{}")
    there = {"name": "web", "state": "FAULT", "since": 5, "priority": 100, "addresses": ["192.0.2.10"]}
    for second in range(99):
        now += 1
        pair.listeners[INSTANCES[0]](B, json.dumps([["web", there | {"problem": f"reason\n{second}"}]]))
        pair.connected([B])
    assert log.call_count == 10
    now += 600
    pair.connected([B])
    assert log.call_args.args[1] == f"(web) {B} would not take over: reason\\n98"


def test_a_lost_director_counts_after_some_seconds(monkeypatch: pytest.MonkeyPatch) -> None:
    """After a takeover, the directors need a moment to connect again."""
    now = 1000 * SECOND
    monkeypatch.setattr(other_directors, "monotonic", lambda: now)
    log, history = Mock(), Mock()
    pair = Pair(Mock(), history, log, Mock())
    pair._due.clear()
    pair._throttled_until = float("inf")  # without the disk
    pair.describe("a", [state(state="MASTER")])
    for topic, text in {"director": "{}", **ThisDirector().describe_instances([state()], 0)}.items():
        pair.listeners[topic](B, text)
    steps: list[tuple[int, tuple[str, ...], bool | None]] = [
        (0, (B,), True),
        (1, (), None),
        (8, (), None),
        (9, (), False),
    ]
    for second, addresses, is_there in steps:
        now = (1000 + second) * SECOND
        pair.connected(addresses)
        known = pair.reports["other_directors"]
        assert (known and known[0].is_there) is is_there, second  # type: ignore[index]
    assert log.call_args.args[1] == f"(web) Nobody would take over: {B} is unreachable"
    (note,) = history.add.call_args.args[0]
    assert (note.kind, note.subject) == ("takeover", "web")


def test_a_director_that_has_just_come_counts_when_it_has_sent_its_instances() -> None:
    """Otherwise each start of a backup would log that it has no instance."""
    log = Mock()
    here, there = (Pair(Mock(), Mock(), log, Mock()) for _ in range(2))
    here._due.clear()
    here._throttled_until = float("inf")  # without the disk
    here.describe("a", [state(state="MASTER")])
    settings = there.configure(load(source(CONF % ("web", ""))).config)
    for topic, text in (settings | there.describe("b", [state()])).items():
        here.listeners[topic](B, text)
        here.connected([B])
    assert here.reports["other_directors"]
    log.assert_not_called()


def test_a_port_that_was_closed_while_a_tracker_failed_is_tested_again() -> None:
    """Otherwise the master would warn, and refuse a failover, just after the operator has started the program."""
    here, there = (Pair(Mock(), Mock(), Mock(), Mock()) for _ in range(2))
    here._due.clear()
    here._throttled_until = float("inf")
    web, mail = (
        ClosedPort(instance=name, address="192.0.2.10", protocol="tcp", port=80, program="haproxy", master=B)
        for name in ("web", "mail")
    )

    def closed_after(runs: int, failure: str) -> object:
        tracker = {"kind": "track_process", "name": "haproxy", "failure": failure}
        here.describe("a", [state(trackers=[tracker]), state("mail")])
        for _ in range(runs):
            here._ports._report([web, mail])
        here.connected([B])
        return here.reports["closed_ports"]

    told(here._others, there.describe("b", [state(state="MASTER"), state("mail", state="MASTER")]))
    assert closed_after(2, "does not run") == (mail,)
    assert [closed_after(runs, "") for runs in (0, 1, 1)] == [(mail,), (mail,), (web, mail)]


def test_a_backup_says_nothing_about_other_backups(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is connected to the master only."""
    now = 1000 * SECOND
    monkeypatch.setattr(other_directors, "monotonic", lambda: now)
    here = OtherDirectors()
    for peer in (B, "192.0.2.3"):
        told(here, {"director": "{}"}, peer=peer)
    for is_master, known in ((False, [B]), (True, [B, "192.0.2.3"])):
        for second in (1, 10):
            now += second * SECOND
            here.connected([B], is_master=is_master)
        here.refresh(ThisDirector())
        assert [other.address for other in here.seen or ()] == known


def test_a_backup_knows_the_others_from_the_master(monkeypatch: pytest.MonkeyPatch) -> None:
    """A director can be backup of one instance and master of another one."""
    now, third = 1000 * SECOND, "192.0.2.3"
    monkeypatch.setattr(other_directors, "monotonic", lambda: now)
    here = OtherDirectors()
    for peer in (B, third):
        told(here, ThisDirector().describe_instances([state()], 0), {"director": "{}"}, peer=peer)

    def known(named: str) -> list[tuple[str, bool]]:
        nonlocal now
        here.name_others(B, named)
        for _ in range(2):
            now += 9 * SECOND
            here.connected([B])
        here.refresh(ThisDirector())
        return [(other.address, other.is_there) for other in here.seen or ()]

    assert known(f"{third} example.org") == [(B, True), (third, True)]
    assert known("") == [(B, True), (third, False)]
    here.name_others(B, f"{A} {third}")
    here.connected([B], is_master=True)
    assert not here._directors[third].is_there, "it is master itself now"


def test_a_machine_that_was_replaced_is_not_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    now, names = 1000 * SECOND, {B: "beta", "192.0.2.3": "gamma", "192.0.2.4": "beta"}
    monkeypatch.setattr(other_directors, "monotonic", lambda: now)
    here = OtherDirectors()
    for peer, name in names.items():
        told(here, {"director": json.dumps({"name": name})}, peer=peer)
    for addresses in ([*names], ["192.0.2.4"], ["192.0.2.4"], [], []):
        here.connected(addresses, is_master=True)
        here.refresh(ThisDirector())
        now += 9 * SECOND
        if len(addresses) == 1:
            shown = here.seen
    assert [(other.name, other.is_there) for other in shown or ()] == [("gamma", False), ("beta", True)]
    assert len(here.seen or ()) == 3, "without any, nobody knows which one will return"


def test_a_master_that_is_not_connected_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    """For example, it runs keepalived. As a backup, it is silent, but may still be there."""
    now, log = 1000 * SECOND, Mock()
    monkeypatch.setattr(other_directors, "monotonic", lambda: now)
    pair = Pair(Mock(), Mock(), log, Mock())
    pair._due.clear()
    pair._throttled_until = float("inf")  # without the disk
    pair.describe("a", [state()])
    for is_master in (False, True):
        if is_master:
            pair.describe("a", [state(state="MASTER")])
        for _ in range(2):
            now += 9 * SECOND
            if not is_master:
                pair.unconnected(B, "it refuses the connection")
            pair.connected((), is_master=is_master)
        (found,) = pair.reports["other_directors"]  # type: ignore[misc]
        assert (found.address, found.is_there, found.problem) == (B, False, "it refuses the connection")
    assert log.call_args.args[1] == f"(web) Nobody knows whether {B} would take over: it is not connected"
    assert pair._others.known(()) == [], "it may have no keep_connections"
    pair.connected([B], is_master=True)
    pair.listeners["director"](B, "{}")
    pair.connected([B], is_master=True)
    (found,) = pair.reports["other_directors"]  # type: ignore[misc]
    assert (found.is_there, found.problem) == (True, "")


def test_forged_senders_do_not_fill_the_memory() -> None:
    """A machine that says to be the master can pass on messages of any address."""
    pair = Pair(Mock(), Mock(), Mock(), Mock())
    for number in range(100):
        for topic in ("others", "clock", "director"):
            pair.listeners[topic](f"2001:db8::{number:x}", "5 0 0" if topic == "clock" else "x" * 1000)
            pair.listeners["others"](f"2001:db8::{number:x}", "y" * 1000)
    assert len(pair._others._directors) == len(pair._others._named) == len(pair._received_times) == 16


def test_the_events_of_a_lost_director_can_still_be_saved(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, it can be gone before the file is written."""
    now = 1000 * SECOND
    monkeypatch.setattr(other_directors, "monotonic", lambda: now)
    here = OtherDirectors()
    told(here, ThisDirector().describe_events(["its last event"]), {"director": "{}"})
    for second, addresses in ((0, [B]), (1, []), (9, [])):
        now = (1000 + second) * SECOND
        here.connected(addresses)
    (known,) = here.known([])
    assert not known.is_there
    assert [event.line for event in known.events] == ["its last event"]


async def test_the_file_is_written_when_there_is_a_directory(tmp_path: Path) -> None:
    """The other director can be faster than the first event of this one."""
    directory = tmp_path / "later"
    pair = Pair(Mock(), Mock(directory=str(directory)), Mock(), Mock())
    for topic, text in ThisDirector().describe_events(["an event"]).items():
        pair.listeners[topic](B, text)
    pair._others.compare_clock(B, 0, 0)
    await pair._run()
    directory.mkdir()
    await pair._run()
    (known,) = read_known_directors(str(directory))
    assert [event.line for event in known.events] == ["an event"]


def test_clocks_are_compared() -> None:
    here = OtherDirectors()
    told(here, {"director": "{}"}, ThisDirector().describe_events(["early"]))
    assert here.known(())[0].events == (), "its time is not known yet"
    for ahead, round_trip in ((450, 900), (70, 20), (90, 500), (10**30, 1), (5, -1)):
        here.compare_clock(B, ahead, round_trip)
    assert seen(here, ThisDirector()).clock_ahead == 60, "the smallest difference that explains the fastest message"
    assert [event.clock_ahead for event in here.known(())[0].events] == [60]


def test_a_slow_message_does_not_make_a_clock_wrong() -> None:
    here = OtherDirectors()
    told(here, {"director": "{}"})
    here.compare_clock(B, 2_430_000, 4_860_000)  # all of it was the way back
    assert seen(here, ThisDirector()).clock_ahead == 0


def test_directors_compare_their_clocks_soon_after_they_have_connected(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also if there are three: the master answers both backups."""
    hour, now, said = 3600 * SECOND, 1000.0, list[dict[str, str]]()
    master, ahead = A, {A: 0, B: hour, "192.0.2.3": -hour}
    monkeypatch.setattr(time, "monotonic", lambda: now)
    monkeypatch.setattr(other_directors, "monotonic", lambda: round(now * SECOND))
    pairs = {name: Pair(Mock(), Mock(), Mock(), lambda texts: said.append(dict(texts))) for name in ahead}

    def at(name: str) -> Pair:
        """The director, while its clock counts."""
        monkeypatch.setattr(time, "time_ns", lambda: 1000 * (10 * hour + round(now * SECOND) + ahead[name]))
        return pairs[name]

    for name in pairs:
        pairs[name]._throttled_until = float("inf")  # without the disk
        for other in pairs if name == master else (master,):
            if other != name:
                pairs[name].listeners["director"](other, "{}")
    for _ in range(12):
        now += 1
        for name in pairs:
            at(name).connected([master])
            for text in (texts["clock"] for texts in said if "clock" in texts):
                for other in pairs if name == master else (master,):
                    if other != name:
                        at(other).listeners["clock"](name, text)
            said.clear()
    clocks = {name: other.clock_ahead for name, other in pairs[master]._others._directors.items() if name != master}
    assert clocks == {B: hour, "192.0.2.3": -hour}
    assert [pairs[name]._others._directors[master].clock_ahead for name in clocks] == [-hour, hour]


def test_a_clock_that_is_set_changes_no_ages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Neither here nor on the other director, and the next events have the right time."""
    hour, now, said = 3600 * SECOND, 1000.0, list[tuple[str, dict[str, str]]]()
    later = {A: 0, B: 0}
    monkeypatch.setattr(time, "monotonic", lambda: now)
    monkeypatch.setattr(other_directors, "monotonic", lambda: round(now * SECOND))
    pairs = {
        name: Pair(Mock(), Mock(), Mock(), lambda texts, name=name: said.append((name, dict(texts)))) for name in later
    }

    def at(name: str) -> Pair:
        """The director, while its clock counts."""
        monkeypatch.setattr(time, "time_ns", lambda: 1000 * (10 * hour + round(now * SECOND) + later[name]))
        return pairs[name]

    for name in pairs:
        pairs[name]._throttled_until = float("inf")  # without the disk
        pairs[name]._due.clear()
        said.append((name, at(name).describe(name, [state(since=round(now * SECOND))])))
    for second in range(40):
        now += 1
        if second == 20:
            later[B] = hour
        for name, other in ((A, B), (B, A)):
            at(name).connected([other])
        sent = said.copy()
        said.clear()
        for name, texts in sent:
            for topic, text in texts.items():
                at(B if name == A else A).listeners[topic](name, text)
        if second in (19, 39):
            for name in pairs:
                at(name).connected([B if name == A else A])
                (one,) = pairs[name].reports["other_directors"]  # type: ignore[misc]
                assert one.clock_ahead == (0 if second == 19 else hour if name == A else -hour)
                assert one.instances[0].since == 1000 * SECOND


async def test_after_an_unexpected_error_the_rest_is_still_due() -> None:
    pair, done = Pair(Mock(), Mock(), Mock(), Mock()), AsyncMock()
    pair._due = {done, AsyncMock(side_effect=ZeroDivisionError)}
    with suppress(ZeroDivisionError):
        await pair._run()
    await pair._run()
    done.assert_awaited_once()


async def test_a_restart_forgets_no_director(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After weeks without a backup, the new daemon still says since when."""
    weeks = 21 * 24 * 3600 * SECOND
    known = KnownDirector(address=B, name="b", is_there=False, since=time.time_ns() // 1000 - weeks)
    (tmp_path / FILE).write_text(to_json_text(KnownDirectors(directors=(known,))))
    pair = Pair(Mock(), Mock(directory=str(tmp_path)), Mock(), Mock())
    pair.describe("a", [state(state="MASTER")])
    pair.unconnected(B, "it refuses the connection")
    pair._due.add(pair._save)
    await pair._run()
    began = other_directors.monotonic()
    monkeypatch.setattr(other_directors, "monotonic", lambda: began + 9 * SECOND)
    pair._others._role = False, began
    pair._throttled_until = float("inf")
    pair.connected(())
    ((one,)) = pair.reports["other_directors"]  # type: ignore[misc]
    assert ((began - one.since) // weeks, one.name) == (1, "b")
    assert [director.address for director in read_known_directors(str(tmp_path))] == [B]


def test_a_director_does_not_list_itself() -> None:
    """After a change of its own address, the master passes on what it has said from the former one."""
    here = OtherDirectors("mine")
    for peer, number in (("192.0.2.2", "mine"), ("192.0.2.3", "other")):
        here.heard("director", peer, json.dumps({"name": "b", "id": number}))
    here.connected(["192.0.2.3"], timeout=0)
    here.name_others("192.0.2.3", "")
    here.refresh(ThisDirector())
    assert [other.address for other in here.seen or ()] == ["192.0.2.3"]
    assert [other.address for other in here.known(())] == ["192.0.2.3"]


def failures_there(here: OtherDirectors) -> list[str]:
    instances = seen(here, ThisDirector()).instances
    return [
        f"{instance.name}: {each.title} {each.failure}"
        for instance in instances
        for each in instance.failed_trackers or ()
    ]


def test_a_director_reports_why_it_would_not_serve_clients() -> None:
    here, there = OtherDirectors(), ThisDirector()
    trackers = [{"kind": "track_script", "name": name, "failure": text} for name, text in (("a", ""), ("b\n", "fails"))]
    member = {"sync_group": "both", "master_advert_int": SECOND, "interface": "eth1", "trackers": []}
    found = [state(trackers=trackers), *(state(f"m{at}", last_advert=at * SECOND, **member) for at in (1, 9))]
    told(here, there.describe_instances(found, 0), {"director": "{}"})
    assert sorted(failures_there(here)) == ["m1: interface eth1 gets no advertisements", r"web: track_script b\n fails"]
    there.disabled_forwarding = ["net.ipv4.ip_forward"]
    told(here, there.describe_instances([state(trackers=[])], 0))
    assert failures_there(here) == ["web: sysctl net.ipv4.ip_forward is 0"]
