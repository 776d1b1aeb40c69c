"""Large IPVS tables: load, reload, memory, and CPU time at rest, pyvrrpd beside keepalived.

    sudo .venv/bin/python -m tests.bench.lvs [--runs N] [NAME...]

Not a test: no result makes it fail. It needs a kernel with IPVS. On another one it runs in user-mode-linux, where all
times are those of a slow machine with one processor. All real servers are addresses of the director itself, where one
socket answers. A load is the time from exec until the kernel has the last real server. CPU time is that of the
whole process tree; that of a reload ends when the daemon is at rest again.
"""

from __future__ import annotations

import resource
import signal
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Collection
from contextlib import closing, suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from itertools import pairwise
from pathlib import Path
from urllib.request import Request, urlopen

from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from tests.bench.results import Row, main
from tests.bench.usage import processor_time, resident
from tests.kernel.helpers.ipvs_host import IpvsHost
from tests.topology.helpers.daemons import BIN, OURS, Daemon
from tests.topology.helpers.lab import instance
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.tap import Tap

VIRTUAL_SERVERS, REAL_SERVERS = 1_000, 10
SIZE = f"{VIRTUAL_SERVERS:,} virtual servers × {REAL_SERVERS} real servers"
CHECKED = f"{VIRTUAL_SERVERS * REAL_SERVERS:,} real servers with `TCP_CHECK`"
SITE = "2,500 × 15 real servers with `TCP_CHECK` every two minutes"
FAILED = ("10.128.16.0/26", "10.128.16.64/27", "10.128.16.96/30")
"""The addresses of 100 real servers that fail at once."""
SITE_ROWS = (
    Row(name="site-start", what=f"{SITE}: start until the IPVS table is complete", unit="s", ratio=1),
    Row(name="site-idle", what=f"{SITE}: CPU time", unit="%", ratio=1),
    Row(name="site-pause", what=f"{SITE}: longest time without a check", unit="ms"),
    Row(name="site-memory", what=f"{SITE}: memory", unit="MiB", limit=100),
    Row(name="show", what=f"{SITE}: `pyvrrp show`", unit="s", limit=2),
    Row(name="show-one", what=f"{SITE}: `pyvrrp show` of one virtual server", unit="s", limit=0.5),
    Row(name="lvs-diff", what=f"{SITE}: `pyvrrp lvs diff`", unit="s", limit=2),
    Row(name="scrape", what=f"{SITE}: `/metrics`, compressed", unit="s", limit=1),
    Row(name="read-late", what=f"{SITE}: latest advertisement of 0.1 s while these four are read", unit="ms", limit=20),
    Row(name="site-fail", what=f"{SITE}: 100 servers fail at once, until the last is out", unit="s", ratio=1),
    Row(name="site-reload", what=f"{SITE}: reload until one server more is in IPVS", unit="s"),
)
ROWS = (
    Row(name="load", what=f"load {SIZE} into IPVS", unit="s", ratio=1.5),
    Row(name="load-checked", what=f"load {SIZE} with `TCP_CHECK` into IPVS", unit="s", ratio=1),
    Row(name="lvs-memory", what=f"{CHECKED}: memory", unit="MiB", limit=60),
    Row(name="lvs-idle", what=f"{CHECKED}: CPU time at rest", unit="%", limit=1),
    Row(name="reload", what=f"{CHECKED}: CPU time of a reload without a change", unit="s"),
    Row(name="reload-server", what=f"{CHECKED}: CPU time of a reload with one real server more", unit="s"),
    *SITE_ROWS,
)
"""`load` has a daemon of its own. The other rows of 1,000 virtual servers share one, and so do those of 2,500."""
COMMANDS = {"show": ["show"], "show-one": ["show", "10.64.0.7"], "lvs-diff": ["lvs", "diff"]}
METRICS = "127.0.0.1:9165"
VIRTUAL = IPv4Address("10.64.0.0")
REAL = IPv4Address("10.128.0.0")
QUIET = 1.0
IDLE = 0.06
"""After so many seconds with less than this share of the processor a reload is over."""
REST = 10.0
"""Seconds for which the CPU time at rest is measured."""
PATIENCE = 300.0
INTERVAL = 0.1
"""Seconds between two advertisements."""
DELAY_LOOP = 120
"""Seconds between the checks of a real server of the large site. The guest cannot make more than 500 in a second."""


@dataclass(frozen=True, slots=True)
class Size:
    virtual_servers: int
    real_servers: int
    checked: bool
    delay_loop: int = 3600
    more: str = ""
    """Lines in global_defs."""

    def text(self, more: int = 0) -> str:
        """A keepalived.conf; `more` servers in the first virtual server beyond those of the others."""
        check = "  TCP_CHECK {\n   connect_timeout 3\n  }\n" if self.checked else ""
        parts = [f"global_defs {{\n router_id bench\n{self.more}}}\n"]
        for virtual in range(self.virtual_servers):
            parts.append(
                f"virtual_server {VIRTUAL + virtual} 80 {{\n delay_loop {self.delay_loop}\n lb_algo rr\n lb_kind NAT\n"
            )
            parts.append(" protocol TCP\n")
            first = virtual * self.real_servers
            places = list(range(first, first + self.real_servers))
            places += range(1 << 20, (1 << 20) + more) if virtual == 0 else ()
            parts += [f" real_server {REAL + place} 80 {{\n  weight 1\n{check} }}\n" for place in places]
            parts.append("}\n")
        return "".join(parts)


def key(virtual: int) -> ServiceKey:
    return ServiceKey.of(Endpoint(VIRTUAL + virtual, 80), Protocol.TCP)


class AnsweringHost(IpvsHost):
    """A namespace in which every address of a real server answers."""

    def __init__(self) -> None:
        super().__init__()
        self.host.run("ip", "route", "add", "local", f"{REAL}/9", "dev", "lo")
        self.host.set_sysctls("net.core.somaxconn=4096")
        with inside(self.host.namespace):
            self._listener = socket.create_server(("0.0.0.0", 80), backlog=4096)
        self.checked_at: list[float] = []
        self._thread = threading.Thread(target=self._answer)
        self._thread.start()

    def _answer(self) -> None:
        with suppress(OSError):
            while True:
                self._listener.accept()[0].close()
                self.checked_at.append(time.monotonic())

    def held(self, virtual: int) -> int:
        """Number of destinations of the service; -1 without the service."""
        held = self.ipvs.table([key(virtual)]).get(key(virtual))
        return -1 if held is None else len(held[1])

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._thread.join()
        super().close()


class Running:
    """A daemon with its table in the kernel."""

    def __init__(self, program: str, directory: Path, size: Size) -> None:
        # IPVS keeps removed servers for two minutes, and searches them for each new one.
        self.director = director = AnsweringHost()
        self.size = size
        last = size.virtual_servers - 1
        began = time.monotonic()
        self.daemon = Daemon(program, director.host, directory, size.text())
        try:
            until(lambda: director.held(last) >= size.real_servers)
        except BaseException:
            self.close()
            raise
        self.loaded = time.monotonic() - began

    def processor(self) -> float:
        """CPU time of all its processes in seconds."""
        return processor_time(self.director.host)

    def quiet(self) -> float:
        """Wait until it is at rest. Returns the CPU time until then."""
        deadline = time.monotonic() + PATIENCE
        while True:
            before = self.processor()
            time.sleep(QUIET)
            if (now := self.processor()) - before < IDLE * QUIET:
                return now
            if time.monotonic() > deadline:
                raise AssertionError("it does not come to rest")

    def idle(self) -> float:
        """CPU time at rest, in percent."""
        before = self.processor()
        time.sleep(REST)
        return 100 * (self.processor() - before) / REST

    def longest_pause(self) -> float:
        """Milliseconds. The checks are spread evenly, so a pause shows for how long the daemon delays them."""
        self.director.checked_at.clear()
        time.sleep(3 * REST)
        return 1000 * max(after - before for before, after in pairwise(self.director.checked_at[:]))

    def reload(self, more: int) -> float:
        """CPU time of a reload that adds this number of real servers."""
        before = self.quiet()
        began = time.monotonic()
        self.daemon.reload(self.size.text(more))
        wanted = self.size.real_servers + more
        until(lambda: self.director.held(0) == wanted)
        # If nothing changes, the daemon may not have handled the signal yet.
        until(lambda: self.processor() > before + 0.05 or time.monotonic() > began + 5)
        return self.quiet() - before

    def time_of_reload(self) -> float:
        """Time until a reload has added a real server."""
        text = self.size.text(1)
        began = time.monotonic()
        self.daemon.reload(text)
        return until(lambda: self.director.held(0) == self.size.real_servers + 1) - began

    def fail(self) -> float:
        """Time until all servers with the addresses FAILED are out of the table."""
        places = [int(address) - int(REAL) for network in FAILED for address in IPv4Network(network)]
        touched = sorted({place // self.size.real_servers for place in places})
        left = self.size.real_servers * len(touched) - len(places)
        began = time.monotonic()
        self.director.host.run_ip(*(f"route add unreachable {network} table local" for network in FAILED))
        return until(lambda: sum(map(self.director.held, touched)) == left) - began

    def lateness(self) -> float:
        """Milliseconds by which the latest advertisement was late while commands and metrics were read."""
        host = self.director.host
        host.run_ip("link add lan type bridge", "link set lan up", "address add 10.1.0.1/24 dev lan")
        with closing(Tap(host, "lan")) as tap:
            self.daemon.reload(self.size.text() + instance(device="lan", interval=INTERVAL, vips=("10.1.0.2/24",)))
            until(lambda: len(tap.adverts()) > 1)
            self.quiet()
            began = time.time()
            for name in COMMANDS:
                answer_time(host, name)
            scrape(host)
            sent = [advert.at for advert in tap.adverts(since=began)]
        return 1000 * (max(after - before for before, after in pairwise(sent)) - INTERVAL)

    def close(self) -> None:
        self.daemon.process.send_signal(signal.SIGTERM)
        try:
            self.daemon.process.wait(60)
        finally:
            self.daemon.kill()
            self.director.close()


def until(truth: Callable[[], bool]) -> float:
    """Wait until the condition is true. Returns the time."""
    deadline = time.monotonic() + PATIENCE
    while not truth():
        if time.monotonic() > deadline:
            raise AssertionError("not within its time")
        time.sleep(0.02)
    return time.monotonic()


def measure(program: str, names: Collection[str]) -> dict[str, float]:
    """The values of one program."""
    # keepalived keeps a descriptor for each checker that runs.
    resource.setrlimit(resource.RLIMIT_NOFILE, (65536, 65536))
    values = {}
    with tempfile.TemporaryDirectory() as directory:
        if "load" in names:
            plain = Running(program, Path(directory), Size(VIRTUAL_SERVERS, REAL_SERVERS, checked=False))
            values["load"] = plain.loaded
            plain.close()
        if set(names) - {"load"} - {row.name for row in SITE_ROWS}:
            running = Running(program, Path(directory), Size(VIRTUAL_SERVERS, REAL_SERVERS, checked=True))
            values["load-checked"] = running.loaded
            try:
                if "lvs-memory" in names or "lvs-idle" in names:
                    running.quiet()
                    values["lvs-idle"] = running.idle()
                    values["lvs-memory"] = resident(running.director.host)
                if "reload" in names:
                    values["reload"] = running.reload(0)
                if "reload-server" in names:
                    values["reload-server"] = running.reload(1)
            finally:
                running.close()
        if site := {row.name for row in SITE_ROWS} & set(names):
            values |= measure_site(program, Path(directory), site)
    return values


def measure_site(program: str, directory: Path, names: Collection[str]) -> dict[str, float]:
    """The rows of the large site."""
    metrics = f"metrics_address {METRICS}\n" if program == OURS else ""
    size = Size(2_500, 15, checked=True, delay_loop=DELAY_LOOP, more=metrics)
    with closing(Running(program, directory, size)) as running:
        values = {"site-start": running.loaded}
        if names == {"site-start"}:
            return values
        time.sleep(2 * REST)  # until the work of the start is over
        if names & {"site-idle", "site-memory"}:
            values |= {"site-idle": running.idle(), "site-memory": resident(running.director.host)}
        if "site-pause" in names:
            values["site-pause"] = running.longest_pause()
        if program == OURS:
            values |= {name: answer_time(running.director.host, name) for name in COMMANDS if name in names}
            if "scrape" in names:
                scrape(running.director.host)  # the first one also loads modules
                time.sleep(2 * REST)  # until these metrics are too old
                values["scrape"] = scrape(running.director.host)
        if "read-late" in names and program == OURS:
            values["read-late"] = running.lateness()
        if "site-fail" in names:
            values["site-fail"] = running.fail()
        if "site-reload" in names and program == OURS:  # keepalived 2.2.7 needs more than ten minutes for it
            values["site-reload"] = running.time_of_reload()
    return values


def answer_time(host: Host, name: str) -> float:
    """Seconds until a command has answered."""
    began = time.monotonic()
    host.run(str(BIN / "pyvrrp"), *COMMANDS[name])
    return time.monotonic() - began


def scrape(host: Host) -> float:
    """Seconds until Prometheus would have the metrics. It accepts compressed ones, and runs already."""
    request = Request(f"http://{METRICS}/metrics", headers={"Accept-Encoding": "gzip"})
    with inside(host.namespace):
        began = time.monotonic()
        with urlopen(request) as response:
            assert response.read()
        return time.monotonic() - began


if __name__ == "__main__":
    main(__doc__, ROWS, measure, ipvs=True)
