"""`pyvrrp doctor` asks the VIP of a real pair, and follows the routes of the answers."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.findings import conf, doctor, of, repair, report
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root
ASKING = ("port-refused", "port-silent", "answer-source", "vip-unreachable")
VIP_6 = "fd00::10"


@pytest.fixture
def listeners() -> Iterator[Listeners]:
    with closing(Listeners()) as opened:
        yield opened


def asked(lab: Lab, name: str, *arguments: str) -> tuple[dict[str, str], list[tuple[str, str]]]:
    """The result for each port, and the checks and severities of the findings about them."""
    whole = report(lab.hosts[name], *arguments)
    ports = [(vip["address"], port) for vip in whole["asked"] for port in vip["ports"]]
    results = {f"{address} {port['port']}/{port['protocol']}": port["result"] for address, port in ports}
    return results, sorted((finding["check"], finding["severity"]) for finding in of(whole["findings"], *ASKING))


def test_both_directors_ask(lab: Lab, listeners: Listeners, tmp_path: Path) -> None:
    master, text = lab.hosts["d1"], instance(more=f"virtual_ipaddress_excluded {{\n{VIP_6}/64\n}}")
    path, listen = conf(tmp_path, text), ("--listen", "0.5")
    for number, host in enumerate(lab.hosts.values(), 1):
        host.run("ip", "addr", "add", f"fd00::{number}/64", "dev", "eth0", "nodad")
        listeners.tcp(host, 80, address=VIP)
        listeners.tcp(host, 443, address=VIP_6)
    assert report(master, path, *listen)["not_asked"] == "no director is known to have a VIP"
    lab.start("d1", OURS, text)
    lab.until_master("d1")
    healthy = ({f"{VIP} 80/tcp": "answers", f"{VIP_6} 443/tcp": "answers"}, [])
    lab.until(lambda: asked(lab, "d2", path, *listen) == healthy, what="the backup gets answers")
    assert asked(lab, "d1", *listen) == healthy
    assert report(master, "--listen", "0")["asked"] == []

    listeners.dns(master, "0.0.0.0")
    master.run(
        "nft",
        "add table inet f; add chain inet f in { type filter hook input priority 0; iif eth0 tcp dport 80 drop; }",
    )
    results, found = asked(lab, "d2", path, *listen, "--port", "80", "--port", "81", "--port", "53/udp")
    assert [results[f"{VIP} {port}"] for port in ("80/tcp", "81/tcp", "53/udp")] == [
        "no answer",
        "refused",
        "wrong address",
    ]
    assert found == [("answer-source", "problem"), ("port-refused", "problem"), ("port-silent", "notice")]

    master.run("nft", "add table arp f; add chain arp f out { type filter hook output priority 0; policy drop; }")
    lab.hosts["d2"].run("ip", "neighbor", "flush", "all")
    assert asked(lab, "d2", path, *listen)[1] == [("vip-unreachable", "problem")]


@pytest.mark.parametrize(
    ("vip", "routes"),
    [
        (f"{VIP}/24", ["route add 192.0.2.0/24 dev vpn0 table 52", "rule add pref 5270 lookup 52"]),
        (f"{VIP}/32", ["route add default dev vpn0 table 7", f"rule add from {VIP} lookup 7"]),
        (f"{VIP_6}/64", ["route add fd00::/48 dev vpn0 table 52", "rule add pref 9 lookup 52"]),
    ],
)
def test_answers_that_go_into_a_vpn(
    lab: Lab, listeners: Listeners, tmp_path: Path, vip: str, routes: list[str]
) -> None:
    host, client, address = lab.hosts["d1"], lab.hosts["d2"], vip.partition("/")[0]
    path, ip = conf(tmp_path, instance(vips=(vip,))), ["ip", "-6" if ":" in vip else "-4"]

    def found() -> list[dict[str, str]]:
        return of(doctor(host, path, "--listen", "0"), "neighbor-route")

    def is_served(seconds: float) -> bool:
        with inside(client.namespace), suppress(OSError), socket.create_connection((address, 80), seconds):
            return True
        return False

    client.run("ip", "addr", "add", "fd00::2/64", "dev", "eth0", "nodad")
    host.run_ip("link add vpn0 up type veth peer name far", "link set far up", "addr add fd00::1/64 dev eth0 nodad")
    listeners.tcp(host, 80)
    for route in routes:
        host.run(*ip, *route.split())
    if address not in routes[-1]:  # a backup cannot ask for the route from the VIP
        assert [finding["severity"] for finding in found()] == ["problem"]
    host.run_ip(f"addr add {vip} dev eth0{' nodad' * (':' in vip)}")
    (problem,) = found()
    assert "leave through vpn0" in problem["message"]
    assert not is_served(0.3)
    repair(host, [problem])
    assert is_served(10)
    assert found() == []


def test_a_route_for_a_part_of_the_network(lab: Lab, tmp_path: Path) -> None:
    host, path = lab.hosts["d1"], conf(tmp_path, instance())
    host.run_ip("link add vpn0 up type veth peer name far", "link set far up", "route add 192.0.2.128/25 dev vpn0")
    (problem,) = of(doctor(host, path, "--listen", "0"), "neighbor-route")
    assert "192.0.2.128/25 dev vpn0" in host.run("sh", "-c", problem["command"])
    host.run_ip("addr add 192.0.2.201/24 dev vpn0")  # now it is a second interface in the network
    assert of(doctor(host, path, "--listen", "0"), "neighbor-route") == []
