"""Rows of the table in `tests/healthy` with real programs. They also keep its recordings true."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.healthy.facts import lasting_part
from tests.healthy.replay import RecordedDirector, read_statuses, scrape
from tests.healthy.rows import ADDRESSES, BACKUP, MASTER, ROWS, Row, rows_of
from tests.healthy.running import RunningRow
from tests.healthy.sites import SITES
from tests.topology.helpers.replay import Phase, Scrape, replay
from tests.waiting import until

pytestmark = pytest.mark.root

IN_CI = ("haproxy-docker_on_master", "vpn_gateway-firewall_on_backup", "proxy_with_vmac-vpn_on_master")
COMPARISON_SECONDS = 8
"""The directors need this long to find and report a difference."""
ABOUT_THE_TEST_MACHINE = {"clock", "sysctl-not-saved", "ipvs-buckets"}


def real_rows() -> Iterator[object]:
    """Each site runs alone, and with one neighbor in turn. A guest kernel has no firewall, so pools run only alone."""
    for number, site in enumerate(SITES):
        alone, *with_neighbors = rows_of(site)
        chosen = with_neighbors[number * 3 % len(with_neighbors)]
        for row in (alone,) if site.has_pool else (alone, *with_neighbors):
            if row in (alone, chosen) or str(row) in IN_CI or os.environ.get("PYVRRP_ALL_NEIGHBORS"):
                marks = [pytest.mark.uml] if site.has_pool else []
                yield pytest.param(
                    row, id=str(row), marks=marks if str(row) in IN_CI else [*marks, pytest.mark.release]
                )


def need(programs: str) -> None:
    for program in programs.split():
        if shutil.which(program, path="/usr/sbin:/usr/bin") is None:
            pytest.skip(f"needs {program}")


@pytest.fixture
def pair(row: Row, tmp_path: Path) -> Iterator[RunningRow]:
    need(f"nginx curl promtool {row.site.programs}")
    with ExitStack() as stack:
        yield RunningRow(row, tmp_path, stack)


def alerts(series: Scrape, folder: Path) -> set[str]:
    """Those that fire if the state lasts for 40 minutes. A critical one has an exclamation mark."""
    earlier = {name: max(0, value - 1) for name, value in series.items()}  # so that advertisements keep coming
    return replay([Phase(earlier, series, 40)], folder).ever_fired


def start(pair: RunningRow) -> None:
    for name in ADDRESSES:
        doctor = pair.attempt(name, "pyvrrp doctor --before-start")
        assert doctor.returncode == 0, doctor.stdout + doctor.stderr
        pair.start_daemon(name)
        until(lambda: pair.has_vip(MASTER), "the first director is master", within=60, describe=pair.describe)
    until(pair.is_served, "the client is served", within=90, describe=pair.describe)


def compare_with_recording(row: Row, pair: RunningRow) -> None:
    found = {name: pair.facts(name) for name in ADDRESSES}
    if os.environ.get("UPDATE_GOLDEN") and row.neighbor is None:
        row.record(found)
    for name, recorded in row.facts().items():
        assert lasting_part(found[name]) == lasting_part(recorded), name
        real = json.loads(pair.run(name, "pyvrrp doctor --before-start --listen 0 --json"))["findings"]
        replayed = RecordedDirector(row.site, recorded).findings_before_start()
        assert {each["check"] for each in real} ^ {each.check for each in replayed} <= ABOUT_THE_TEST_MACHINE, real


@pytest.mark.parametrize("row", list(real_rows()))
def test_row(row: Row, pair: RunningRow, tmp_path: Path) -> None:
    pair.prepare()
    start(pair)
    pair.run(MASTER, row.site.work)

    def are_quiet() -> bool:
        return all(pair.plugin(name).startswith("PYVRRP OK") for name in ADDRESSES)

    until(are_quiet, "both plugins say OK", within=60, lasting=COMPARISON_SECONDS, describe=pair.describe)
    assert alerts(scrape("site", {name: pair.status(name) for name in ADDRESSES}), tmp_path) == set()
    compare_with_recording(row, pair)

    pair.run(MASTER, "pyvrrp failover")
    until(lambda: pair.has_vip(BACKUP) and not pair.has_vip(MASTER), "the VIP has moved", describe=pair.describe)
    until(pair.is_served, "the new master serves the client", within=60, describe=pair.describe)
    for name in ADDRESSES:
        assert pair.plugin(name).startswith(("PYVRRP OK", "PYVRRP WARNING"))


def test_no_alert_fires_for_the_recorded_facts(tmp_path: Path) -> None:
    """All rows are clusters of one Prometheus. Rows whose metrics are equal count once."""
    need("promtool")
    series: Scrape = {}
    seen = set()
    for name, row in ROWS.items():
        statuses = read_statuses(row.site, row.facts())
        if (metrics := frozenset(scrape("", statuses).items())) not in seen:
            seen.add(metrics)
            series |= scrape(name, statuses)
    assert alerts(series, tmp_path) == set()


def test_recorded_facts_can_page(tmp_path: Path) -> None:
    need("promtool")
    row = ROWS["readme-alone"]
    master = read_statuses(row.site, row.facts())[MASTER]
    assert "VrrpTwoMasters!" in alerts(scrape("site", dict.fromkeys(ADDRESSES, master)), tmp_path)
