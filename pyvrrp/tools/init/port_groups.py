"""``pyvrrp init --server``: decides which ports of the real servers form one pool."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from pyvrrp.tools.init.ports import HTTP_PORTS, HTTPS_PORTS, PROFILES

_WITHOUT_PROFILE: Final = {
    22: "SSH",
    23: "Telnet",
    88: "Kerberos",
    110: "POP3",
    119: "NNTP",
    143: "IMAP",
    389: "LDAP",
    445: "SMB",
    465: "SMTP over TLS",
    554: "RTSP",
    636: "LDAP over TLS",
    853: "DNS over TLS",
    873: "rsync",
    990: "FTP over TLS",
    993: "IMAP over TLS",
    995: "POP3 over TLS",
    1433: "SQL Server",
    1521: "Oracle",
    1883: "MQTT",
    1935: "RTMP",
    2049: "NFS",
    2379: "etcd",
    3128: "web proxy",
    3389: "RDP",
    4190: "ManageSieve",
    5061: "SIP over TLS",
    5222: "XMPP clients",
    5269: "XMPP servers",
    5432: "PostgreSQL",
    5671: "AMQP over TLS",
    5672: "AMQP",
    6379: "Redis",
    6443: "Kubernetes API",
    6514: "syslog over TLS",
    8883: "MQTT over TLS",
    9092: "Kafka",
    9200: "Elasticsearch",
    11211: "Memcached",
    15672: "RabbitMQ management",
    27017: "MongoDB",
}
"""Well-known ports that need no settings of their own."""
_NEIGHBORS: Final = 20
"""Further processes of a service usually listen on the next ports, such as 8081 after 8080."""
_WEB_ENDINGS: Final = {80: "HTTP", 443: "HTTPS"}
"""The last three digits of ports such as 30080 and 9443."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PortGroup:
    vip_port: int
    server_ports: tuple[int, ...]


def service_of(port: int) -> str | None:
    """A name that is the same for all ports of one protocol, or None if the port is unknown."""
    if port in HTTP_PORTS:
        return "HTTP"
    if port in HTTPS_PORTS:
        return "HTTPS"
    if port in PROFILES:
        return f"port {port}"
    return _WITHOUT_PROFILE.get(port)


def ends_like_web_port(port: int) -> bool:
    return port % 1000 in _WEB_ENDINGS


def group_ports(server_ports: Sequence[int], vip_ports: Sequence[int]) -> list[PortGroup]:
    """Return one group for each protocol. `vip_ports` are the values of --port.

    Raises ValueError, with a message for the operator.
    """
    server_ports = list(dict.fromkeys(server_ports))
    vip_ports = list(dict.fromkeys(vip_ports))
    by_service = _by_service(server_ports)
    if len(vip_ports) == 1 and (len(by_service) == 1 or service_of(vip_ports[0]) not in by_service):
        return [PortGroup(vip_port=vip_ports[0], server_ports=tuple(server_ports))]
    chosen: dict[str | None, int] = {}
    for port in vip_ports:
        service = service_of(port)
        if service not in by_service or service in chosen:
            raise ValueError(
                f"it is unclear which servers belong to port {port}. Write one --port for each protocol"
                " of the servers, such as --port 80 --port 443 for servers on the ports 8080 and 8443."
                " For unusual ports, write only the servers of one protocol, and copy their block in the files"
            )
        chosen[service] = port
    return [
        PortGroup(vip_port=chosen.get(service, ports[0]), server_ports=tuple(ports))
        for service, ports in by_service.items()
    ]


def _by_service(ports: Sequence[int]) -> dict[str | None, list[int]]:
    known = _known_services(ports)
    groups: dict[str | None, list[int]] = {}
    for port in ports:
        groups.setdefault(known.get(port) or _guess_service(port, known), []).append(port)
    return groups


def _known_services(ports: Sequence[int]) -> dict[int, str]:
    """The last digits of a port count only on a web site: beside 5060, the port 5080 is for SIP too."""
    known = {port: service for port in ports if (service := service_of(port))}
    if not set(known.values()) <= set(_WEB_ENDINGS.values()):
        return known
    return {port: _WEB_ENDINGS[port % 1000] for port in ports if ends_like_web_port(port)} | known


def _guess_service(port: int, known: Mapping[int, str]) -> str | None:
    """An unknown port belongs to the only known service, or else to that of a port just below it."""
    services = set(known.values())
    if len(services) == 1:
        return services.pop()
    below = [other for other in known if 0 < port - other <= _NEIGHBORS]
    return known[max(below)] if below else None
