"""What clients see when real servers fail, with the files and the sysctl of `pyvrrp init`."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.kernel.helpers.init_bed import InitBed
from tests.kernel.helpers.traffic_bed import PORT, VIP, Connection, private
from tests.topology.helpers.net import inside
from tests.waiting import stretched

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 45
SERVERS = ("rs1", "rs2")


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as made:
        yield made


def start(stack: ExitStack, directory: Path, directors: int = 1, more: str = "") -> InitBed:
    """Start the directors, with d1 as master. `more` is another line for the virtual server."""
    bed = stack.enter_context(closing(InitBed(directory, directors)))
    bed.init(SERVERS)
    for name, text in bed.files.items():
        bed.directors[name].set_sysctls(*bed.sysctls)
        interval = "advert_int 2" if directors > 1 else "advert_int 0.2"  # a busy machine must not cause a failover
        bed.start(text.replace("advert_int 0.2", interval).replace("protocol TCP", f"protocol TCP\n{more}"), name)
        bed.until(lambda: bed.directors["d1"].holds(VIP), what="d1 is master")
    bed.until(lambda: set(bed.asked(2)) == set(SERVERS), what="both servers answer")
    return bed


def connect(bed: InitBed, stack: ExitStack) -> Connection:
    """Send a SYN, and return without waiting for the answer."""
    with inside(bed.client.namespace):
        client = stack.enter_context(socket.socket())
    client.setblocking(False)
    client.connect_ex((VIP, PORT))
    client.settimeout(stretched(40))
    return Connection(client)


def ask(connections: list[Connection]) -> list[str]:
    return sorted(connection.ask() for connection in connections)


def connect_to_both(bed: InitBed, stack: ExitStack) -> list[Connection]:
    connections = [connect(bed, stack) for _ in SERVERS]
    assert ask(connections) == ["rs1", "rs2"]
    return connections


@pytest.mark.release
def test_a_graceful_shutdown_and_a_power_loss(stack: ExitStack, tmp_path: Path) -> None:
    bed = start(stack, tmp_path)
    connections = connect_to_both(bed, stack)
    bed.answers.die("rs1", "inet")
    bed.until(lambda: bed.in_use() == {"rs2"}, what="the check of rs1 fails")
    assert ask(connections) == ["rs1", "rs2"]
    assert ask([connect(bed, stack) for _ in range(4)]) == ["rs2"] * 4

    bed.answers.serve(bed.servers["rs1"], "inet")
    bed.until(lambda: bed.in_use() == set(SERVERS), what="rs1 is back")
    bed.cut_off(bed.servers["rs1"])
    assert ask([connect(bed, stack) for _ in range(4)]) == ["rs2"] * 4, "repeated SYNs go to the other server"


def test_the_sorry_server_and_fail_open(stack: ExitStack, tmp_path: Path) -> None:
    bed = start(stack, tmp_path, more=f"sorry_server {private('rs3')} {PORT}")
    connections = connect_to_both(bed, stack)
    bed.answers.statuses["rs1"] = 404
    bed.answers.die("rs2", "inet")
    bed.until(lambda: bed.in_use() == {"rs3"}, what="only the sorry server is used")
    assert connect(bed, stack).ask() == "rs3"
    assert ask(connections) == ["rs1", "rs2"]

    bed.reload(bed.daemons["d1"].conf.read_text().replace("protocol TCP", "protocol TCP\nfail_open"))
    bed.until(lambda: bed.in_use() == {"rs1"}, what="only the server that answers is used")
    assert connect(bed, stack).ask() == "rs1"

    bed.answers.serve(bed.servers["rs2"], "inet")
    bed.until(lambda: bed.in_use() == {"rs2"}, what="rs2 is back")
    assert connect(bed, stack).ask() == "rs2"
    assert ask(connections) == ["rs1", "rs2"]


@pytest.mark.parametrize("fault", ["loses its servers", pytest.param("stops", marks=pytest.mark.release)])
def test_connections_survive_a_master_that(stack: ExitStack, tmp_path: Path, fault: str) -> None:
    """With expire_nodest_conn, IPVS forgets the connections of removed servers. The backup must keep its copies."""
    bed = start(stack, tmp_path, directors=2)
    bed.until(lambda: "copied from" in bed.daemons["d2"].log(), what="the directors are connected")
    connections = connect_to_both(bed, stack)
    bed.until(lambda: bed.read_ipvs("ip_vs_conn", "d2").count("ESTABLISHED") >= 2, what="d2 has the copies")
    if fault == "stops":
        bed.daemons["d1"].stop()
    else:
        bed.cut_off(bed.directors["d1"])
    bed.until(lambda: bed.directors["d2"].holds(VIP) and not bed.directors["d1"].holds(VIP), what="d2 takes over")
    assert ask(connections) == ["rs1", "rs2"]
