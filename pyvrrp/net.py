"""Types for IP addresses, and protocol numbers that several packages need."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Interface, IPv4Network, IPv6Address, IPv6Interface, IPv6Network, ip_address
from typing import Final, TypeAlias

Address: TypeAlias = IPv4Address | IPv6Address
Interface: TypeAlias = IPv4Interface | IPv6Interface
"""An address with its prefix length, named as in the module ipaddress. It is not a network device."""
Network: TypeAlias = IPv4Network | IPv6Network
Place: TypeAlias = tuple[str, Address]
"""A network device that is not a VMAC, and an address in its network."""

AF_INET: Final = 2
AF_INET6: Final = 10

IPPROTO_AH: Final = 51
IPPROTO_VRRP: Final = 112

VRRP_GROUP4: Final = IPv4Address("224.0.0.18")
"""Multicast address of VRRP (RFC 9568 §5.1.1.2)."""
VRRP_GROUP6: Final = IPv6Address("ff02::12")
OWNER_PRIORITY: Final = 255
"""Priority of an address owner. It never changes."""
VRRP_TTL: Final = 255
VRRP_TOS: Final = 0xC0
"""Type of service: internetwork control (precedence 6), as in keepalived."""

_MONITORING_PORTS: Final = (161, 4949, 5666, 6556, 9100, 10050, 19999)
"""SNMP, Munin, NRPE, Checkmk, node_exporter, Zabbix and Netdata."""
ADMIN_PORTS: Final = frozenset({22, 67, 68, 111, 123, 179, 323, 546, 547, 953, 5353, 5355, *_MONITORING_PORTS})
"""Ports that any machine may have, and that are not the purpose of a VIP, such as those of SSH, DHCP, NTP and BGP."""


def is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def family(address: Address) -> int:
    """The address family: AF_INET or AF_INET6."""
    return AF_INET if isinstance(address, IPv4Address) else AF_INET6  # faster than its property `version`
