"""`doctor` reports `drain_timeout` in front of a database."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.listeners import Listener, Process
from pyvrrp.tools.diagnosis.doctor import MACHINE
from pyvrrp.tools.diagnosis.drain_timeout import drained_databases
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

PROMOTION = "notify_master \"/bin/sh -c 'pg_ctl promote'\""


@pytest.mark.parametrize(
    ("lines", "program", "ports", "severities"),
    [
        ("drain_timeout 60", "mariadbd", [3306], [Severity.WARNING]),
        (f"drain_timeout 60\n{PROMOTION}", "", [], [Severity.WARNING]),
        ("drain_timeout 60", "mariadbd", [3306, 4567], [Severity.NOTICE]),
        ("drain_timeout 60", "haproxy", [3306], []),
        ("drain_timeout 0", "mariadbd", [3306], []),
        (PROMOTION, "postgres", [5432], []),
    ],
)
def test_drain_timeout_with_a_database(lines: str, program: str, ports: list[int], severities: list[Severity]) -> None:
    owners = (Process(name=program, pid=1),)
    listeners = tuple(Listener(protocol="tcp", address=ip_address(0), port=port, owners=owners) for port in ports)
    problems = examine(web(more=f"keep_connections\n{lines}"), replace(HOST, listeners=listeners), [drained_databases])
    assert [problem.severity for problem in problems] == severities
    assert all(problem.message.startswith("drain_timeout drains a database: ") for problem in problems)


def test_doctor_runs_the_examination() -> None:
    assert drained_databases in MACHINE
