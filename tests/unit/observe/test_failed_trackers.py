"""Failed trackers of this director and of the other one: in the first lines, the exit status, doctor and failover."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.cli import failover
from pyvrrp.cli.state_status import takeover_status_of
from pyvrrp.config.load import load
from pyvrrp.core.vrrp.conditions import TrackerResult, tracker_snapshots
from pyvrrp.core.vrrp.snapshot import InstanceTracker, SeenPriority, TrackerSnapshot
from pyvrrp.errors import Severity
from pyvrrp.exporters.web.page.page import status_page
from pyvrrp.model.tracked import Tracker
from pyvrrp.observe.layout import Style
from pyvrrp.observe.others import infer_failures
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import summarize
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Heard, Host
from pyvrrp.tools.diagnosis.findings.finding import finding, merged
from pyvrrp.tools.diagnosis.neighbors.network import missing_primaries
from pyvrrp.tools.diagnosis.running import shown
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, NOW, OTHER, READY
from tests.unit.observe.helpers.samples import ALONE, HEARD, of

GOOD = InstanceTracker(kind="track_script", name="chk", weight=2)
BAD = replace(GOOD, failure="fails", detail="exit status 1")
MASTER = replace(ALONE, trackers=(GOOD,))
BACKUP = replace(MASTER, **HEARD)
FELL = SeenPriority(address="192.0.2.1", highest=103, last=101, at=NOW - SECOND)
INSTANCE = "vrrp_instance web {\n interface eth0\n virtual_router_id 5\n virtual_ipaddress {\n 192.0.2.10\n }\n %s\n}\n"


def with_other(own: Any, **changes: Any) -> Status:
    return of(own, other_directors=(replace(OTHER, address="192.0.2.1", instances=(replace(READY, **changes),)),))


def first(status: Status) -> tuple[str, Style]:
    return summarize(status)[0][:2]


def case_of(status: Status, script: str = "/bin/check", **facts: Any) -> Case:
    conf = f'vrrp_script chk {{\n script "{script}"\n}}\n' + INSTANCE % "track_script {\n chk\n }"
    return Case("k.conf", load(source(conf)), Host(**facts), status=status)


def severities(status: Status, script: str = "/bin/check") -> list[Severity]:
    return [finding.severity for finding in shown(case_of(status, script))]


@pytest.mark.parametrize(
    ("kind", "options", "value", "failure"),
    [
        *((Tracker.SCRIPT, f"weight {weight}", False, "fails") for weight in (0, 2, -20)),
        *((Tracker.SCRIPT, f"weight {weight}", True, "") for weight in (0, 2, -20)),
        *((Tracker.SCRIPT, f"weight {weight} reverse", True, "succeeds") for weight in (0, 2, -20)),
        *((Tracker.SCRIPT, f"weight {weight} reverse", False, "") for weight in (0, 2, -20)),
        (Tracker.PROCESS, "weight 5", False, "does not run"),
        (Tracker.UNIT, "weight -5", False, "is not active"),
        (Tracker.BFD, "weight 5", False, "is down"),
        (Tracker.INTERFACE, "weight -5", False, "is down"),
        (Tracker.FILE, "weight -5", 1, "is 1"),
        (Tracker.FILE, "weight 5", 1, ""),
        (Tracker.FILE, "weight 5", 0, ""),
        (Tracker.FILE, "weight 0", 3, "is 3"),
    ],
)
def test_which_result_is_a_failure(kind: Tracker, options: str, value: bool | int, failure: str) -> None:
    """The tracker belongs to the sync group."""
    conf = "vrrp_script x {\n script /bin/true\n}\nvrrp_track_process x {\n process x\n}\ntrack_file x {\n file /x\n}\n"
    conf += "vrrp_track_unit x {\n unit x\n}\nbfd_instance x {\n neighbor_ip 192.0.2.7\n}\n" + INSTANCE % ""
    conf += f"vrrp_sync_group all {{\n group {{\n web\n }}\n {kind} {{\n x {options}\n }}\n}}\n"
    (config,) = load(source(conf)).config.vrrp_instances
    (found,) = tracker_snapshots(config, {}, {(kind, "x"): TrackerResult(value)})
    assert (found.title, found.failure) == (f"{kind} x", failure)


def test_on_a_master_it_is_a_problem() -> None:
    status = of(replace(MASTER, trackers=(BAD,)))
    text = "This machine has 192.0.2.10, but track_script chk fails (exit status 1)."
    assert first(status) == (text, Style.BAD)
    assert severities(status) == severities(status, "/bin/is-primary") == [Severity.WARNING]
    assert text.encode() in status_page(status, (), 2)
    with_backup = with_other(replace(MASTER, trackers=(BAD,)), failed_trackers=())
    text += " If 192.0.2.1 does not take over by itself, run: pyvrrp failover web."
    reason = "The weight is too small for a failover: the priority is 100 here, and 90 on 192.0.2.1."
    assert first(with_backup)[0] == f"{text} {reason}"
    assert first(with_other(replace(MASTER, trackers=(BAD,)), failed_trackers=(), priority=101))[0] == text


def test_on_a_backup_it_is_a_problem_only_if_the_master_fails_too() -> None:
    failing = replace(BACKUP, trackers=(BAD,))
    text, style = first(of(failing))
    assert text.endswith("track_script chk fails (exit status 1): it would still take over, with priority 100.")
    assert (style, severities(of(failing))) == (Style.WARN, [Severity.NOTICE])
    both = with_other(failing, state="MASTER", failed_trackers=(BAD,))
    assert (first(both)[1], severities(both)) == (Style.BAD, [Severity.WARNING])
    perhaps_both = of(replace(failing, seen_priority=FELL))  # a reload may have lowered the master's priority
    assert (first(perhaps_both)[1], severities(perhaps_both)) == (Style.WARN, [Severity.WARNING])


def test_a_backup_names_the_failure_of_its_master() -> None:
    text = "192.0.2.1 has 192.0.2.10, but track_script chk fails there (exit status 1)."
    higher = replace(BACKUP, master_priority=99, preempt=True)
    assert first(with_other(higher, state="MASTER", failed_trackers=(BAD,))) == (text, Style.BAD)


@pytest.mark.parametrize(
    ("changes", "ending"),
    [
        ({"master_priority": 101}, "The weight is too small for a failover: the priority is 101 there, and 100 here."),
        ({"master_priority": 100}, "The weight is too small for a failover: the priority is 100 there, and 100 here."),
        ({"master_priority": 99, "preempt": False}, "With nopreempt on this machine, a weight causes no failover."),
    ],
)
def test_a_backup_says_why_it_does_not_take_over(changes: dict[str, Any], ending: str) -> None:
    backup = replace(BACKUP, **changes)
    for status in (of(replace(backup, seen_priority=FELL)), with_other(backup, state="MASTER", failed_trackers=(BAD,))):
        assert first(status)[0].endswith(ending)


def test_a_master_that_knows_no_backup_names_its_priority() -> None:
    text = first(of(replace(MASTER, trackers=(BAD,), preempt=True)))[0]
    assert text.endswith("Its priority is still 100: if no backup has a higher one, the weight is too small.")


@pytest.mark.parametrize(
    ("fields", "severity"),
    [
        ({"failure": "has no link", "is_up": False}, Severity.WARNING),
        ({"failure": "is up", "is_up": True}, Severity.NOTICE),
        ({"failure": "is up"}, Severity.NOTICE),
    ],
)
def test_a_link_that_is_down_on_a_backup_is_a_problem(fields: dict[str, Any], severity: Severity) -> None:
    link = InstanceTracker(kind="track_interface", name="eth1", weight=5, **fields)
    status = of(replace(BACKUP, trackers=(link,)))
    assert first(status)[1] is Style.WARN
    assert severities(status) == [severity]


def test_a_script_without_a_result() -> None:
    script = TrackerSnapshot(kind="track_script", name="chk", state="any words")
    assert [replace(script, has_run=has_run).awaits_first_run for has_run in (False, True, None)] == [
        True,
        False,
        False,
    ]


def test_a_replica_in_fault_is_healthy_while_there_is_a_primary() -> None:
    status = of(replace(BACKUP, state="FAULT", faults=("tracked script failed: chk",), trackers=(BAD,)))
    script = "/bin/curl -f localhost:8008/primary"
    assert (severities(status), severities(status, script)) == ([Severity.WARNING], [Severity.NOTICE])
    heard = (Heard(), Heard(has_listened=True, senders={"web": {Mock(): Mock()}}), Heard(has_listened=True))
    assert [len(list(missing_primaries(case_of(status, script, heard=priority)))) for priority in heard] == [0, 0, 1]


@pytest.mark.parametrize(
    ("status", "text", "is_refused"),
    [
        (with_other(MASTER, failed_trackers=(BAD,)), "192.0.2.1 would take over, but track_script chk fails", True),
        (with_other(MASTER, failed_trackers=(BAD,), state="FAULT", problem="it fails"), "would not take over", True),
        (with_other(replace(MASTER, trackers=(BAD,)), failed_trackers=(BAD,)), "chk fails there", False),
        (
            of(replace(MASTER, seen_priority=FELL)),
            "chk probably failed there: its priority fell from 103 to 101",
            False,
        ),
        (of(replace(MASTER, seen_priority=replace(FELL, at=NOW - 11 * MINUTE))), "has 192.0.2.10.", False),
    ],
)
def test_the_other_director_fails(
    status: Status, text: str, is_refused: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert text in first(status)[0]
    assert takeover_status_of(status) == 13
    call = Mock(return_value={"outcome": "taken over", "master": "192.0.2.1"})
    monkeypatch.setattr(failover, "call", call)
    monkeypatch.setattr(failover, "daemon_to_change", Mock(return_value=Mock(status=status)))
    assert (failover.failover(), call.called) == (int(is_refused), not is_refused)
    errors = capsys.readouterr().err
    assert ("add --force" in errors) is is_refused
    assert ("warning" in errors) is ("probably" in text)
    assert failover.failover(force=True) == 0


def test_a_report_overrules_old_advertisements() -> None:
    assert takeover_status_of(with_other(replace(MASTER, seen_priority=FELL), failed_trackers=())) == 0


@pytest.mark.parametrize(
    ("highest", "last", "names"),
    [(150, 148, "a"), (150, 128, "ab"), (150, 100, ""), (150, 150, ""), (2, 0, ""), (15, 1, "b"), (254, 240, "b")],
)
def test_only_weights_explain_a_lower_priority(highest: int, last: int, names: str) -> None:
    own = replace(MASTER, trackers=(replace(GOOD, name="a"), replace(GOOD, name="b", weight=20)))
    found = infer_failures(replace(FELL, highest=highest, last=last), own, NOW)
    assert "".join(tracker.name for tracker in (found.trackers if found else ())) == names


def test_a_member_of_a_sync_group_that_hears_no_master() -> None:
    outer = replace(BACKUP, sync_group="both")
    addresses = (replace(outer.addresses[0], address="198.51.100.10/24"),)
    inner = replace(outer, name="inner", interface="eth1", addresses=addresses, last_advert=NOW - 9 * SECOND)
    deaf, hearing = summarize(of(outer, inner))
    assert deaf.text.startswith("192.0.2.1 is master of both, but no advertisement for 198.51.100.10 arrives on eth1")
    assert (deaf.style, deaf.command, hearing.text) == (Style.WARN, "pyvrrp sniff eth1", "192.0.2.1 has 192.0.2.10.")
    assert first(of(replace(outer, last_advert=NOW - 8 * SECOND), inner))[0].startswith("Nobody has")


def test_nat_without_forwarding() -> None:
    lvs = replace(EXAMPLE_STATUS.lvs, disabled_forwarding=("net.ipv4.ip_forward",))
    text, style = first(replace(of(MASTER), lvs=lvs))
    assert text.startswith("Clients get no answer from real servers behind NAT: net.ipv4.ip_forward is 0.")
    assert style is Style.BAD
    backup = [sentence.text for sentence in summarize(replace(of(BACKUP), lvs=lvs))]
    assert backup[0].startswith("After a takeover, clients would get no answer")
    assert backup[1] == "192.0.2.1 has 192.0.2.10."


def test_doctor_names_each_split_brain() -> None:
    """IPv4 and IPv6 have the same command."""
    found = [finding("two-masters", f"{name} has several masters", "", "pyvrrp doctor k.conf") for name in ("v4", "v6")]
    assert list(merged([*found, found[0]])) == found
