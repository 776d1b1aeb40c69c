"""Three directors follow the steps that `pyvrrp init` prints, with VIPs of both families."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import URGENT, Lab
from tests.topology.helpers.machines import Machines
from tests.topology.helpers.provider import GATEWAY, Provider
from tests.waiting import until

pytestmark = pytest.mark.root
VIPS = ("fd00::10/64", "192.0.2.10/24", "192.0.2.11/24")
ADDRESSES = {"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3", "client": "192.0.2.50"}
FILE = "/etc/keepalived/keepalived.conf"
SYSTEMCTL = """#!/bin/sh
case "$*" in
*pyvrrp) exec "$0-pyvrrp" "$@" ;;
"restart nginx") nginx -e /dev/null -c /etc/keepalived/nginx.conf >/dev/null ;;
esac
"""
NGINX = """pid /run/nginx.pid; events {} http { access_log off;
server { listen [fd00::10]:80; listen 192.0.2.10:80; listen 192.0.2.11:80; return 200 NAME; } }"""


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with ExitStack() as stack:
        made = Machines(tmp_path, {name: [address] for name, address in ADDRESSES.items()}, stack)
        systemctl = tmp_path / "programs/systemctl"
        systemctl.rename(f"{systemctl}-pyvrrp")
        systemctl.write_text(SYSTEMCTL)
        systemctl.chmod(0o755)
        for number, name in enumerate(ADDRESSES, 1):
            made.run(name, f"ip addr add fd00::{number}/64 dev eth0 nodad; mkdir /var/lib/nginx")
            (tmp_path / name / "nginx.conf").write_text(NGINX.replace("NAME", name))
        yield made


def until_served_by(machines: Machines, name: str) -> None:
    request = "curl -gs -m 2 --noproxy '*' 'http://[fd00::10]' 192.0.2.10 192.0.2.11 || true"
    until(lambda: machines.run("client", request) == name * 3, f"{name} serves all VIPs")


def findings(machines: Machines, name: str, words: str) -> list[dict[str, str]]:
    found = json.loads(machines.run(name, "pyvrrp doctor --json --listen 0 || true"))["findings"]
    return [one for one in found if words in one["message"]]


def test_each_director_serves_all_vips(machines: Machines, tmp_path: Path) -> None:
    said = machines.run("a", f"pyvrrp init a b c --interface eth0 --service nginx --vip {' --vip '.join(VIPS)}")
    blocks = re.findall(r"(?:^ {5}\S.*\n)+", said.partition("\n1. ")[2], re.MULTILINE)
    simulate, start, *_, show, failover = blocks
    machines.run("a", simulate)
    for name in re.findall(rf"Copy (\w) to {FILE}", said):
        (tmp_path / name / "keepalived.conf").write_text(URGENT + machines.run("a", f"cat {name}"))
        machines.play([name], start)
    until_served_by(machines, "a")
    assert "MASTER" in machines.run("a", show)
    machines.run("a", failover)
    until_served_by(machines, "a")

    machines.run("c", "sysctl -w net.ipv6.conf.eth0.disable_ipv6=1")
    (found,) = findings(machines, "c", "IPv6 is off on eth0")
    machines.run("c", found["command"])

    machines.run("a", "kill $(cat /run/nginx.pid)")
    until_served_by(machines, "b")
    machines.run("b", "ip link set eth0 down")
    until_served_by(machines, "c")


def start_blocks(machines: Machines, name: str, options: str) -> list[str]:
    """Run `pyvrrp init`. Returns the blocks that start the daemon: with systemd, and perhaps without."""
    said = machines.run(name, f"pyvrrp init --force {FILE} second --interface eth0 {options}")
    blocks = re.findall(r"(?:^ {5}\S.*\n)+", said, re.MULTILINE)
    return [block for block in blocks if "--now pyvrrp" in block or "pyvrrpd" in block]


def test_no_line_starts_the_daemon_beside_a_cluster_with_its_id(machines: Machines, tmp_path: Path) -> None:
    start_blocks(machines, "a", "--vip 192.0.2.254/24 --virtual-router-id 10")
    machines.run("a", "systemctl start pyvrrp")
    until(lambda: "192.0.2.254/" in machines.run("a", "ip address"), "the gateway is master")
    (tmp_path / "programs/service").symlink_to("/bin/true")
    blocks = start_blocks(machines, "b", "--vip 192.0.2.10/24 --service nginx")
    said = machines.run("b", "".join(blocks) + "test ! -e /run/keepalived.pid")
    assert "another cluster uses virtual router id 10 on eth0: 192.0.2.1" in said


def test_the_step_starts_a_router_with_an_uplink(machines: Machines) -> None:
    machines.run("a", "ip link add eth1 up type veth peer name modem; ip link set modem up")
    machines.run("a", "sysctl -w net.ipv4.ip_forward=0")
    chain = "add table ip nat; add chain ip nat out { type nat hook postrouting priority srcnat; }"
    machines.run("a", f"nft '{chain}; add rule ip nat out oifname eth1 masquerade'")
    (start,) = start_blocks(machines, "a", "--vip 192.0.2.10/24 --uplink eth1")
    machines.play(["a"], start)
    until(lambda: "192.0.2.10/" in machines.run("a", "ip address"), "a is master")


@pytest.mark.release
def test_doctor_finds_the_missing_peer_of_a_backup(machines: Machines, tmp_path: Path) -> None:
    machines.run("a", "pyvrrp init a b c --interface eth0 --vip 192.0.2.10/24")
    for name, peers in {"a": "bc", "b": "a", "c": "ab"}.items():
        lines = "\n".join(("keep_connections", "unicast_peer {", *(ADDRESSES[peer] for peer in peers), "}"))
        text = machines.run("a", f"cat {name}").replace("state BACKUP", lines)
        (tmp_path / name / "keepalived.conf").write_text(URGENT + text)
        machines.run(name, "systemctl start pyvrrp")
        until(lambda: "192.0.2.10/" in machines.run("a", "ip address"), "a is master")
    until(lambda: findings(machines, "b", "unicast_peer of main lacks 192.0.2.3"), "b knows the third director")
    assert findings(machines, "c", "unicast_peer") == []
    machines.run("c", "systemctl stop pyvrrp")
    until(lambda: not findings(machines, "b", "unicast_peer"), "a retired director is not missing")


@pytest.mark.release
@pytest.mark.parametrize("lab", [{"directors": 3, "segments": 2}], indirect=True)
def test_three_directors_share_an_uplink(lab: Lab, tmp_path: Path) -> None:
    files = {name: tmp_path / f"{name}.init" for name in lab.hosts}
    options = f"--interface eth0 --vip {GATEWAY}/24 --vip 192.0.2.11/24 --uplink eth1".split()
    lab.hosts["d1"].run(f"{BIN}/pyvrrp", "init", *map(str, files.values()), *options)
    with closing(Provider(lab)) as provider:
        provider.serve("dnsmasq")
        for name, file in files.items():
            lab.start(name, OURS, file.read_text())
            provider.until_online("d1")
        lab.until(lambda: all(provider.state(name).get("address") for name in files), what="all know the lease")
        provider.silence()
        lab.make_late("d3", after="d1")
        for master, successor in (("d1", "d2"), ("d2", "d3")):
            lab.stop(master)
            provider.until_online(successor)
            lab.until_master(successor, "192.0.2.11")
