"""The steps of test_busy_pair.py. They run in the guest without pytest, whose start is slow there."""

from __future__ import annotations

import json
import platform
import socket
import sys
import tempfile
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from tests.bench.busy_pair import BusyPair, count_working
from tests.bench.clients import BATCH
from tests.kernel.helpers.traffic_bed import CLIENT, VIP
from tests.logs import new_tracebacks
from tests.topology.helpers.daemons import OURS

ENDED = 120_000
"""Linux 6.1 needs so long to list these that the supervisor would kill a process that tries it."""
OPEN, REAL = 2 * BATCH, 5
COPIER = "pyvrrp.extensions.keep_connections.program"
RATE = 300
INTERVAL = 3
"""Seconds between two advertisements, so that a stall of the guest causes no failover."""


def has_copies(pair: BusyPair, connections: Sequence[socket.socket]) -> bool:
    table, client = pair.read_ipvs("ip_vs_conn", "d2"), socket.inet_aton(CLIENT).hex().upper()
    return all(f"{client} {connection.getsockname()[1]:04X}" in table for connection in connections)


def processes(pair: BusyPair) -> dict[str, list[int]]:
    """The workers of each director, and its process that copies connections."""
    return {
        name: [*(worker["pid"] for worker in daemon.show()["daemon"]["workers"]), *daemon.host.processes(COPIER)]
        for name, daemon in pair.daemons.items()
    }


def play(pair: BusyPair) -> None:
    pair.start_both(OURS, interval=INTERVAL)
    before = processes(pair)
    connections = pair.open_connections(REAL)
    # If a poll has not found them before this flood, they can wait for a listing that takes minutes.
    pair.until(lambda: has_copies(pair, connections), what="d2 has the first connections")
    pair.set_fin_timeout(3600)
    pair.clients.connect(ENDED)
    assert pair.entries("d1") >= ENDED, pair.entries("d1")
    pair.clients.connect(OPEN, stay_open=True)

    with pair.clients.connecting(RATE, at_most=ENDED // 5):
        shown = pair.run_pyvrrp("show", within=60)
        assert f"This machine has {VIP}" in shown.stdout, shown
        assert "would take over" in shown.stdout, shown
        doctor = pair.run_pyvrrp("doctor", "--listen", "0", "--json", within=60)
        problems = [found for found in json.loads(doctor.stdout)["findings"] if found["severity"] == "problem"]
        assert problems == [], problems

        connections += pair.open_connections(REAL)
        pair.until(lambda: pair.entries("d2") >= OPEN + len(connections), what="d2 has the open connections")
        pair.until(lambda: has_copies(pair, connections), what="d2 has the real connections")
        assert processes(pair) == before, "a process was replaced"
        assert pair.entries("d2") < ENDED // 10, "ended connections were copied"

        pair.lose_power()
        working = count_working(connections, within=30)
        assert working == len(connections), working
    assert not new_tracebacks()


if __name__ == "__main__":
    sys.stderr.write(f"Linux {platform.release()}\n")
    with tempfile.TemporaryDirectory() as directory, closing(BusyPair(Path(directory))) as busy:
        try:
            play(busy)
        finally:
            sys.stderr.writelines(f"--- {name}\n{daemon.log()}" for name, daemon in busy.daemons.items())
