"""One rule: critical if clients are not served, a warning if the next fault would cause that, and otherwise OK."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pyvrrp.core.lvs.snapshot import DRAINED_DIRECTOR, Difference, LvsSnapshot
from pyvrrp.core.vrrp.snapshot import (
    Cause,
    InstanceSnapshot,
    InstanceTracker,
    RoutingSnapshot,
    Transition,
    VrrpSnapshot,
)
from pyvrrp.exporters.web.page.page import status_page
from pyvrrp.observe.others import obstacle
from pyvrrp.observe.status import CloudSnapshot, CloudState, ConflictSnapshot, Status, UnitSnapshot
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict, worst_verdict
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.tools.diagnosis.running import unexplained
from tests.unit.observe.helpers.example_status import ANNOUNCED, DAEMON, DEAD, NOW, OTHER, READY, SERVER, SERVICE
from tests.unit.observe.helpers.samples import ABSENT, ADDRESS, ALONE, HEARD, of, with_faults

OK, WARNING, CRITICAL = Verdict.OK, Verdict.WARNING, Verdict.CRITICAL
BACKUP = replace(ALONE, **HEARD)
NGINX = InstanceTracker(kind="track_process", name="nginx", failure="does not run", detail="none runs")
FAULT = with_faults(
    ALONE,
    state="FAULT",
    addresses=ABSENT,
    faults=("tracked process: nginx: none runs",),
    trackers=(NGINX,),
    master_expires=NOW - SECOND,
)
DRAINED = replace(DEAD, drained=True, weight=0)
MISSING = Difference(service="TCP 192.0.2.10:15000", destination=None, wanted="rr", present=None)
CLOUD = CloudSnapshot(instance="web", address="192.0.2.10", state=CloudState.REFUSED, reason="no right", since=NOW)


def pool(**changes: Any) -> LvsSnapshot:
    service = replace(SERVICE, **{"real_servers": (SERVER,), **changes})
    return LvsSnapshot(ipvs_ready=True, ipvs_problem=None, virtual_servers=(service,))


def daemon(**changes: Any) -> dict[str, Any]:
    return {"daemon": replace(of().daemon, **changes)}


def worker(**changes: Any) -> dict[str, Any]:
    return daemon(workers=(replace(DAEMON.workers[0], **changes),))


def verdict(status: Status) -> Verdict:
    found = worst_verdict(summarize(status))
    assert (b'<h1 class="bad"' in status_page(status, (), 2)) is (found is CRITICAL)
    return found


EMPTY = pool(real_servers=(DEAD,), quorum_up=False)
INCIDENTS: dict[str, tuple[dict[str, Any], Verdict, Verdict]] = {
    "healthy": ({"lvs": pool()}, OK, OK),
    "drained and stopped": ({"lvs": pool(real_servers=(SERVER, DRAINED))}, OK, OK),
    "one server withheld": ({"lvs": pool(real_servers=(SERVER, replace(SERVER, withheld_since=NOW)))}, OK, OK),
    "one server down": ({"lvs": pool(real_servers=(SERVER, DEAD))}, WARNING, WARNING),
    "all down": ({"lvs": EMPTY}, CRITICAL, WARNING),
    "all drained": ({"lvs": pool(real_servers=(DRAINED,), quorum_up=False)}, CRITICAL, WARNING),
    "firewall mark": ({"lvs": pool(address="FWM 7", quorum_up=False)}, CRITICAL, WARNING),
    "sorry server": (
        {"lvs": pool(real_servers=(DEAD, replace(SERVER, sorry=True)), quorum_up=False)},
        CRITICAL,
        WARNING,
    ),
    "fail_open": ({"lvs": pool(real_servers=(DEAD,), quorum_up=False, failing_open=True)}, WARNING, WARNING),
    "no answers": ({"lvs": pool(unanswered=NOW)}, CRITICAL, WARNING),
    "one server without a route": ({"lvs": pool(silent_servers=(SERVER.address,))}, CRITICAL, OK),
    "typo and SIGHUP": (daemon(dropped=("192.0.2.11",)), CRITICAL, WARNING),
    "uthreshold": ({"lvs": pool(at_uthreshold=True)}, CRITICAL, WARNING),
    "service not in IPVS": ({"lvs": pool(drift=(MISSING,), in_kernel=False)}, CRITICAL, WARNING),
    "one server not in IPVS": ({"lvs": pool(drift=(replace(MISSING, destination="10.0.0.2:80"),))}, WARNING, WARNING),
    "no IPVS": ({"lvs": replace(pool(), ipvs_ready=False)}, CRITICAL, WARNING),
    "no forwarding": ({"lvs": replace(pool(), disabled_forwarding=("net.ipv4.ip_forward",))}, CRITICAL, WARNING),
    "conflict": ({"conflicts": (ConflictSnapshot(instance="web", text="another machine has it"),)}, CRITICAL, OK),
    "cloud refuses": ({"cloud": (CLOUD,)}, CRITICAL, WARNING),
    "cloud is silent": ({"cloud": (replace(CLOUD, state=CloudState.UNKNOWN),)}, WARNING, WARNING),
    "run_unit": ({"units": (UnitSnapshot(owner="web", unit="a", is_well=False, text="fails"),)}, CRITICAL, WARNING),
    "refused reload": (daemon(last_reload_result="refused"), WARNING, WARNING),
    "incomplete reload": (daemon(last_reload_result="incomplete"), WARNING, WARNING),
    "harmless old line": (daemon(problems=("k.conf:3:1: error: unknown keyword",)), OK, OK),
    "replaced worker": (worker(restarts=1), OK, OK),
    "no VRRP worker": (worker(pid=None), CRITICAL, CRITICAL),
    "no checkers worker": (worker(role="checkers", pid=None), WARNING, WARNING),
}


@pytest.mark.parametrize(("changes", "on_master", "on_backup"), INCIDENTS.values(), ids=INCIDENTS)
def test_an_incident_on_each_director(changes: dict[str, Any], on_master: Verdict, on_backup: Verdict) -> None:
    assert verdict(replace(of(ALONE), **changes)) is on_master
    assert verdict(replace(of(BACKUP), **changes)) is on_backup


STATES = {
    "failover": (replace(BACKUP, failover="on"), OK),
    "forced failover": (replace(BACKUP, failover="forced"), WARNING),
    "forced failover without a master": (replace(BACKUP, failover="forced", last_advert=None), CRITICAL),
    "drain before a stop": (replace(BACKUP, failover="forced", gives_way=Cause.STOP_DRAIN), OK),
    "weighted process on the master": (replace(ALONE, trackers=(replace(NGINX, weight=5),)), CRITICAL),
    "weighted process on the backup": (replace(BACKUP, trackers=(replace(NGINX, weight=5),)), WARNING),
    "weighted link on the master": (replace(ALONE, trackers=(replace(NGINX, kind="track_interface"),)), WARNING),
    "fault without a master": (FAULT, CRITICAL),
    "fault beside a master": (replace(FAULT, master_expires=NOW + SECOND), WARNING),
    "fault in an earlier release": (replace(FAULT, master_expires=None), WARNING),
    "cut off": (with_faults(FAULT, faults=(f"{Cause.CUT_OFF}: the router does not answer",), trackers=()), WARNING),
    "fault without a link": (with_faults(FAULT, faults=(*FAULT.faults, "interface down: eth0")), WARNING),
}


@pytest.mark.parametrize(("instance", "expected"), STATES.values(), ids=STATES)
def test_the_state_of_an_instance(instance: InstanceSnapshot, expected: Verdict) -> None:
    assert verdict(of(instance)) is expected


def test_silence_proves_nothing_if_another_member_of_the_sync_group_has_no_link() -> None:
    member = with_faults(FAULT, name="inner", sync_group="both", faults=(), cause=Cause.GROUP, detail="web")
    assert verdict(of(member, with_faults(FAULT, sync_group="both", faults=("interface down: eth0",)))) is WARNING


def test_the_report_of_a_master_overrules_its_silence() -> None:
    other = replace(OTHER, instances=(replace(READY, state="MASTER"),))
    assert verdict(of(FAULT, other_directors=(other,))) is WARNING


def test_a_master_says_why_it_has_no_spare() -> None:
    other = replace(OTHER, instances=(replace(READY, state="FAULT", problem=obstacle(FAULT)),))
    (sentence,) = summarize(of(ALONE, other_directors=(other,)))
    assert sentence.text.endswith("192.0.2.2 would not take over: its track_process nginx finds no process.")
    assert sentence.verdict is WARNING


@pytest.mark.parametrize(("address", "expected"), [("[2001:db8::1]:80", CRITICAL), ("192.0.2.10:80", WARNING)])
def test_a_pool_follows_its_own_vip(address: str, expected: Verdict) -> None:
    master = replace(ALONE, name="six", addresses=(replace(ADDRESS, address="2001:db8::1/64"),))
    assert verdict(replace(of(master, BACKUP), lvs=pool(address=address, quorum_up=False))) is expected


@pytest.mark.parametrize(("failing_open", "expected"), [(True, WARNING), (False, CRITICAL)])
def test_track_virtual_servers_pages_nobody_while_fail_open_serves(failing_open: bool, expected: Verdict) -> None:
    tracker = InstanceTracker(kind="track_virtual_servers", name="", failure="fails")
    only_instance = of(replace(ALONE, trackers=(tracker,)))
    whole = replace(only_instance, lvs=pool(real_servers=(DEAD,), quorum_up=False, failing_open=failing_open))
    assert verdict(whole) is expected
    assert worst_verdict(summarize(only_instance, whole)) is expected


def test_suspended_checks_prove_nothing() -> None:
    assert verdict(replace(of(BACKUP), lvs=replace(EMPTY, suspended=(SERVICE.name,)))) is OK


def test_a_director_without_instances() -> None:
    assert verdict(of()) is CRITICAL
    static = RoutingSnapshot(text="address 192.0.2.7/24 dev eth0", present=True)
    assert verdict(replace(of(), vrrp=VrrpSnapshot(static=(static,)))) is OK
    assert verdict(replace(of(), lvs=pool())) is OK
    assert verdict(replace(of(), lvs=EMPTY)) is CRITICAL


@pytest.mark.parametrize(("reason", "expected"), [(DRAINED_DIRECTOR, OK), ("IPVS is not available", WARNING)])
def test_a_withdrawn_address(reason: str, expected: Verdict) -> None:
    lvs = replace(pool(), announcements=(replace(ANNOUNCED, announced=False, reason=reason),))
    assert verdict(replace(of(), lvs=lvs)) is expected


@pytest.mark.parametrize(
    ("count", "minutes", "cause", "expected"),
    [
        (4, 1, Cause.PREEMPTED, WARNING),
        (3, 1, Cause.PREEMPTED, OK),
        (4, 16, Cause.PREEMPTED, OK),
        (4, 1, Cause.FAILOVER, OK),
    ],
)
def test_flapping(count: int, minutes: int, cause: Cause, expected: Verdict) -> None:
    loss = Transition(instance="web", at=NOW - minutes * MINUTE, old="MASTER", new="BACKUP", cause=cause, priority=100)
    assert verdict(of(replace(ALONE, transitions=(loss,) * count))) is expected


@pytest.mark.parametrize(
    ("incident", "is_problem"),
    [("one server down", True), ("no IPVS", True), ("drained and stopped", True), ("refused reload", False)],
)
def test_doctor_also_reports_faults_that_are_not_critical(incident: str, is_problem: bool) -> None:
    status = replace(of(BACKUP), **INCIDENTS[incident][0])
    assert bool(list(unexplained(status))) is is_problem
