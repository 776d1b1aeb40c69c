"""The reference configuration with a bond, and clients all the time.

tests/lab and tests/cluster have the failures and takeovers of these directors. The limits for times have a reserve for
a busy machine; pytest -rP shows the measured times. PYVRRP_CONTROL=1 runs the tests with keepalived too.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator

import pytest

from tests.kernel.helpers.nat_bed import GATEWAY, PORT, RATE, SERVERS, VIP, NatBed, reference
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.waiting import stretched

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.release]

PROGRAMS = [OURS, KEEPALIVED] if os.environ.get("PYVRRP_CONTROL") else [OURS]
MASTER_DOWN = 3 + 166 / 256
"""Seconds, for priority 90 and an advertisement a second."""
FULL = dict.fromkeys(SERVERS.values(), 100)


@pytest.fixture(scope="module", params=PROGRAMS)
def bed(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[NatBed]:
    """d2 is master, because it starts first and both have nopreempt. The client gets answers."""
    stage = NatBed(tmp_path_factory.mktemp(request.param), request.param)
    try:
        stage.start("d2")
        stage.until(lambda: stage.holders() == ["d2"], within=MASTER_DOWN + 30, what="d2 takes the VIP")
        stage.start("d1")
        stage.until(lambda: "Entering BACKUP STATE" in stage.daemons["d1"].log(), what="d1 is backup")
        stage.until(lambda: stage.pool("d1") == stage.pool("d2") == FULL, within=40, what="both pools are full")
        stage.until_flowing(0)
        yield stage
    finally:
        stage.close()


def test_losing_one_link_of_the_bond_changes_nothing(bed: NatBed) -> None:
    master = bed.master()
    slave = bed.active_slave(master)
    lost = bed.set_cable(master, slave, up=False)
    bed.until(lambda: bed.active_slave(master) != slave, what="the bond uses its other link")
    bed.until_answers(2 * RATE, time.monotonic())
    assert bed.master() == master
    outage = bed.outage(lost)
    bed.print_figure(str(outage))
    assert outage.gap < stretched(MASTER_DOWN)
    bed.set_cable(master, slave, up=True)


def test_a_reload_does_not_interrupt_clients(bed: NatBed) -> None:
    master = bed.master()
    entered = bed.daemons[master].log().count("Entering MASTER STATE")
    since = time.monotonic()
    bed.daemons[master].reload()
    answers = bed.until_answers(4 * RATE, since)
    outage = bed.outage(since)
    bed.print_figure(str(outage))
    assert set(answers) == set(SERVERS)
    assert outage.failed == 0
    assert outage.gap < stretched(MASTER_DOWN)
    assert bed.master() == master
    assert bed.daemons[master].log().count("Entering MASTER STATE") == entered
    assert bed.pool(master) == FULL


def test_show_agrees_with_the_kernel(bed: NatBed) -> None:
    if bed.program != OURS:
        pytest.skip("keepalived has no such command")
    master = bed.master()
    before = counters(bed, master)
    status = bed.daemons[master].show()
    after = counters(bed, master)
    (service,) = status["lvs"]["virtual_servers"]
    assert (service["address"], service["scheduler"], service["quorum_up"]) == (f"{VIP}:{PORT}", "rr", True)
    shown = {server["address"].partition(":")[0]: server for server in service["real_servers"]}
    assert {address: server["weight"] for address, server in shown.items()} == FULL
    for address, server in shown.items():
        assert server["alive"]
        assert server["in_kernel"]
        assert server["forwarding"].upper() in {"NAT", "MASQ"}
        assert before[address] <= server["traffic"]["connections"] <= after[address]
        assert server["traffic"]["in_bytes"] > 0
        assert server["traffic"]["out_bytes"] > 0


def counters(bed: NatBed, name: str) -> dict[str, int]:
    """Number of connections of each real server, from ipvsadm."""
    counted = {}
    for line in bed.directors[name].run("ipvsadm", "-Ln", "--stats", "--exact").splitlines():
        match line.split():
            case ["->", server, connections, *_] if connections.isdecimal():
                counted[server.partition(":")[0]] = int(connections)
    return counted


def test_without_nopreempt_the_higher_priority_becomes_master(bed: NatBed) -> None:
    since = time.monotonic()
    bed.daemons["d1"].reload(reference("d1").replace("nopreempt\n", ""))
    took = bed.until(lambda: bed.holders() == bed.holders(GATEWAY) == ["d1"], what="d1 takes both addresses")
    bed.until_flowing(since)
    bed.print_figure(f"d1 is master after {took:.2f} s; {bed.outage(since)}")
    assert bed.master() == "d1"
    assert bed.outage(since).gap < stretched(MASTER_DOWN)
