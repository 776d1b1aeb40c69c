"""A different secret is in each place where an operator can write one. No output has a secret that it may not have.

tests/unit/config/test_secrets.py has each keyword that can hold a URL, and more lines with mistakes.
"""

from __future__ import annotations

import contextlib
import os
import re
import socket
import subprocess
import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from pyvrrp.extensions.link.director_link import PORT
from pyvrrp.extensions.peers.this_director import unpack
from pyvrrp.runtime.signals import signal_number
from pyvrrp.wire.connections import Kind, read_message
from tests.markers import ARGUMENT, ERROR_LINE, URL_PATH, URL_QUERY, leaks, secret, secret_line
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.private_bus import NAME, Bus
from tests.topology.helpers.snmpd import KEEPALIVED_MIB, Snmpd
from tests.unit.config.helpers.keyword_table import known
from tests.waiting import WITHIN, until

pytestmark = pytest.mark.root

WEB, SERVER = "127.0.0.1:9650", "127.0.0.1:9651"
NOBODY = 65534
FOR_ROOT = (ARGUMENT, URL_PATH, URL_QUERY)
"""What root gets when it asks for the configuration or a dump."""


def configuration(directory: Path, snmpd: Snmpd, version: int) -> str:
    def argument(place: str) -> str:
        return "-p" + secret(version, f"{ARGUMENT}_{place}")

    def url(place: str) -> str:
        password, path, query = (secret(version, f"{part}_{place}") for part in ("password", URL_PATH, URL_QUERY))
        return f"http://monitor:{password}@{SERVER}/{path}?token={query}"

    def secrets(block: str) -> str:
        """A line for each keyword of the block that has a secret or a command."""
        lines = []
        for (path, word), row in known().items():
            place = f"{block}_{word}".replace("/", "_")
            if path.endswith(block) and row.secret:
                lines.append(secret_line(row, version, place))
            elif path.endswith(block) and row.is_command:
                lines.append(f'{word} "{check} {argument(place)} http://a:{secret(version, "password")}@b/"')
        return "\n".join(lines)

    check = directory.parent / "check"
    first = f"""authentication {{\n auth_type PASS\n {secrets("authentication")}\n }}
    track_script {{\n weighted\n pipe\n }}
    track_process {{\n client\n }}
    keep_connections
    {secrets("vrrp_instance")}"""
    second = f"auth_hmac {{\n {secrets('auth_hmac')}\n active_key 2\n }}\n track_script {{\n fault\n }}"
    mistakes = f"""notify_master {check} {argument("without_quotes")}
    notify_backup "PASSWORD={secret(version, ARGUMENT + "_variable")} {check}"
    notify_fault "/missing {argument("of_a_missing_program")}"
    notify_stop "{check} {argument("unclosed")}
    notify "{check} $PASSWORD > /dev/null"
    """
    fifos = "\n".join(f"{kind}notify_fifo {directory.parent}/{kind}fifo" for kind in ("", "vrrp_", "lvs_"))
    return f"""$PASSWORD={argument("parameter")}
global_defs {{
    state_dump_file {directory}/state.data
    stats_dump_file {directory}/statistics.data
    json_dump_file {directory}/state.json
    config_save_dir {directory}
    metrics_address {WEB}
    enable_dbus
    enable_snmp_vrrp
    enable_snmp_checker
    snmp_socket {snmpd.socket}
    script_user root
    {fifos}
    {secrets("global_defs")}
}}
SSL {{
    {secrets("SSL")}
}}
vrrp_script weighted {{
    {secrets("vrrp_script")}
    timeout 30
    weight -5
}}
vrrp_script fault {{
    script "{check} {argument("fault")}"
    timeout 30
}}
vrrp_script pipe {{
    script "{check} {argument("pipe")} | grep ok"
}}
vrrp_track_process client {{
    process client {argument("process")}
    weight -5
}}
vrrp_sync_group group {{
    group {{\n VI_2\n VI_3\n }}
    {secrets("vrrp_sync_group")}
}}
virtual_server 192.0.2.100 80 {{
    delay_loop 1
    lb_algo rr
    lb_kind NAT
    protocol TCP
    {secrets("virtual_server")}
    real_server {SERVER.replace(":", " ")} {{
        {secrets("real_server")}
        HTTP_GET {{
            {secrets("HTTP_GET")}
            url {{
                path {url("http")}
                {secrets("HTTP_GET/url")}
            }}
        }}
        MISC_CHECK {{
            {secrets("MISC_CHECK")}
            misc_timeout 30
        }}
    }}
    real_server 127.0.0.1 1 {{
        SSL_GET {{
            url {{
                path {url("https")}
            }}
        }}
        UDP_CHECK {{
            payload {secret(version, "payload").encode().hex()}
            require_reply {secret(version, "reply").encode().hex()}
        }}
    }}
}}
{instance(version=2, interval=1, more=first)}
{instance("VI_2", vrid=52, vips=("192.0.2.102/24",), more=second)}
{instance("VI_3", vrid=53, vips=("192.0.2.103/24",), more=mistakes)}"""


@pytest.fixture
def bus(monkeypatch: pytest.MonkeyPatch) -> Iterator[Bus]:
    with contextlib.closing(Bus()) as made:
        monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", made.environment["DBUS_SYSTEM_BUS_ADDRESS"])
        made.start()
        made.watch()
        yield made


@pytest.fixture
def broken(lab: Lab, tmp_path: Path) -> Iterator[Path]:
    """While this file exists, the real server and all scripts fail."""
    flag, check = tmp_path / "broken", tmp_path / "check"
    check.write_text(f"#!/bin/sh\ntest -e {flag} || exit 0\necho denied: {secret(1, ERROR_LINE)} >&2\nexit 1\n")
    check.chmod(0o755)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(503 if flag.exists() else 200)
            self.end_headers()

    with inside(lab.hosts["d1"].namespace):
        server = HTTPServer(("127.0.0.1", int(SERVER.partition(":")[2])), Handler)
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield flag
        server.shutdown()


def run_all(host: Host, *commands: str) -> dict[str, str]:
    outputs = {}
    for command in commands:
        words = host.command(str(BIN / "pyvrrp"), *command.split())
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        assert done.returncode != 2 or done.stdout, f"{command}: {done.stderr}"
        outputs[command] = done.stdout + done.stderr
    return outputs


def get_page(host: Host, path: str) -> str:
    with contextlib.closing(HTTPConnection(WEB, timeout=30)) as connection:
        with inside(host.namespace):
            connection.request("GET", path)
        return connection.getresponse().read().decode()


def read_link(lab: Lab, wanted: str, source_port: int) -> str:
    """Connect as a director without a key, and read the master's messages until they have this text."""
    with inside(lab.hosts["d2"].namespace):
        link = socket.socket()
    link.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, 255)
    link.settimeout(WITHIN)
    link.bind(("0.0.0.0", source_port))
    with link, link.makefile("rb") as stream:
        link.connect((lab.address("d1"), PORT))
        stream.read(24)
        link.sendall(bytes(10) + b"bigmore" + bytes(32))
        stream.read(1)
        texts, heartbeats = "", 0
        while wanted not in texts or heartbeats < 2:
            frame = stream.read(int.from_bytes(stream.read(4), "big"))
            if frame[0] != Kind.MESSAGE:
                heartbeats += 1
            elif frame[1:]:
                texts += unpack(read_message(frame)[1])
            assert heartbeats < WITHIN, texts
        return texts


def search_running_daemon(lab: Lab, bus: Bus, *, on_page: str, on_link: str, source_port: int) -> dict[str, str]:
    """Search what strangers and users without root can get. Returns all of it."""
    host, daemon = lab.hosts["d1"], lab.daemons["d1"]
    until(lambda: on_page in get_page(host, "/"), f"the page has: {on_page}")
    public = {path: get_page(host, path) for path in ("/", "/metrics")}
    public["link"] = read_link(lab, on_link, source_port)
    objects = ("gdbus", "introspect", "--system", "-d", NAME, "-o", "/org/keepalived", "--recurse")
    public["D-Bus"] = bus.client(*objects, user=NOBODY).stdout + (bus.directory / "signals").read_text()
    assert "VI_1" in public["D-Bus"]
    assert leaks(public) == {}

    away = daemon.conf.rename(daemon.conf.with_suffix(".away"))  # a user without root cannot read it
    history = run_all(host, "events --json", "events --timeline")
    shown = run_all(host, "show", "show --json", "show VI_2", "show 192.0.2.100:80", "status --plugin", "lvs diff")
    shown |= run_all(host, "doctor --listen 0 --json")
    away.rename(daemon.conf)
    assert leaks(history, URL_PATH) == {}
    assert leaks(shown | {"log": daemon.log()}, URL_PATH, ERROR_LINE) == {}
    return public | history | shown


def test_secrets_stay_in_the_configuration(
    lab: Lab, bus: Bus, broken: Path, tmp_path: Path, state_directory: Path
) -> None:
    host, output, old_file = lab.hosts["d1"], tmp_path / "output", tmp_path / "old.conf"
    output.mkdir()
    with Snmpd(host, tmp_path) as snmpd:
        old_file.write_text(configuration(output, snmpd, 1))
        lab.start("d1", OURS, old_file.read_text(), flags=("--record", str(output / "recording")))
        daemon = lab.daemons["d1"]
        lab.until_master("d1")
        lab.until_master("d1", "192.0.2.102")
        until(lambda: "/check" in str(snmpd.walk(KEEPALIVED_MIB)), "SNMP shows the scripts")
        for_root = {"SNMP": str(snmpd.walk(KEEPALIVED_MIB))}

    broken.touch()
    for line in ("Misc check", "HTTP status code 503", "VRRP_Script(weighted) failed", "(VI_2) Entering FAULT"):
        lab.until_logged("d1", line)
    found = search_running_daemon(lab, bus, on_page="because", on_link="MASTER to FAULT", source_port=1001)
    until(lambda: "HTTP status code 503 from the url" in get_page(host, "/"), "the page says why the server is down")
    for text in (found["show"], found["show VI_2"], daemon.log()):
        assert f"denied: {secret(1, ERROR_LINE)}" in text
    error_line = f"denied: {secret(1, ERROR_LINE)}"
    assert f"MISC_CHECK {tmp_path}/check: exited with status 1: {error_line}" in found["show"]
    assert f"by [{tmp_path}/check] wrote: {error_line}" in daemon.log()
    assert f"MISC_CHECK {tmp_path}/check: exited with status 1," in re.sub(r"<[^>]*>", "", get_page(host, "/"))
    for name, file in (("DATA", "state.data"), ("STATS", "statistics.data"), ("JSON", "state.json")):
        number = signal_number(name)
        assert number is not None
        os.kill(daemon.pid, number)
        until((output / file).exists, f"{file} is written")
    probed = run_all(host, f"probe {daemon.conf}", f"probe --json {daemon.conf}")
    assert all(error_line in text for text in probed.values())
    assert leaks(probed, URL_PATH, ERROR_LINE) == {}

    conf = daemon.conf
    conf.write_text(configuration(output, snmpd, 2) + f'vrrp_script open {{\nscript "true {secret(2, ARGUMENT)}"\n')
    for_root |= run_all(host, "reload")
    lab.until_logged("d1", "Reload refused")
    conf.write_text(configuration(output, snmpd, 2))
    for_root |= run_all(host, f"check {conf} --against {old_file}", f"check --sarif {conf}", f"config --origins {conf}")
    for_root |= run_all(host, f"doctor --listen 0 --json {conf}")
    changes = run_all(host, "reload --plan --json", "reload --json")
    broken.unlink()
    lab.until_logged("d1", "HTTP status code success")
    lab.until_master("d1", "192.0.2.102")
    search_running_daemon(lab, bus, on_page="reload complete", on_link="FAULT to BACKUP", source_port=1002)

    for process in host.processes():
        with contextlib.suppress(OSError):  # the process has ended
            if b"pyvrrp" in (command := Path(f"/proc/{process}/cmdline").read_bytes()) and b"/check\0" not in command:
                changes[f"process {process}"] = str(command + Path(f"/proc/{process}/environ").read_bytes())
    lab.stop("d1")
    replays = run_all(host, *(f"replay --json {output}/recording.{role}" for role in ("checkers", "vrrp")))
    files = {file: file.read_text(errors="replace") for file in (*output.iterdir(), *state_directory.glob("*/*"))}
    dumps = {file.name: text for file, text in files.items() if file.parent == output and file.stem != "recording"}
    stored = {file.name: text for file, text in files.items() if file.name not in dumps}

    assert leaks(changes | replays | stored, URL_PATH) == {}
    assert leaks({"log": daemon.log()}, URL_PATH, ERROR_LINE) == {}
    assert leaks(for_root | dumps, *FOR_ROOT, ERROR_LINE, "payload", "reply") == {}
    assert {file.suffix for file in files} >= {".conf", ".data", ".json", ".jsonl", ".vrrp", ".checkers"}
    assert "monitor:***@" in found["show --json"]
    assert all('"different": 0' in text for text in replays.values())
