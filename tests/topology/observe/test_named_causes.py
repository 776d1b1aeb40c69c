"""Causes that only the log or the network had: a failed notify script, and a copy of a director with its address."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.findings import conf, doctor, of
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root


def test_a_failed_notify_script_is_shown_also_after_a_restart(lab: Lab) -> None:
    def run(*words: str) -> str:
        return pyvrrp(*words, "--socket", lab.daemons["d1"].socket).stdout

    lab.start("d1", OURS, instance(more="notify_master /bin/false root"))
    lab.until_master("d1")
    text = "The last run of notify_master of VI_1 failed: /bin/false ended with status 1."
    lab.until(lambda: text in run("show", "VI_1"), what="show names the script")
    assert run("restart")
    assert text in run("show")


@pytest.mark.parametrize("more", ["", "use_vmac", "unicast_peer {\n192.0.2.2\n}"])
def test_a_copy_of_a_director_with_its_address(lab: Lab, tmp_path: Path, more: str) -> None:
    clone, own = lab.hosts["d2"], lab.address("d1")
    clone.run_ip("addr flush dev eth0", f"addr add {own}/24 dev eth0")
    lab.start("d1", OURS, instance(priority=150, more=more))
    lab.until_master("d1")
    found = doctor(clone, conf(tmp_path, instance(more=more)), "--listen", "1")
    (duplicate,) = of(found, "duplicate-address", "address-in-use", "two-masters")
    assert duplicate["message"].startswith(f"another machine has {own}, the own address of this machine on eth0")
    assert "split brain" in duplicate["effect"]
