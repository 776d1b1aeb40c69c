"""A forgotten `pyvrrp resume` does not keep the VIP on a master that cannot serve."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import CALM, Lab, instance
from tests.topology.helpers.listeners import Listeners

pytestmark = pytest.mark.root

POOL = """virtual_server 192.0.2.100 80 {
    protocol TCP
    lb_kind DR
    delay_loop 1
    retry 0
    warmup 0
    real_server 127.0.0.1 80 {
        TCP_CHECK {
            connect_timeout 1
        }
    }
}
"""


def hand_over(lab: Lab) -> None:
    lab.until_master("d1")
    lab.until_backup("d2")
    lab.until(lambda: pyvrrp("failover", "--socket", lab.daemons["d1"].socket).returncode == 0, what="d1 hands over")
    lab.until_master("d2")


def until_resumed(lab: Lab) -> None:
    lab.until(lambda: lab.holders() == ["d1"], within=60, what="d1 takes over")
    assert lab.daemons["d1"].instance("VI_1")["failover"] == "off"
    assert "pyvrrp failover has ended, so that this director replaces the master" in lab.daemons["d1"].log()


@pytest.mark.parametrize("more", ["", pytest.param("keep_connections", marks=pytest.mark.release)])
def test_the_master_loses_its_servers(lab: Lab, more: str) -> None:
    servers = {name: Listeners() for name in lab.hosts}
    try:
        for name, priority in (("d1", 150), ("d2", 100)):
            servers[name].tcp(lab.hosts[name], 80, address="127.0.0.1")
            lines = f"nopreempt\n track_virtual_servers\n {more}"
            lab.start(name, OURS, instance(priority=priority, interval=CALM, more=lines), POOL)
            lab.until_master("d1")
        hand_over(lab)
        servers.pop("d2").close()
        until_resumed(lab)
    finally:
        for listeners in servers.values():
            listeners.close()


@pytest.mark.release
@pytest.mark.parametrize("more", ["", "keep_connections"])
def test_a_tracker_with_a_weight_fails_on_the_master(lab: Lab, tmp_path: Path, more: str) -> None:
    for name, priority in (("d1", 150), ("d2", 140)):
        script = (
            f'vrrp_script web {{\n script "/usr/bin/test ! -e {tmp_path}/{name}.dead"\n user root\n weight -20\n}}\n'
        )
        lines = f"track_script {{\n web\n }}\n {more}"
        lab.start(name, OURS, script, instance(priority=priority, interval=CALM, more=lines))
        lab.until_master("d1")
    hand_over(lab)
    (tmp_path / "d2.dead").touch()
    until_resumed(lab)
