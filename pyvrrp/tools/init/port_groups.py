"""``pyvrrp init --server``: decides which ports of the real servers form one pool.

The machines come first: two ports of one machine are two services, unless their numbers are neighbors.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from pyvrrp.data_classes import frozen, mutable
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.net import Address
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


@frozen(kw_only=True)
class PortGroup:
    vip_port: int
    server_ports: tuple[int, ...]


@mutable
class _Service:
    """Ports that seem to have the same service."""

    name: str | None
    """None if it is unknown."""
    ports: set[int]
    machines: set[Address]

    def add(self, other: _Service) -> None:
        self.name = self.name or other.name
        self.ports |= other.ports
        self.machines |= other.machines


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
    vip_ports = list(dict.fromkeys(vip_ports))
    ports = list(dict.fromkeys(server.port for server in servers))
    services = _join_neighbors(servers, _known_services(ports))
    machines = [machine for service in services for machine in service.machines]
    each_has_one_service = len(machines) == len(set(machines))
    names = {service.name for service in services} - {None}
    if each_has_one_service and len(vip_ports) == 1:
        return [PortGroup(vip_port=vip_ports[0], server_ports=tuple(ports))]
    if each_has_one_service and not vip_ports and len(names) <= 1:
        return [PortGroup(vip_port=ports[0], server_ports=tuple(ports))]
    services = _join_machines(services)
    chosen = _assign(vip_ports, services)
    groups = []
    for index, service in enumerate(services):
        own = tuple(port for port in ports if port in service.ports)
        groups.append(PortGroup(vip_port=chosen.get(index, own[0]), server_ports=own))
    return sorted(groups, key=lambda group: ports.index(group.server_ports[0]))


def _join_neighbors(servers: Iterable[Endpoint], names: Mapping[int, str]) -> list[_Service]:
    """Join each port with the one just below it, unless they are known to have different services."""
    services: list[_Service] = []
    for server in sorted(servers, key=lambda server: server.port):
        new = _Service(names.get(server.port), {server.port}, {server.address})
        is_near = bool(services) and server.port - max(services[-1].ports) <= _NEIGHBORS
        if is_near and len({services[-1].name, new.name} - {None}) <= 1:
            services[-1].add(new)
        else:
            services.append(new)
    return services


def _join_machines(services: Iterable[_Service]) -> list[_Service]:
    """Join the services that have the same name, or none, and run on different machines."""
    joined: list[_Service] = []
    for new in services:
        same = [old for old in joined if old.name == new.name and old.machines.isdisjoint(new.machines)]
        if same:
            same[0].add(new)
        else:
            joined.append(new)
    return joined


def _assign(vip_ports: Iterable[int], services: Sequence[_Service]) -> dict[int, int]:
    """Return the values of --port by the index of their service. Raises ValueError."""
    chosen: dict[int, int] = {}
    for port in vip_ports:
        with_port = [index for index, service in enumerate(services) if port in service.ports]
        with_name = [index for index, service in enumerate(services) if service.name == service_of(port)]
        found = with_port or with_name
        if len(found) != 1 or found[0] in chosen:
            raise ValueError(
                f"it is unclear which servers belong to port {port}. Write one --port for each service"
                " of the servers, such as --port 80 --port 443 for servers on the ports 8080 and 8443."
                " For unusual ports, write only one port of each server, and add the others in the files"
            )
        chosen[found[0]] = port
    return chosen


def _known_services(ports: Sequence[int]) -> dict[int, str]:
    """The last digits of a port count only on a web site: beside 5060, the port 5080 is for SIP too."""
    known = {port: service for port in ports if (service := service_of(port))}
    if not set(known.values()) <= set(_WEB_ENDINGS.values()):
        return known
    return {port: _WEB_ENDINGS[port % 1000] for port in ports if ends_like_web_port(port)} | known
