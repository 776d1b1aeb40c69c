"""Replays real scrapes through the shipped alerts and the dashboard, with promtool and the real times of the rules."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.releases import ROOT

RULES = ROOT / "conf/prometheus/pyvrrp-alerts.yml"
PANELS = {panel["title"]: panel for panel in json.loads((ROOT / "conf/grafana/pyvrrp.json").read_text())["panels"]}
TILES = {title: panel for title, panel in PANELS.items() if panel["type"] == "stat"}

Scrape = dict[str, float]
"""The value of each series."""
Samples = list[tuple[dict[str, str], float]]


@dataclass(frozen=True)
class Phase:
    """A state of the site. In each step, a counter of advertisements grows as it did between the two scrapes."""

    first: Scrape
    second: Scrape
    minutes: float

    def values(self, series: str, step: int) -> str:
        repeats = max(1, round(self.minutes * 60 / step)) - 1
        if series not in self.second:
            return "stale" + " _" * repeats
        value = self.second[series]
        growth = max(0, value - self.first.get(series, value)) if "advertisements" in series else 0
        return f"{value:f}+{growth:f}x{repeats}"


@dataclass(frozen=True)
class Alarms:
    """The name of a critical alert ends with an exclamation mark."""

    firing: set[str]
    ever_fired: set[str]
    colors: dict[str, str]
    """The color of each tile."""
    changes: set[str]
    """The new states that the panel "Changes of state" has shown."""


def panel_query(title: str) -> str:
    (target,) = PANELS[title]["targets"]
    return re.sub(r"\$job|\$instance", ".*", target["expr"]).replace("$__rate_interval", "1m")


def tile_color(title: str, values: Sequence[float]) -> str:
    """Without data, Grafana uses the base color."""
    base, *steps = TILES[title]["fieldConfig"]["defaults"]["thresholds"]["steps"]
    reached = [step for step in steps if values and values[0] >= step["value"]]
    return [base, *reached][-1]["color"]


def alert_name(labels: dict[str, str]) -> str:
    return labels["alertname"] + ("!" if labels["severity"] == "critical" else "")


def replay(phases: Sequence[Phase], folder: Path) -> Alarms:
    """What an operator sees at the end of the last phase."""
    queries = [
        'group by (alertname, severity) (ALERTS{alertstate="firing"})',
        'group by (alertname, severity) (last_over_time(ALERTS{alertstate="firing"}[30d]))',
        f"group by (state) (last_over_time(({panel_query('Changes of state')})[1h:30s]))",
        *map(panel_query, TILES),
    ]
    firing, ever_fired, changes, *tiles = _evaluate(phases, queries, folder)
    return Alarms(
        {alert_name(labels) for labels, _ in firing},
        {alert_name(labels) for labels, _ in ever_fired},
        {title: tile_color(title, [value for _, value in found]) for title, found in zip(TILES, tiles, strict=True)},
        {labels["state"] for labels, _ in changes},
    )


def _evaluate(phases: Sequence[Phase], queries: Sequence[str], folder: Path) -> Iterator[Samples]:
    step = 30 if sum(phase.minutes for phase in phases) < 60 else 240  # a sample counts for five minutes
    steps = sum(max(1, round(phase.minutes * 60 / step)) for phase in phases)
    used = set(re.findall(r"\w+", " ".join([RULES.read_text(), *queries])))
    names = {name for phase in phases for name in phase.second if name.partition("{")[0] in used}
    series = [{"series": name, "values": " ".join(phase.values(name, step) for phase in phases)} for name in names]
    # promtool can only compare. It prints each result because none has this sample.
    comparison = {"eval_time": f"{(steps - 1) * step}s", "exp_samples": [{"labels": "impossible"}]}
    test = {
        "interval": f"{step}s",
        "input_series": series,
        "promql_expr_test": [{"expr": query, **comparison} for query in queries],
    }
    file = folder / "replay.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": f"{step}s", "tests": [test]}))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    results = [line for line in output.splitlines() if line.lstrip().startswith("got:")]
    assert len(results) == len(queries), output
    for line in results:
        samples = re.findall(r"{([^}]*)} ([^,]+)", line)
        yield [(dict(re.findall(r'(\w+)="(.*?)"', labels)), float(value)) for labels, value in samples]
