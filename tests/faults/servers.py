"""Measure what clients see when one of three real servers fails or is deployed: pyvrrp, keepalived and HAProxy.

    sudo .venv/bin/python -m tests.faults.servers [--write]

It takes about 15 minutes, in a user-mode-linux kernel if this one has no IPVS. --write updates the table in README.md,
which describes the clients and the configurations.
"""

from __future__ import annotations

import argparse
import os
import re
import socket
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.faults.handover import ROOT, write
from tests.kernel.helpers.init_bed import InitBed
from tests.kernel.helpers.traffic_bed import NAMES, PORT, VIP, Connection, private
from tests.topology.helpers.daemons import KEEPALIVED, Daemon, pyvrrp
from tests.topology.helpers.net import inside

TIMEOUT = 30
"""Seconds for which a client waits."""
RATE, SECONDS = 10, 20
"""New connections in a second, and for how long."""
REQUEST_AT = 8
"""Seconds after the event at which the open connections send a request. All checks have noticed a failure by then."""
SERVER = NAMES[0]
POWER, STOP, GRACEFUL, DEPLOY = EVENTS = ("loses power", "stops", "shuts down gracefully", "is deployed with a drain")
HEAD = (
    f"| a server | balancer | new connections that fail, of {RATE * SECONDS} | slowest answer | its open connections |",
    "|---|---|---|---|---|",
)
HAPROXY = """global
    stats socket {socket} level admin
    maxconn 400
listen web
    bind {vip}:{port}
    mode tcp
    balance roundrobin
    option redispatch
    retries 3
    option httpchk GET /
    timeout connect 2s
    timeout client 60s
    timeout server 60s
    default-server check inter 2s fastinter 1s fall 2 rise 1 {options}
"""
Drain = Callable[[bool], None]
"""Takes SERVER out of service, or with False puts it back."""


def start_pyvrrp(bed: InitBed, stack: ExitStack) -> Drain:
    bed.directors["d1"].set_sysctls(*bed.sysctls)
    arguments = f"{private(SERVER)}:{PORT}", "--socket", bed.start(bed.files["d1"]).socket
    return lambda drained: pyvrrp("drain" if drained else "undrain", *arguments).check_returncode()


def start_keepalived(bed: InitBed, stack: ExitStack, *, defaults: bool) -> Drain:
    left_out = "keep_connections|redispatch" + ("|inhibit_on_failure" if defaults else "")
    text = re.sub(rf" *({left_out}).*\n", "", bed.files["d1"])
    if defaults:
        text = text.replace("lb_algo wrr", "lb_algo wlc")
    else:
        bed.directors["d1"].set_sysctls(*bed.sysctls)
    daemon = bed.daemons["d1"] = Daemon(KEEPALIVED, bed.directors["d1"], bed.directory, text)
    block = f"real_server {private(SERVER)} {PORT} {{\n"
    return lambda drained: daemon.reload(text.replace(block, f"{block}weight 0\n") if drained else text)


def start_haproxy(bed: InitBed, stack: ExitStack, options: str = "") -> Drain:
    host, file, control = bed.directors["d1"], bed.directory / "haproxy.cfg", bed.directory / "haproxy.sock"
    host.add_address("eth0", f"{VIP}/24")
    servers = "".join(f"    server {name} {private(name)}:{PORT}\n" for name in NAMES)
    file.write_text(HAPROXY.format(socket=control, vip=VIP, port=PORT, options=options) + servers)
    process = stack.enter_context(subprocess.Popen(host.command("haproxy", "-q", "-db", "-f", str(file))))
    stack.callback(process.kill)

    def drain(drained: bool) -> None:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(control))
            connection.sendall(f"set server web/{SERVER} state {'drain' if drained else 'ready'}\n".encode())
            assert connection.recv(1000) == b"\n"

    return drain


BALANCERS: dict[str, Callable[[InitBed, ExitStack], Drain]] = {
    "**pyvrrp**": start_pyvrrp,
    "keepalived, same settings": partial(start_keepalived, defaults=False),
    "keepalived, defaults": partial(start_keepalived, defaults=True),
    "HAProxy": start_haproxy,
    "HAProxy, `shutdown-sessions`": partial(start_haproxy, options="on-marked-down shutdown-sessions"),
}


def connect(bed: InitBed) -> Connection:
    with inside(bed.client.namespace):
        return Connection(socket.create_connection((VIP, PORT), TIMEOUT))


def visit(bed: InitBed) -> float | None:
    """Connect, send a request, and stay for a second. Returns the seconds until the answer, or None without one."""
    began = time.monotonic()
    try:
        with closing(connect(bed)) as connection:
            answer, seconds = connection.ask(), time.monotonic() - began
            time.sleep(1)
    except OSError:
        return None
    return seconds if answer else None


def finish(connection: Connection) -> str:
    """Send a last request on an open connection, and return what happened."""
    time.sleep(REQUEST_AT)
    with closing(connection):
        try:
            return "continue" if connection.ask() else "are closed"
        except TimeoutError:
            return "time out"
        except OSError:
            return "are closed"


def measure(event: str, balancer: str) -> str:
    """Return a row of the table."""
    with ExitStack() as stack:
        # Only the files of a pair have `reset_broken_connections`, and a key, which keepalived 2.2.7 does not know.
        directors = 2 if BALANCERS[balancer] is start_pyvrrp else 1
        bed = stack.enter_context(closing(InitBed(Path(stack.enter_context(TemporaryDirectory())), directors)))
        bed.init()
        drain = BALANCERS[balancer](bed, stack)
        bed.until(lambda: set(bed.asked(6)) == set(NAMES), what="all servers answer")
        time.sleep(4)  # the checks begin after a random delay
        opened = (stack.enter_context(closing(connect(bed))) for _ in range(4 * len(NAMES)))
        affected = [connection for connection in opened if connection.ask() == SERVER]
        threads = stack.enter_context(ThreadPoolExecutor(2 * RATE * SECONDS))
        fates = [threads.submit(finish, connection) for connection in affected]

        def deploy() -> None:
            drain(True)
            for fate in fates:
                fate.result()
            bed.answers.stop(SERVER)
            time.sleep(5)
            bed.answers.serve(bed.servers[SERVER], "inet")
            drain(False)

        deployment = threads.submit(deploy) if event == DEPLOY else None
        if event == POWER:
            bed.cut_off(bed.servers[SERVER])
        elif event == STOP:
            bed.answers.stop(SERVER)
        elif event == GRACEFUL:
            bed.answers.die(SERVER, "inet")
        visits, began = [], time.monotonic()
        for number in range(RATE * SECONDS):
            time.sleep(max(0, began + number / RATE - time.monotonic()))
            visits.append(threads.submit(visit, bed))
        if deployment is not None:
            deployment.result()
        served = [seconds for future in visits if (seconds := future.result()) is not None]
        counts = ", ".join(f"{count} {fate}" for fate, count in Counter(fate.result() for fate in fates).items())
        return f"| {event} | {balancer} | {len(visits) - len(served)} | {max(served):.1f} | {counts} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--write", action="store_true", help="update the table in README.md")
    options = parser.parse_args()
    if not Path("/proc/net/ip_vs").exists():
        kernel = [ROOT / "tests/uml/run", "--timeout", "2400", "--"]
        sys.exit(subprocess.call([*kernel, sys.executable, "-m", "tests.faults.servers", *sys.argv[1:]], cwd=ROOT))
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    lines = list(HEAD)
    print("\n".join(lines))
    for event in EVENTS:
        for balancer in BALANCERS:
            lines.append(measure(event, balancer))
            print(lines[-1], flush=True)
    if options.write:
        write("servers", lines)


if __name__ == "__main__":
    main()
