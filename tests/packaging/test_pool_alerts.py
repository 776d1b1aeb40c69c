"""When the alerts about real servers fire."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.core.lvs.virtual_server_status import pool_metrics
from pyvrrp.exporters.web.prometheus import lvs_families, render
from pyvrrp.supervision.reload.overrides import apply_drain
from tests.packaging.helpers.checkout import CONF, run
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.samples import Driver

A, B, C, D = (f"10.0.0.{number}:80" for number in range(1, 5))
DIFFERS = "RealServerOnSomeDirectors"


def director(
    name: str, weights: dict[str, int], *, job: str = "lb", pool: str = "FWM 1", down: str = "", minutes: int = 60
) -> list[dict[str, str]]:
    """The series of a director that answers for some minutes. A drained server has weight 0."""
    labels = f'job="{job}",instance="{name}",protocol="FWM",virtual_server="{pool}"'
    values = {f"pyvrrp_virtual_server_quorum_up{{{labels}}}": 1}
    for server, weight in weights.items():
        values[f'pyvrrp_real_server_weight{{{labels},real_server="{server}"}}'] = weight
        values[f'pyvrrp_real_server_up{{{labels},real_server="{server}"}}'] = int(server != down)
        if 0 in weights.values():
            values[f'pyvrrp_real_server_drained{{{labels},real_server="{server}"}}'] = int(weight == 0)
    return [{"series": series, "values": f"{value}x{minutes} stale"} for series, value in values.items()]


def assert_alerts(
    folder: Path, series: list[dict[str, str]], expected: dict[str, str], at: str = "1h", label: str = "real_server"
) -> None:
    """`expected` has the name of the alert for each value of the label."""
    samples = [
        {"labels": f'{{alertname="{alert}",{label}="{value}"}}', "value": 1} for value, alert in expected.items()
    ]
    firing = f'count by (alertname, {label}) (ALERTS{{alertstate="firing"}})'
    query = {"expr": firing, "eval_time": at, "exp_samples": samples}
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    file = folder / "test.yml"
    rules = str(CONF / "prometheus/pyvrrp-alerts.yml")
    file.write_text(json.dumps({"rule_files": [rules], "evaluation_interval": "5m", "tests": [test]}))
    run("promtool", "test", "rules", file)


@pytest.mark.parametrize(
    ("pools", "differing"),
    [
        pytest.param([{A: 1, B: 1}, {A: 0, B: 1}], [A], id="drained on one"),
        pytest.param([{A: 1, B: 1}, {B: 1}], [A], id="missing on one"),
        pytest.param([{A: 1, B: 0}, {A: 0, B: 1}], [A, B], id="opposite drains"),
        pytest.param([{A: 1, B: 1}, {A: 1, B: 1}, {B: 1}], [A], id="three directors"),
        pytest.param([{"[fd00::1]:80": 1}, {"[fd00::1]:80": 0}], ["[fd00::1]:80"], id="IPv6"),
        pytest.param([{A: 1}, {A: 0}, {C: 1}, {C: 1}], [A], id="drained beside an unrelated pair"),
        pytest.param([{A: 0, B: 1}, {A: 0, B: 1}], [], id="drained on both"),
        pytest.param([{A: 0, B: 1}, {B: 1}], [], id="drained and missing"),
        pytest.param([{A: 1}, {A: 5}], [], id="other weights"),
        pytest.param([{A: 1, B: 1}, {A: 1, B: 1}, {C: 1, D: 0}, {C: 1, D: 0}], [], id="unrelated pairs"),
        pytest.param([{"127.0.0.1:80": 1, A: 1}, {"127.0.0.1:80": 0, C: 1}], [], id="loopback"),
        pytest.param([{"[::1]:80": 1}, {"[::1]:80": 0}], [], id="IPv6 loopback"),
    ],
)
def test_directors_with_different_pools(pools: list[dict[str, int]], differing: list[str], tmp_path: Path) -> None:
    series = []
    for number, weights in enumerate(pools):
        series += director(f"d{number}", weights)
    assert_alerts(tmp_path, series, dict.fromkeys(differing, DIFFERS))


@pytest.mark.parametrize("other", [{"job": "other"}, {"pool": "FWM 2"}, {"minutes": 5}], ids=str)
def test_an_unrelated_or_absent_director_is_not_compared(other, tmp_path: Path) -> None:
    assert_alerts(tmp_path, director("d1", {A: 1, B: 1}) + director("d2", {A: 0}, **other), {})


def test_a_short_difference_causes_no_alert(tmp_path: Path) -> None:
    assert_alerts(tmp_path, director("d1", {A: 1}) + director("d2", {A: 0}), {}, at="25m")


@pytest.mark.parametrize(("weight", "expected"), [(1, {A: "RealServerDown"}), (0, {})])
def test_a_drained_server_may_be_down(weight: int, expected: dict[str, str], tmp_path: Path) -> None:
    assert_alerts(tmp_path, director("d1", {A: weight, B: 0}, down=A), expected)


@pytest.mark.parametrize("down", ["", A])
@pytest.mark.parametrize(
    ("drained", "at", "fires"),
    [
        pytest.param("1x800", "13h", True, id="forgotten"),
        pytest.param("1x800", "11h", False, id="during a working day"),
        pytest.param("1x400 0x4 1x400", "13h", False, id="two deployments"),
    ],
)
def test_a_server_that_stays_drained(drained: str, at: str, fires: bool, down: str, tmp_path: Path) -> None:
    series = director("d1", {A: 0, B: 1}, down=down, minutes=800)
    (sample,) = (one for one in series if "_drained" in one["series"] and A in one["series"])
    sample["values"] = drained
    assert_alerts(tmp_path, series, {A: "RealServerDrainForgotten"} if fires else {}, at=at)


@pytest.mark.parametrize("lines", ["weight 0", "inhibit_on_failure"])
@pytest.mark.parametrize("is_drained", [False, True])
def test_only_a_drain_hides_a_server_that_is_down(lines: str, is_drained: bool, tmp_path: Path) -> None:
    """With `misc_dynamic`, a server with `weight 0` has clients until its check fails."""
    check = "MISC_CHECK {\nmisc_path /bin/false\nmisc_dynamic\nalpha\n}"
    servers = f"real_server 10.0.0.1 80 {{\n{lines}\n{check}\n}}\nreal_server 10.0.0.2 80 {{\n}}"
    config = loaded(f"virtual_server 192.0.2.10 80 {{\nprotocol TCP\n{servers}\n}}\n").config
    balancer = Driver(apply_drain(config, {A: []} if is_drained else {})).balancer
    complete = balancer.snapshot(None)
    compact = replace(complete, metrics=tuple(pool_metrics(pool, None, {}) for pool in balancer._states.values()))
    for snapshot in (complete, compact):
        series = []
        for line in render(lvs_families(snapshot), openmetrics=False).decode().splitlines():
            if line.startswith("pyvrrp_real_server_"):
                name, value = line.split()
                series.append({"series": name, "values": f"{value}x60"})
        assert_alerts(tmp_path, series, {} if is_drained else {A: "RealServerDown"})


@pytest.mark.parametrize(
    ("values", "alert", "severity"),
    [
        ({"quorum_up": 0, "failing_open": 1}, "VirtualServerWithoutQuorum", "warning"),
        ({"quorum_up": 0, "failing_open": 1, "no_server_answers": 0}, "VirtualServerWithoutQuorum", "warning"),
        ({"quorum_up": 0, "failing_open": 1, "no_server_answers": 1}, "VirtualServerWithoutQuorum", "critical"),
        (
            {"quorum_up": 0, "failing_open": 1, "no_server_answers": 1, "standby": 1},
            "VirtualServerWithoutQuorum",
            "warning",
        ),
        ({"quorum_up": 1, "half_open": 1, "unanswered": 0}, "ClientsGetNoAnswer", "warning"),
        ({"quorum_up": 1, "half_open": 0, "unanswered": 1}, "ClientsGetNoAnswer", "critical"),
    ],
)
def test_only_a_known_outage_of_a_pool_pages(values: dict[str, int], alert: str, severity: str, tmp_path: Path) -> None:
    labels = '{job="lb",instance="d1",protocol="UDP",virtual_server="192.0.2.10:53"}'
    series = [
        {"series": f"pyvrrp_virtual_server_{name}{labels}", "values": f"{value}x60"} for name, value in values.items()
    ]
    assert_alerts(tmp_path, series, {severity: alert}, label="severity")
