"""A real server accepts or hides the VIP by firewall rules. A route of the client replaces the director."""

from __future__ import annotations

import socket
from contextlib import suppress

import pytest

from tests.topology.helpers.findings import doctor, repair
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import inside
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


ARP_RULES = {
    "arptables": "arptables -A INPUT -d VIP -j DROP && arptables -A OUTPUT -s VIP -j mangle --mangle-ip-s 192.0.2.1",
    "nft": """nft 'add table arp t; add set arp t vips { type ipv4_addr; elements = { VIP }; }
add chain arp t in { type filter hook input priority 0; }; add rule arp t in arp daddr ip @vips drop
add chain arp t out { type filter hook output priority 0; }
add rule arp t out arp saddr ip @vips arp saddr ip set 192.0.2.1'""",
}


@pytest.mark.parametrize("program", ARP_RULES)
def test_arp_rules_replace_the_sysctls(lab: Lab, program: str) -> None:
    server, vip = lab.hosts["d1"], "192.0.2.10"
    server.run_ip("route replace default via 192.0.2.2", f"address add {vip}/32 dev eth0")
    server.run("sh", "-c", ARP_RULES[program].replace("VIP", vip))
    with inside(server.namespace):
        listener = socket.create_server(("", 80))
    with listener:
        (found,) = doctor(server, "--real-server", f"{vip}:80")
    assert (found["check"], found["severity"]) == ("arp-rules", "notice")
    command = found["command"].replace("INTERFACE", "eth0")
    assert "Received 0 response" in lab.hosts["d2"].run("sh", "-c", f"{command} || true")
