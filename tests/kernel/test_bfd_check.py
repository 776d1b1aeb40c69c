"""BFD_CHECK with pyvrrpd and with keepalived: a real server is in IPVS while its BFD session is up."""

from __future__ import annotations

import contextlib

import pytest

from tests.interop.helpers.bfd_neighbors import session
from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Net
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 15

INTERVAL, MULTIPLIER = 300, 5
SERVICE = """virtual_server 10.77.0.1 80 {
    lvs_sched rr
    lvs_method DR
    protocol TCP
    real_server 192.0.2.2 80 {
        BFD_CHECK {
            name S
        }
    }
}
"""


@pytest.mark.parametrize("program", [OURS, KEEPALIVED])
def test_a_server_is_removed_when_its_session_goes_down(tmp_path, program) -> None:
    with contextlib.closing(Net()) as net:
        net.add_bridge("br0")
        director, server = net.add_host("d1"), net.add_host("rs")
        for number, host in ((1, director), (2, server)):
            net.connect(host, "eth0", "br0", f"192.0.2.{number}/24")

        def served() -> bool:
            return "192.0.2.2:80" in director.run("ipvsadm", "-Ln")

        conf = session("192.0.2.2", INTERVAL, MULTIPLIER) + SERVICE
        with Daemon(program, director, tmp_path, conf) as daemon:
            until(lambda: "RS([192.0.2.2]:tcp:80) is DOWN" in daemon.log(), "no session", describe=daemon.describe)
            until(lambda: not served(), "the server is out", describe=daemon.describe)
            theirs = session("192.0.2.1", INTERVAL, MULTIPLIER, "source_ip 192.0.2.2")
            with Daemon(KEEPALIVED, server, tmp_path, theirs) as neighbor:
                until(served, "the session brings the server", describe=daemon.describe)
                neighbor.kill()
            until(lambda: not served(), "the server is out again", describe=daemon.describe)
            assert "BFD check of [S] RS([192.0.2.2]:tcp:80) is UP" in daemon.log()
