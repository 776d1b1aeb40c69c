"""Memory and CPU time of each of 30 daemons on one machine, as on a network node with one daemon for each router.

    sudo .venv/bin/python -m tests.bench.many_daemons [--runs N] [NAME...]

Not a test: no result makes it fail. Each daemon has its own network namespace and one instance, which becomes master.
The processes of keepalived share most of their memory, so one daemon alone makes it look larger than it is.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Collection
from contextlib import ExitStack, closing
from pathlib import Path

from tests.bench.results import Row, main
from tests.bench.start import REST
from tests.bench.usage import processor_time, resident, running
from tests.topology.helpers.daemons import Daemon
from tests.topology.helpers.lab import VIP, instance
from tests.topology.helpers.net import Host, Net
from tests.waiting import until

DAEMONS = 30
ROWS = (
    Row(name="daemons-memory", what=f"{DAEMONS} daemons: memory of each", unit="MiB"),
    Row(name="daemons-start-cpu", what=f"{DAEMONS} daemons: CPU time of each start", unit="ms"),
)


def start_cpu(host: Host) -> float:
    """Seconds, with the child processes that have ended. The kernel counts only those in whole ticks."""
    ended = processor_time(host, ended=True) - processor_time(host)
    return running(host) + ended


def measure(program: str, names: Collection[str]) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as directory, closing(Net()) as net, ExitStack() as daemons:
        hosts = [net.add_host(f"router{number}") for number in range(DAEMONS)]
        for host in hosts:
            host.run_ip("link add eth0 up type bridge", "address add 192.0.2.1/24 dev eth0")
            daemon = daemons.enter_context(Daemon(program, host, Path(directory), instance(interval=2)))
            until(lambda daemon=daemon: "Startup complete" in daemon.log(), f"{host.name} has started")
        until(lambda: all(host.holds(VIP) for host in hosts), "all are master")
        time.sleep(REST)
        return {
            "daemons-start-cpu": 1000 * sum(map(start_cpu, hosts)) / DAEMONS,
            "daemons-memory": sum(map(resident, hosts)) / DAEMONS,
        }


if __name__ == "__main__":
    main(__doc__, ROWS, measure)
