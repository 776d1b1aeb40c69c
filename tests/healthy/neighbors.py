"""Ordinary programs beside the site on one director: the devices, sockets and rules that they leave.

The tests with real programs create these, without the programs themselves.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tests.healthy.sites import HealthySite


@dataclass(frozen=True, kw_only=True)
class Neighbor:
    name: str
    rules: Callable[[HealthySite], str]
    """Returns its input for iptables-restore."""
    devices: tuple[tuple[str, str, str], ...] = ()
    """The name, kind and address of each. With a device, it also switches forwarding on."""
    sockets: tuple[tuple[str, str, str, int], ...] = ()
    """The program, protocol, address and port of each."""


def _tables(*, input_policy: str = "ACCEPT", forward_policy: str = "ACCEPT", rules: str, nat: str = "") -> str:
    chains = f":INPUT {input_policy} [0:0]\n:FORWARD {forward_policy} [0:0]\n:OUTPUT ACCEPT [0:0]"
    text = f"*filter\n{chains}\n{rules}COMMIT\n"
    if nat:
        chains = "".join(f":{chain} ACCEPT [0:0]\n" for chain in ("PREROUTING", "INPUT", "OUTPUT", "POSTROUTING"))
        text += f"*nat\n{chains}{nat}COMMIT\n"
    return text


def _closed_unless_needed(site: HealthySite) -> str:
    """Docker, too, changes the policy only if it has switched forwarding on itself."""
    return "ACCEPT" if site.forwards else "DROP"


def _docker(site: HealthySite) -> str:
    rules = """:DOCKER - [0:0]
-A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -o docker0 -j DOCKER
-A FORWARD -i docker0 -j ACCEPT
-A DOCKER -d 172.17.0.2/32 ! -i docker0 -o docker0 -p tcp -m tcp --dport 3000 -j ACCEPT
"""
    nat = """:DOCKER - [0:0]
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
-A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE
-A DOCKER -i docker0 -j RETURN
-A DOCKER ! -i docker0 -p tcp -m tcp --dport 3000 -j DNAT --to-destination 172.17.0.2:3000
"""
    return _tables(forward_policy=_closed_unless_needed(site), rules=rules, nat=nat)


def _vpn(site: HealthySite) -> str:
    rules = "-A FORWARD -i tun0 -j ACCEPT\n-A FORWARD -i eth0 -o tun0 -j ACCEPT\n"
    nat = "-A POSTROUTING -s 10.8.0.0/24 -o eth0 -j MASQUERADE\n"
    return _tables(forward_policy=_closed_unless_needed(site), rules=rules, nat=nat)


def _libvirt(site: HealthySite) -> str:
    rules = """-A INPUT -i virbr0 -p udp -m udp --dport 53 -j ACCEPT
-A INPUT -i virbr0 -p udp -m udp --dport 67 -j ACCEPT
-A FORWARD -d 192.168.122.0/24 -o virbr0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -s 192.168.122.0/24 -i virbr0 -j ACCEPT
-A FORWARD -o virbr0 -j REJECT --reject-with icmp-port-unreachable
-A FORWARD -i virbr0 -j REJECT --reject-with icmp-port-unreachable
"""
    return _tables(rules=rules, nat="-A POSTROUTING -s 192.168.122.0/24 ! -d 192.168.122.0/24 -j MASQUERADE\n")


def _firewall(site: HealthySite) -> str:
    """It admits what the site needs, and what docs/reference/ports.md names."""
    rules = "-A INPUT -i lo -j ACCEPT\n-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT\n"
    rules += "".join(f"-A INPUT -p {protocol} -j ACCEPT\n" for protocol in ("icmp", "igmp", "vrrp"))
    for protocol, port in (word.split("/") for word in f"tcp/22 tcp/3780 {site.ports}".split()):
        rules += f"-A INPUT -p {protocol} -m {protocol} --dport {port} -j ACCEPT\n"
    return _tables(input_policy="DROP", forward_policy=_closed_unless_needed(site), rules=rules)


NEIGHBORS = (
    Neighbor(
        name="docker",
        rules=_docker,
        devices=(("docker0", "bridge", "172.17.0.1/16"),),
        sockets=(("docker-proxy", "tcp", "0.0.0.0", 3000),),
    ),
    Neighbor(
        name="vpn",
        rules=_vpn,
        devices=(("tun0", "tun", "10.8.0.1/24"),),
        sockets=(("openvpn", "udp", "0.0.0.0", 1194),),
    ),
    Neighbor(
        name="libvirt",
        rules=_libvirt,
        devices=(("virbr0", "bridge", "192.168.122.1/24"),),
        sockets=(
            ("dnsmasq", "udp", "192.168.122.1", 53),
            ("dnsmasq", "tcp", "192.168.122.1", 53),
            ("dnsmasq", "udp", "0.0.0.0", 67),
        ),
    ),
    Neighbor(name="firewall", rules=_firewall, sockets=(("sshd", "tcp", "0.0.0.0", 22),)),
)
