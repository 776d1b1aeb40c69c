"""A pair with an IPv6 VIP in an IPv4 instance, on which IPv6 is turned off."""

from __future__ import annotations

import pytest

from pyvrrp.cli.failover import failover
from pyvrrp.observe.control import read_status
from pyvrrp.observe.others import Outlook
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import CALM, Lab, instance

pytestmark = pytest.mark.root

VIP_6 = "2001:db8::100"
SETTING = "net.ipv6.conf.eth0.disable_ipv6"


def test_failover_is_refused_if_only_the_backup_lacks_ipv6(lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    more = f"keep_connections\nvirtual_ipaddress_excluded {{\n{VIP_6}/64\n}}"
    lab.hosts["d2"].run("sysctl", "-w", f"{SETTING}=1")
    lab.start("d1", OURS, instance(priority=150, interval=CALM, more=more))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, interval=CALM, more=more))
    lab.until_backup("d2")
    assert [vip["address"] for vip in lab.daemons["d2"].show()["disabled_ipv6"]] == [VIP_6]
    socket = lab.daemons["d1"].socket

    def outlook() -> Outlook | None:
        takeover = read_status(socket).takeovers.get("VI_1")
        return takeover.outlook if takeover else None

    lab.until(lambda: outlook() is Outlook.IMPAIRED, what="d1 knows that d2 lacks IPv6")
    assert failover(socket=socket) == 1
    assert SETTING in capsys.readouterr().err

    lab.hosts["d1"].run("sysctl", "-w", f"{SETTING}=1")
    lab.until(lambda: outlook() is Outlook.SERVED, what="d1 knows that it lacks IPv6 too")
    assert failover(socket=socket) == 0
    lab.until_master("d2")
