"""Finds signs that the VIPs of an instance are in front of data on this machine, which a test or a drain could lose.

A store is a database, a file server or a message broker. It counts if it is bound to a VIP, has clients there, is
tracked as the service, or if a failover test would try its port for lack of another service. A notify script that
changes the role of a database or of a DRBD disk counts too. A store that only runs beside the service is no sign, and
neither is a pool behind IPVS or a proxy.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.kernel.sockets.tcp_sockets import read_tcp_sockets
from pyvrrp.model.config import Config
from pyvrrp.model.scripts import Command
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.site.ports import (
    Origin,
    Port,
    ServiceSockets,
    find_ports,
    guess_ports,
    needs_guess,
    owners_of,
    program_of,
    virtual_server_ports,
)
from pyvrrp.site.programs import REDIS, Kind, Program, Role, by_name, by_process, store_behind
from pyvrrp.site.script_texts import Read, with_called_scripts, without_comments
from pyvrrp.site.tracked_programs import Target

MANUAL: Final = 'see "Programs that store data" in daily-use.md'


class Sign(NamedTuple):
    kind: Kind
    text: str
    """A clause such as "redis-server serves port 6379 of 192.0.2.10"."""
    is_guess: bool = True
    """False if a program with the name of a store is bound to the VIP, or is tracked."""
    is_galera: bool = False
    """Whether the database seems to be a node of Galera, so that each director may take writes."""


_WEB_PORTS: Final = frozenset({80, 443})
_GALERA_PORT: Final = 4567

_ARGUMENT: Final = r"""[ \t"',]+"""
"""What separates two words of a command, also in the argument list of another language."""
_DATABASE_CHANGES: Final = {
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
_DRBD: Final = rf"""\bdrbd_?(?:adm|setup)\}}?(?:{_ARGUMENT}[-/$\d][^\s"',]*)*{_ARGUMENT}"""
"""A command of DRBD, and its options."""
_DISK_CHANGES: Final = {
    "drbdadm primary": rf"{_DRBD}primary\b",
    "drbdadm secondary": rf"{_DRBD}secondary\b",
    "a helper of DRBD": r"\bdrbddisk +\S+ +(?:start|stop)\b|\b(?:start|stop) +drbd-(?:promote|services)@",
}
_ROLE_CHANGES: Final = {Kind.DATABASE: _DATABASE_CHANGES, Kind.DISK: _DISK_CHANGES}
"""The pattern of each command that changes a role. Messages use its name, because a script can contain passwords."""
_MESSAGE_OR_COMMENT: Final = r"""(?<!\S)#.*|\b(?:echo|logger)\b(?:'[^'\n]*'|"[^"`(\n]*"|[^|;&\n'"`(])*+(?!\|(?!\|))"""
"""Text that no program runs. That of `echo` counts if it goes into a pipe."""


def find_signs(
    config: Config,
    listeners: Collection[Listener],
    read: Read,
    own_addresses: Collection[Address] = (),
    in_use: Collection[tuple[Address, int]] = (),
    named: Collection[int] = (),
) -> dict[str, Sign]:
    """Returns a sign for each instance that has one, by its name.

    `in_use` is a result of `read_ports_in_use`. `named` has the ports that the operator has named for a failover test.
    """
    tried = {(vip, port) for vip in config.vips for port in named}
    sockets = _StoreSockets(config, ServiceSockets(config, listeners, read, own_addresses), {*in_use, *tried})
    signs = _script_signs(config, read)
    if sockets.exist and not named:
        signs = dict(_guessed_stores(config, listeners, read, own_addresses)) | signs
    for group in config.failover_groups:
        for instance in group.members:
            if sign := next(sockets.signs(instance, group.run_units), None):
                signs[instance.name] = sign
    return signs


def _guessed_stores(
    config: Config, listeners: Collection[Listener], read: Read, own_addresses: Collection[Address]
) -> Iterator[tuple[str, Sign]]:
    """Yields the stores that a failover test would take for the service. Clients may connect only for a moment.

    Only the director with the VIP can tell. On a backup, the real service may not have bound the VIP yet.
    """
    known, guessed = (find(config, listeners, read, own_addresses) for find in (find_ports, guess_ports))
    for group in config.failover_groups:
        if not needs_guess(config, (known[name] for name in group.member_names)):
            continue
        ports = [port for name in group.member_names for port in guessed[name] if port.address in own_addresses]
        for port in ports:
            if port.origin is not Origin.BESIDE_SERVICE and port.store and (kind := port.store.store):
                text = f"{port.program or 'a program'} serves port {port.number} of {port.address}"
                yield from ((name, Sign(kind, text)) for name in group.member_names)
                break


def programs_with_untested_data(ports: Iterable[Port], targets: Iterable[Target]) -> list[str]:
    """Names the programs of this machine that have one of these ports, and are not known to keep no data.

    `targets` are what the instances track. A confined daemon knows a program only from there.
    """
    tracked = [by_name(target.name) for target in targets if target.name]
    is_hidden_known = bool(tracked) and all(program.role for program in tracked)
    local = [port for port in ports if port.listener is not None]
    names = list(dict.fromkeys(port.program for port in local if port.program and not by_process(port.program).role))
    hidden = sorted({port.number for port in local if not port.program})
    if hidden and not is_hidden_known:
        names.append(
            f"the service on {'port' if len(hidden) == 1 else 'ports'} {listing(map(str, hidden), short=True)}"
        )
    return names


def read_ports_in_use(vips: Collection[Address]) -> set[tuple[Address, int]]:
    """Returns the VIPs and ports on which local programs have clients, or have just closed a connection."""
    try:
        return {socket.flow.vip_and_port for socket in read_tcp_sockets(vips, with_closed=True)}
    except KernelError:  # the kernel lacks tcp_diag, so it lists no listeners either
        return set()


class _StoreSockets:
    """The listening TCP sockets of the stores of this machine."""

    def __init__(self, config: Config, sockets: ServiceSockets, in_use: Collection[tuple[Address, int]]) -> None:
        self._sockets, self._in_use = sockets, in_use
        tcp = [listener for listener in sockets.all if listener.protocol == "tcp"]
        self._ports = {listener.port for listener in tcp}
        self._by_address: dict[Address | None, list[tuple[Listener, Program]]] = {}
        """Those on a wildcard address have the key None."""
        for listener in tcp:
            if store := store_behind(program_of(listener), listener.port):
                address = None if listener.address.is_unspecified else listener.address
                self._by_address.setdefault(address, []).append((listener, store))
        self._galera_programs = {program_of(listener) for listener in tcp if listener.port == _GALERA_PORT} - {""}
        self._balanced = {(port.address, port.number) for port in virtual_server_ports(config)}

    @property
    def exist(self) -> bool:
        return bool(self._by_address)

    def signs(self, instance: VrrpInstance, units: Collection[str]) -> Iterator[Sign]:
        """Yields a sign for each socket with which a store serves a VIP. `units`: those of `run_unit`."""
        targets = self._sockets.targets(instance)
        tracks_proxy = any(by_name(target.name).role is Role.DATABASE_PROXY for target in targets)
        for vip in (vip.address for vip in instance.addresses if not vip.address.is_link_local):
            for listener, store in self._reached_through(vip):
                program = program_of(listener)
                is_started = any(_is_name_of(store, unit) for unit in units)
                is_service = is_started or self._is_tracked_service(listener, store, vip, targets)
                if tracks_proxy and not program and not is_service:
                    continue  # a confined daemon sees no owners of sockets, so this one may belong to the proxy
                is_intended = is_service or listener.address == vip
                if is_intended or (vip, listener.port) in self._in_use:
                    assert store.store is not None
                    yield Sign(
                        store.store,
                        f"{program or 'a program'} serves port {listener.port} of {vip}",
                        is_guess=not (is_intended and program in store.processes),
                        is_galera=program in self._galera_programs,
                    )

    def _reached_through(self, vip: Address) -> Iterator[tuple[Listener, Program]]:
        """Yields the sockets that get connections to a VIP. A virtual server on the same port would get them first."""
        for listener, store in (*self._by_address.get(vip, ()), *self._by_address.get(None, ())):
            if listener.accepts(vip) and self._balanced.isdisjoint({(vip, listener.port), (vip, 0)}):
                yield listener, store

    def _is_tracked_service(
        self, listener: Listener, store: Program, vip: Address, targets: Collection[Target]
    ) -> bool:
        """Decides whether the trackers make a store the service of the VIP.

        A web server or a proxy is the service instead, if the store can be its cache or only its status is tracked.
        """
        # A client program counts as a check of the default port, although its options or its socket can lead elsewhere.
        usual_port = store.ports[0]
        has_other_port = usual_port not in self._ports and any(target.port == usual_port for target in targets)
        if has_other_port or any(_finds(target, listener, store) for target in targets):
            return store.ports != REDIS.ports or not self._has_frontend(vip, targets)
        return any(target.port == store.status_port for target in targets) and not self._has_frontend(vip, targets)

    def _has_frontend(self, vip: Address, targets: Collection[Target]) -> bool:
        """Whether a web server or a proxy is tracked, or is bound to the VIP."""
        if any(by_name(target.name).is_proxy or target.port in _WEB_PORTS for target in targets):
            return True
        served = (*self._sockets.tracked(targets), *self._sockets.bound(vip, targets))
        return any(listener.port in _WEB_PORTS or by_process(program_of(listener)).is_proxy for listener in served)


def _is_name_of(store: Program, name: str) -> bool:
    """Programs with the same ports stand for each other, such as MariaDB and MySQL, or Patroni and PostgreSQL."""
    return by_name(name).ports == store.ports


def _finds(target: Target, listener: Listener, store: Program) -> bool:
    """The name and the port count too, because the owner of the socket may be hidden, or may be the kernel."""
    if _is_name_of(store, target.name) or target.port == listener.port:
        return True
    return any(map(target.finds, owners_of(listener)))


def _script_signs(config: Config, read: Read) -> dict[str, Sign]:
    """Returns the signs in the notify scripts of each failover group, and of the FIFOs, by instance."""

    @cache
    def change_of(command: Command) -> tuple[Kind, str] | None:
        return _find_role_change(with_called_scripts(command, read))

    def first_sign(scripts: Iterable[tuple[str, Command | None]]) -> Sign | None:
        for keyword, command in scripts:
            if command is not None and (change := change_of(command)):
                kind, name = change
                return Sign(kind, f"{_title(keyword, command)} changes the role of a {kind} with {name}")
        return None

    of_fifos = first_sign(_fifo_scripts(config))
    signs: dict[str, Sign] = {}
    for group in config.failover_groups:
        if sign := first_sign(script for block in group.blocks for script in _notify_scripts(block)) or of_fifos:
            signs |= dict.fromkeys(group.member_names, sign)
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


def _find_role_change(script: str) -> tuple[Kind, str] | None:
    """Finds a command in the script that changes a role. Returns what it changes, and its name."""
    commands = re.sub(_MESSAGE_OR_COMMENT, "", without_comments(script))
    for kind, patterns in _ROLE_CHANGES.items():
        for name, pattern in patterns.items():
            if re.search(pattern, commands, re.IGNORECASE | re.MULTILINE):
                return kind, name
    return None
