"""Connected directors compare the ports on which they serve a VIP."""

from __future__ import annotations

from contextlib import closing
from subprocess import CompletedProcess

import pytest

from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.listeners import Listeners

pytestmark = pytest.mark.root
VIP = "192.0.2.100"


def test_no_failover_while_the_backup_lacks_a_port(lab: Lab) -> None:
    def run(name: str, *words: str) -> CompletedProcess[str]:
        return pyvrrp(*words, "--socket", lab.daemons[name].socket)

    def reported() -> list[str]:
        others = lab.daemons["d1"].show()["other_directors"] or ()
        return [
            failure["name"]
            for other in others
            for counterpart in other["instances"]
            for failure in counterpart["failed_trackers"]
        ]

    with closing(Listeners()) as listeners:
        listeners.tcp(lab.hosts["d1"], 80, 443, address=VIP)
        listeners.tcp(lab.hosts["d1"], 22)  # not a service of the VIP
        listeners.tcp(lab.hosts["d2"], 443)
        listeners.tcp(lab.hosts["d2"], 80, address=lab.address("d2"))
        more = "keep_connections\n    down_timer_adverts 15"  # d2 stays backup, even if d1 pauses
        lab.start("d1", OURS, instance(priority=150, vips=(f"{VIP}/24",), more=more))
        lab.until_master("d1")
        lab.start("d2", OURS, instance(vips=(f"{VIP}/24",), more=more))
        lab.until(lambda: reported() == [f"80 of {VIP}"], within=60, what="d1 knows the closed port")
        status, failover = run("d1", "status", "--takeover"), run("d1", "failover")
        assert (status.returncode, f"TCP port 80 of {VIP} is closed there" in status.stdout) == (13, True)
        assert (failover.returncode, "TCP port 80" in failover.stderr) == (1, True)
        assert f"TCP port 80 of {VIP} is closed here" in run("d2", "show").stdout
        listeners.tcp(lab.hosts["d2"], 80, address=VIP)
        lab.until(lambda: not reported(), within=60, what="d1 knows that the port is open")
        assert run("d1", "status", "--takeover").returncode == 0
        assert lab.daemons["d2"].show()["closed_ports"] == []
