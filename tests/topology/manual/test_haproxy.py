"""Plays docs/haproxy.md with the real HAProxy and the real nginx."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.topology.helpers.lab import URGENT
from tests.topology.helpers.machines import Machines, commands, replacing, start_readme_pair, stop_second_director
from tests.waiting import until

pytestmark = pytest.mark.root
PAGE = (Path(__file__).parents[3] / "docs/haproxy.md").read_text()
FIRST, SECOND, CLIENT = "director1", "director2", "client"
ANSWER = "from the web server"
DOWNLOAD = 30_000_000
"""More bytes than the socket buffers hold."""

SYSTEMCTL = """#!/bin/sh
case "$*" in
"enable haproxy" | "enable nginx") ;;
*"start haproxy") mkdir -p /run/haproxy /var/lib/haproxy; haproxy -W -f /etc/haproxy/haproxy.cfg -p /run/haproxy.pid ;;
*"start nginx") mkdir -p /var/lib/nginx; nginx ;;
"reload haproxy") kill -USR2 $(cat /run/haproxy.pid) ;;
"reload nginx") nginx -s reload ;;
"stop haproxy" | "stop nginx") pid=$(cat /run/$2.pid); kill -KILL $pid $(cat /proc/$pid/task/$pid/children) ;;
*) exec "$0-pyvrrp" "$@" ;;
esac >/dev/null
"""
"""Does what the units of the two services do, except that `stop` kills them."""
WEB_SERVER = f"""
ip addr add 192.0.2.21/24 dev eth0; ip addr add 192.0.2.22/24 dev eth0; mkdir /var/lib/nginx
mkdir /run/www; head -c {DOWNLOAD} /dev/zero >/run/www/download
PAGES='location = / {{ return 200 "{ANSWER}"; }} location / {{ root /run/www; }}'
echo "pid /run/web.pid; events {{}} http {{ access_log off; server {{ $PAGES }} }}" >/run/web.conf
nginx -e /dev/null -c /run/web.conf >/dev/null
"""
ADD_TLS = """
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=web -keyout web.pem.key -out web.pem
echo '    bind 192.0.2.10:443 ssl crt /run/web.pem' >>/etc/haproxy/haproxy.cfg
"""
WRK = """
echo 'function delay() return 500 end' >idle.lua
echo $$ >wrk.pid
exec wrk --threads 1 --connections 20 --duration 5m --timeout 1m --script idle.lua https://192.0.2.10/
"""
"""Its connections are idle most of the time."""


@pytest.fixture
def machines(tmp_path: Path, service: str) -> Iterator[Machines]:
    """The client is also both web servers."""
    for program in (service, "nginx", "curl", "wrk", "openssl"):
        if shutil.which(program, path="/usr/sbin:/usr/bin") is None:
            pytest.skip(f"needs {program}")
    with ExitStack() as stack:
        made = Machines(tmp_path, {FIRST: ["192.0.2.1"], SECOND: ["192.0.2.2"], CLIENT: ["192.0.2.50"]}, stack)
        systemctl = tmp_path / "programs/systemctl"
        systemctl.rename(f"{systemctl}-pyvrrp")
        systemctl.write_text(SYSTEMCTL)
        systemctl.chmod(0o755)
        for name in (FIRST, SECOND):
            made.run(name, f"cp -a /etc/{service} /run/etc; mount --bind /run/etc /etc/{service}")
            made.run(name, "mount -t tmpfs tmpfs /var/log; mkdir /var/log/nginx")
        made.run(CLIENT, WEB_SERVER)
        yield made


def started(stack: ExitStack, command: list[str]) -> subprocess.Popen[str]:
    process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
    stack.callback(process.kill)
    return process


def page_for(service: str) -> str:
    """The steps of the page, with the changes that its section about nginx asks for."""
    steps, _, rest = PAGE.partition("## nginx")
    if service == "nginx":
        configuration = re.compile(r"^cat >.*?^END$", re.DOTALL | re.MULTILINE)
        steps = configuration.sub(configuration.findall(rest)[-1], steps).replace("haproxy", "nginx")
        steps = steps.replace("-USR1", "-QUIT")
    return steps


@pytest.mark.parametrize("service", ["haproxy", pytest.param("nginx", marks=pytest.mark.release)])
def test_the_vip_follows_the_service(machines: Machines, service: str) -> None:
    page, _, maintenance = page_for(service).partition("## Maintenance")
    places = {"the first": [FIRST], "each": [FIRST, SECOND], "the master": [FIRST], "a client": [CLIENT]}
    places |= {"the same": [FIRST]}
    *steps, (_, test), (_, request) = commands(page, places)
    preparation, (_, drain), (_, soft_stop), (_, back) = commands(maintenance, places)
    reload, stop, start, failover, resume = re.findall(r"^\| `(.*?)`", page, re.MULTILINE)

    def show(name: str) -> str:
        return machines.run(name, "pyvrrp show main || true")

    def holders() -> list[str]:
        return [name for name in (FIRST, SECOND) if "192.0.2.10/" in machines.run(name, "ip address")]

    def tls_connections(name: str) -> int:
        return len(machines.run(name, "ss -Htn state established sport = 443").splitlines())

    def until_served_by(name: str, lasting: float = 0) -> None:
        def is_served() -> bool:
            return holders() == [name] and machines.run(CLIENT, f"{request.strip()} -s -m 2 || true") == ANSWER

        until(is_served, f"{name} serves the client", lasting=lasting, describe=lambda: show(FIRST) + show(SECOND))

    def until_standby(master: str, *, ready: bool = True) -> None:
        command = machines.command(master, "pyvrrp status --takeover")
        until(
            lambda: (subprocess.run(command, capture_output=True, check=False).returncode == 0) is ready,
            f"{master} knows the state of the other director",
            describe=lambda: show(master),
        )

    if service == "haproxy":  # with nginx, the machines are new
        start_readme_pair(machines)
        stop_second_director(machines, PAGE)
        steps = [(where, replacing(block)) for where, block in steps]
    for where, block in steps:
        machines.play(where, block)
        if "pyvrrp init" in block:  # on a busy machine, a worker can wait longer for the CPU than these files allow
            machines.play([FIRST, SECOND], f"echo '{URGENT}' >>/etc/keepalived/keepalived.conf")
        until(lambda: len(holders()) < 2, "no split brain while the operator types", lasting=1)
    until_standby(FIRST)
    until_served_by(FIRST)
    assert "The test passed: 192.0.2.2 took over, and answered on 192.0.2.10 80/tcp." in machines.run(FIRST, test)
    until_standby(FIRST)

    # The process runs and the kernel accepts connections, but no client would be served.
    processes = f"$(pid=$(cat /run/{service}.pid); echo $pid; cat /proc/$pid/task/$pid/children)"
    machines.run(SECOND, f"kill -STOP {processes}")
    assert "the program does not react" in machines.run(FIRST, f"! {test.strip()} --timeout 0")
    machines.run(SECOND, f"kill -CONT {processes}")
    until_standby(FIRST)
    until_served_by(FIRST)

    workers = f"pid=$(cat /run/{service}.pid); cat /proc/$pid/task/$pid/children"
    before = set(machines.run(FIRST, workers).split())
    if service == "haproxy":
        machines.play([FIRST, SECOND], ADD_TLS)
        machines.play(*preparation)  # it ends with the reload
    else:
        machines.run(FIRST, reload)
    until(lambda: before.isdisjoint(machines.run(FIRST, workers).split()), "the old workers end")
    until_served_by(FIRST, lasting=2)
    assert "FAULT" not in machines.run(FIRST, "pyvrrp events")

    machines.run(FIRST, stop)
    until_served_by(SECOND)
    until_standby(SECOND, ready=False)
    assert machines.run(SECOND, f"{failover} >&2 || echo refused") == "refused\n"

    machines.run(SECOND, stop)
    until(lambda: not holders(), "no director has the VIP")
    machines.run(SECOND, start)
    until_served_by(SECOND)
    machines.run(FIRST, start)
    until_standby(SECOND)
    until_served_by(SECOND, lasting=1)

    machines.run(SECOND, failover)
    until_served_by(FIRST)
    machines.run(SECOND, resume)
    until_standby(FIRST)

    # Maintenance. The client reads its download only after the soft stop.
    download = "curl -sS http://192.0.2.10/download | { dd bs=1 count=1 status=none; echo; read _ </run/go; wc -c; }"
    machines.run(CLIENT, "mkfifo /run/go")
    with ExitStack() as stack:
        client = started(stack, machines.command(CLIENT, download))
        client.stdout.readline()
        wrk = started(stack, machines.command(CLIENT, WRK)) if service == "haproxy" else None
        until(lambda: wrk is None or tls_connections(FIRST) == 20, "wrk is connected", lasting=1)
        command = started(stack, machines.command(FIRST, drain))
        assert any("Draining" in line for line in command.stdout)
        machines.run(FIRST, soft_stop)
        assert machines.run(CLIENT, f"{request.strip()} -sS") == ANSWER
        machines.run(CLIENT, "echo >/run/go")
        assert int(client.stdout.read()) + 1 == DOWNLOAD
        assert command.wait() == 0
        if wrk is not None:
            until(lambda: tls_connections(SECOND) == 20, "wrk has moved")
            machines.run(CLIENT, "kill -INT $(cat wrk.pid)")
            report = wrk.stdout.read()
            assert re.search(r"\d\d requests in", report), report
            assert not re.search("errors|Non-2xx", report), report
    until(lambda: "FAULT" in show(FIRST), f"{service} has ended")
    until_standby(SECOND, ready=False)  # otherwise, the next wait could see the state from before the fault
    machines.play([FIRST], back)
    until_standby(SECOND)
    machines.play([SECOND], f"{drain}{resume}")
    until_served_by(FIRST)
    until_standby(FIRST)

    # A power loss: the switch gets no last packet, and the address is gone.
    machines.run("switches", f"ip link delete {FIRST}-0")
    until_served_by(SECOND)
