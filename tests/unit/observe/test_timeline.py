"""Who had which address when, from the events of two directors."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.core.vrrp.snapshot import AddressSnapshot
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.events import Event
from pyvrrp.observe.known_directors import FILE, HeardEvent, KnownDirector, KnownDirectors, read_known_directors
from pyvrrp.observe.layout import plain
from pyvrrp.observe.timeline import HERE, Timeline, make_timeline, read_timeline, with_present_names
from pyvrrp.observe.view_timeline import view
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import EPOCH
from tests.unit.observe.helpers.samples import ALONE, change

B = "192.0.2.2"
SILENT = "there was no advertisement from the master: the last one came 3.61 s before, from 192.0.2.1 (priority 100)"


def drawn(here: list[Event], there: list[Event], lost: float | None = None) -> Timeline:
    gone = {} if lost is None else {B: EPOCH + round(lost * SECOND)}
    return make_timeline({HERE: here, B: there}, EPOCH, EPOCH + 100 * SECOND, gone)


def owners(timeline: Timeline) -> list[tuple[float, str]]:
    """When the owners changed, and who they are."""
    (one,) = timeline.histories
    return [((owned.begin - EPOCH) / SECOND, " and ".join(owned.owners)) for owned in one.owners]


def test_a_planned_takeover_has_no_gap() -> None:
    """The clocks differ by some milliseconds."""
    for early in (-0.01, 0.01):
        here = [change(1, "MASTER"), change(50, "BACKUP")]
        there = [change(2, "BACKUP"), change(50 + early, "MASTER", "the master stopped (priority 0)")]
        found = drawn(here, there)
        assert [who for _, who in owners(found)] == [HERE, B]


@pytest.mark.parametrize("has_returned", [False, True])
def test_after_a_power_loss_the_events_of_the_other_director_fill_the_gap(has_returned: bool) -> None:
    there = [change(1, "BACKUP"), replace(change(53.61, "MASTER", SILENT), text="BACKUP to MASTER")]
    here = [change(1, "MASTER")]
    if has_returned:
        here += [change(80, "STOP", "pyvrrpd was killed"), change(80.01, "BACKUP")]
        found = drawn(here, there)
        assert owners(found) == [(1, HERE), (50, ""), (53.61, B)]
        assert found.histories[0].owners[1].causes == (SILENT,)
        assert found.histories[0].owners[2].causes == (f"{B} changed from BACKUP to MASTER", SILENT)
    else:  # the view of the other one
        found = make_timeline({HERE: there, "192.0.2.1": here}, EPOCH, EPOCH + 100 * SECOND)
        assert owners(found) == [(1, "192.0.2.1"), (50, ""), (53.61, HERE)]


@pytest.mark.parametrize("cause", ["an operator ran pyvrrp failover web --force", "pyvrrp failover"])
def test_nobody_has_the_addresses_after_a_failover_without_a_backup(cause: str) -> None:
    """0.15.0 has stored the second wording."""
    found = drawn([change(1, "MASTER"), change(50, "BACKUP", cause)], [change(1, "STOP")])
    assert owners(found) == [(1, HERE), (50, "")]


def test_the_cause_of_a_takeover_is_what_happened_on_the_master() -> None:
    here, there = [change(1, "MASTER"), change(50, "FAULT", "tracked script failed: web")], [change(1, "BACKUP")]
    here[1] = replace(here[1], text="MASTER to FAULT")
    stopped = "the master stopped (priority 0): 192.0.2.1"
    takeover = replace(change(50.05, "MASTER", stopped), text="BACKUP to MASTER")
    found = drawn(here, [*there, takeover]).histories[0].owners[-1]
    assert found.causes == (
        f"{B} changed from BACKUP to MASTER",
        stopped,
        f"{HERE} changed from MASTER to FAULT",
        "tracked script failed: web",
    )


def test_a_master_that_stops_has_no_time_to_report_it() -> None:
    here = [change(1, "BACKUP"), change(50, "MASTER", "the master stopped (priority 0): 192.0.2.2")]
    assert owners(drawn(here, [change(1, "MASTER")])) == [(1, B), (50, HERE)]
    killed = [*here, change(80, "STOP", "pyvrrpd was killed"), change(80.01, "BACKUP")]
    there = [change(1, "MASTER"), change(50, "BACKUP"), change(60, "MASTER", "the master stopped (priority 0)")]
    assert owners(drawn(killed, there)) == [(1, B), (50, HERE), (60, B)]


def test_a_master_that_stood_still() -> None:
    paused = Event(
        at=EPOCH + 25 * SECOND, kind="pause", subject="web", text="did not run for 5.01 s while it was MASTER"
    )
    there = [change(2, "BACKUP"), change(23.61, "MASTER", SILENT), change(25.01, "BACKUP")]
    (one,) = drawn([change(1, "MASTER"), paused], there).histories
    assert [owned.causes[:1] for owned in one.owners if len(owned.owners) > 1] == [(f"{HERE}: {paused.text}",)]


def test_two_directors_that_cannot_hear_each_other_are_both_owners() -> None:
    there = [change(1, "BACKUP"), change(53.61, "MASTER", SILENT)]
    here = [change(1, "MASTER"), change(70, "BACKUP", "advertisement of equal priority from a higher address")]
    assert owners(drawn(here, there)) == [(1, HERE), (53.61, f"{HERE} and {B}"), (70, B)]


def test_nobody_knows_what_an_unknown_director_had() -> None:
    here = [change(1, "BACKUP"), change(50, "MASTER"), change(60, "BACKUP"), change(70, "MASTER")]
    found = make_timeline({HERE: here}, EPOCH, EPOCH + 100 * SECOND)
    assert owners(found) == [(50, HERE), (70, HERE)]
    assert owners(drawn(here, [change(65, "BACKUP")])) == [(50, HERE), (65, ""), (70, HERE)]


def test_a_master_without_a_connection_stays_master() -> None:
    """A firewall can block the connection between the directors, but not the advertisements."""
    here, there = [change(1, "BACKUP")], [change(1, "MASTER")]
    assert owners(drawn(here, there, lost=30)) == [(1, B)]
    assert drawn(here, there, lost=30).histories[0].owners[0].end == EPOCH + 100 * SECOND
    assert owners(drawn([*here, change(60, "MASTER", SILENT)], there, lost=30)) == [(1, B), (56.39, ""), (60, HERE)]
    found = drawn([*here, change(20, "FAULT")], there, lost=30)
    assert owners(found) == [(1, B)]
    assert f"{B} had web for at least 29 s" in plain(view(found, str))


def test_a_backup_that_stays_hears_a_master() -> None:
    """Such as a third director, of which this one knows nothing."""
    here = [change(1, "MASTER"), change(40, "BACKUP", "advertisement of higher priority: 192.0.2.3, priority 200")]
    there = [change(1, "BACKUP"), change(83.61, "MASTER", SILENT)]
    assert owners(drawn(here, there)) == [(1, HERE), (80, ""), (83.61, B)]
    here[1] = change(40, "BACKUP", "pyvrrp failover")
    assert owners(drawn(here, [change(1, "FAULT")])) == [(1, HERE), (40, "")], "it may not take over"
    first = [change(20, "BACKUP"), change(60, "MASTER", "no other director was master")]
    assert owners(drawn(first, [change(1, "MASTER"), change(10, "STOP")])) == [(1, B), (20, ""), (60, HERE)]


def test_the_last_changes_of_the_other_director_have_not_arrived_yet() -> None:
    """Without them, nobody seems to have the addresses after a takeover, or both directors."""
    there = [change(1, "BACKUP")]
    assert owners(drawn([change(1, "MASTER"), change(95, "BACKUP")], there)) == [(1, HERE)]
    assert owners(drawn([change(1, "MASTER"), change(94, "BACKUP"), change(95, "MASTER")], there)) == [
        (1, HERE),
        (95, HERE),
    ]
    assert owners(drawn([change(1, "BACKUP"), change(95, "MASTER")], [change(1, "MASTER")])) == [(1, B), (95, HERE)]
    assert owners(drawn([change(1, "MASTER"), change(80, "FAULT")], [change(1, "FAULT")])) == [(1, HERE), (80, "")]
    there = [change(1, "BACKUP"), change(95, "MASTER", SILENT)]
    found = make_timeline({HERE: there, "192.0.2.1": [change(1, "MASTER")]}, EPOCH, EPOCH + 100 * SECOND)
    assert owners(found) == [(1, "192.0.2.1"), (91.39, ""), (95, HERE)], "this director has noticed the silence itself"


def test_a_firewall_that_drops_advertisements_ends_no_master() -> None:
    """When the directors are connected again, the other one would report an end."""
    here, there = [change(1, "BACKUP"), change(40, "MASTER", SILENT), change(60, "BACKUP")], [change(1, "MASTER")]
    assert owners(drawn(here, there)) == [(1, B), (36.39, ""), (40, HERE)], "it has not reported anything yet"
    found = make_timeline({HERE: here, B: there}, EPOCH, EPOCH + 100 * SECOND, heard={B: EPOCH + 85 * SECOND})
    assert owners(found) == [(1, B), (40, f"{HERE} and {B}"), (60, B)]


def test_a_deleted_instance_has_no_state() -> None:
    """Nobody is without its addresses. After a day, it is no longer shown."""
    here, there = [change(1, "MASTER"), change(40, "DELETED")], [change(1, "BACKUP"), change(41, "DELETED")]
    assert owners(drawn(here, there)) == [(1, HERE)]
    assert make_timeline({HERE: here, B: there}, EPOCH + 50 * SECOND, EPOCH + 100 * SECOND).histories == ()


def test_the_addresses_stay_while_a_worker_is_replaced() -> None:
    why = "worker restarted: no other director had taken over"
    here = [change(1, "MASTER"), change(40, "BACKUP"), change(40.5, "MASTER", why), change(60, "BACKUP")]
    there = [change(1, "BACKUP"), change(60, "MASTER")]
    assert owners(drawn(here, there)) == [(1, HERE), (60, B)]


def test_instances_belong_together_by_their_addresses_or_names() -> None:
    here = [change(1, "MASTER", names=("G", "192.0.2.10")), change(1, "MASTER", name="old")]
    there = [change(1, "BACKUP", name="main", names=("192.0.2.10",)), change(1, "BACKUP", name="old")]
    found = drawn(here, there)
    assert [(history.title, len(history.directors)) for history in found.histories] == [("192.0.2.10", 2), ("old", 2)]


def test_an_instance_with_a_new_name_has_one_line() -> None:
    """The reload has not changed its state."""
    names = ("192.0.2.10",)
    here = [change(1, "BACKUP", name="old", names=names), change(50, "MASTER", name="new", names=names)]
    there = [change(1, "MASTER", name="old", names=names), change(50, "BACKUP", name="old", names=names)]
    found = drawn(here, there)
    assert owners(found) == [(1, B), (50, HERE)]
    assert found.histories[0].instance == "new"


def test_a_reload_changes_names_and_addresses_at_once() -> None:
    """The next event of the instance can be months later."""
    old = ("192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4")  # events have no more of them
    found = drawn([change(1, "MASTER", names=old)], [change(1, "BACKUP", name="other")])
    addresses = tuple(
        AddressSnapshot(address=f"{event}/24", dev="bond1", advertised=True, present=True) for event in old
    )
    more = replace(addresses[0], address="192.0.2.5/24")
    for name in ("web", "new"):
        (one, other) = with_present_names(found, [replace(ALONE, name=name, addresses=(*addresses, more))]).histories
        assert (one.instance, one.title) == (name, "192.0.2.1 and 4 more")
        assert other.instance == "other"


def test_it_can_be_read_in_a_terminal() -> None:
    there = [
        change(1, "BACKUP"),
        change(53.61, "MASTER", SILENT),
        replace(change(90, "FAULT", "eth0 is down"), text="MASTER to FAULT"),
    ]
    here = [change(1, "MASTER", names=("192.0.2.10",)), change(80, "STOP", "pyvrrpd was killed")]
    text = plain(view(drawn(here, there), lambda at: f"{(at - EPOCH) / SECOND:g}", 50))
    assert text.splitlines()[:6] == [
        "from 0 to 100",
        "",
        "192.0.2.10",
        "  this machine  #################",
        "  192.0.2.2     ..................############xxxx",
        "                                 !            !!!!",
    ]
    assert f"50 nobody had 192.0.2.10 for 3.61 s\n    because {SILENT[:20]}" in text
    assert "53.61 192.0.2.2 had 192.0.2.10 for 36.39 s\n" in text
    assert (
        "90 nobody has 192.0.2.10\n    because 192.0.2.2 changed from MASTER to FAULT\n    because eth0 is down\n"
        in text
    )


@pytest.mark.parametrize("seconds", ["1.2.3", ".", "9" * 400])
def test_a_wrong_event_of_another_director_changes_nothing(tmp_path: Path, seconds: str) -> None:
    wrong = to_json_text(change(2, "MASTER", f"the last one came {seconds} s before"))
    assert HeardEvent(line=to_json_text(change(2, "MASTER", "a\nb")), clock_ahead=0).read() == change(
        2, "MASTER", "a\\nb"
    )
    late = to_json_text(change(10**9, "MASTER"))
    known = KnownDirector(address=B, name="b", is_there=True, since=EPOCH).with_events(['{"format":9}', wrong, late], 0)
    (tmp_path / FILE).write_text(to_json_text(KnownDirectors(directors=(known,))))
    found = read_timeline(str(tmp_path), None, EPOCH + 9 * SECOND)
    assert owners(found) == [(2, B)]
    assert found.begin < found.end


def test_a_daemon_that_has_ended_does_not_know_who_has_taken_over(tmp_path: Path) -> None:
    lines = [to_json_text(change(1, "FAULT"))]
    known = KnownDirector(address=B, name="b", is_there=True, since=EPOCH).with_events(lines, 0)
    (tmp_path / FILE).write_text(to_json_text(KnownDirectors(directors=(known,))))
    for state, expected in (("FAULT", [(2, HERE), (5, "")]), ("STOP", [(2, HERE)])):
        own = [change(2, "MASTER"), change(5, state)]
        (tmp_path / "events-1.jsonl").write_text("".join(f"{to_json_text(event)}\n" for event in own))
        assert owners(read_timeline(str(tmp_path), EPOCH, EPOCH + 99 * SECOND)) == expected


def test_the_clock_of_the_other_director_is_corrected(tmp_path: Path) -> None:
    line = '{"at":%d,"kind":"state","subject":"web","text":"BACKUP to MASTER","state":"MASTER"}'
    event = HeardEvent(line=line % (EPOCH + 3600 * SECOND), clock_ahead=3600 * SECOND)
    known = KnownDirector(address=B, name="b", is_there=True, since=EPOCH, events=(event,))
    again = known.with_events([event.line, "broken"], 7)
    assert again.events[0] == event, "its first arrival counts"
    (tmp_path / FILE).write_text(to_json_text(KnownDirectors(directors=(again,))))
    (tmp_path / "events-1.jsonl").write_text('{"format":1}\n')
    assert read_known_directors(str(tmp_path)) == (again,)
    assert owners(read_timeline(str(tmp_path), EPOCH - SECOND, EPOCH + SECOND)) == [(0, B)]
    (tmp_path / FILE).write_text("broken")
    assert read_known_directors(str(tmp_path)) == ()
