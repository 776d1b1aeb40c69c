"""A real server accepts the VIP by a rule of nftables. A route of the client replaces the director."""

from __future__ import annotations

import socket
from contextlib import suppress

import pytest

from tests.topology.findings import doctor, repair
from tests.topology.lab import Lab
from tests.topology.net import inside
from tests.waiting import until

pytestmark = pytest.mark.root
FIREWALL = """add table inet f
add chain inet f pre { type nat hook prerouting priority -100; }
add chain inet f in { type filter hook input priority 0; policy drop; }
add rule inet f in meta l4proto ipv6-icmp accept
add rule inet f in ct state established accept
add rule inet f in tcp dport 80 accept"""


@pytest.mark.parametrize("family", ["ip", "ip6"])
def test_doctor_agrees_with_the_client(lab: Lab, family: str) -> None:
    server, client = lab.hosts["d1"], lab.hosts["d2"]
    own, router, vip = "192.0.2.1", "192.0.2.2", "203.0.113.10"
    service = f"{vip}:80"
    if family == "ip6":
        own, router, vip = "2001:db8:1::1", "2001:db8:1::2", "2001:db8:3::10"
        service = f"[{vip}]:80"
        for host, address in ((server, own), (client, router)):
            host.run_ip("address flush dev eth0 scope global", f"address add {address}/64 dev eth0 nodad")
    server.run_ip(f"route replace default via {router}")
    client.run_ip(f"route add {vip} via {own}")
    server.run("nft", f"{FIREWALL}\nadd rule inet f pre {family} daddr {vip} tcp dport 80 redirect to :8080")

    def is_served() -> bool:
        with inside(client.namespace), suppress(OSError), socket.create_connection((vip, 80), timeout=0.5):
            return True
        return False

    with inside(server.namespace):
        listener = socket.create_server(("::", 8080), family=socket.AF_INET6, dualstack_ipv6=True)
    with listener:
        assert not is_served()
        found = doctor(server, "--real-server", service)
        assert [finding["message"] for finding in found] == [f"the firewall drops TCP packets to port 8080 of {own}"]
        repair(server, found)
        until(is_served, "the client is served")
        assert doctor(server, "--real-server", service) == []
