"""The commands that `pyvrrp doctor` prints for the real ufw let the packets pass."""

from __future__ import annotations

import shutil
import socket
from contextlib import closing, suppress
from pathlib import Path
from socket import inet_aton

import pytest

from tests.topology.helpers.findings import conf, doctor, of
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.net import inside
from tests.topology.helpers.ufw import run

GROUP = "224.0.0.18"
UFW = shutil.which("ufw", path="/usr/sbin")
pytestmark = [pytest.mark.root, pytest.mark.skipif(UFW is None, reason="needs ufw")]


def test_rules_that_come_after_a_deny(lab: Lab, tmp_path: Path) -> None:
    host, path = lab.hosts["d1"], conf(tmp_path, instance())
    host.add_address("eth0", f"{VIP}/24")
    rules = ("deny 80/tcp", "reject 81", f"allow proto tcp to {VIP} port 81", f"deny proto tcp to {VIP} port 82")
    run(host, tmp_path, "".join(f"ufw {rule}; " for rule in rules) + "ufw --force enable")

    def is_served(port: int) -> bool:
        with inside(lab.hosts["d2"].namespace), suppress(OSError), socket.create_connection((VIP, port), 10):
            return True
        return False

    with closing(Listeners()) as listeners:
        listeners.tcp(host, 80, 81, 82, 83, address=VIP)
        (found,) = (
            finding
            for finding in of(doctor(host, path, "--listen", "0"), "firewall")
            if "port 80" in finding["message"]
        )
        assert found["command"].count("prepend") == 3, "the others keep their place after rules that block a client"
        run(host, tmp_path, found["command"])
        assert [is_served(port) for port in (80, 81, 82, 83)] == [True] * 4


def test_a_ban_of_the_other_director(lab: Lab, tmp_path: Path) -> None:
    host, path = lab.hosts["d1"], conf(tmp_path, instance())
    run(host, tmp_path, f"ufw deny from {lab.address('d2')}; ufw --force enable")
    (found,) = of(doctor(host, path, "--listen", "0"), "firewall")
    run(host, tmp_path, found["command"])
    with inside(host.namespace):
        receiver = socket.socket(socket.AF_INET, socket.SOCK_RAW, 112)
        receiver.setsockopt(socket.SOL_IP, socket.IP_ADD_MEMBERSHIP, inet_aton(GROUP) + inet_aton(lab.address("d1")))
    with receiver, inside(lab.hosts["d2"].namespace), socket.socket(socket.AF_INET, socket.SOCK_RAW, 112) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        sender.sendto(bytes(8), (GROUP, 0))
        receiver.settimeout(10)
        assert receiver.recvfrom(100)[1][0] == lab.address("d2")


def test_outgoing_advertisements(lab: Lab, tmp_path: Path) -> None:
    host = lab.hosts["d1"]
    host.run("ip", "addr", "add", "fd00::1/64", "dev", "eth0", "nodad")
    unicast = instance("TWO", vrid=52, vips=("fd00::10/64",), more="unicast_peer {\nfd00::2\n}")
    path = conf(tmp_path, instance(), unicast)
    run(host, tmp_path, "ufw default allow incoming; ufw default deny outgoing; ufw --force enable")

    def can_send(family: int, address: str) -> bool:
        with inside(host.namespace), socket.socket(family, socket.SOCK_RAW, 112) as raw, suppress(PermissionError):
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
            return bool(raw.sendto(bytes(8), (address, 0)))
        return False

    ways = ((socket.AF_INET, "224.0.0.18"), (socket.AF_INET6, "fd00::2"))
    assert [can_send(*way) for way in ways] == [False, False]
    found = of(doctor(host, path, "--listen", "0"), "firewall")
    assert [(finding["severity"], "OUTPUT" in finding["message"], finding["command"][:13]) for finding in found] == [
        ("problem", True, "ufw allow out")
    ] * 2
    run(host, tmp_path, "; ".join(finding["command"] for finding in found))
    assert [can_send(*way) for way in ways] == [True, True]
    assert of(doctor(host, path, "--listen", "0"), "firewall") == []
