"""The alert rules and the Grafana dashboard use metrics that exist, in expressions that Prometheus understands."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.packaging.helpers.checkout import CONF, run
from tests.unit.observe.helpers.samples import complete_text

ALERTS = CONF / "prometheus/pyvrrp-alerts.yml"
DASHBOARD = CONF / "grafana/pyvrrp.json"


def dashboard_expressions() -> Iterator[str]:
    for panel in json.loads(DASHBOARD.read_text())["panels"]:
        for target in panel["targets"]:
            yield target["expr"].replace("$__rate_interval", "1m").replace("$job", ".*").replace("$instance", ".*")


def test_the_alerts_fire_when_they_should() -> None:
    run("promtool", "check", "rules", ALERTS)
    run("promtool", "test", "rules", Path(__file__).with_name("alerts.test.yml"))


def test_each_alert_names_a_place_and_a_command() -> None:
    (group,) = yaml.safe_load(ALERTS.read_text())["groups"]
    for texts in (rule["annotations"] for rule in group["rules"] if "alert" in rule):
        assert re.search(r"\$labels\.(instance|master|vip|ip_address|virtual_server)\b", texts["summary"])
        assert re.search(r"`(pyvrrp|systemctl|journalctl|top)\b", texts["description"])


def test_all_recorded_series_exist() -> None:
    rules = ALERTS.read_text()
    used = re.findall(r"pyvrrp:[\w:]+", rules + DASHBOARD.read_text())
    assert set(used) == set(re.findall(r"record: (\S+)", rules))


def test_each_state_of_a_timeline_has_its_own_color() -> None:
    """With the color mode `thresholds`, Grafana would ignore the mappings."""
    timelines = [panel for panel in json.loads(DASHBOARD.read_text())["panels"] if panel["type"] == "state-timeline"]
    assert timelines
    for settings in (panel["fieldConfig"]["defaults"] for panel in timelines):
        colors = [state["color"] for state in settings["mappings"][0]["options"].values()]
        assert settings["color"]["mode"] == "fixed"
        assert len(set(colors)) == len(colors)


def test_the_dashboard_has_valid_expressions(tmp_path: Path) -> None:
    rules = [{"record": f"panel:{number}", "expr": expr} for number, expr in enumerate(dashboard_expressions())]
    assert len(rules) > 10
    path = tmp_path / "rules.yml"
    path.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))  # JSON is YAML too
    run("promtool", "check", "rules", path)


@pytest.mark.parametrize("text", [ALERTS.read_text(), "\n".join(dashboard_expressions())], ids=["alerts", "dashboard"])
def test_all_metrics_exist(text: str) -> None:
    served = {line.partition("{")[0].partition(" ")[0] for line in complete_text().splitlines() if line[0] != "#"}
    used = set(re.findall(r"\b(?:keepalived|pyvrrp)_\w+", text))
    assert used
    assert used - served == set()


def test_promtool_has_no_complaint_about_the_metrics() -> None:
    assert run("promtool", "check", "metrics", stdin=complete_text()) == ""
