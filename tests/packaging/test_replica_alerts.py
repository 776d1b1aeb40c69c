"""A healthy database replica causes no alert, and a dead one does."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.packaging.helpers.checkout import CONF, run

PRIMARY, REPLICA = (f'job="pyvrrp",instance="{name}"' for name in ("d1", "d2"))
INSTANCE = 'iname="main",intf="eth0",vrid="10"'
PAIR = {
    f'keepalived_vrrp_state{{{PRIMARY},{INSTANCE},ip_address="192.0.2.10/24"}}': 2,
    f"pyvrrp_vrrp_takeover_possible{{{PRIMARY},{INSTANCE}}}": 0,
    f'keepalived_vrrp_state{{{REPLICA},{INSTANCE},ip_address="192.0.2.10/24"}}': 3,
    f'keepalived_script_status{{{REPLICA},name="db"}}': 0,
    f'pyvrrp_vrrp_tracker_failed{{{REPLICA},{INSTANCE},kind="track_script",name="db"}}': 1,
}
HEALTHY = {
    f"pyvrrp_vrrp_replica_connected{{{PRIMARY},{INSTANCE}}}": 1,
    f'pyvrrp_vrrp_replica{{{REPLICA},{INSTANCE},name="db"}}': 1,
}


@pytest.mark.parametrize(
    ("more", "alerts"), [(HEALTHY, []), ({}, ["VrrpFault", "TrackedScriptFails", "VrrpNobodyWouldTakeOver"])]
)
def test_only_a_dead_replica_warns(more: dict[str, int], alerts: list[str], tmp_path: Path) -> None:
    series = [{"series": name, "values": f"{value}x60"} for name, value in (PAIR | more).items()]
    samples = [{"labels": f'{{alertname="{alert}",severity="warning"}}', "value": 1} for alert in alerts]
    firing = 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
    query = {"expr": firing, "eval_time": "10m", "exp_samples": samples}
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
    file, rules = tmp_path / "test.yml", str(CONF / "prometheus/pyvrrp-alerts.yml")
    file.write_text(json.dumps({"rule_files": [rules], "evaluation_interval": "1m", "tests": [test]}))
    run("promtool", "test", "rules", file)
