"""`pyvrrp failover --test` of virtual servers. The director that asks has the same IPVS table."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
import socket
from collections.abc import Iterator
from functools import partial
from ipaddress import ip_address
from itertools import product
from pathlib import Path

import pytest

from pyvrrp.cli.failover import try_failover
from pyvrrp.config import load
from pyvrrp.reachability.local import watch_check
from tests.kernel.helpers.traffic_bed import DIRECTORS, PORT, VIP, VIP6, TrafficBed, pool, server, virtual
from tests.topology.helpers.lab import CALM, instance
from tests.topology.helpers.net import inside
from tests.unit.config.helpers.files import source

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 80

GATEWAY = "10.71.12.1"


@pytest.fixture
def bed(tmp_path: Path) -> Iterator[TrafficBed]:
    with contextlib.closing(TrafficBed(tmp_path, directors=2)) as made:
        yield made


def start(bed: TrafficBed, servers: str, *more_vips: str) -> None:
    for name, priority in (("d1", 150), ("d2", 100)):
        more = f"virtual_ipaddress_excluded {{\n{VIP6}/128\n}}\n"
        bed.start(instance(priority=priority, interval=CALM, vips=(f"{VIP}/32", *more_vips), more=more) + servers, name)
        bed.until(lambda: bed.directors["d1"].holds(VIP), what="d1 is master")
    bed.until(lambda: str(PORT) in bed.directors["d2"].run("ipvsadm", "-Sn"), what="d2 has its table")
    for daemon in bed.daemons.values():  # the workers start independently of each other
        bed.until(lambda daemon=daemon: "Startup complete" in daemon.log(), what="all workers run")
    bed.until(lambda: bed.daemons["d2"].instance("VI_1")["state"] == "BACKUP", what="d2 can take over")


def run(
    bed: TrafficBed, capsys: pytest.CaptureFixture[str], check: str | None = None, timeout: int | None = 0
) -> tuple[int, str]:
    status = try_failover(check=check, timeout=timeout, socket=bed.daemons["d1"].socket)
    return status, "".join(capsys.readouterr())


def test_direct_routing(bed: TrafficBed, capsys: pytest.CaptureFixture[str]) -> None:
    bed.answer_through("DR")
    # The only real server for IPv6 is the director that asks.
    own = f"real_server fd77::{DIRECTORS['d1']} {PORT} {{\n}}\n"
    start(bed, virtual(pool(method="DR"), method="DR") + virtual(own, method="DR", family="inet6"))
    status, output = run(bed, capsys)
    assert (status, f"answered on {VIP} 80/tcp and {VIP6} 80/tcp." in output) == (0, True), output
    assert "forwarded to this machine" in output
    states = {line.split()[2] for line in bed.directors["d2"].run("ipvsadm", "-Lnc").splitlines() if VIP in line}
    assert states <= {"CLOSE"}, "a half-open connection would count for 60 s"

    host = next(iter(bed.servers.values()))
    host.run_ip(f"address del {VIP}/32 dev lo")
    status, output = run(bed, capsys)
    assert status == 1, output
    assert "connections got no answer" in output
    host.run_ip(f"address add {VIP}/32 dev lo")

    # The IPVS table of d1 takes the request of a check there.
    check = f"bash -c ': < /dev/tcp/{VIP}/{PORT}' & sleep 1; kill $! 2> /dev/null; true"
    with inside(bed.directors["d1"].namespace):
        status, output = run(bed, capsys, check=check, timeout=None)
    assert (status, "the IPVS table of this machine has taken a connection" in output) == (1, True), output

    bed.reload(instance(priority=100, interval=CALM, vips=(f"{VIP}/32",)), "d2")
    status, output = run(bed, capsys)
    assert (status, f"does not serve {VIP} 80/tcp and {VIP6}." in output) == (1, True), output


def test_nat_with_the_gateway_of_the_real_servers(bed: TrafficBed, capsys: pytest.CaptureFixture[str]) -> None:
    def set_gateway(gateway: str) -> None:
        for host in bed.servers.values():
            host.run_ip("link set eth0 down", f"route replace default via {gateway}")

    set_gateway(GATEWAY)
    start(bed, virtual(pool()), f"{GATEWAY}/24 dev eth1")
    status, output = run(bed, capsys)
    assert (status, f"answered on {VIP} 80/tcp." in output) == (0, True), output

    set_gateway(f"10.71.12.{DIRECTORS['d1']}")  # this works only while d1 is master
    status, output = run(bed, capsys)
    assert (status, "the answer comes from 10.71.12.1" in output) == (1, True), output
    assert "default gateway of this real server" in " ".join(output.split())


@pytest.mark.release
def test_a_check_counts_only_connections_to_its_vips(bed: TrafficBed) -> None:
    bed.answer_through("DR")
    text = virtual(pool(method="DR"), method="DR")
    text += virtual(f"real_server fd77::{DIRECTORS['d1']} {PORT} {{\n}}\n", method="DR", family="inet6")
    start(bed, text)
    servers = load(source(text)).config.virtual_servers

    async def connect(address: str) -> str:
        with contextlib.suppress(OSError):
            socket.create_connection((address, PORT), timeout=0.5).close()
        return ""

    with inside(bed.directors["d2"].namespace):
        for tested, used in product((VIP, VIP6), repeat=2):
            _, seen = asyncio.run(watch_check(partial(connect, used), {ip_address(tested)}, servers))
            assert ("IPVS" in seen) == (tested == used), (tested, used)


@pytest.mark.release
def test_the_probes_leave_room_below_uthreshold(bed: TrafficBed, capsys: pytest.CaptureFixture[str]) -> None:
    bed.answer_through("DR")
    weights = {"rs1": 17, "rs2": 15}
    servers = (server(name, method="DR", weight=weight, more="uthreshold 10") for name, weight in weights.items())
    start(bed, virtual("".join(servers), method="DR", scheduler="wrr"))
    clients = f"for n in 1 2 3 4 5; do : < /dev/tcp/{VIP}/{PORT} || exit; done"
    status, output = run(bed, capsys, check=shlex.join(bed.client.command("bash", "-c", clients)), timeout=None)
    assert status == 0, output
    assert "the check succeeded" in " ".join(output.split())
    assert f"may not have reached every real server of {VIP} {PORT}/tcp" in " ".join(output.split())
    assert "uthreshold" in output
