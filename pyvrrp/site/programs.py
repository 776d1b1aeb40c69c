"""The one table of other programs: their names, their ports, and whether they keep data."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from enum import Enum, StrEnum
from typing import Any, Final

from pyvrrp.data_classes import frozen


class Kind(StrEnum):
    """What keeps the data of clients, in the words of messages."""

    DATABASE = "database"
    FILE_SERVER = "file server"
    BROKER = "message broker"
    DISK = "replicated disk"


class Role(Enum):
    """What a program does that is known to keep no data of its clients."""

    PROXY = "web server or proxy"
    DATABASE_PROXY = "proxy that is usual in front of a pool of databases"
    UDP_SERVER = "server for DNS, SIP, RADIUS or a VPN"


class Binding(Enum):
    """When a program opens its sockets."""

    ONCE = "only when it starts or reloads"
    DYNAMIC = "for each address, as soon as the machine gets it"
    UNKNOWN = "unknown"


@frozen(kw_only=True)
class Program:
    names: tuple[str, ...]
    """What operators and units call it, in lower case."""
    processes: tuple[str, ...] = ()
    """The names that its process can have, the most common one first. Empty if they say nothing, as `java` does."""
    role: Role | None = None
    store: Kind | None = None
    """With neither a role nor this, it is not known whether the program keeps data."""
    ports: tuple[int, ...] = ()
    """Its usual ports. `clients` use the first one."""
    status_port: int | None = None
    """Here a check asks for the role of a database: Patroni, clustercheck of Galera, or Sentinel."""
    clients: tuple[str, ...] = ()
    """Programs that ask it on this machine, unless their options name another one."""
    database_check: str = ""
    """The name of the check that `pyvrrp init` writes for it."""
    unit: str = ""
    """Its usual unit, if only one of its names is that of a unit."""
    prefers_unit: bool = False
    """`pyvrrp init` tracks its unit, and its process only if systemd has no such unit."""
    settings: tuple[str, ...] = ()
    """Its files and folders below /etc, on Debian and on RHEL, if they do not have the name of its process."""
    binding: Binding = Binding.UNKNOWN
    uses_udp: bool = False
    binds_only_configured_ports: bool = False
    """If it binds an address, its configuration has named the port."""

    @property
    def is_proxy(self) -> bool:
        return self.role in (Role.PROXY, Role.DATABASE_PROXY)


_PROXY: Final = Program(names=(), role=Role.PROXY)
_DATABASE_PROXY: Final = Program(names=(), role=Role.DATABASE_PROXY)
_UDP_SERVER: Final = Program(names=(), role=Role.UDP_SERVER, uses_udp=True)
_DATABASE: Final = Program(names=(), store=Kind.DATABASE)
_FILE_SERVER: Final = Program(names=(), store=Kind.FILE_SERVER)
_BROKER: Final = Program(names=(), store=Kind.BROKER, prefers_unit=True)
UNKNOWN: Final = Program(names=(), prefers_unit=True)
"""Any program that is not in the table."""
_ONCE: Final = Binding.ONCE
_MQTT_PORTS: Final = (1883, 8883)


def _like(base: Program, names: str, processes: str | None = None, **differences: Any) -> Program:
    """A row of the table. Spaces separate the names. Without `processes`, the first name is that of the process."""
    words = tuple(names.split())
    process_names = words[:1] if processes is None else tuple(processes.split())
    return replace(base, names=words, processes=process_names, **differences)


POSTGRES: Final = _like(
    _DATABASE,
    "postgres postgresql",
    "postgres postmaster",
    ports=(5432,),
    status_port=8008,
    clients=("psql", "pg_isready"),
    database_check="PostgreSQL",
    unit="postgresql",
    settings=("postgresql",),
    binding=_ONCE,
)
PATRONI: Final = _like(_DATABASE, "patroni", ports=POSTGRES.ports, database_check="Patroni")
"""Its process has only the API. The clients use the port of the PostgreSQL that it manages."""
_MYSQL: Final = _like(
    _DATABASE,
    "mysql mysqld",
    "mysqld mariadbd",
    ports=(3306,),
    status_port=9200,
    clients=("mysql", "mysqladmin", "mariadb", "mariadb-admin"),
    database_check="MySQL",
    settings=("mysql", "my", "my.cnf"),
    binding=_ONCE,
)
REDIS: Final = _like(
    _DATABASE,
    "redis-server redis",
    ports=(6379,),
    status_port=26379,
    clients=("redis-cli", "valkey-cli"),
    database_check="Redis",
    settings=("redis",),
    binding=_ONCE,
)
SAMBA: Final = _like(_FILE_SERVER, "smbd smb samba", ports=(445,), clients=("smbclient",))
_NFS: Final = _like(
    _FILE_SERVER, "nfs-ganesha", "ganesha.nfsd", ports=(2049,), clients=("showmount",), prefers_unit=True
)

PROGRAMS: Final = (
    _like(_PROXY, "nginx", binding=_ONCE, binds_only_configured_ports=True),
    _like(_PROXY, "openresty", "nginx openresty", binds_only_configured_ports=True),
    _like(_PROXY, "apache2 apache", "apache2 httpd", binding=_ONCE),
    _like(_PROXY, "httpd", "httpd apache2", binding=_ONCE),
    _like(_PROXY, "caddy"),
    _like(_PROXY, "envoy", binds_only_configured_ports=True),
    _like(_PROXY, "traefik", binds_only_configured_ports=True),
    _like(_PROXY, "squid", binding=_ONCE),
    _like(_PROXY, "varnish", "varnishd", binding=_ONCE),
    _like(_PROXY, "lighttpd", binding=_ONCE, prefers_unit=True),
    _like(_PROXY, "stunnel", binding=_ONCE, prefers_unit=True),
    _like(_PROXY, "stunnel4", binding=_ONCE, prefers_unit=True),
    _like(_DATABASE_PROXY, "haproxy", binding=_ONCE, binds_only_configured_ports=True),
    _like(_DATABASE_PROXY, "pgbouncer", binding=_ONCE),
    _like(_DATABASE_PROXY, "proxysql", binding=_ONCE),
    _like(_DATABASE_PROXY, "maxscale", prefers_unit=True),
    _like(_DATABASE_PROXY, "mysqlrouter", prefers_unit=True),
    _like(_DATABASE_PROXY, "pgpool pgpool2", prefers_unit=True),
    _like(_DATABASE_PROXY, "pgcat", prefers_unit=True),
    _like(_DATABASE_PROXY, "nutcracker", prefers_unit=True),
    _like(_UDP_SERVER, "named bind bind9", ports=(53,), clients=("dig",), unit="named", binding=Binding.DYNAMIC),
    _like(_UDP_SERVER, "unbound", binding=_ONCE),
    _like(_UDP_SERVER, "dnsmasq"),  # its files say when it binds
    _like(_UDP_SERVER, "dnsdist", binding=_ONCE),
    _like(_UDP_SERVER, "coredns"),
    _like(_UDP_SERVER, "kresd knot-resolver"),
    _like(_UDP_SERVER, "knot", "knotd"),
    _like(_UDP_SERVER, "pdns powerdns", "pdns_server", unit="pdns"),
    _like(_UDP_SERVER, "pdns-recursor", "pdns_recursor"),
    _like(_UDP_SERVER, "pihole pihole-ftl", "pihole-FTL", unit="pihole-FTL"),
    _like(_UDP_SERVER, "openvpn openvpn-server", binds_only_configured_ports=True),
    _like(_UDP_SERVER, "freeradius"),
    _like(_UDP_SERVER, "radiusd"),
    _like(_UDP_SERVER, "kamailio"),
    _like(_UDP_SERVER, "opensips"),
    POSTGRES,
    PATRONI,
    _MYSQL,
    _like(_MYSQL, "mariadb mariadbd", "mariadbd mysqld", database_check="MariaDB"),
    REDIS,
    _like(REDIS, "valkey-server valkey", database_check="Valkey", settings=("valkey",)),
    _like(REDIS, "keydb-server keydb", database_check="", settings=("keydb",), prefers_unit=True),
    _like(_DATABASE, "mongod mongodb", ports=(27017,)),
    _like(_DATABASE, "mssql-server", "sqlservr", ports=(1433,), prefers_unit=True),
    _like(_DATABASE, "tnslsnr", ports=(1521,), prefers_unit=True),
    SAMBA,
    _like(SAMBA, "samba-ad-dc ksmbd", "", prefers_unit=True),
    _NFS,
    _like(_NFS, "nfs nfsd nfs-server nfs-kernel-server nfs-mountd rpc.mountd", ""),
    _like(_BROKER, "mosquitto", ports=_MQTT_PORTS, clients=("mosquitto_pub", "mosquitto_sub")),
    _like(_BROKER, "emqx vernemq hivemq nanomq", "", ports=_MQTT_PORTS),
    _like(_BROKER, "rabbitmq-server rabbitmq", "", ports=(5672, 5671), clients=("rabbitmqctl", "rabbitmq-diagnostics")),
    _like(_BROKER, "activemq artemis", "", ports=(61616, 61613)),
    _like(_BROKER, "kafka confluent-kafka redpanda", "", ports=(9092,)),
    _like(_BROKER, "pulsar", "", ports=(6650,)),
    _like(_BROKER, "nats-server nats", ports=(4222,)),
    _like(_BROKER, "nsqd", ports=(4150,)),
    _like(_BROKER, "beanstalkd", ports=(11300,)),
    _like(UNKNOWN, "postfix", "master", prefers_unit=False),  # it may deliver to mailboxes on the director
    _like(UNKNOWN, "asterisk", uses_udp=True, prefers_unit=False),  # it may record voicemail
    _like(UNKNOWN, "sshd", binding=_ONCE),
    _like(UNKNOWN, "ntpd", binding=Binding.DYNAMIC),
    _like(UNKNOWN, "docker-proxy", binds_only_configured_ports=True),
)

_BY_PROCESS: Final = {
    **{process: program for program in PROGRAMS for process in program.processes},
    **{program.processes[0]: program for program in reversed(PROGRAMS) if program.processes},
}
"""If several rows have a process, it belongs to the first one that usually has it."""
_BY_NAME: Final = {
    **{process.lower(): program for process, program in _BY_PROCESS.items()},
    **{name: program for program in PROGRAMS for name in program.names},
}
CLIENT_PORTS: Final = {client: program.ports[0] for program in PROGRAMS for client in program.clients}
"""The port that each client program asks by default."""


def by_process(process: str) -> Program:
    return _BY_PROCESS.get(process, UNKNOWN)


def by_name(name: str) -> Program:
    """Finds a unit or a process. The name can have an instance or a version: postgresql@15-main, redis_6379."""
    return _BY_NAME.get(re.sub(r"@.*|[-_][\d.]+$", "", name.lower().removesuffix(".service")), UNKNOWN)


def store_behind(process: str, port: int) -> Program | None:
    """The store that has a listening TCP socket.

    An unknown program on the port of a store counts too. It may publish the port of a container, its process may be
    `java`, or its name may be hidden.
    """
    program = by_process(process)
    if program.store is not None and program is not PATRONI:
        return program
    return None if program.role is not None else next(_stores_on(port), None)


def _stores_on(port: int) -> Iterator[Program]:
    return (program for program in PROGRAMS if program.store is not None and port in program.ports)
