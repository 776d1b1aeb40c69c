"""No output or file of a running daemon, or of a command, has a secret or the password of a URL.

tests/unit/config/test_secrets.py has each keyword that can hold a URL, and lines with mistakes.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from http.client import HTTPConnection
from pathlib import Path

import pytest

from pyvrrp.runtime.signals import signal_number
from tests.markers import leaks, secret_line, url
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.snmpd import KEEPALIVED_MIB, Snmpd
from tests.unit.config.helpers.keyword_table import known
from tests.waiting import until

pytestmark = pytest.mark.root

SECRET = {place: row for place, row in known().items() if row.secret}
WEB = "127.0.0.1:9650"
"""The daemon's status page. It is also the real server, whose answer fails the health check."""


def configuration(directory: Path, snmpd: Snmpd, version: int) -> str:
    def secrets(block: str) -> str:
        return "\n".join(secret_line(row, version) for (path, _), row in SECRET.items() if path.endswith(block))

    address = url(version, WEB)
    failing = f'"/bin/ls {address}"'  # its error message has the URL
    first = f"""authentication {{\n auth_type PASS\n {secrets("authentication")}\n }}
    track_script {{\n page\n pipe\n }}
    track_process {{\n client\n }}
    notify_master {failing}
    {secrets("vrrp_instance")}"""
    second = f"auth_hmac {{\n {secrets('auth_hmac')}\n active_key 2\n }}"
    return f"""global_defs {{
    state_dump_file {directory}/state.data
    stats_dump_file {directory}/statistics.data
    json_dump_file {directory}/state.json
    config_save_dir {directory}
    metrics_address {WEB}
    enable_snmp_vrrp
    enable_snmp_checker
    snmp_socket {snmpd.socket}
    script_user root
    {secrets("global_defs")}
}}
SSL {{
    {secrets("SSL")}
}}
vrrp_script page {{
    script {failing}
    weight -5
}}
vrrp_script pipe {{
    script "/bin/ls {address} | grep ok"
}}
vrrp_track_process client {{
    process client {address}
    weight -5
}}
virtual_server 192.0.2.100 80 {{
    delay_loop 1
    retry 0
    protocol TCP
    {secrets("virtual_server")}
    real_server {WEB.replace(":", " ")} {{
        notify_down {failing}
        HTTP_GET {{
            {secrets("HTTP_GET")}
            url {{
                path {address}
                {secrets("HTTP_GET/url")}
            }}
        }}
        MISC_CHECK {{
            misc_path {failing}
        }}
        SSL_GET {{
            url {{
                path {address}
            }}
        }}
    }}
}}
{instance(version=2, interval=1, more=first)}
{instance("VI_2", vrid=52, vips=("192.0.2.102/24",), more=second)}"""


def run_all(host: Host, *commands: str) -> dict[str, str]:
    outputs = {}
    for command in commands:
        words = host.command(str(BIN / "pyvrrp"), *command.split())
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        assert done.stdout, f"{command}: {done.stderr}"
        outputs[command] = done.stdout + done.stderr
    return outputs


def get_page(host: Host, path: str) -> str:
    with contextlib.closing(HTTPConnection(WEB, timeout=30)) as connection:
        with inside(host.namespace):
            connection.request("GET", path)
        return connection.getresponse().read().decode()


def test_secrets_stay_in_the_configuration(lab: Lab, tmp_path: Path, state_directory: Path) -> None:
    host, output, old_file = lab.hosts["d1"], tmp_path / "output", tmp_path / "old.conf"
    output.mkdir()
    with Snmpd(host, tmp_path) as snmpd:
        old_file.write_text(configuration(output, snmpd, 1))
        lab.start("d1", OURS, old_file.read_text(), flags=("-d", "--record", str(output / "recording")))
        daemon = lab.daemons["d1"]
        lab.until_master("d1")
        lab.until_logged("d1", "Misc check")
        until(lambda: "/bin/ls" in str(snmpd.walk(KEEPALIVED_MIB)), "SNMP shows the scripts")
        outputs = {"SNMP": str(snmpd.walk(KEEPALIVED_MIB))}
    for name, file in (("DATA", "state.data"), ("STATS", "statistics.data"), ("JSON", "state.json")):
        number = signal_number(name)
        assert number is not None
        os.kill(daemon.pid, number)
        until((output / file).exists, f"{file} is written")
    outputs |= {path: get_page(host, path) for path in ("/", "/metrics")}
    outputs |= run_all(host, "show --json", "show VI_1", "show 192.0.2.100:80")

    conf = daemon.conf
    conf.write_text(configuration(output, snmpd, 2))
    outputs |= run_all(host, f"check {conf} --against {old_file}", f"check --sarif {conf}", f"config --origins {conf}")
    outputs |= run_all(host, f"doctor --listen 0 --json {conf}", f"probe {conf}")
    outputs |= run_all(host, "reload --plan --json", "reload", "events --json")
    for process in host.processes():
        with contextlib.suppress(OSError):  # the process has ended
            if b"pyvrrp" in (command := Path(f"/proc/{process}/cmdline").read_bytes()):
                outputs[f"process {process}"] = str(command + Path(f"/proc/{process}/environ").read_bytes())
    lab.stop("d1")
    outputs |= run_all(host, f"replay --json {output}/recording.checkers")
    files = [*output.iterdir(), *state_directory.glob("*/*")]
    outputs |= {file.name: file.read_text(errors="replace") for file in files}
    outputs["log"] = daemon.log()

    assert leaks(outputs) == {}
    assert {file.suffix for file in files} >= {".conf", ".data", ".json", ".jsonl", ".vrrp", ".checkers"}
    assert "monitor:***@" in outputs["show --json"]
    assert "script (not shown)" in outputs["reload"]
    assert "auth_pass (not shown)" in outputs["reload"]
    assert '"different": 0' in outputs[f"replay --json {output}/recording.checkers"]
