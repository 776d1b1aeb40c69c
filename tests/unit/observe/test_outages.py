"""When a pool of the master served nobody, from the events of two directors."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.events import Event
from pyvrrp.observe.known_directors import MOST_EVENTS, KnownDirector, own_changes, own_history
from pyvrrp.observe.layout import plain
from pyvrrp.observe.timeline import HERE, Timeline, make_timeline, read_timeline
from pyvrrp.observe.view_timeline import view
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import EPOCH
from tests.unit.observe.helpers.samples import change, pool_change

B = "192.0.2.2"
MASTER, BACKUP = change(1, "MASTER"), change(1, "BACKUP")
OUTAGE = [pool_change(20, "DOWN"), pool_change(44, "UP")]


def daemon(second: float, text: str) -> Event:
    return Event(at=EPOCH + round(second * SECOND), kind="daemon", subject="", text=text)


def drawn(here: list[Event], there: list[Event] | None = None, *, begin: int = 0, lost: int | None = None) -> Timeline:
    gone = {} if lost is None else {B: EPOCH + lost * SECOND}
    return make_timeline({HERE: here, B: there or []}, EPOCH + begin * SECOND, EPOCH + 100 * SECOND, gone)


def periods(timeline: Timeline) -> list[tuple[float, float]]:
    return [((outage.begin - EPOCH) / SECOND, (outage.end - EPOCH) / SECOND) for outage in timeline.outages]


def lines(timeline: Timeline) -> list[str]:
    return plain(view(timeline, lambda at: f"{(at - EPOCH) / SECOND:g}", 120)).splitlines()


def test_an_outage_of_the_master_is_drawn_and_described() -> None:
    found = lines(drawn([MASTER, *OUTAGE], [BACKUP]))
    assert found[-2:] == [
        "20 TCP 192.0.2.10:80 served nobody for 24 s, on this machine",
        "    because no real server is up",
    ]
    (row,) = (line.removeprefix("  TCP 192.0.2.10:80  ") for line in found if line.startswith("  TCP"))
    assert row.rstrip() == " " * 19 + "0" * 24


def test_the_backup_shows_the_outage_of_the_master() -> None:
    assert "served nobody for 24 s, on 192.0.2.2" in lines(drawn([BACKUP], [MASTER, *OUTAGE]))[-2]


@pytest.mark.parametrize("state", ["BACKUP", "FAULT"])
def test_a_pool_that_only_a_backup_has_lost_is_no_outage(state: str) -> None:
    found = drawn([change(1, state), *OUTAGE], [MASTER])
    assert found.outages == ()
    assert "pool" not in "".join(lines(found))


def test_only_the_instance_of_the_pool_counts() -> None:
    assert drawn([BACKUP, change(1, "MASTER", name="mail"), *OUTAGE]).outages == ()


def test_a_mark_counts_once_while_any_instance_is_master() -> None:
    mark = [replace(event, subject="FWM 7", names=("FWM 7", "web", "mail")) for event in OUTAGE]
    found = drawn([change(30, "MASTER"), change(25, "MASTER", name="mail"), *mark])
    assert periods(found) == [(25, 44)]
    assert found.outages[0].title == "FWM 7"


def test_a_director_without_vrrp_always_counts() -> None:
    assert periods(drawn([replace(event, names=event.names[:1]) for event in OUTAGE])) == [(20, 44)]


def test_tcp_and_udp_are_two_pools() -> None:
    udp = [
        replace(pool_change(at, state), names=("[192.0.2.10]:udp:80", "web"))
        for at, state in ((25, "DOWN"), (30, "UP"))
    ]
    found = drawn([MASTER, *OUTAGE, *udp])
    assert periods(found) == [(20, 44), (25, 30)]
    assert [outage.title for outage in found.outages] == ["TCP 192.0.2.10:80", "UDP 192.0.2.10:80"]


def test_a_failover_to_a_director_that_serves_ends_the_outage() -> None:
    assert periods(drawn([MASTER, *OUTAGE, change(30, "BACKUP")], [BACKUP, change(30, "MASTER")])) == [(20, 30)]


def test_a_failover_to_a_director_that_does_not_serve_begins_one() -> None:
    assert periods(drawn([BACKUP, *OUTAGE, change(30, "MASTER")], [MASTER, change(30, "BACKUP")])) == [(30, 44)]


def test_an_outage_continues_through_a_failover() -> None:
    found = drawn([MASTER, *OUTAGE, change(30, "BACKUP")], [BACKUP, *OUTAGE, change(30.6, "MASTER")])
    assert periods(found) == [(20, 44)]
    assert found.outages[0].directors == (HERE, B)


def test_two_outages_stay_apart_if_the_pool_served_between_them() -> None:
    assert periods(drawn([MASTER, *OUTAGE, pool_change(45, "DOWN"), pool_change(50, "UP")])) == [(20, 44), (45, 50)]


@pytest.mark.parametrize(
    "end",
    [
        pool_change(30, "STOP"),
        daemon(30, "pyvrrpd stops"),
        daemon(30, "pyvrrpd had ended without a stop: it was killed, or the machine went down"),
        replace(daemon(30, "worker was killed by SIGKILL; starting a new one"), kind="worker", subject="checkers"),
    ],
)
def test_a_removal_a_stop_and_a_crash_end_an_outage_unless_the_next_worker_finds_it_too(end: Event) -> None:
    assert periods(drawn([MASTER, OUTAGE[0], end])) == [(20, 30)]
    again = [pool_change(31, "DOWN"), daemon(32, "pyvrrpd 0.17.0 started with /etc/keepalived/keepalived.conf")]
    assert periods(drawn([MASTER, *OUTAGE, end, *again])) == [(20, 44)]


def test_a_master_that_lost_its_power_has_an_outage_until_its_last_advertisement() -> None:
    silent = "there was no advertisement from the master: the last one came 3 s before, from 192.0.2.2 (priority 100)"
    assert periods(drawn([BACKUP, change(33, "MASTER", silent)], [MASTER, OUTAGE[0]], lost=35)) == [(20, 30)]


def test_an_outage_that_has_not_ended() -> None:
    assert "has served nobody for 1m20s so far" in lines(drawn([MASTER, OUTAGE[0]]))[-2]


def test_an_outage_with_an_unknown_begin_or_end_has_its_least_length() -> None:
    assert "served nobody for at least 14 s" in lines(drawn([MASTER, *OUTAGE], begin=30))[-2]
    assert "served nobody for at least 10 s" in lines(drawn([BACKUP], [MASTER, OUTAGE[0]], lost=30))[-2]
    assert drawn([MASTER, *OUTAGE], begin=50).outages == ()


def test_a_sorry_server_and_fail_open_are_told_apart() -> None:
    states = {10: "SORRY", 20: "FAIL_OPEN", 35: "DOWN", 40: "UP"}
    found = lines(drawn([MASTER, *(pool_change(at, state) for at, state in states.items())]))
    assert [line for line in found if line.endswith("on this machine")] == [
        "10 TCP 192.0.2.10:80 had only its sorry server for 10 s, on this machine",
        "20 TCP 192.0.2.10:80 had only failed servers (fail_open) for 15 s, on this machine",
        "35 TCP 192.0.2.10:80 served nobody for 5 s, on this machine",
    ]
    assert any("s" * 10 + "f" * 15 + "0" * 5 in line for line in found)


def test_a_renamed_instance_keeps_its_outages() -> None:
    vip = ("192.0.2.10",)
    changes = [
        change(1, "MASTER", names=vip),
        change(50, "DELETED", names=vip),
        change(51, "MASTER", name="shop", names=vip),
    ]
    assert [outage.instance for outage in drawn([*changes, *OUTAGE]).outages] == ["shop"]


def test_merged_events_do_not_become_one_long_outage() -> None:
    down = replace(pool_change(80, "DOWN"), times=5, since=EPOCH + 30 * SECOND)
    up = replace(pool_change(82, "UP"), times=6, since=EPOCH + 22 * SECOND)
    assert periods(drawn([MASTER, OUTAGE[0], up])) == [(20, 22)]
    assert "served nobody 6 times within 1m02s" in lines(drawn([MASTER, OUTAGE[0], down, up]))[-2]


def store(directory: Path, events: list[Event]) -> str:
    (directory / "events-1.jsonl").write_text(
        "".join(f"{line}\n" for line in ('{"format":1}', *map(to_json_text, events)))
    )
    return str(directory)


def test_a_lost_quorum_of_an_earlier_release_is_no_outage(tmp_path: Path) -> None:
    """It does not say whether the pool was removed, or still had servers."""
    directory = store(tmp_path, [MASTER, *(replace(event, kind="quorum") for event in OUTAGE)])
    found = read_timeline(directory, None, EPOCH + 100 * SECOND)
    assert (len(found.histories), found.outages) == (1, ())


def test_other_directors_get_the_outages_but_no_crash(tmp_path: Path) -> None:
    crash = replace(daemon(30, "worker failed"), kind="worker", subject="checkers", causes=("a traceback",))
    directory = store(tmp_path, [MASTER, OUTAGE[0], crash])
    assert own_history(directory) == [MASTER, OUTAGE[0], crash]
    assert own_changes(directory) == [to_json_text(MASTER), to_json_text(OUTAGE[0])]


def test_flapping_pools_displace_no_change_of_state(tmp_path: Path) -> None:
    events = [MASTER, *(pool_change(2 + number / 100, "DOWN") for number in range(MOST_EVENTS + 1))]
    assert own_history(store(tmp_path, events)) == [MASTER, *events[2:]]
    director = KnownDirector(address=B, name="", is_there=True, since=0).with_events(map(to_json_text, events), 0)
    assert director.events[0].read() == MASTER
    assert len(director.events) == MOST_EVENTS + 1
