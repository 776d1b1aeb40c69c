"""A Prometheus on the client of a `MonitoredSite`, with the lines of docs/monitoring.md."""

from __future__ import annotations

import json
import re
import shutil
import time
from typing import Any
from urllib.parse import urlencode

from tests.releases import ROOT
from tests.topology.helpers.monitored_site import CURL, MonitoredSite
from tests.topology.helpers.replay import RULES, TILES, panel_query, tile_color

ADDRESS = "127.0.0.1:9090"


class LivePrometheus:
    def __init__(self, site: MonitoredSite) -> None:
        guide = (ROOT / "docs/monitoring.md").read_text()
        self._job, self._trial = re.findall(r"(?s)```yaml\n(.*?)```", guide)
        self.plugin_command = re.findall(r"(?s)```sh\n(.*?)```", guide.partition("## Nagios")[2])[0]
        self._site = site
        self._file = site.folder / "prometheus.yml"
        self._file.write_text(self._job)
        shutil.copy(RULES, site.folder)
        options = f"--config.file={self._file} --storage.tsdb.path=/run/data --web.listen-address={ADDRESS}"
        self._pid = int(site.run("client", f"prometheus {options} >/run/prometheus.log 2>&1 & echo $!"))
        site.until(lambda: site.run("client", f"{CURL} {ADDRESS}/-/ready || true"), "Prometheus is ready")

    def add_trial_target(self) -> None:
        self._reload(self._job + self._trial)

    def remove_trial_target(self) -> None:
        self._reload(self._job)

    def _reload(self, text: str) -> None:
        self._file.write_text(text)
        self._site.run("client", f"kill -HUP {self._pid}")

    def _get(self, path: str, **arguments: str) -> Any:
        return json.loads(self._site.run("client", f"{CURL} '{ADDRESS}/api/v1/{path}?{urlencode(arguments)}'"))["data"]

    def _panel(self, title: str) -> list[Any]:
        return self._get("query", query=panel_query(title))["result"]

    def colors(self) -> dict[str, str]:
        colors = {}
        for title in TILES:
            values = [float(sample["value"][1]) for sample in self._panel(title)]
            colors[title] = tile_color(title, values)
        return colors

    def changes(self) -> set[str]:
        return {sample["metric"]["state"] for sample in self._panel("Changes of state")}

    def pages(self) -> list[str]:
        """The summaries of the critical alerts that fire."""
        time.sleep(1)  # callers poll for minutes
        firing = [alert for alert in self._get("alerts")["alerts"] if alert["state"] == "firing"]
        return [alert["annotations"]["summary"] for alert in firing if alert["labels"]["severity"] == "critical"]

    def rules(self) -> list[Any]:
        return self._get("rules")["groups"][0]["rules"]

    def describe(self) -> str:
        return f"{self._get('alerts')}\n{self._site.run('client', 'tail /run/prometheus.log')}"
