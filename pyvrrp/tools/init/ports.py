"""``pyvrrp init --server``: what it knows about the service behind a port."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.model.lvs import Protocol


@frozen(kw_only=True)
class Profile:
    """How to balance one kind of service. The defaults are for an unknown TCP service."""

    protocols: tuple[Protocol, ...] = (Protocol.TCP,)
    """Each one gets a virtual server."""
    checks: tuple[str, ...] = ("TCP_CHECK",)
    """The keywords of the health checks. A real server must pass all of them."""
    connect_timeout: int = 2
    timeout_comment: str = "seconds"
    fail_open: bool = False
    has_data_connections: bool = False
    """A client opens further connections to high ports, which must reach the same server."""
    hint: str = ""
    """A paragraph that init prints."""
    protocol_hint: str = ""
    """Printed if the command line names no protocol. `{port}` stands for the servers' port."""

    @property
    def is_web(self) -> bool:
        return self in (_HTTP, _HTTPS)

    @property
    def is_https(self) -> bool:
        return self == _HTTPS


def _usually_udp(service: str) -> Profile:
    """Such a port stays TCP, because several of these services can use both protocols."""
    return Profile(
        protocol_hint=f"The virtual server balances only TCP, but {service} usually uses UDP."
        " For UDP, run init again with --force, and write each server as ADDRESS:{port}/udp."
    )


_OTHER_TCP: Final = Profile()
_OTHER_UDP: Final = Profile(
    protocols=(Protocol.UDP,),
    # Silence passes a UDP_CHECK, so only the PING_CHECK notices a machine without power.
    checks=("UDP_CHECK", "PING_CHECK"),
    hint=(
        "The real servers must allow ping from each director, or they count as down."
        " Each UDP_CHECK sends a datagram with the text `keepalived check`, which the service may log."
    ),
)
_HTTP: Final = Profile(checks=("HTTP_GET",))
_HTTPS: Final = Profile(checks=("SSL_GET",))
_DNS: Final = Profile(
    # A client repeats its query over TCP if the answer is too large for UDP.
    protocols=(Protocol.UDP, Protocol.TCP),
    checks=("DNS_CHECK",),
    # Resolvers without their upstream can all fail the check, but they still answer for local names.
    fail_open=True,
    hint=(
        "Each DNS_CHECK asks over UDP for the SOA record of the root zone, which only a resolver answers."
        " For servers without recursion, replace the dot in each line `name .` with one of their zones."
    ),
    protocol_hint="DNS is balanced over UDP and TCP. If the servers do not accept TCP,"
    " run init again with --force, and write each server as ADDRESS:{port}/udp.",
)
_SMTP: Final = Profile(
    checks=("SMTP_CHECK",),
    connect_timeout=10,  # Postfix's postscreen lets a new client wait for 6 s
    timeout_comment="seconds; a spam filter can delay the greeting",
)
_MYSQL: Final = Profile(
    hint=(
        "MySQL and MariaDB count each TCP_CHECK as a connection error, and can block the director"
        " after 100 of them. To prevent that, set max_connect_errors = 4294967295 on each real server,"
        " or replace the check with a MISC_CHECK that logs in."
    )
)

PROFILES: Final = {
    21: Profile(has_data_connections=True),
    25: _SMTP,
    53: _DNS,
    80: _HTTP,
    123: _usually_udp("NTP"),
    161: _usually_udp("SNMP"),
    162: _usually_udp("SNMP"),
    443: _HTTPS,
    500: _usually_udp("IPsec"),
    514: _usually_udp("syslog"),
    587: Profile(checks=("SMTP_CHECK",)),
    1194: _usually_udp("OpenVPN"),
    1701: _usually_udp("L2TP"),
    1812: _usually_udp("RADIUS"),
    1813: _usually_udp("RADIUS accounting"),
    2055: _usually_udp("NetFlow"),
    3000: _HTTP,
    3306: _MYSQL,
    3478: _usually_udp("STUN"),
    4500: _usually_udp("IPsec"),
    4739: _usually_udp("IPFIX"),
    5000: _HTTP,
    5060: _usually_udp("SIP"),
    6343: _usually_udp("sFlow"),
    8000: _HTTP,
    8008: _HTTP,
    8080: _HTTP,
    8125: _usually_udp("StatsD"),
    8443: _HTTPS,
    12201: _usually_udp("GELF"),
    51820: _usually_udp("WireGuard"),
}
"""The well-known ports."""
HTTP_PORTS: Final = frozenset(port for port, profile in PROFILES.items() if profile is _HTTP)
HTTPS_PORTS: Final = frozenset(port for port, profile in PROFILES.items() if profile is _HTTPS)


def ends_like_https_port(port: int) -> bool:
    """Ports such as 9443 are usual for HTTPS."""
    return port % 1000 == 443


def web_profile(vip_port: int, server_port: int) -> Profile:
    """The profile of a web site on an unknown port."""
    return _HTTPS if ends_like_https_port(vip_port) or ends_like_https_port(server_port) else _HTTP


def _profile_of_ports(vip_port: int, server_port: int) -> Profile:
    """With NAT, the two ports can differ. Clients use that of the VIP, so it says more."""
    if vip_port in PROFILES:
        return PROFILES[vip_port]
    profile = PROFILES.get(server_port, _OTHER_TCP)
    if profile.is_web:  # many other programs also use ports such as 5000 or 8080
        return _OTHER_TCP
    return profile


def find_profile(vip_port: int, server_port: int, protocol: Protocol | None) -> Profile:
    """Return the profile of a pool. `protocol` is None if the command line names none."""
    profile = _profile_of_ports(vip_port, server_port)
    if protocol is None:
        return profile
    if protocol is Protocol.UDP and protocol not in profile.protocols:
        return _OTHER_UDP
    return replace(profile, protocols=(protocol,), protocol_hint="")
