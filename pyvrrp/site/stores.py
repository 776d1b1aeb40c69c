"""Finds signs that the VIPs of an instance are in front of a database on this machine.

A failover test and a drain lose writes of such a database. There are two signs: a database serves a VIP, or a notify
script changes the role of a database. A cache beside a web server is no sign, and neither is a pool behind IPVS or a
proxy.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from typing import Final, NamedTuple

from pyvrrp.kernel.listeners import Listener
from pyvrrp.model.config import Config
from pyvrrp.model.scripts import Command
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.net import Address
from pyvrrp.site.ports import Origin, Port, ServiceSockets, find_ports, program_of, services
from pyvrrp.site.script_texts import Read, with_called_scripts, without_comments

MANUAL: Final = 'see "A VIP in front of a database" in databases.md'

_CACHES: Final = frozenset({"redis-server", "valkey-server", "keydb-server"})
"""These databases often are only the cache of a web server."""
_CACHE_PORT: Final = 6379
_POSTGRES: Final = frozenset({"postgres", "postmaster"})
_DATABASES: Final = _CACHES | _POSTGRES | {"mysqld", "mariadbd", "mongod", "sqlservr", "tnslsnr"}
_DATABASE_PORTS: Final = frozenset({1433, 1521, 3306, 5432, _CACHE_PORT, 27017})
"""On these ports, an unknown program counts too. It may publish the port of a container, or its name may be hidden."""
_POOL_PROXIES: Final = frozenset({"haproxy", "proxysql", "maxscale", "mysqlrouter", "pgpool", "pgcat", "nutcracker"})
"""These are usual in front of a pool of databases."""
_PROXIES: Final = _POOL_PROXIES | {"nginx", "openresty", "apache2", "httpd", "caddy", "envoy", "traefik", "pgbouncer"}
_WEB_PORTS: Final = frozenset({80, 443})
_STATUS_PORTS: Final = frozenset({8008, 9200, 26379})
"""Here a check asks for the role of a database: Patroni, clustercheck of Galera, and Sentinel."""
_GALERA_PORT: Final = 4567

_ARGUMENT: Final = r"""[ \t"',]+"""
"""What separates two words of a command, also in the argument list of another language."""
_ROLE_CHANGES: Final = {
    "REPLICAOF": rf"\b(?:replicaof|slaveof)(?:{_ARGUMENT}(?:no\b|\$|[\w.:-]+{_ARGUMENT}[\d$]))|\.(?:replica|slave)of\(",
    "FAILOVER of Redis": rf"\b(?:sentinel|cluster){_ARGUMENT}failover\b|(?:redis|valkey)[-_]cli\b.*\sfailover(?:\s|$)",
    "pg_ctl promote": r"pg_?ctl.*\bpromote\b",
    "pg_promote()": r"\bpg_promote *\(",
    "pg_rewind": r"\bpg_rewind\b",
    "touch for a trigger file of PostgreSQL": (
        r"\btouch +\S*(?:(?:pg|postgres)\S*(?:trigger|promote|failover)|trigger[._-]?file|(?:standby|promote)\.signal)"
    ),
    "a switchover tool": (
        rf"\brepmgr\b.*\bstandby{_ARGUMENT}(?:promote|switchover|follow)\b|\bpatronictl\b.*\b(?:switchover|failover)\b"
        r"|\bpg_autoctl +perform\b|\bpcp_promote_node\b|\bmasterha_master_switch\b|\bgraceful-master-takeover\b"
        r"|\bgroup_replication_set_as_primary\b|\brs\.stepDown\b"
    ),
    "CHANGE MASTER": r"\bchange +(?:master|replication +source) +(?:'\w+' +)?to\s+(?:master|source)_",
    "STOP, START or RESET REPLICA": (
        r"""(?:^[ \t]*|["';] *)(?:stop|start|reset) +(?:all +)?(?:slave|replica)s?\b"""
        r"|\b(?:stop|start)-(?:slave|replica)\b"
    ),
    "SET read_only": (
        r"\bset +(?:(?:global|persist) +|@@(?:global|persist)\.)(?:super_)?read_only\b"
        r"|\bset +default_transaction_read_only\b"
    ),
}
"""The commands that change the role of a database. Messages use the keys, because a script can contain passwords."""
_MESSAGE_OR_COMMENT: Final = r"""(?<!\S)#.*|\b(?:echo|logger)\b(?:'[^'\n]*'|"[^"`(\n]*"|[^|;&\n'"`(])*+(?!\|(?!\|))"""
"""Text that no program runs. That of `echo` counts if it goes into a pipe."""


class Sign(NamedTuple):
    text: str
    """A clause such as "redis-server serves port 6379 of 192.0.2.10"."""
    is_galera: bool = False
    """Whether the database seems to be a node of Galera, so that each director may take writes."""


def find_signs(
    config: Config,
    listeners: Collection[Listener],
    read: Read,
    own_addresses: Collection[Address] = (),
    in_use: Collection[tuple[Address, int]] = (),
) -> dict[str, Sign]:
    """Returns a sign for each instance that has one, by its name.

    `in_use` has the VIPs and ports on which local programs have open connections.
    """
    ports = find_ports(config, listeners, read, own_addresses)
    sockets = _Sockets(config, listeners, in_use)
    trackers = ServiceSockets(config, listeners, read, own_addresses)
    signs = _script_signs(config, read)
    for instance in config.vrrp_instances:
        tracked = {target.name for target in trackers.targets(instance)}
        if instance.name not in signs and (sign := next(sockets.signs(instance, ports[instance.name], tracked), None)):
            signs[instance.name] = sign
    return signs


class _Sockets:
    """The listening TCP sockets of the databases, web servers and proxies of this machine."""

    def __init__(self, config: Config, listeners: Collection[Listener], in_use: Collection[tuple[Address, int]]):
        tcp = [listener for listener in services(listeners) if listener.protocol == "tcp"]
        has_postgres = any(program_of(listener) in _POSTGRES for listener in tcp)
        self._databases = [listener for listener in tcp if _is_database(listener, has_postgres=has_postgres)]
        self._frontends = [listener for listener in tcp if _is_frontend(listener) and listener not in self._databases]
        self._galera_programs = {program_of(listener) for listener in tcp if listener.port == _GALERA_PORT} - {""}
        self._has_marks = any(key.fwmark for server in config.virtual_servers for key in server.services())
        self._in_use = in_use

    def signs(self, instance: VrrpInstance, ports: Collection[Port], tracked: set[str]) -> Iterator[Sign]:
        """Yields a sign for each socket with which a database serves a VIP.

        `ports`: those of the instance. `tracked`: the names of the programs that it tracks.
        """
        # A confined daemon sees no owners of sockets. Then the trackers say whether the program is a proxy.
        tracks_only_proxies = bool(tracked) and tracked <= _POOL_PROXIES
        databases = [database for database in self._databases if program_of(database) or not tracks_only_proxies]
        balanced = {(port.address, port.number) for port in ports if port.origin is Origin.VIRTUAL_SERVER}
        served = {port.listener for port in ports if port.listener is None or port.number not in _STATUS_PORTS}
        for vip in (vip.address for vip in instance.addresses if not vip.address.is_link_local):
            for database in databases:
                is_balanced = (vip, database.port) in balanced or (vip, 0) in balanced
                if database.accepts(vip) and not is_balanced and self._serves(database, vip, served):
                    program = program_of(database)
                    text = f"{program or 'a program'} serves port {database.port} of {vip}"
                    yield Sign(text, is_galera=program in self._galera_programs)

    def _serves(self, database: Listener, vip: Address, served: Collection[Listener | None]) -> bool:
        """Decides whether the VIP is meant for a database that accepts connections to it.

        `served` has the sockets that are bound to a VIP or tracked, and None for a virtual server.
        """
        if database.address == vip or (vip, database.port) in self._in_use:
            return True
        if not served:  # nothing says which program is the service
            return not self._has_marks and not any(frontend.accepts(vip) for frontend in self._frontends)
        if database not in served:
            return False
        if program_of(database) in _CACHES or database.port == _CACHE_PORT:
            return not any(frontend in served for frontend in self._frontends)
        return True


def _is_database(listener: Listener, *, has_postgres: bool) -> bool:
    program = program_of(listener)
    if program == "pgbouncer":  # without a local server, it is a proxy for other machines
        return has_postgres
    return program in _DATABASES or (listener.port in _DATABASE_PORTS and program not in _PROXIES)


def _is_frontend(listener: Listener) -> bool:
    return listener.port in _WEB_PORTS or program_of(listener) in _PROXIES


def _script_signs(config: Config, read: Read) -> dict[str, Sign]:
    """Returns the signs in the notify scripts of each instance, of its sync group, and of the FIFOs."""

    @cache
    def change_of(command: Command) -> str:
        return _find_role_change(with_called_scripts(command, read))

    def first_sign(scripts: Iterable[tuple[str, Command | None]]) -> Sign | None:
        for keyword, command in scripts:
            if command is not None and (change := change_of(command)):
                return Sign(f"{_title(keyword, command)} changes the role of a database with {change}")
        return None

    of_fifos = first_sign(_fifo_scripts(config))
    of_groups: dict[str, Sign | None] = {}
    for group in config.vrrp_sync_groups:
        of_groups |= dict.fromkeys(group.members, first_sign(_notify_scripts(group)))
    signs = {}
    for instance in config.vrrp_instances:
        if sign := first_sign(_notify_scripts(instance)) or of_groups.get(instance.name) or of_fifos:
            signs[instance.name] = sign
    return signs


def _title(keyword: str, command: Command) -> str:
    """Names a script without its secrets, because the other directors get this text.

    Even the first word can have a secret, if it sets a variable or is a whole command in quotes.
    """
    program = command.words[0]
    return keyword if re.search(r"[\s=]", program) else f"{keyword} {program}"


def _notify_scripts(block: VrrpInstance | SyncGroup) -> Iterator[tuple[str, Command | None]]:
    if block.notify:
        yield "notify_master", block.notify.notify_master
        yield "notify_backup", block.notify.notify_backup
        yield "notify_fault", block.notify.notify_fault
        yield "notify_stop", block.notify.notify_stop
        yield "notify", block.notify.notify


def _fifo_scripts(config: Config) -> Iterator[tuple[str, Command | None]]:
    if fifos := config.global_defs.fifos:
        yield "notify_fifo_script", fifos.notify_fifo_script
        yield "vrrp_notify_fifo_script", fifos.vrrp_notify_fifo_script


def _find_role_change(script: str) -> str:
    """Names a command in the script that changes the role of a database; empty if there is none."""
    commands = re.sub(_MESSAGE_OR_COMMENT, "", without_comments(script))
    for name, pattern in _ROLE_CHANGES.items():
        if re.search(pattern, commands, re.IGNORECASE | re.MULTILINE):
            return name
    return ""
