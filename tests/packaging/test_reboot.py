"""Plays "Drain at each reboot" of docs/drain.md with the real systemd, the shipped unit, and Debian's HAProxy."""

from __future__ import annotations

import json
import re
import shutil
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.packaging.helpers.booted_pair import BOOT, IS_DOWN, PROXY, SHUTDOWN, SYSTEM, ask, boot_pair
from tests.packaging.helpers.director import CONF, VIP, BootedDirector
from tests.releases import ROOT
from tests.topology.helpers.net import Net, inside
from tests.waiting import until

pytestmark = [
    pytest.mark.release,
    pytest.mark.root,
    pytest.mark.skipif(not shutil.which("/usr/sbin/haproxy"), reason="needs haproxy"),
]

PAGE = (ROOT / "docs/drain.md").read_text().partition("## Drain at each reboot")[2]
STEPS = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)[0]
IS_CONNECTED = "pyvrrp show | grep -F '192.0.2.2 would take over'"
"""`pyvrrp status --takeover` also succeeds on a backup, and a restarted master is one for a moment."""


def stop_order(director: BootedDirector) -> list[dict[str, str]]:
    findings = json.loads(director("pyvrrp doctor --json --listen 0", None))["findings"]
    return [found for found in findings if found["check"] == "stop-order"]


def set_up(first: BootedDirector, second: BootedDirector) -> None:
    first(f"pyvrrp init --force {CONF} /run/second.conf --interface eth0 --vip {VIP}/24 --service haproxy")
    second.write(CONF, first("cat /run/second.conf") + "\n")
    for name, director in (("first", first), ("second", second)):
        director.write("/etc/haproxy/haproxy.cfg", PROXY.format(name))
        director.write(f"{SYSTEM}/pyvrrp.service.d/short.conf", "[Service]\nTimeoutStopSec=5\n")
        director(f"chmod 600 {CONF}; sed -i /nopreempt/d {CONF}")
        director(f"systemctl daemon-reload; systemctl enable --now haproxy pyvrrp\n{STEPS}")

    first.write(f"{SYSTEM}/late.target", "[Unit]\nAfter=pyvrrp.service\n")
    first.write(f"{SYSTEM}/haproxy.service.d/late.conf", "[Unit]\nAfter=late.target\n")
    first("systemctl daemon-reload")
    (cycle,) = stop_order(first)
    assert (bool(cycle["command"]), "cycle" in str(cycle)) == (False, True)
    first(f"rm {SYSTEM}/haproxy.service.d/late.conf; systemctl daemon-reload")
    (found,) = stop_order(first)
    first(found["command"])
    assert stop_order(first) == []
    first.until(IS_CONNECTED)


@pytest.mark.timeout(600)
def test_a_reboot_breaks_no_connection(tmp_path: Path) -> None:
    with ExitStack() as stack:
        net = stack.enter_context(closing(Net()))
        net.add_bridge("br0")
        client = net.add_host("client")
        net.connect(client, "eth0", "br0", "192.0.2.50/24")
        first, second = boot_pair(stack, net, tmp_path)
        stack.callback(lambda: sys.stdout.write(f"{first.journal()}\n\n{second.journal()}"))  # shown after a failure
        set_up(first, second)

        def connect() -> HTTPConnection:
            connection = stack.enter_context(closing(HTTPConnection(VIP, timeout=20)))
            connection.auto_open = False
            with inside(client.namespace):
                connection.connect()
            return connection

        def until_served_by(name: str, lasting: float = 0) -> None:
            def is_served() -> bool:
                with closing(connect()) as connection:
                    return ask(connection) == name

            until(is_served, f"{name} gets new connections", within=60, lasting=lasting, describe=first.journal)

        old = connect()
        assert ask(old) == "first"
        first(SHUTDOWN)
        until_served_by("second", lasting=6)  # longer than TimeoutStopSec
        first.until("! ss -Hltn sport = 80 | grep -q .")
        assert first.show("SubState") == "stop", first.journal()
        assert (ask(old), old.sock) == ("first", None), "the soft stop closes the connection after its next response"
        first.until(IS_DOWN)
        assert first.show("Result") == "success"

        old = connect()
        assert ask(old) == "second"
        first(BOOT)
        proxy = first.show("MainPID", "haproxy")
        until_served_by("first", lasting=1)
        assert ask(old) == "second"

        # The last step of a package upgrade succeeds, and the drain continues.
        first.write("/run/steps", (ROOT / "conf/package/steps").read_text().replace("/usr/bin/", "/opt/pyvrrp/bin/"))
        output = first("sh /run/steps restart 2>&1")
        assert ("would end the drain" in output, "then run: pyvrrp restart" in output) == (True, True), output
        assert ask(old) == "second"
        old.close()

        first(f"printf 'global_defs {{\\n keep_state_on_restart\\n}}\\n' >>{CONF}; pyvrrp reload")
        first.until(IS_CONNECTED)
        first("systemctl restart pyvrrp")
        assert first.journal().count("draining for up to 60 s") == 1
        until_served_by("first")

        # Neither a start nor a stop of pyvrrp alone ends HAProxy.
        first.until(IS_CONNECTED)
        old = connect()
        assert ask(old) == "first"
        first("systemctl stop --no-block pyvrrp")
        until_served_by("second", lasting=3)
        assert (ask(old), ask(old)) == ("first", "first")
        old.close()
        first("systemctl stop pyvrrp")
        assert first.show("MainPID", "haproxy") == proxy
