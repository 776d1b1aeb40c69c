"""Real bonds: what `doctor` reads of them, and `lvs_sync_daemon` after a restart of the network."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pyvrrp.tools.diagnosis.host.cables import hidden_cables
from pyvrrp.tools.diagnosis.host.own_network import read_network
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.lab import instance
from tests.topology.helpers.net import Host, Net, inside
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
POOL = "virtual_server 192.0.2.1 80 {\n lb_algo rr\n lb_kind NAT\n protocol UDP\n real_server 192.0.2.21 80 {\n }\n}\n"


@pytest.fixture
def net() -> Iterator[Net]:
    with closing(Net()) as made:
        made.add_bridge("front")
        made.add_bridge("sync")
        yield made


def make_bond(host: Host, *ports: str) -> None:
    joins = (f"link set {port} {step}" for port in ports for step in ("down", "master bond1"))
    host.run_ip("link add bond1 type bond mode active-backup", *joins)


def test_doctor_looks_through_a_bridge_and_a_vlan(net: Net) -> None:
    host = net.add_host("d1")
    for port in ("p0", "p1", "guest"):
        net.plug(host, port, "front")
    make_bond(host, "p0", "p1")
    host.run_ip(
        "link add eth0 type bridge",
        "link add link bond1 name bond1.20 master eth0 type vlan id 20",
        "link set guest master eth0",
    )

    def commands() -> dict[str, str]:
        with inside(host.namespace):
            return {found.check: found.command for found in examine(instance(), read_network(), [hidden_cables])}

    assert commands().keys() == {"bond-monitor", "bridge-uplink"}
    host.run(*commands()["bond-monitor"].split())
    assert commands().keys() == {"bridge-uplink"}
    host.run_ip("link set bond1 type bond miimon 0 arp_interval 100 arp_ip_target 192.0.2.9")
    assert commands().keys() == {"bridge-uplink"}


@pytest.mark.parametrize(
    ("words", "group"),
    [
        ("inst VI_1", "224.0.0.81"),
        ("", "224.0.0.81"),
        pytest.param("inst VI_1", "ff02::81", marks=pytest.mark.release),
    ],
)
def test_connections_are_sent_through_a_bond_that_was_made_again(
    net: Net, tmp_path: Path, words: str, group: str
) -> None:
    """The bond gets its address late, and the instance on eth0 does not notice anything."""
    director, other = net.add_host("d1"), net.add_host("d2")
    net.connect(director, "eth0", "front", "192.0.2.1/24")
    net.connect(other, "eth0", "front", "192.0.2.2/24")
    net.connect(other, "eth1", "sync", "10.9.0.2/24")
    net.plug(director, "p0", "sync")
    make_bond(director, "p0")
    director.run_ip("link set bond1 up", "address add 10.9.0.1/24 dev bond1")
    other.run("ipvsadm", "--start-daemon", "backup", "--mcast-interface", "eth1", "--mcast-group", group)
    other.set_sysctls("net.ipv4.conf.eth1.rp_filter=1")

    def is_copied(port: int) -> bool:
        with inside(other.namespace), socket.socket(type=socket.SOCK_DGRAM) as client:
            client.bind(("", port))
            for _ in range(10):
                client.sendto(b"x", ("192.0.2.1", 80))
        return f" {port:04X} " in other.read_net("ip_vs_conn")

    definitions = f"global_defs {{\n lvs_sync_daemon bond1 {words} id 7 group {group}\n}}\n"
    with Daemon(OURS, director, tmp_path, definitions + instance() + POOL) as daemon:
        until(lambda: is_copied(4001), "the first copy", describe=daemon.log)
        director.run_ip("link del bond1")
        until(lambda: "the interface bond1 has been deleted" in daemon.log(), "the warning", describe=daemon.log)
        make_bond(director, "p0")
        director.set_link("bond1", up=True)
        until(lambda: "has started again on bond1" in daemon.log(), "the restart", describe=daemon.log)
        director.add_address("bond1", "10.9.0.1/24")
        until(lambda: is_copied(4002), "a copy through the new bond", describe=daemon.log)
        assert daemon.stop() == 0
    assert director.run("ipvsadm", "-L", "--daemon") == ""
