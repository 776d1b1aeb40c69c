"""No verdict refuses a healthy site. The table is in `tests/healthy`; these tests use its recorded facts."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from pyvrrp.cli.failover import check_successor
from pyvrrp.errors import Severity
from pyvrrp.observe.control import RefusedError
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict
from tests.healthy.facts import Facts
from tests.healthy.replay import RecordedDirector, read_statuses
from tests.healthy.rows import BACKUP, MASTER, ROWS, Row
from tests.healthy.sites import SITES
from tests.unit.tools.diagnosis.helpers.pool_directors import without_traffic  # noqa: F401


def complaints(row: Row, pair: Mapping[str, Facts]) -> list[str]:
    """What `doctor --before-start`, `failover` and the plugin have against the pair."""
    found = []
    statuses = read_statuses(row.site, pair)
    for name, facts in pair.items():
        findings = RecordedDirector(row.site, facts).findings_before_start()
        found += (f"doctor on {name}: {each.message}" for each in findings if each.severity is not Severity.NOTICE)
        sentences = summarize(statuses[name])
        found += (f"plugin on {name}: {each.text}" for each in sentences if each.verdict is not Verdict.OK)
    for instance in statuses[MASTER].instances:
        try:
            check_successor(statuses[MASTER], instance.sync_group or instance.name)
        except RefusedError as error:
            found.append(f"failover: {error}")
    return found


@pytest.mark.parametrize("row", ROWS.values(), ids=str)
def test_nothing_complains(row: Row) -> None:
    assert complaints(row, row.facts()) == []


def test_each_recording_belongs_to_a_site() -> None:
    recordings = ROWS["readme-alone"].recording.parent.iterdir()
    assert {path.stem for path in recordings} == {site.name for site in SITES}


# ---- The replay does notice a fault.


def complainers(row: Row, pair: Mapping[str, Facts]) -> set[str]:
    return {text.partition(":")[0] for text in complaints(row, pair)}


def test_a_backup_with_another_port() -> None:
    row = ROWS["haproxy-alone"]
    pair = row.facts()
    (web,) = (listener for listener in pair[BACKUP]["sockets"] if listener[3] == 80)
    web[3] = 81
    assert complainers(row, pair) == {"failover", "plugin on a", "plugin on b"}


def test_a_gateway_whose_backup_does_not_forward() -> None:
    row = ROWS["internet-alone"]
    pair = row.facts()
    pair[BACKUP]["sysctls"] = dict.fromkeys(pair[BACKUP]["sysctls"], "0")
    assert complainers(row, pair) == {"failover", "doctor on b", "plugin on a", "plugin on b"}


def test_a_firewall_that_closes_the_only_port() -> None:
    row = ROWS["haproxy-firewall_on_backup"]
    pair = row.facts()
    pair[BACKUP]["iptables"] = pair[BACKUP]["iptables"].replace("--dport 80", "--dport 81")
    assert complainers(row, pair) == {"doctor on b"}


def test_a_backup_that_cannot_serve_the_pool() -> None:
    row = ROWS["nat_pool-alone"]
    pair = row.facts()
    pair[BACKUP]["checkers"]["health"]["disabled_forwarding"] = ["net.ipv4.ip_forward"]
    assert "failover" in complainers(row, pair)
