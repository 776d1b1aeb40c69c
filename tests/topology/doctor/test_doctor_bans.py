"""After the commands of `pyvrrp doctor`, a client gets through the real firewall, and a banned one does not."""

from __future__ import annotations

import select
import socket
from contextlib import ExitStack

import pytest

from pyvrrp.extensions.link.director_link import PORT
from pyvrrp.tools.diagnosis.firewalls import openings
from pyvrrp.tools.diagnosis.host import gather
from tests.topology.helpers.lab import VIP, Lab
from tests.topology.helpers.net import inside
from tests.topology.helpers.ufw import run
from tests.unit.tools.diagnosis.helpers.hosts import pool, web
from tests.unit.tools.diagnosis.helpers.pool_directors import director

pytestmark = pytest.mark.root

BANNED = f"{VIP.rpartition('.')[0]}.66"
BAN, INVALID = f"-A INPUT -s {BANNED} -j DROP", "-A INPUT -m conntrack --ctstate INVALID -j DROP"
NFT_BAN = f"ip saddr {BANNED} drop"


def iptables(*rules: str) -> str:
    return "; ".join(f"iptables {rule}" for rule in rules)


def nft(rules: str, zone: str = "") -> str:
    return (
        f"nft 'table inet f {{ chain lan {{ {zone} }}; chain i {{ type filter hook input priority 0; {rules}; }}; }}'"
    )


FIREWALLS = {
    "policy": iptables(INVALID, BAN, "-P INPUT DROP"),
    "last rule": iptables(INVALID, BAN, '-A INPUT -m comment --comment "it\'s the end" -j DROP'),
    "closed port": iptables(BAN, "-A INPUT -p tcp --dport 80 -j DROP", "-A INPUT -j ACCEPT"),
    "shared chain": iptables(
        "-N no", "-A no -p icmp -j ACCEPT", "-A no -j DROP", BAN.replace("DROP", "no"), "-A INPUT -j no"
    ),
    "fail2ban": iptables(
        "-N f2b", BAN.replace("INPUT", "f2b"), "-A f2b -j RETURN", "-A INPUT -p tcp -j f2b", "-P INPUT DROP"
    ),
    "nft policy": nft(f"policy drop; ct state invalid drop; {NFT_BAN}"),
    "nft last rule": nft(f"{NFT_BAN}; drop"),
    "nft zone": nft("iifname vmap { eth0 : jump lan, * : drop }", f"{NFT_BAN}; tcp dport 22 accept; drop;"),
    "nft goto": nft("policy drop; iifname eth0 goto lan", f"{NFT_BAN};"),
    "ufw": f"ufw deny from {BANNED}; ufw deny 80/tcp; ufw --force enable",
}


@pytest.mark.parametrize("name", FIREWALLS)
def test_a_ban_stays(lab: Lab, name: str) -> None:
    host, other = lab.hosts["d1"], lab.hosts["d2"]
    host.add_address("eth0", f"{VIP}/24")
    other.add_address("eth0", f"{BANNED}/24")
    run(host, lab.directory, FIREWALLS[name])
    conf = web(f"{VIP}/24", "keep_connections") + pool("DR", VIP)
    with inside(host.namespace):
        commands = [found.command for found in openings.firewall(director(conf, gather._firewall()))]
    assert all(commands)
    run(host, lab.directory, " && ".join(reversed(commands)))  # the order must not matter
    for port in (80, PORT):
        with ExitStack() as stack:
            with inside(host.namespace):  # IPVS would get the packets behind the same chain
                stack.enter_context(socket.create_server((VIP, port)))
            with inside(other.namespace):
                banned = stack.enter_context(socket.socket())
                banned.bind((BANNED, 0))
                banned.setblocking(False)
                banned.connect_ex((VIP, port))
                socket.create_connection((VIP, port), 10, (lab.address("d2"), 0)).close()
            assert not select.select([], [banned], [], 0)[1], commands
    with inside(host.namespace):
        assert [found.message for found in openings.firewall(director(conf, gather._firewall()))] == []
