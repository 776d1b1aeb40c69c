"""A real server loses its power while open connections fill the conntrack table, with the files of `pyvrrp init`."""

from __future__ import annotations

import socket
from contextlib import ExitStack, closing

import pytest

from pyvrrp.kernel.process.system import raise_open_files
from tests.faults.peaks import REQUEST, SITES, SMALL, crowd, prepare
from tests.faults.sites import SERVERS, FaultSite
from tests.kernel.helpers.full_tables import FullTables
from tests.topology.helpers.net import inside
from tests.topology.helpers.waiting_clients import is_established

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.usefixtures("high_priority")]
COST = 60

DEAD, LIVING = SERVERS["NAT"]


def open_sessions(site: FaultSite, stack: ExitStack) -> dict[str, list[socket.socket]]:
    """Return two connections for each real server."""
    sessions: dict[str, list[socket.socket]] = {DEAD: [], LIVING: []}
    for _ in range(4):
        with inside(site.client.namespace):
            session = stack.enter_context(socket.create_connection(site.target, 10))
        assert is_answered(session)
        rows = [row.split() for row in site.hosts["d1"].run("ipvsadm", "-Lnc").splitlines()]
        (server,) = (row[-1] for row in rows if "{}:{}".format(*session.getsockname()) in row)
        sessions[server.partition(":")[0]].append(session)
    return sessions


def is_answered(session: socket.socket) -> bool:
    session.sendall(REQUEST)
    return session.recv(4096).startswith(b"HTTP/1.1 204")


def test_it_leaves_the_pool_and_its_clients_are_reset() -> None:
    raise_open_files(20_000)
    with closing(FaultSite(SITES["server"])) as site, ExitStack() as stack:
        prepare(site)
        site.begin()
        sessions = open_sessions(site, stack)
        stack.enter_context(FullTables()).shrink_conntrack(SMALL)
        stack.enter_context(crowd(site, "d1", site.target))
        site.until(lambda: "conntrack table of this machine is full" in site.log("d1"), "a check cannot leave")
        server = next(host for host in site.net.hosts if host.name == "s0")
        site.net.switch.run_ip(f"link set {site.net.port(server, 'eth0')} nomaster")
        sending, waiting = sessions[DEAD]
        sending.sendall(REQUEST)

        def weights() -> list[str]:
            rules = site.hosts["d1"].run("ipvsadm", "-Sn").splitlines()
            return [rule.split("-w ")[1].split()[0] for rule in sorted(rules) if "-w " in rule]

        site.until(lambda: weights() == ["0", "1"], "only the dead server loses its weight")
        site.until(lambda: not is_established(sending) and not is_established(waiting), "its clients are reset")
        site.until(lambda: f"of the real server {DEAD}:80" in site.log("d1"), "the log counts them")
        assert all(map(is_answered, sessions[LIVING]))
        assert site.takeovers() == 1
        assert "cannot add connections to IPVS" not in site.log("d1")
