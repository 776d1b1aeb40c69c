"""``pyvrrp init --server``: decides which ports of the real servers form one pool.

Each port is a service, unless --port joins them. The numbers cannot tell: 8080 and 8081 can be two processes of one
application, but 9000 and 9001 are MinIO and its console.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.net import Address
from pyvrrp.sentences import listing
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
_WEB_ENDINGS: Final = {80: "HTTP", 443: "HTTPS"}
"""The last three digits of ports such as 30080 and 9443."""


@frozen(kw_only=True)
class PortGroup:
    vip_port: int
    server_ports: tuple[int, ...]


def service_of(port: int) -> str | None:
    """A name that is the same for all ports of one service, or None if the port is unknown."""
    if port in HTTP_PORTS:
        return "HTTP"
    if port in HTTPS_PORTS:
        return "HTTPS"
    if port in PROFILES:
        return f"port {port}"
    return _WITHOUT_PROFILE.get(port)


def ends_like_web_port(port: int) -> bool:
    return port % 1000 in _WEB_ENDINGS


def group_ports(servers: Sequence[Endpoint], vip_ports: Sequence[int]) -> list[PortGroup]:
    """Return one group for each service, in the order of the servers. `vip_ports` are the values of --port.

    Raises ValueError, with a message for the operator.
    """
    ports = list(dict.fromkeys(server.port for server in servers))
    if not vip_ports:
        chosen = {port: port for port in ports}
    elif len(set(vip_ports)) == 1:
        if len(vip_ports) < len(ports):
            _refuse_two_services(servers, ports)
        chosen = dict.fromkeys(ports, vip_ports[0])
    else:
        chosen = _assign(vip_ports, ports)
        _refuse_wrong_order(chosen)
    return [
        PortGroup(vip_port=vip_port, server_ports=tuple(port for port in ports if chosen[port] == vip_port))
        for vip_port in dict.fromkeys(chosen[port] for port in ports)
    ]


def _assign(vip_ports: Sequence[int], ports: Sequence[int]) -> dict[int, int]:
    """Return the port of the VIP for each port of the servers: that with the same number, or else the next one."""
    if len(vip_ports) != len(ports):
        raise ValueError(f"it is unclear which servers belong to which port. {_one_for_each(ports)}")
    same = set(ports) & set(vip_ports)
    free = list(vip_ports)
    for port in same:
        free.remove(port)
    return {port: port if port in same else free.pop(0) for port in ports}


def _refuse_two_services(servers: Sequence[Endpoint], ports: Sequence[int]) -> None:
    """A single --port does not join two well-known services of one machine, such as HTTP and HTTPS."""
    first_ports: dict[Address, int] = {}
    for server in (server for server in servers if service_of(server.port)):
        first = first_ports.setdefault(server.address, server.port)
        if service_of(first) != service_of(server.port):
            raise ValueError(f"the ports {first} and {server.port} are different services. {_one_for_each(ports)}")


def _refuse_wrong_order(chosen: Mapping[int, int]) -> None:
    """With --port 443 --port 80 for 8080 and 8443, each client would get the other protocol."""
    served = {_usual_service(port) for port in chosen} - {None}
    for port, vip_port in chosen.items():
        wanted = _usual_service(vip_port)
        if wanted in served and _usual_service(port) not in (None, wanted):
            ports = list(chosen)
            raise ValueError(f"port {vip_port} would lead to port {port}, another service. {_one_for_each(ports)}")


def _usual_service(port: int) -> str | None:
    return service_of(port) or _WEB_ENDINGS.get(port % 1000)


def _one_for_each(ports: Sequence[int]) -> str:
    return (
        f"Write one --port for each port of the servers, in this order: {listing(map(str, ports))}."
        " Equal values join ports in one pool"
    )
