"""Whether another director would take over: in the first line, the metrics and the exit status."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from pyvrrp.cli.state_status import exit_status_of, takeover_status_of
from pyvrrp.core.vrrp.snapshot import Cause, VrrpSnapshot
from pyvrrp.exporters.web.page.page import status_page
from pyvrrp.observe.layout import Style
from pyvrrp.observe.others import OtherDirector, obstacle, successors
from pyvrrp.observe.summary import summarize
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.tools.diagnosis.doctor import render
from tests.unit.observe.helpers.example_status import NOW, READY
from tests.unit.observe.helpers.example_status import OTHER as OTHER_DIRECTOR
from tests.unit.observe.helpers.samples import ALONE, metrics_text, of

HAS = "This machine has 192.0.2.10"
DAY = 24 * 60 * MINUTE
OTHER = replace(OTHER_DIRECTOR, address="10.9.0.3")
GONE = replace(OTHER, is_there=False, since=NOW - 3 * DAY, instances=())
FAILS = replace(READY, state="FAULT", problem="track_script chk_nginx fails there")


@pytest.mark.parametrize(
    ("others", "text", "status"),
    [
        (None, f"{HAS}.", 0),
        ((OTHER,), f"{HAS}; 10.9.0.3 would take over.", 0),
        ((GONE,), f"{HAS}. Nobody would take over: 10.9.0.3 has been unreachable for 3 days.", 13),
        (
            (replace(GONE, since=NOW - 3601 * SECOND),),
            f"{HAS}. Nobody would take over: 10.9.0.3 has been unreachable for 1 hour.",
            13,
        ),
        ((), f"{HAS}. Nobody knows whether another director would take over: none is connected.", 13),
        (
            (replace(GONE, problem="it refuses the connection"),),
            f"{HAS}. Nobody knows whether 10.9.0.3 would take over: it is not connected.",
            13,
        ),
        (
            (replace(OTHER, instances=(FAILS,)), GONE),
            f"{HAS}. 10.9.0.3 would not take over: track_script chk_nginx fails there.",
            13,
        ),
        (
            (replace(OTHER, instances=(replace(READY, addresses=("192.0.2.11",)),)),),
            f"{HAS}. 10.9.0.3 would not take over: it has no instance with these addresses.",
            13,
        ),
        (
            (replace(OTHER, instances=(replace(READY, name="web", addresses=("192.0.2.11",)),)),),
            f"{HAS}. 10.9.0.3 would not take over: it has no instance with these addresses.",
            13,
        ),
        (
            (OTHER, replace(OTHER, address="10.9.0.4", instances=(replace(READY, priority=95),)), GONE),
            f"{HAS}; 10.9.0.4 would take over.",
            0,
        ),
    ],
)
def test_each_view_knows_whether_somebody_would_take_over(
    others: tuple[OtherDirector, ...] | None, text: str, status: int
) -> None:
    picture = of(ALONE, other_directors=others)
    assert summarize(picture)[0][:2] == (text, Style.WARN if status else Style.GOOD)
    assert exit_status_of(picture) == 0  # a master is a master, also alone
    assert takeover_status_of(picture) == (13 if others is None else status)
    metric = f'pyvrrp_vrrp_takeover_possible{{iname="web",intf="bond1",vrid="222"}} {int(not status)}\n'
    assert (metric.encode() in metrics_text(picture, openmetrics=False)) == (others is not None)
    said = render([], "192.0.2.10", picture.successors.get("web"))
    assert said == "# " + text.replace(HAS, "This machine is ready for 192.0.2.10") + "\n"


def test_a_master_that_is_connected_but_not_heard() -> None:
    """Such as after a broken switch, if the connection between the directors uses another network."""
    status = of(ALONE, other_directors=(replace(OTHER, instances=(replace(READY, state="MASTER"),)),))
    text = "Two masters: this machine and 10.9.0.3 both have 192.0.2.10 (split brain)"
    text += ", because they do not hear each other on bond1."
    assert [sentence[:2] for sentence in summarize(status)] == [(text, Style.BAD)]
    (line,) = re.findall("pyvrrp_vrrp_two_masters{.*", metrics_text(status, openmetrics=False).decode())
    assert line.endswith('other_master="10.9.0.3",reason="they do not hear each other"} 1')
    page = status_page(status, (), 2).decode()
    assert 'class="line bad">they do not hear each other' in page
    assert "1 MASTER, 1 with two masters" in page
    new = replace(ALONE, since=NOW - SECOND)
    assert summarize(replace(status, vrrp=VrrpSnapshot(instances=(new,))))[0].style is Style.GOOD


def test_a_director_that_lacks_an_address_is_no_full_successor() -> None:
    found = successors({"web": ["192.0.2.10", "192.0.2.11", "192.0.2.12"]}, (OTHER,))
    assert found["web"] == (None, "10.9.0.3 would take over, but without 192.0.2.11 and 1 more")


def test_a_backup_names_another_one_that_would_take_over_first() -> None:
    backup = replace(ALONE, state="BACKUP", master_address="10.9.0.1", last_advert=NOW, addresses=ALONE.addresses[:1])
    backup = replace(backup, addresses=tuple(replace(address, present=False) for address in backup.addresses))
    for priority, who in ((backup.effective_priority - 1, "this machine"), (backup.effective_priority + 1, "10.9.0.3")):
        other = replace(OTHER, instances=(replace(READY, priority=priority),))
        (sentence,) = summarize(of(backup, other_directors=(other,)))
        assert sentence.text == f"10.9.0.1 has 192.0.2.10; {who} would take over."


def test_a_backup_is_worse_than_a_master_without_successor() -> None:
    backup = replace(ALONE, name="other", state="BACKUP")
    assert exit_status_of(of(ALONE, backup, other_directors=())) == 10


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({}, ""),
        ({"state": "BACKUP", "failover": "on"}, ""),
        (
            {"state": "BACKUP", "failover": "forced"},
            "it stays backup until you run this command on it: pyvrrp resume web",
        ),
        ({"state": "INIT"}, "it is starting"),
        ({"state": "STOP"}, "it is stopping"),
        ({"state": "FAULT", "faults": ("interface down: eth0",)}, "its interface eth0 is down"),
        ({"state": "FAULT", "faults": ("tracked interface down: eth1",)}, "its interface eth1 is down"),
        (
            {"state": "FAULT", "faults": ("interface down: eth1, which carries a virtual address",)},
            "its interface eth1, which carries a virtual address, is down",
        ),
        ({"state": "FAULT", "faults": ("tracked script failed: web",)}, "its track_script web fails"),
        (
            {"state": "FAULT", "faults": ("tracked process: nginx: 0 processes",)},
            "its track_process nginx does not run (0 processes)",
        ),
        ({"state": "FAULT", "faults": ("tracked BFD session down: gw",)}, "its track_bfd gw is down"),
        (
            {"state": "FAULT", "faults": (), "cause": Cause.GROUP, "detail": "inside"},
            "its instance inside, which is in the same sync group, has a fault",
        ),
        ({"state": "FAULT", "faults": ("no source address: eth0 has none",)}, "no source address: eth0 has none"),
    ],
)
def test_an_instance_says_why_it_would_not_take_over(changes: dict[str, object], text: str) -> None:
    assert obstacle(replace(ALONE, **changes)) == text  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("priority", "address", "who"),
    [
        (95, "10.9.0.3", "10.9.0.3"),
        (85, "10.9.0.30", "this machine"),
        (90, "10.9.0.10", "10.9.0.10"),
        (90, "10.9.0.8", "this machine"),
    ],
)
def test_one_of_two_backups_would_take_over(priority, address, who) -> None:
    """With equal priorities, the higher address wins."""
    heard = {"master_address": "10.9.0.1", "last_advert": NOW, "source_address": "10.9.0.9"}
    absent = tuple(replace(vip, present=False) for vip in ALONE.addresses)
    backup = replace(ALONE, state="BACKUP", effective_priority=90, addresses=absent, **heard)
    other = replace(OTHER, address=address, instances=(replace(READY, priority=priority),))
    assert summarize(of(backup, other_directors=(other,)))[0].text == f"10.9.0.1 has 192.0.2.10; {who} would take over."
