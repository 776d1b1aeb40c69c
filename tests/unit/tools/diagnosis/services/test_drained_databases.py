"""`doctor` reports `drain_timeout` in front of stored data."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis.doctor import MACHINE
from tests.unit.site.helpers.sockets import listener
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

VIP = "192.0.2.10"
DRAINS = "drain_timeout 60"
PROMOTION = "notify_master \"/bin/sh -c 'pg_ctl promote'\""


@pytest.mark.parametrize(
    ("lines", "sockets", "in_use", "findings"),
    [
        (DRAINS, [f"mariadbd {VIP} 3306"], 0, [(Severity.WARNING, "database")]),
        (DRAINS, [f"mariadbd {VIP} 3306", "mariadbd 4567"], 0, [(Severity.NOTICE, "database")]),
        (DRAINS, ["mariadbd 3306"], 3306, [(Severity.NOTICE, "database")]),
        (DRAINS, [f"docker-proxy {VIP} 3306"], 0, [(Severity.NOTICE, "database")]),
        (f"{DRAINS}\n{PROMOTION}", [], 0, [(Severity.NOTICE, "database")]),
        (DRAINS, [f"smbd {VIP} 445"], 0, [(Severity.NOTICE, "file server")]),
        (DRAINS, ["mariadbd 3306"], 0, []),
        (DRAINS, [f"haproxy {VIP} 3306"], 3306, []),
        ("drain_timeout 0", [f"mariadbd {VIP} 3306"], 0, []),
        (PROMOTION, [f"postgres {VIP} 5432"], 0, []),
    ],
)
def test_only_a_fact_is_a_problem(
    lines: str, sockets: list[str], in_use: int, findings: list[tuple[Severity, str]]
) -> None:
    host = replace(
        HOST, listeners=tuple(map(listener, sockets)), ports_in_use=lambda vips: {(vip, in_use) for vip in vips}
    )
    problems = examine(web(more=f"keep_connections\n{lines}"), host, MACHINE)
    found = [(one.severity, one.message.partition(":")[0]) for one in problems if one.check == "drained-database"]
    assert found == [(severity, f"drain_timeout drains a {kind}") for severity, kind in findings]
