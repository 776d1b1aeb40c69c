"""Measure what new clients see when one real server stops or loses power: keepalived, HAProxy and pyvrrpd.

    sudo nice -n -15 .venv/bin/python -m tests.bench.failing_server [--write] [--runs N] [--jobs N] [ROW...]

It takes about 15 minutes, in a user-mode-linux kernel if this one has no IPVS. --write replaces the table in
docs/reliability.md. A ROW is a key of `SITES`. With PYVRRP_LOGS, the logs of the daemons stay in that folder.

Each balancer has a network, servers and a client of its own, and several run at the same time. The servers note when a
check arrives, so that the failures of the runs are spread evenly over the interval of that balancer's checks.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import re
import socket
import subprocess
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory
from threading import Barrier
from typing import NamedTuple

from pyvrrp import __version__, api
from tests.bench.results import ROOT, need_ipvs
from tests.faults.sites import OUR_KEYWORDS
from tests.kernel.helpers.full_tables import track_connections
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, Net, inside

RATE = 10
"""New connections in a second."""
PATIENCE = 10
"""Seconds for which a client waits."""
SETTLE = 20
"""Seconds in which the daemons start their helper processes."""
STOP, POWER = "stops", "loses power"
PAGE, BEGIN, END = ROOT / "docs/reliability.md", "<!-- results of tests.bench.failing_server -->\n", "<!-- end -->"
HEAD = (
    "| file | balancer | stop: failed clients | the last came after | power loss: failed clients | slowest answer |",
    "|---|---|---|---|---|---|",
)
HAPROXY = """global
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
    default-server check inter 2s fastinter 1s fall 2 rise 1
"""
"""With the checks of `pyvrrp init`."""


@dataclass(frozen=True)
class Row:
    """A row of the table."""

    title: str
    program: str = OURS
    is_example: bool = False
    """It has the file of examples/lvs-nat, and not those of `pyvrrp init`."""
    method: str = "NAT"
    is_ipv6: bool = False
    has_redispatch: bool = True
    has_conntrack: bool = False
    fails_over: bool = False
    """The other director takes over before each run."""


SITES = {
    "example-keepalived": Row("keepalived", KEEPALIVED, is_example=True),
    "example": Row("**pyvrrp**", is_example=True),
    "keepalived": Row("keepalived, NAT", KEEPALIVED),
    "haproxy": Row("HAProxy", "haproxy"),
    "plain": Row("pyvrrp, NAT, without `redispatch`", has_redispatch=False),
    "nat": Row("**pyvrrp**, NAT"),
    "dr": Row("**pyvrrp**, DR", method="DR"),
    "tun": Row("**pyvrrp**, TUN", method="TUN"),
    "nat6": Row("**pyvrrp**, NAT, IPv6", is_ipv6=True),
    "dr6": Row("**pyvrrp**, DR, IPv6", method="DR", is_ipv6=True),
    "tun6": Row("**pyvrrp**, TUN, IPv6", method="TUN", is_ipv6=True),
    "failover": Row("**pyvrrp**, NAT, after a failover", fails_over=True),
    "conntrack": Row("**pyvrrp**, NAT, `vs.conntrack=1`", has_conntrack=True),
}


class Visit(NamedTuple):
    began: float
    """Seconds after the failure."""
    took: float
    answer: str
    """The name of the server; empty if the client has failed."""


class WebServer:
    """It answers each request with its name, and notes the health checks."""

    def __init__(self, host: Host, address: str, port: int) -> None:
        self.host, self.address, self.port = host, address, port
        self.checks: dict[str, float] = {}
        """When the last check came from each address."""
        self._listener: asyncio.Server | None = None

    async def start(self) -> None:
        if self._listener is None:
            family = socket.AF_INET6 if ":" in self.address else socket.AF_INET
            with inside(self.host.namespace):
                listener = socket.create_server(("", self.port), family=family)
            self._listener = await asyncio.start_server(self._answer, sock=listener)

    def stop(self) -> None:
        if self._listener is not None:
            self._listener.close()
            self._listener = None

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = b""
        with suppress(OSError), closing(writer):
            if request := await reader.read(1000):
                writer.write(f"HTTP/1.0 200 OK\r\nContent-Length: 3\r\n\r\n{self.host.name}".encode())
        if not request.startswith(b"GET /client"):
            # A TCP_CHECK can reset its connection before the server learns the address.
            self.checks[(writer.get_extra_info("peername") or ("",))[0]] = time.monotonic()


class FailingPool:
    """The network of examples/lvs-nat. With DR and TUN, the real servers are in that of the client."""

    def __init__(self, site: Row, stack: ExitStack) -> None:
        self.site, self.stack = site, stack
        self.directory = Path(stack.enter_context(TemporaryDirectory()))
        self.net = stack.enter_context(closing(Net()))
        self.public, self.private = ("2001:db8:1::", "2001:db8:2::") if site.is_ipv6 else ("192.0.2.", "10.71.12.")
        self.length = 64 if site.is_ipv6 else 24
        self.vip, self.gateway = f"{self.public}10", f"{self.private}1"
        self.port, self.interval = (15000, 6) if site.is_example else (80, 2)
        self.bridge, self.network = ("private", self.private) if site.method == "NAT" else ("public", self.public)
        for bridge in ("public", "private"):
            self.net.add_bridge(bridge)
        self.client = self._add_host("client")
        self.net.connect(self.client, "eth0", "public", f"{self.public}100/{self.length}")
        self.directors = [self._add_director(number) for number in (2, 3)[: 1 + site.fails_over]]
        self.servers = [self._add_server(number) for number in (69, 76, 83)[: 2 if site.is_example else 3]]
        self.daemons: list[Daemon] = []
        self.master = 0

    def _add_host(self, name: str) -> Host:
        host = self.net.add_host(name)
        for scope in ("all", "default"):
            host.set_sysctls(f"net.ipv6.conf.{scope}.accept_dad=0", f"net.ipv4.conf.{scope}.rp_filter=0")
        return host

    def _add_director(self, number: int) -> Host:
        host = self._add_host(f"d{number}")
        self.net.connect(host, "bond1", "public", f"{self.public}{number}/{self.length}")
        self.net.connect(host, "eth1", "private", f"{self.private}{number}/{self.length}")
        host.set_sysctls("net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        if self.site.has_conntrack:
            track_connections(host)
            host.set_sysctls("net.ipv4.vs.conntrack=1")
        return host

    def _add_server(self, number: int) -> WebServer:
        host, address = self._add_host(f"s{number}"), f"{self.network}{number}"
        self.net.connect(host, "eth0", self.bridge, f"{address}/{self.length}")
        if self.site.method == "NAT":
            host.run_ip(f"route add {self.public}0/{self.length} via {self.gateway}")
        else:
            host.set_sysctls("net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2")
            host.add_address("lo", self.vip)
        if self.site.method == "TUN":
            kind = "ip6tnl mode ip6ip6" if self.site.is_ipv6 else "ipip"
            host.run_ip(f"link add tunnel type {kind} local {address} remote any", "link set tunnel up")
        return WebServer(host, address, self.port)

    def _write_files(self) -> list[str]:
        """Run `pyvrrp init` for a pair, and set the sysctls that it asks for."""
        paths = [self.directory / name for name in ("first", "second")]
        options = ["--interface=bond1", f"--vip={self.vip}/{self.length}", f"--method={self.site.method}"]
        if self.site.method == "NAT":
            options.append(f"--gateway={self.gateway}/{self.length}")
        form = "--server=[{}]:{}" if self.site.is_ipv6 else "--server={}:{}"
        options += [form.format(server.address, self.port) for server in self.servers]
        steps = self.directors[0].run(str(BIN / "pyvrrp"), "init", *map(str, paths), *options)
        for host in self.directors:
            host.set_sysctls(*re.findall(r"sysctl -w (net\.ipv4\.vs\.\S+)", steps))
        return [path.read_text() for path in paths]

    def start_balancer(self) -> None:
        if self.site.program == "haproxy":
            self._start_haproxy()
            return
        example = ROOT / "examples/lvs-nat/director1/keepalived.conf"
        texts = [example.read_text()] if self.site.is_example else self._write_files()
        for host, text in zip(self.directors, texts, strict=False):
            if self.site.program == KEEPALIVED:
                text = re.sub(r"auth_hmac \{[^}]*\}", "", OUR_KEYWORDS.sub("", text))
            elif not self.site.has_redispatch:
                text = text.replace("redispatch", "redispatch off")
            self.daemons.append(self.stack.enter_context(Daemon(self.site.program, host, self.directory, text)))

    def _start_haproxy(self) -> None:
        (host,), file = self.directors, self.directory / "haproxy.cfg"
        host.add_address("bond1", self.vip)
        text = HAPROXY.format(vip=self.vip, port=self.port)
        file.write_text(text + "".join(f"    server {s.host.name} {s.address}:{self.port}\n" for s in self.servers))
        process = self.stack.enter_context(subprocess.Popen(host.command("haproxy", "-q", "-db", "-f", str(file))))
        self.stack.callback(process.kill)

    def set_power(self, server: WebServer, *, is_on: bool) -> None:
        master = f"master {self.bridge}" if is_on else "nomaster"
        self.net.switch.run_ip(f"link set {self.net.port(server.host, 'eth0')} {master}")

    async def visit(self, failed_at: float) -> Visit:
        began, answer = time.monotonic(), b""
        with inside(self.client.namespace):
            connection = socket.socket(socket.AF_INET6 if self.site.is_ipv6 else socket.AF_INET)
        connection.setblocking(False)
        loop = asyncio.get_running_loop()
        with connection, suppress(OSError):
            async with asyncio.timeout(PATIENCE):
                await loop.sock_connect(connection, (self.vip, self.port))
                connection.send(b"GET /client HTTP/1.0\r\n\r\n")
                answer = await loop.sock_recv(connection, 1000)
        return Visit(began - failed_at, time.monotonic() - began, answer[-3:].decode())

    async def until_all_serve(self) -> None:
        async with asyncio.timeout(180):
            while True:
                visits = [await self.visit(0) for _ in self.servers]
                if {visit.answer for visit in visits} == {server.host.name for server in self.servers}:
                    break
                await asyncio.sleep(0.5)
        if self.site.fails_over:
            self.master = next(number for number, host in enumerate(self.directors) if host.holds(self.vip))

    async def next_check(self, server: WebServer) -> float:
        """Wait until the master checks this server, and return the time."""
        server.checks.clear()
        senders = "", self.gateway, f"{self.network}{2 + self.master}"
        async with asyncio.timeout(60):
            while not (times := [server.checks[sender] for sender in senders if sender in server.checks]):
                await asyncio.sleep(0.05)
        return times[0]

    def fail_over(self) -> None:
        control = self.daemons[self.master].socket
        api.failover("main", socket=control)
        api.resume("main", socket=control)

    async def run(self, event: str, server: WebServer, part: float) -> list[Visit]:
        """Let the server fail when this part of the interval between two checks is over, and send clients."""
        await self.until_all_serve()
        if self.site.fails_over:
            await asyncio.to_thread(self.fail_over)
            await self.until_all_serve()
        checked = await self.next_check(server)
        await asyncio.sleep(checked + part * self.interval - time.monotonic())
        if event == STOP:
            server.stop()
        else:
            self.set_power(server, is_on=False)
        failed_at, visits = time.monotonic(), []
        # Clients come until each balancer has taken the server out: after the interval, two timeouts and a pause.
        seconds = (16 if self.site.is_example else 8) if event == POWER else self.interval + 4
        offset = random.random()
        for number in range(RATE * seconds):
            await asyncio.sleep(failed_at + (number + offset) / RATE - time.monotonic())
            visits.append(asyncio.create_task(self.visit(failed_at)))
        results = await asyncio.gather(*visits)
        self.set_power(server, is_on=True)
        await server.start()
        return results

    async def measure(self, runs: int, all_ready: Barrier) -> dict[str, list[list[Visit]]]:
        for server in self.servers:
            await server.start()
        await asyncio.to_thread(self.start_balancer)
        await self.until_all_serve()
        for server in self.servers:  # the first checks begin after a random delay
            await self.next_check(server)
        await asyncio.to_thread(all_ready.wait)  # the start of another daemon would delay the clients
        await asyncio.sleep(SETTLE)
        found: dict[str, list[list[Visit]]] = {STOP: [], POWER: []}
        for number in range(runs):
            for shift, event in enumerate(found):
                server = self.servers[(2 * number + shift) % len(self.servers)]
                found[event].append(await self.run(event, server, (number + 0.5) / runs))
        for server in self.servers:
            server.stop()
        return found


def with_range(values: list[float], digits: int) -> str:
    low, high = f"{min(values):.{digits}f}", f"{max(values):.{digits}f}"
    return low if low == high else f"{mean(values):.1f} ({low} to {high})"


def measure(key: str, runs: int, all_ready: Barrier) -> str:
    """Return a row of the table."""
    site = SITES[key]
    with ExitStack() as stack:
        bed = FailingPool(site, stack)
        try:
            found = asyncio.run(bed.measure(runs, all_ready))
        finally:
            if folder := os.environ.get("PYVRRP_LOGS"):
                Path(folder, f"{key}.log").write_text("".join(daemon.log() for daemon in bed.daemons))
    failed = {event: [[visit for visit in run if not visit.answer] for run in found[event]] for event in found}
    latest = max((visit.began for run in failed[STOP] for visit in run), default=None)
    slowest = [max(visit.took for visit in run if visit.answer) for run in found[POWER]]
    cells = (
        "`lvs-nat`" if site.is_example else "`init`",
        site.title,
        with_range([len(run) for run in failed[STOP]], 0),
        "" if latest is None else f"{latest:.2f} s",
        with_range([len(run) for run in failed[POWER]], 0),
        "" if site.is_example else f"{with_range(slowest, 1)} s",
    )
    return f"| {' | '.join(cells)} |"


def write(lines: list[str]) -> None:
    before, rest = PAGE.read_text().split(BEGIN)
    PAGE.write_text(before + BEGIN + "\n".join([*lines, END]) + rest.split(END, 1)[1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=", ".join(SITES))
    parser.add_argument("--write", action="store_true", help="replace the table in docs/reliability.md")
    parser.add_argument("--runs", type=int, default=8, metavar="N", help="failures of each kind (8)")
    parser.add_argument("--jobs", type=int, default=7, metavar="N", help="balancers that run at the same time (7)")
    options = parser.parse_args()
    if unknown := set(options.rows) - SITES.keys():
        parser.error(f"unknown rows: {', '.join(sorted(unknown))}")
    if options.write and options.rows:
        parser.error("the table has all rows")
    need_ipvs(seconds=3600, memory="3G")
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    lines = [f"pyvrrp {__version__} on Linux {os.uname().release}, means and ranges of {options.runs} runs.", "", *HEAD]
    print("\n".join(lines), flush=True)
    keys, context = options.rows or list(SITES), get_context("fork")
    for first in range(0, len(keys), options.jobs):
        batch = keys[first : first + options.jobs]
        with context.Manager() as manager, ProcessPoolExecutor(len(batch), context) as processes:
            all_ready = manager.Barrier(len(batch), timeout=300)
            for line in processes.map(partial(measure, runs=options.runs, all_ready=all_ready), batch):
                print(line, flush=True)
                lines.append(line)
    if options.write:
        write(lines)


if __name__ == "__main__":
    main()
