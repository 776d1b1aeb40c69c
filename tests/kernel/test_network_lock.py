"""A master while the kernel's network lock is busy. All namespaces share that lock, so this needs a guest."""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path

import pytest

from tests.kernel.helpers.full_tables import FullTables, track_connections
from tests.topology.helpers.lab import VIP, Lab
from tests.topology.helpers.net import inside
from tests.topology.helpers.polling_site import ANNOUNCED, METRICS, VRIDS, start_polling_master

pytestmark = [pytest.mark.uml, pytest.mark.usefixtures("high_priority")]
COST = 40

HELD = 10
"""Seconds. This is longer than the lifetimes of the addresses."""
LONGEST_PAUSE = 5
"""Whatever waits for the lock pauses for at least seven seconds."""
MODPROBE = Path("/proc/sys/kernel/modprobe")


@contextmanager
def network_lock(lab: Lab) -> Iterator[subprocess.Popen[bytes]]:
    """The kernel keeps the lock while it loads the congestion control of a new route. That takes `HELD` seconds."""
    assert "User Mode Linux" in Path("/proc/cpuinfo").read_text(), "this would harm the machine of the tests"
    usual, slow, began = MODPROBE.read_text().strip(), lab.directory / "modprobe", lab.directory / "held"
    slow.write_text(
        f'#!/bin/sh\n[ "$3" = tcp_missing ] || exec {usual} "$@"\n: > {began}\nexec /bin/sleep {HELD}\n', "ascii"
    )
    slow.chmod(0o755)
    MODPROBE.write_text(str(slow))
    command = lab.hosts["d2"].command("ip", "route", "add", "198.18.0.0/24", "dev", "eth0", "congctl", "missing")
    try:
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as holder:
            lab.until(began.exists, what="the kernel holds the lock")
            yield holder
    finally:
        MODPROBE.write_text(usual)


def longest_pause(times: Iterable[float], begin: float, end: float) -> float:
    return max(later - one for one, later in pairwise([begin, *(at for at in times if begin < at < end), end]))


@pytest.mark.parametrize(
    "table", ["conntrack", *(pytest.param(name, marks=pytest.mark.release) for name in ("", "ARP"))]
)
def test_advertisements_and_health_checks_continue(lab: Lab, table: str) -> None:
    director = lab.hosts["d1"]
    track_connections(director)
    start_polling_master(lab)
    daemon = lab.daemons["d1"]
    lab.until(lambda: director.holds(ANNOUNCED), what="the address is announced")
    with FullTables() as tables:
        for _ in range(5):  # a status examines clients that get no answer
            with inside(lab.hosts["d2"].namespace):
                client = tables.enter_context(socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
            client.connect_ex((VIP, 80))
        if table == "conntrack":
            tables.fill_conntrack(director)
        elif table == "ARP":
            tables.fill_neighbors(4, director)
        else:
            director.run("curl", "-fsS", METRICS)
        if table:
            lab.until_logged("d1", "table is full")
        daemon.show()
        changes = daemon.log().count("Entering")
        with network_lock(lab) as holder:
            begin = time.time()
            status = daemon.show()
            assert table or "pyvrrp_kernel_table_entries" in director.run("curl", "-fsS", METRICS)
            assert holder.poll() is None, "the status does not wait for the lock"
            director.run("ip", "link", "set", "lo", "up")
            end = time.time()
        assert end - begin > HELD - 2, "the lock was held"
        assert all(status[part] is not None for part in ("vrrp", "lvs", "bfd"))
        lab.until(lambda: director.holds(VIP) and director.holds(ANNOUNCED), lasting=1, what="the addresses are there")
    for vrid in VRIDS:
        assert longest_pause((advert.at for advert in lab.tap.adverts(vrid)), begin, end) < LONGEST_PAUSE, vrid
    assert longest_pause(map(float, (lab.directory / "runs").read_text().split()), begin, end) < LONGEST_PAUSE
    assert daemon.log().count("Entering") == changes, "no instance has changed its state"
