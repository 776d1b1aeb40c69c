"""A healthy database replica causes no warning, and a dead one does."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.core.vrrp.snapshot import Cause, InstanceTracker, TrackerSnapshot
from pyvrrp.exporters.web.prometheus import all_families
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict, worst_verdict
from pyvrrp.tools.database_checks import MARIADB, MYSQL, PATRONI, POSTGRESQL, REDIS, VALKEY, DatabaseCheck
from pyvrrp.workers.vrrp.replicas import find_replica_checks, mark_replicas
from tests.unit.observe.helpers.example_status import OTHER, READY
from tests.unit.observe.helpers.samples import ALONE, of
from tests.unit.tools.helpers.database_answers import DONOR, GALERA_NODE, VIP, run

PATRONI_SAYS = 'HTTP/1.0 503 Service Unavailable\r\n\r\n{{"state": "{}", "role": "replica"}}'
FAILS = InstanceTracker(kind="track_script", name="db", failure="fails", is_up=False)
IN_FAULT = replace(
    ALONE,
    state="FAULT",
    addresses=tuple(replace(vip, present=False) for vip in ALONE.addresses),
    faults=("tracked script failed: db",),
    fault_causes=(Cause.TRACKED_SCRIPT,),
    trackers=(FAILS,),
    master_expires=2**60,
)


def finds_replica(text: str, status: int, line: str) -> bool:
    script = VrrpScript(name="db", script=Command(("/bin/sh", "-c", text)))
    result = TrackerSnapshot(kind="track_script", name="db", state="fails", exit_status=status, stderr=line)
    return find_replica_checks([script], [result]) == {"db"}


@pytest.mark.parametrize(
    ("check", "output", "is_replica"),
    [
        (POSTGRESQL, "transaction_read_only|on", True),
        (POSTGRESQL, "psql: error: FATAL:  the database system is starting up", False),
        (REDIS, "role:slave", True),
        (VALKEY, "role:slave", True),
        (REDIS, "Could not connect to Redis: Connection refused", False),
        (REDIS, "NOAUTH Authentication required.", False),
        (MARIADB, "@@read_only: ON", True),
        (MYSQL, "@@read_only: 1", True),
        (MARIADB, "ERROR 1047 (08S01): WSREP has not yet prepared node for application use", False),
        (MARIADB, f"{GALERA_NODE}rsync{DONOR}", False),
        (PATRONI, PATRONI_SAYS.format("running"), True),
        (PATRONI, PATRONI_SAYS.format("start failed"), False),
        (PATRONI, PATRONI_SAYS.format("stopped"), False),
    ],
)
def test_what_the_checks_of_init_find(tmp_path: Path, check: DatabaseCheck, output: str, is_replica: bool) -> None:
    done = run(tmp_path, check, client=output)
    assert finds_replica(check.shell_text("client", VIP), done.returncode, done.stderr.strip()) is is_replica


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("check_disk || { echo /srv is read-only >&2; exit 1; }", "/srv is read-only"),
        ("/usr/local/bin/check", "Redis is read-only"),
        ("case $answer in *ERROR?1047*) echo MariaDB is read-only; exit 1;; esac", "MariaDB is read-only"),
    ],
)
def test_other_checks_prove_nothing(text: str, line: str) -> None:
    assert not finds_replica(text, 1, line)


@pytest.mark.parametrize(
    ("other_member", "is_replica"),
    [
        ({}, True),
        ({"fault_causes": (), "trackers": ()}, True),
        ({"fault_causes": (Cause.TRACKED_SCRIPT, Cause.INTERFACE_DOWN)}, False),
        ({"trackers": (replace(FAILS, name="web"),)}, False),
        ({"failover": "forced"}, False),
    ],
)
def test_nothing_else_may_be_wrong_in_the_sync_group(other_member: dict[str, Any], is_replica: bool) -> None:
    first = replace(IN_FAULT, sync_group="G")
    marked = mark_replicas([first, replace(first, name="second", **other_member)], {"db"})
    assert [instance.replica_checks for instance in marked] == 2 * [("db",) if is_replica else ()]


def judge(status: Status) -> tuple[Verdict, bool]:
    """The verdict, and whether a metric reports a replica."""
    has_metric = any(family.samples for family in all_families(status) if "replica" in family.name)
    return worst_verdict(summarize(status)), has_metric


@pytest.mark.parametrize(("checks", "expected"), [(("db",), (Verdict.OK, True)), ((), (Verdict.WARNING, False))])
def test_both_directors_agree(checks: tuple[str, ...], expected: tuple[Verdict, bool]) -> None:
    theirs = replace(READY, state="FAULT", problem="its track_script db fails", is_replica=bool(checks))
    assert judge(replace(of(ALONE), other_directors=(replace(OTHER, instances=(theirs,)),))) == expected
    assert judge(of(replace(IN_FAULT, replica_checks=checks))) == expected


def test_a_replica_without_a_primary_is_critical() -> None:
    assert judge(of(replace(IN_FAULT, replica_checks=("db",), master_expires=0)))[0] is Verdict.CRITICAL
