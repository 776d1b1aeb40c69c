"""Capabilities of the daemon's processes. Scripts have the same rights as with keepalived."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.kernel.process.rights import NUMBERS
from tests.topology.helpers.commands import watched_address
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root

SERVERS = "virtual_server 192.0.2.50 80 {\n protocol TCP\n real_server 192.0.2.1 81 {\n  TCP_CHECK {\n  }\n }\n}\n"


def status(pid: int) -> dict[str, str]:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return {name: text.strip() for name, _, text in (line.partition(":") for line in lines)}


def workers(lab: Lab) -> dict[str, int]:
    return lab.daemons["d1"].worker_pids()


def kept(pid: int) -> set[str]:
    mask = int(status(pid)["CapEff"], 16)
    if status(pid)["NoNewPrivs"] == "1":
        assert status(pid)["CapEff"] == status(pid)["CapPrm"]
    found = {name for name, number in NUMBERS.items() if mask >> number & 1}
    assert mask == sum(1 << NUMBERS[name] for name in found)
    return found


def test_a_reload_that_adds_scripts_replaces_the_worker_without_a_failover(lab: Lab, tmp_path: Path) -> None:
    lab.start("d1", OURS, instance(priority=150), SERVERS)
    lab.until_master("d1")
    before = workers(lab)
    assert kept(before["vrrp"]) == {"CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_DAC_OVERRIDE"}
    assert status(before["vrrp"])["NoNewPrivs"] == "1"
    assert kept(before["checkers"]) == kept(before["vrrp"]) | {"CAP_NET_BIND_SERVICE"}

    script = tmp_path / "notify"
    script.write_text("#!/bin/sh\nip address add 192.0.2.77/32 dev lo && mknod $0.null c 1 3 && touch $0.done\n")
    script.chmod(0o755)
    check = 'vrrp_script check {\n script "/usr/bin/test -r /etc/passwd" nobody\n interval 1\n timeout 60\n}\n'
    notify = f'notify_master "{script}" root\n track_script {{\n check\n }}'
    with watched_address(lab):
        lab.reload("d1", check, instance(priority=150, vips=(f"{VIP}/24", "192.0.2.101/24"), more=notify), SERVERS)
        lab.until(lambda: "Reload complete" in lab.daemons["d1"].log(), what="the reload is complete")
    after = workers(lab)
    assert (after["vrrp"] != before["vrrp"], after["checkers"]) == (True, before["checkers"])
    assert kept(after["vrrp"]) == {"CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_DAC_OVERRIDE", "CAP_SYS_PTRACE"}
    assert lab.holders("192.0.2.101") == ["d1"], "the new configuration is in effect"
    assert {advert.priority for advert in lab.adverts("d1")} == {150}, "no advertisement of priority 0"
    lab.until(lambda: "VRRP_Script(check) succeeded" in lab.daemons["d1"].log(), what="the script ran")
    assert "Entering FAULT" not in lab.daemons["d1"].log()

    lab.set_cable("d1", up=False)
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "FAULT", what="d1 has a fault")
    lab.set_cable("d1", up=True)
    lab.until(script.with_suffix(".done").exists, what="the script ran with all rights of root")
    assert lab.hosts["d1"].holds("192.0.2.77")
