"""A long run under load, to find growing memory or delays.

    sudo .venv/bin/python -m tests.faults.soak --minutes 20 [--write]

A pair of directors has 255 instances, some of them on an interface that loses its carrier again and again. The master
also checks 1,000 real servers, and is reloaded 500 times with changing configurations. --write updates the plot and the
figures in README.md.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import selectors
import socket
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.bench.instances import ETH_P_IP, Listener
from tests.bench.usage import resident
from tests.faults.plot import Panel, draw
from tests.topology.daemons import OURS, Daemon
from tests.topology.lab import instance
from tests.topology.net import Host, Net, inside
from tests.topology.tap import SO_TIMESTAMPNS
from tests.waiting import until

HERE = Path(__file__).resolve().parent
INSTANCES, FLAPPING = 255, 5
SERVERS, PER_SERVICE = 1000, 8
RELOADS = 500
SAMPLES = 120
REAL_TIME = "global_defs {\n    vrrp_rt_priority 10\n}\n"
"""Other programs on the machine then do not delay the advertisements."""
FLAP = 20.0
"""Seconds between two changes of the flapping interface."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sample:
    minutes: float
    memory: float
    """MiB of all processes, shared memory counted in parts."""
    descriptors: int
    tasks: int
    """Threads."""
    processes: int
    delay: float
    """Milliseconds by which the latest of a hundred advertisements was late."""
    reloads: int


class Adverts(Listener):
    """How late the advertisements of the master are: more than a second after the last one."""

    def __init__(self, switch: Host) -> None:
        self._last: dict[int, float] = {}
        self._late: list[float] = []
        with inside(switch.namespace):
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_IP))
        sock.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        sock.bind(("br0", ETH_P_IP))
        super().__init__(sock)

    def note(self) -> None:
        frame, at = self.receive()
        if frame[23] == 112 and frame[29] == 1:
            before = self._last.get(frame[35])
            self._last[frame[35]] = at
            if before is not None:
                self._late.append(max(0.0, 1000 * (at - before - 1)))

    def take(self) -> float:
        """The latest of a hundred since the last call."""
        late, self._late = self._late, []
        return statistics.quantiles(late, n=100)[-1] if len(late) > 1 else 0


def configuration(name: str, variant: int) -> str:
    """`variant` changes priorities, weights, and the number of virtual servers."""
    priority = 150 if name == "d1" else 100
    blocks = [REAL_TIME] + [
        instance(
            f"V{number}",
            priority=priority + variant % 3,
            vrid=number,
            device="eth1" if number <= FLAPPING else "eth0",
            interval=1,
            vips=(f"10.88.0.{number}/32",),
        )
        for number in range(1, INSTANCES + 1)
    ]
    if name == "d1":
        for service in range(SERVERS // PER_SERVICE - variant % 2):
            blocks.append(
                f"virtual_server fwmark {service + 1} {{\n    delay_loop 10\n    lb_algo rr\n    lb_kind NAT\n"
            )
            blocks += [
                f"    real_server 10.50.{service}.{number} 80 {{\n        weight {1 + variant % 5}\n"
                "        TCP_CHECK {\n            connect_timeout 3\n        }\n    }\n"
                for number in range(1, PER_SERVICE + 1)
            ]
            blocks.append("}\n")
    return "".join(blocks)


class Servers:
    """Accepts the connections of the health checks."""

    def __init__(self, host: Host) -> None:
        host.run("ip", "route", "add", "local", "10.50.0.0/16", "dev", "lo")
        with inside(host.namespace):
            self._listener = socket.create_server(("0.0.0.0", 80), backlog=1024)
        self._open = True
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        with selectors.DefaultSelector() as selector:
            selector.register(self._listener, selectors.EVENT_READ)
            while self._open:
                if selector.select(0.2):
                    with contextlib.suppress(OSError):
                        self._listener.accept()[0].close()

    def close(self) -> None:
        self._open = False
        self._thread.join()
        self._listener.close()


@contextlib.contextmanager
def pair(directory: Path) -> Iterator[tuple[Net, Daemon, Adverts]]:
    """The directors and their surroundings; the daemon of the master."""
    with contextlib.ExitStack() as stack:
        net = Net()
        stack.callback(net.close)
        for bridge in ("br0", "br1"):
            net.add_bridge(bridge)
        servers = net.add_host("servers")
        net.plug(servers, "eth0", "br0")
        servers.set_link("eth0", up=True)
        servers.add_address("eth0", "192.0.2.9/24")
        stack.callback(Servers(servers).close)
        daemons = []
        for number, name in enumerate(("d1", "d2"), 1):
            host = net.add_host(name)
            for segment, prefix in enumerate(("192.0.2", "198.51.100")):
                net.plug(host, f"eth{segment}", f"br{segment}")
                host.set_link(f"eth{segment}", up=True)
                host.add_address(f"eth{segment}", f"{prefix}.{number}/24")
            host.run("ip", "route", "add", "10.50.0.0/16", "via", "192.0.2.9")
            daemons.append(Daemon(OURS, host, directory, configuration(name, 0)))
            stack.callback(daemons[-1].kill)
        wire = Adverts(net.switch)
        stack.callback(wire.close)
        yield net, daemons[0], wire


def sample(host: Host, wire: Adverts, began: float, reloads: int) -> Sample:
    pids = host.processes()
    descriptors = tasks = 0
    for pid in pids:
        with contextlib.suppress(OSError):
            descriptors += len(os.listdir(f"/proc/{pid}/fd"))
            tasks += len(os.listdir(f"/proc/{pid}/task"))
    return Sample(
        minutes=(time.monotonic() - began) / 60,
        memory=resident(host),
        descriptors=descriptors,
        tasks=tasks,
        processes=len(pids),
        delay=wire.take(),
        reloads=reloads,
    )


def run(minutes: float, directory: Path) -> list[Sample]:
    samples = []
    with pair(directory) as (net, daemon, wire):
        host = daemon.host
        until(lambda: len(host.addresses()) > INSTANCES, "the master has all addresses", within=60, describe=daemon.log)
        wire.take()
        began = time.monotonic()
        next_reload, next_sample, next_flap, up, reloads = began, began, began + FLAP, True, 0
        while (now := time.monotonic()) < began + 60 * minutes:
            if now >= next_flap:
                up, next_flap = not up, now + FLAP
                net.set_cable(host, "eth1", up=up)
            if now >= next_sample:
                next_sample += 60 * minutes / SAMPLES
                samples.append(sample(host, wire, began, reloads))
            if now >= next_reload and reloads < RELOADS:
                done = daemon.log().count("Reload complete")
                if done >= reloads:
                    reloads, next_reload = reloads + 1, next_reload + 58 * minutes / RELOADS
                    daemon.reload(configuration("d1", reloads))
            time.sleep(0.1)
        samples.append(sample(host, wire, began, daemon.log().count("Reload complete")))
        problems = {line[30:] for line in daemon.log().splitlines() if re.search(r"bug|Traceback|killed|exited", line)}
        for problem in sorted(problems):
            print("log:", problem)
    return samples


def figures(samples: list[Sample]) -> list[str]:
    """The table of the page: the first and the last fifth of the run."""
    part = max(1, len(samples) // 5)
    lines = ["| | first fifth | last fifth |", "|---|---|---|"]
    for text, name, digits in (
        ("memory of all processes, MiB", "memory", 1),
        ("file descriptors", "descriptors", 0),
        ("threads", "tasks", 0),
        ("processes", "processes", 0),
        ("the latest of a hundred advertisements is late by, ms", "delay", 1),
    ):
        first, last = (
            statistics.median(getattr(sample, name) for sample in some)
            for some in (samples[1 : part + 1], samples[-part:])
        )
        lines.append(f"| {text} | {first:.{digits}f} | {last:.{digits}f} |")
    return lines


def plot(samples: list[Sample]) -> str:
    def line(name: str) -> list[float]:
        return [getattr(sample, name) for sample in samples]

    title = f"{INSTANCES} instances, {SERVERS:,} checked servers, {samples[-1].reloads} reloads"
    panels = [
        Panel("Memory, MiB", {"all processes": line("memory")}),
        Panel("Number", {"descriptors": line("descriptors"), "threads": line("tasks"), "processes": line("processes")}),
        Panel("Advertisement late by, ms", {"latest of a hundred": line("delay")}),
    ]
    return draw(title, line("minutes"), panels)


def write(samples: list[Sample]) -> None:
    (HERE / "soak.svg").write_text(plot(samples))
    page = HERE / "README.md"
    before, rest = page.read_text().split("<!-- soak -->\n", 1)
    after = rest.split("<!-- end -->", 1)[1]
    page.write_text("\n".join([f"{before}<!-- soak -->", *figures(samples), f"<!-- end -->{after}"]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=20)
    parser.add_argument("--write", action="store_true", help="update README.md")
    parser.add_argument("--plot", type=Path, metavar="FILE", help="write the SVG image to this file")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    with tempfile.TemporaryDirectory() as directory:
        samples = run(options.minutes, Path(directory))
    print("\n".join(figures(samples)))
    print(f"{samples[-1].reloads} reloads")
    if options.plot:
        options.plot.write_text(plot(samples))
    if options.write:
        write(samples)


if __name__ == "__main__":
    main()
