"""Log lines that people search for: both daemons write them in the same order."""

from __future__ import annotations

import pytest

from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root

MORE = "track_script {\nfit\n}\nvirtual_ipaddress_excluded {\n2001:db8::5/64\n}\n"
STARTS = [
    "(VI_1) removing VIPs.",
    "(VI_1) removing E-VIPs.",
    "VRRP_Script(fit) succeeded",
]
TAKES_OVER = [
    "(VI_1) Receive advertisement timeout",
    "(VI_1) Entering MASTER STATE",
    "(VI_1) setting VIPs.",
    "(VI_1) setting E-VIPs.",
    f"(VI_1) Sending/queueing gratuitous ARPs on eth0 for {VIP}",
    f"Sending gratuitous ARP on eth0 for {VIP}",
    "Sending unsolicited Neighbour Advert on eth0 for 2001:db8::5",
]
FAILS = [
    "VRRP_Script(fit) failed (exited with status 1)",
    "(VI_1) Entering FAULT STATE",
    "(VI_1) sent 0 priority",
    "(VI_1) removing VIPs.",
    "(VI_1) removing E-VIPs.",
]
LOSES_THE_LINK = ["Netlink reports eth0 down", "Netlink reports eth0 up"]
STOPS = ["Stopping", "(VI_1) sent 0 priority", "(VI_1) removing VIPs.", "(VI_1) removing E-VIPs."]


def test_lines_with_details(lab: Lab, program: str) -> None:
    flag = lab.directory / "fit"
    flag.touch()
    script = f'vrrp_script fit {{\nscript "/usr/bin/test -e {flag}"\ninterval 1\ntimeout 60\n}}\n'
    lab.start("d1", program, script, instance(more=MORE))
    log = lab.daemons["d1"].log

    def until_announced() -> None:
        """Wait until the last line of a takeover is there, after its first one."""
        lab.until_master("d1")
        lab.until(lambda: TAKES_OVER[-1] in log().rpartition(TAKES_OVER[0])[2], what="the announcements are logged")

    until_announced()
    removals = log().count("removing E-VIPs")
    flag.unlink()
    lab.until(lambda: log().count("removing E-VIPs") == removals + 1, what="the script has failed")
    flag.touch()
    until_announced()
    lab.set_cable("d1", up=False)
    lab.until(lambda: LOSES_THE_LINK[0] in log() and not lab.holders(), what="the link is down")
    lab.set_cable("d1", up=True)
    until_announced()
    lab.stop("d1")
    lines = iter(line.partition(": ")[2] for line in log().splitlines())
    for text in (*STARTS, *TAKES_OVER, *FAILS, *TAKES_OVER, *LOSES_THE_LINK, *TAKES_OVER, *STOPS):
        assert text in lines, f"not there, or too early: {text}"
