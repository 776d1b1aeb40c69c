"""A host and configuration blocks for the tests of `pyvrrp doctor`."""

from __future__ import annotations

from ipaddress import ip_interface

from pyvrrp.tools.diagnosis.facts import Device, Host
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables

WEB = """
vrrp_instance web {{
    interface eth0
    virtual_router_id 60
    {more}
    virtual_ipaddress {{
        {vip}
    }}
}}
"""
POOL = """
virtual_server {vip} 80 {{
    lb_algo rr
    lb_kind {kind}
    protocol TCP
    real_server {server} 80 {{
        TCP_CHECK {{
        }}
    }}
}}
"""
ETH0 = Device(name="eth0", addresses=(ip_interface("192.0.2.1/24"), ip_interface("fe80::1/64")))
ETH1 = Device(name="eth1", addresses=(ip_interface("10.0.0.1/24"),))
LO = Device(name="lo", loopback=True, mtu=65536, addresses=(ip_interface("127.0.0.1/8"),))
HOST = Host(devices={"eth0": ETH0, "eth1": ETH1, "lo": LO}, synchronised=True, firewall=Firewall())


def web(vip: str = "192.0.2.10/24", more: str = "") -> str:
    return WEB.format(vip=vip, more=more)


def pool(kind: str = "NAT", vip: str = "192.0.2.10", server: str = "10.0.0.5") -> str:
    return POOL.format(kind=kind, vip=vip, server=server)


def allowing(*rules: str, nat: str = "") -> Firewall:
    """Returns a firewall that drops all input except what these iptables rules match."""
    lines = "".join(f"-A INPUT {rule} -j ACCEPT\n" for rule in rules)
    text = f"*nat\n:PREROUTING ACCEPT [0:0]\n{nat}\nCOMMIT\n*filter\n:INPUT DROP [0:0]\n{lines}COMMIT\n"
    return Firewall((*read_iptables(text, "ip"), *read_iptables(text, "ip6")))
