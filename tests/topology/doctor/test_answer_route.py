"""`doctor --real-server` on a server with DR, whose gateway forwards or drops the packets from the VIP."""

from __future__ import annotations

import socket

import pytest

from tests.topology.helpers.findings import doctor, repair
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import Host, inside

pytestmark = pytest.mark.root
VIP, GATEWAY, ROUTER = "203.0.113.10", "192.0.2.2", "192.0.2.3"
HAS_VIP = f"ip address add {VIP}/24 dev outside"
NO_WAY_BACK = "nft 'add table f; add chain f f { type filter hook forward priority 0; policy drop; }'"
PROXY_ARP = "ip route add default dev outside; sysctl net.ipv4.conf.eth0.proxy_arp=1 net.ipv4.neigh.eth0.proxy_delay=0"


def prepare(server: Host, *gateways: Host) -> None:
    server.set_sysctls("net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2")
    server.run_ip(f"address add {VIP}/32 dev lo", f"route replace default via {GATEWAY}")
    for gateway in gateways:
        gateway.run_ip("link add outside type veth peer name peer", "link set outside up", "link set peer up")
        gateway.set_sysctls("net.ipv4.ip_forward=1", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.eth0.rp_filter=0")


def findings(server: Host) -> list[dict[str, str]]:
    return [found for found in doctor(server, "--real-server", VIP) if found["check"] == "answer-route"]


@pytest.mark.parametrize(
    ("setup", "expected"),
    [
        pytest.param(f"{HAS_VIP}; {NO_WAY_BACK}", ["problem"], id="director with a firewall"),
        pytest.param(f"{HAS_VIP}; sysctl net.ipv4.conf.eth0.accept_local=1", [], id="director with accept_local"),
        pytest.param("sysctl net.ipv4.conf.eth0.rp_filter=1", ["notice"], id="router with rp_filter"),
        pytest.param(f"{PROXY_ARP}; {NO_WAY_BACK}", [], id="router that answers each ARP request"),
    ],
)
def test_the_gateway(lab: Lab, setup: str, expected: list[str]) -> None:
    server, gateway = lab.hosts["d1"], lab.hosts["d2"]
    prepare(server, gateway)
    gateway.run("sh", "-ec", setup)
    assert [found["severity"] for found in findings(server)] == expected


@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_the_command_sends_the_answers_past_the_director(lab: Lab) -> None:
    server, director, router = (lab.hosts[name] for name in ("d1", "d2", "d3"))
    prepare(server, director, router)
    director.run("sh", "-ec", HAS_VIP)
    router.run_ip(f"route add {VIP} via 192.0.2.1")  # in place of IPVS
    router.run_ip("address add 198.51.100.9/32 dev lo")
    with inside(server.namespace):
        listener = socket.create_server(("", 80))
    with listener:
        with inside(router.namespace), pytest.raises(TimeoutError):
            socket.create_connection((VIP, 80), 0.2, ("198.51.100.9", 0))
        (found,) = findings(server)
        assert found["message"].startswith(f"the gateway {GATEWAY} is the director with {VIP}")
        assert found["severity"] == "problem", "a half-open connection is no served client"

        repair(server, [found | {"command": found["command"].replace("ROUTER", ROUTER)}])
        assert findings(server) == []
        with inside(router.namespace), socket.create_connection((VIP, 80), 30, ("198.51.100.9", 0)):
            server.run_ip(f"rule delete from {VIP} table 100")
            assert findings(server) == [], "a client that is served counts more than the probe"
