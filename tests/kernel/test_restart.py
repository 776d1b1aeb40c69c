"""``pyvrrp restart`` keeps the IPVS table, announced addresses and the states of the real servers."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import BIN, OURS, Daemon
from tests.topology.helpers.net import Net
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 10

CONF = """
global_defs {
    lvs_timeouts tcp 901
}
virtual_server 10.77.0.1 80 {
    lvs_sched rr
    lvs_method NAT
    protocol TCP
    delay_loop 600
    announce dev lo
    announce_linger 1
    real_server 10.71.12.11 80 {
    }
    real_server 127.0.0.1 9 {
        TCP_CHECK {
            connect_timeout 10
            retry 0
            warmup 0
        }
    }
}
"""

REMOVED = """
virtual_server 10.77.0.2 80 {
    lvs_sched rr
    lvs_method NAT
    protocol TCP
    announce dev lo
    announce_linger 600
    real_server 10.71.12.12 80 {
    }
}
"""
"""The restart removes it."""


def test_a_restart_keeps_the_table_and_the_failed_server(tmp_path: Path) -> None:
    with contextlib.closing(Net()) as net:
        director = net.add_host("director")
        with Daemon(OURS, director, tmp_path, CONF + REMOVED) as daemon:

            def server() -> dict[str, object]:
                service = daemon.part("lvs")["virtual_servers"][0]
                found: dict[str, object] = service["real_servers"][1]
                return found

            until(lambda: "Startup complete" in daemon.log(), "the start", describe=daemon.log)
            until(lambda: not server()["alive"], "the failed check", describe=daemon.log)
            until(lambda: director.holds("10.77.0.1"), "the address is announced", describe=daemon.log)
            table, since = director.run("ipvsadm", "-Sn").splitlines(), server()["since"]
            kept = [line for line in table if "10.77.0.1:80" in line]
            assert (len(kept), len(table)) == (2, 4)
            daemon.conf.write_text(CONF)
            restart = [BIN / "pyvrrp", "restart", "--socket", daemon.socket]
            done = subprocess.run(restart, capture_output=True, text=True, timeout=100)
            assert done.returncode == 0, done.stdout + done.stderr + daemon.log()

            assert director.run("ipvsadm", "-Sn").splitlines() == kept
            assert server()["since"] == since, "its first check did not run again"
            assert daemon.log().count("TCP_CHECK on service [127.0.0.1]:tcp:9 failed") == 1
            assert "changed by another program" not in daemon.log()
            assert daemon.log().count("Announcing 10.77.0.1/32") == 1
            assert "Withdrawing 10.77.0.1" not in daemon.log()
            assert daemon.stop() == 0
        assert director.run("ipvsadm", "-Sn") == ""
        assert "10.77.0.1" not in director.run("ip", "route", "show", "table", "local")
        assert director.run("sysctl", "-n", "net.ipv4.vs.sloppy_tcp") == "0\n"
