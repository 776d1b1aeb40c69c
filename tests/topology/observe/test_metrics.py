"""Metrics of a running director, read by Prometheus and other HTTP clients."""

from __future__ import annotations

import json
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.topology.helpers.commands import insert, program
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.metrics import ADDRESS, request, serves, value
from tests.topology.helpers.net import Host, inside

pytestmark = pytest.mark.root

__all__ = ["program"]

NAME = "<img/src=x/onerror=alert(1)>"
SERVER = "127.0.0.1:9090"
"""Of Prometheus."""


@pytest.mark.normal_priority
def test_a_master_and_many_idle_clients(lab: Lab) -> None:
    """Metrics, status page and Prometheus work while other clients connect and send little or nothing."""
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance(NAME, priority=150), flags=(f"--metrics={ADDRESS}",))
    lab.until_master("d1")
    lab.until(lambda: serves(host), what="metrics are served")
    with ExitStack() as clients:
        with inside(host.namespace):
            others = [clients.enter_context(socket.create_connection(("127.0.0.1", 9165))) for _ in range(200)]
        for client in others[::2]:
            client.send(b"GET /metrics HTTP/1.1\r\nHost:")
        sent = len(lab.adverts("d1"))
        check_metrics(host)
        check_page(lab, host)
        check_prometheus(lab, host)
        lab.until(lambda: len(lab.adverts("d1")) > sent + 10, what="d1 continues to advertise")


SLOW_COPY = """import os
from pyvrrp.runtime import own_program
write = own_program._write
def write_slowly():
    while not os.path.exists({!r}):
        pass
    write()
own_program._write = write_slowly"""


def test_the_daemon_answers_while_the_web_server_waits_for_its_program(lab: Lab, program: Path) -> None:
    """A slow machine needs seconds to write the copy of the program, without which no helper starts."""
    finish = lab.directory / "finish"
    insert(program, SLOW_COPY.format(str(finish)))
    lab.start("d1", OURS, instance(), flags=(f"--metrics={ADDRESS}",))
    workers = lab.daemons["d1"].show()["daemon"]["workers"]
    assert [worker["role"] for worker in workers if worker["pid"]] == ["vrrp"]
    finish.touch()
    lab.until(lambda: serves(lab.hosts["d1"]), what="metrics are served")


def check_metrics(host: Host) -> None:
    response, text = request(host)
    assert response.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
    assert value(text, "keepalived_up") == 1
    labels = f'iname="{NAME}",intf="eth0",vrid="51"'
    assert value(text, f'keepalived_vrrp_state{{{labels},ip_address="{VIP}/24"}}') == 2
    assert value(text, f"keepalived_become_master_total{{{labels}}}") == 1
    cause = 'state="MASTER",cause="no advertisement from the master"'
    assert value(text, f"pyvrrp_vrrp_transitions_total{{{labels},{cause}}}") == 1
    assert value(text, 'pyvrrp_timer_lateness_seconds_count{worker="vrrp"}') > 0

    response, text = request(host, headers={"Accept": "application/openmetrics-text;version=1.0.0,text/plain;q=0.5"})
    assert response.headers["Content-Type"].startswith("application/openmetrics-text; version=1.0.0")
    assert text.endswith("\n# EOF\n")


def check_page(lab: Lab, host: Host) -> None:
    """The page has security headers and works without scripts. `test_web_page` opens it in a browser."""
    response, text = request(host, "/")
    policy = response.headers["Content-Security-Policy"]
    assert "default-src 'none'" in policy
    assert "unsafe" not in policy
    assert '<span class="good">MASTER</span>' in text
    assert "&lt;img/src=x/onerror=alert(1)&gt;" in text
    assert "<img" not in text
    lab.until(lambda: "BACKUP to MASTER" in request(host, "/")[1], what="the page has the last events")


def check_prometheus(lab: Lab, host: Host) -> None:
    """A real Prometheus reads the metrics."""
    config = lab.directory / "prometheus.yml"
    job = {"job_name": "pyvrrp", "scrape_interval": "1s", "static_configs": [{"targets": [ADDRESS]}]}
    config.write_text(json.dumps({"scrape_configs": [job]}))  # JSON is YAML too
    options = (f"--config.file={config}", f"--storage.tsdb.path={lab.directory}/tsdb", f"--web.listen-address={SERVER}")
    prometheus = subprocess.Popen(
        host.command("prometheus", *options), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )

    def result(query: str) -> list[str]:
        try:
            text = request(host, f"/api/v1/query?query={query}", SERVER)[1]
            return [sample["value"][1] for sample in json.loads(text)["data"]["result"]]
        except (OSError, ValueError):  # it is not ready yet
            return []

    try:
        lab.until(lambda: result("keepalived_vrrp_state") == ["2"], what="Prometheus has the state of the master")
        assert result("up") == ["1"]
    finally:
        prometheus.kill()
        prometheus.wait()


def test_a_reload_changes_the_address(lab: Lab) -> None:
    """Enable metrics, use a port that is in use, use another port, disable metrics. VRRP continues."""

    def settings(address: str) -> str:
        return f"global_defs {{\n    metrics_address {address}\n}}\n"

    host, group = lab.hosts["d1"], instance(priority=150)
    with inside(host.namespace):
        other = socket.create_server(("127.0.0.1", 9166))
    lab.start("d1", OURS, group)
    lab.until_master("d1")
    assert not serves(host)
    lab.reload("d1", settings(ADDRESS), group)
    lab.until(lambda: serves(host), what="metrics are served")

    lab.reload("d1", settings("127.0.0.1:9166"), group)
    daemon = lab.daemons["d1"]
    lab.until(lambda: "cannot listen on 127.0.0.1:9166: Address already in use" in daemon.log(), what="log")
    assert not serves(host)
    other.close()
    lab.until(lambda: serves(host, "127.0.0.1:9166"), what="metrics are served at the other port")

    assert value(request(host, address="127.0.0.1:9166")[1], 'pyvrrp_reloads_total{result="complete"}') == 2
    lab.reload("d1", group)
    lab.until(lambda: not serves(host, "127.0.0.1:9166"), what="metrics are not served any more")
    assert daemon.instance("VI_1")["transitions"][-1]["new"] == "MASTER"
