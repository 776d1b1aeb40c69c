"""Log lines that people search for: both daemons write them in the same order."""

from __future__ import annotations

import os
import re
import signal
from functools import partial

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


def test_lines_about_an_election(lab: Lab, program: str) -> None:
    flag = lab.directory / "fit"
    flag.touch()
    script = f'vrrp_script fit {{\nscript "/usr/bin/test -e {flag}"\ninterval 1\ntimeout 60\nweight 20\n}}\n'
    lab.start("d1", program, script, instance(more="track_script {\nfit\n}\n"))
    lab.until_master("d1")
    lab.start("d2", program, instance(priority=110))
    lab.until_backup("d2")
    flag.unlink()
    lab.until_logged("d1", "(VI_1) Changing effective priority from 120 to 100")
    lab.until_logged("d1", "(VI_1) Master received advert from 192.0.2.2 with higher priority 110, ours 100")
    lab.until_logged("d1", "(VI_1) Entering BACKUP STATE")


def test_words_of_alerts(lab: Lab, program: str) -> None:
    """The lines about a split brain or a crash differ, but have these words."""
    differences = {
        "received an invalid passwd!": ({"password": "one"}, {"password": "two"}),
        "advertisement interval mismatch": ({}, {"interval": 2}),
        "wrong (VRRP )?version": ({}, {"version": 3}),
    }
    for side, name in enumerate(("d1", "d2")):
        settings = [{"version": 2, "interval": 1, **pair[side]} for pair in differences.values()]
        blocks = [
            instance(f"V{n}", vrid=60 + n, vips=(f"192.0.2.{60 + n}/24",), **own) for n, own in enumerate(settings)
        ]
        lab.start(name, program, *blocks)
    daemon = lab.daemons["d1"]
    for number, words in enumerate(differences):
        lab.until(partial(lambda pattern: re.search(pattern, daemon.log()), rf"\(V{number}\) .*{words}"), what=words)
    worker = daemon.vrrp_worker()
    os.kill(worker, signal.SIGKILL)
    lab.until_logged("d1", f"VRRP child process({worker}) died: Respawning")
