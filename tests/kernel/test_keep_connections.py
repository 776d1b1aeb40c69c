"""Connections through IPVS continue after a takeover (`keep_connections`)."""

from __future__ import annotations

import contextlib
import socket
from pathlib import Path

import pytest

from pyvrrp.kernel.lvs.ipvs_listing import read_connections
from pyvrrp.wire import ipvs_connections as wire
from tests.kernel.helpers.copying_pair import INSIDE, configuration, copied
from tests.kernel.helpers.traffic_bed import CLIENT, VIP, TrafficBed
from tests.topology.helpers.net import inside

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 125

FORGED = 5555
"""The client's port in a copy that another user makes."""


def active(bed: TrafficBed, director: str) -> int:
    """Number of connections for which `pyvrrp drain --wait` waits."""
    services = bed.daemons[director].part("lvs")["virtual_servers"]
    return sum(server["active_connections"] for service in services for server in service["real_servers"])


def test_connections_continue_after_a_takeover(tmp_path: Path) -> None:
    with contextlib.closing(TrafficBed(tmp_path, directors=2)) as bed:
        bed.answer_through("DR")
        for host in bed.servers.values():
            host.run_ip(f"route replace {CLIENT}/32 via {INSIDE}")
        bed.start(configuration(150), "d1")
        bed.until(lambda: bed.directors["d1"].holds(VIP) and len(bed.table("d1")) == 12, what="d1 balances")
        with contextlib.ExitStack() as stack:
            opened = [stack.enter_context(contextlib.closing(bed.connect(family))) for family in 2 * ["inet", "inet6"]]
            questions = [connection.ask for connection in opened[:2]]  # the others are silent
            questions += [stack.enter_context(bed.datagrams()) for _ in range(3)]
            before = [ask() for ask in questions]
            bed.start(configuration(100), "d2")  # long after the connections
            bed.until(lambda: copied(bed, "d2") == 7, what="d2 has the connections")
            for device in ("eth0", "eth1"):
                bed.net.set_cable(bed.directors["d1"], device, up=False)
            bed.until(lambda: bed.directors["d2"].holds(VIP), what="d2 takes over")
            bed.until(
                lambda: active(bed, "d2") == 0, what="no connection is active, because all could have ended with d1"
            )
            assert [ask() for ask in questions] == before, bed.describe()
            bed.until(lambda: active(bed, "d2") == 2, what="the connections with packets are active")
            assert all(connection.ask() for connection in opened[2:]), bed.describe()
            bed.until(lambda: active(bed, "d2") == 4, what="all connections are active")


@pytest.mark.release
def test_a_short_persistence_is_short_after_a_takeover(tmp_path: Path) -> None:
    persistent = "persistence_timeout 120"
    with contextlib.closing(TrafficBed(tmp_path, directors=2)) as bed:
        for server in bed.servers.values():
            server.run_ip(f"route replace {CLIENT}/32 via {INSIDE}")
        bed.start(configuration(150, persistent), "d1")
        bed.until(lambda: bed.directors["d1"].holds(VIP) and len(bed.table("d1")) == 12, what="d1 balances")
        bed.connect().close()
        bed.start(configuration(100, persistent), "d2")
        bed.until(lambda: lines(bed, 0), what="d2 has the client's real server")
        real_server = lines(bed, 0)[0][5]
        for device in ("eth0", "eth1"):
            bed.net.set_cable(bed.directors["d1"], device, up=False)
        bed.until(
            lambda: [(line[5], int(line[8]) <= 120) for line in lines(bed, 0)] == [(real_server, True)],
            what="the client has its real server for the configured time",
        )


def lines(bed: TrafficBed, client_port: int) -> list[list[str]]:
    """The connections of d2 from this port; 0: those that say which real server a client gets."""
    with inside(bed.directors["d2"].namespace):
        found = [line.decode().split() for line in read_connections(max_rows=10_000, max_seconds=60).lines]
    return [line for line in found if int(line[2], 16) == client_port]


@pytest.mark.parametrize("other_daemon", [False, pytest.param(True, marks=pytest.mark.release)])
def test_a_backup_has_the_persistence_and_no_copies_of_other_users(tmp_path: Path, other_daemon: bool) -> None:
    persistent = "persistence_timeout 3600"
    backup = configuration(100, persistent, adverts=100)  # it must not get the client, not even for a moment
    with contextlib.closing(TrafficBed(tmp_path, directors=2)) as bed:
        host = bed.directors["d2"]
        for server in bed.servers.values():
            server.run_ip(f"route replace {CLIENT}/32 via {INSIDE}")
        if other_daemon:  # as ipvsadm.service of Debian does
            host.run("ipvsadm", "--start-daemon", "backup", "--mcast-interface", "eth1", "--syncid", "7")
        bed.start(configuration(150, persistent), "d1")
        bed.until(lambda: bed.directors["d1"].holds(VIP) and len(bed.table("d1")) == 12, what="d1 balances")
        bed.start(backup, "d2")
        bed.connect().close()
        bed.until(lambda: lines(bed, 0), what="d2 has the client's real server")
        assert int(lines(bed, 0)[0][8]) > 3500
        if other_daemon:
            return
        client, service = (socket.inet_aton(address).hex() for address in (CLIENT, VIP))
        line = f"TCP {client} {FORGED:04x} {service} 0050 {client} 0050 ESTABLISHED 900"
        record = wire.encode(line.encode().split(), {})
        with inside(host.namespace), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as user:
            user.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton("127.0.0.1"))
            user.sendto(wire.message([record]), ("224.0.0.81", 8848))
        with contextlib.closing(bed.connect()) as later:
            port = later._socket.getsockname()[1]
            bed.until(lambda: lines(bed, port), what="d2 has the next connection")
        assert lines(bed, FORGED) == []
        without = backup.replace("keep_connections", "")

        def left() -> list[bool]:
            return [bool(host.run("ipvsadm", "-L", "--daemon").strip()), "ingress" in host.run("tc", "qdisc")]

        bed.reload(without, "d2")
        bed.until(lambda: not any(left()), what="the daemon of IPVS and its filter are gone")
        bed.reload(backup, "d2")
        bed.until(lambda: all(left()), what="they are back")
        bed.daemons["d2"].kill()
        bed.start(without, "d2")
        bed.until(lambda: not any(left()), what="the next start removes them")
