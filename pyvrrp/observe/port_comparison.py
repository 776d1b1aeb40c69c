"""Decides which ports of another director would be closed here after a takeover.

`pyvrrp failover` refuses because of such a port. So a port counts only if nothing on this machine is likely to open it
when the VIP arrives.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple
from zlib import crc32

from pyvrrp.kernel.listeners import Listener, Process
from pyvrrp.model.config import Config
from pyvrrp.net import Address
from pyvrrp.observe.master_actions import MasterActions, master_actions
from pyvrrp.observe.others import ClosedPort
from pyvrrp.observe.ports import Origin, Port, find_ports, owners_of, virtual_server_ports
from pyvrrp.observe.script_texts import Read

_FOLLOW_ADDRESSES: Final = frozenset({"named", "ntpd", "dnsmasq"})
"""Programs that can open a socket for each address as soon as the machine gets it."""
_BIND_ONCE: Final = frozenset(
    {
        *("haproxy", "nginx", "apache2", "httpd", "lighttpd", "varnishd", "squid", "stunnel", "stunnel4", "sshd"),
        *("unbound", "dnsdist", "postgres", "pgbouncer", "mysqld", "mariadbd", "proxysql", "redis-server"),
    }
)
"""Programs that open their sockets only when they start or reload."""
_RELOADS: Final = ("HUP", "SIGHUP", "USR2", "SIGUSR2", "docker", "podman", "pg")
"""Words with which a script can reload a program without its name. The last one is from pg_ctl."""
_INTERPRETERS: Final = r"python[\d.]*|perl|ruby|node|java|php[\d.]*|(?:ba|da)?sh"
"""Programs whose name says nothing about the service."""


class ServedPort(NamedTuple):
    """A port of a VIP, as its director describes it to the others."""

    protocol: str
    number: int
    program: str
    """Empty for a virtual server."""
    unit: str
    script: int
    """A checksum of what an interpreter runs; 0 for other programs. A command line may contain passwords."""
    is_bound: bool
    """Its socket is bound to the VIP."""
    needs_vip: bool
    """The kernel allowed that only because the machine had the VIP."""
    is_everywhere: bool
    """The program has the same port on another address, too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalFacts:
    config: Config
    listeners: Collection[Listener]
    programs: Collection[Process]
    """The processes in this network namespace."""
    read: Read
    nonlocal_bind: Collection[int] = ()
    """The IP versions for which ip_nonlocal_bind is on."""
    unread: Collection[str] = ()
    """The protocols whose sockets are not known."""


def served_ports(facts: LocalFacts) -> dict[str, list[ServedPort]]:
    """The ports of this director, by VIP."""
    vips = {vip.address for instance in facts.config.vrrp_instances for vip in instance.addresses}
    elsewhere = {
        (_key(listener), listener.protocol, listener.port)
        for listener in facts.listeners
        if listener.address not in vips
    }

    def describe(port: Port) -> ServedPort:
        listener, is_bound = port.listener, port.origin is Origin.BOUND
        if listener is None:
            return ServedPort(port.protocol, port.number, "", "", 0, False, False, False)
        name, script = key = _key(listener)
        unit = next((owner.unit for owner in owners_of(listener)), "")
        needs_vip = is_bound and not listener.free_bind and port.address.version not in facts.nonlocal_bind
        is_everywhere = (key, listener.protocol, listener.port) in elsewhere
        return ServedPort(port.protocol, port.number, name, unit, script, is_bound, needs_vip, is_everywhere)

    found: dict[str, list[ServedPort]] = {}
    for ports in find_ports(facts.config, facts.listeners, facts.read).values():
        for port in ports:
            found.setdefault(str(port.address), []).append(describe(port))
    return found


def _identity(process: Process) -> tuple[str, int]:
    """What is the same for a service on both directors."""
    if not re.fullmatch(_INTERPRETERS, process.name):
        return process.name, 0
    script = next((word for word in process.command.split("\0")[1:] if not word.startswith("-")), "")
    return process.name, crc32(script.rpartition("/")[2].encode(errors="replace"))


def _key(listener: Listener) -> tuple[str, int]:
    return next(map(_identity, owners_of(listener)), (next((owner.name for owner in listener.owners), "a program"), 0))


class Comparison:
    """Compares the ports of other directors with this machine."""

    def __init__(self, facts: LocalFacts) -> None:
        config = self._config = facts.config
        self._unread = facts.unread
        self._open: dict[tuple[Address | int, str], set[int]] = {}
        """The ports of any program, by protocol and address, or IP version for a wildcard address."""
        self._sockets: dict[tuple[str, int], tuple[set[Address | int], set[int]]] = {}
        """The addresses and ports of each program."""
        for listener in facts.listeners:
            places, numbers = self._sockets.setdefault(_key(listener), (set(), set()))
            numbers.add(listener.port)
            for place in _places(listener):
                self._open.setdefault((place, listener.protocol), set()).add(listener.port)
                places.add(place)
        for port in virtual_server_ports(config):
            self._open.setdefault((port.address, port.protocol), set()).add(port.number)
        self._has_marks = any(key.fwmark for virtual in config.virtual_servers for key in virtual.services())
        self._running = {_identity(process): process for process in facts.programs}
        self._actions = master_actions(config, facts.read)

    def closed_ports(self, master: str, theirs: Mapping[str, Iterable[ServedPort]]) -> Iterator[ClosedPort]:
        """Those of the ports of the director `master`, by VIP, that this director would not serve."""
        for instance in self._config.vrrp_instances:
            for vip in dict.fromkeys(vip.address for vip in instance.addresses):
                for port in theirs.get(str(vip), ()):
                    if not (self._is_open(vip, port) or self._opens_later(vip, port, self._actions[instance.name])):
                        yield ClosedPort(
                            instance=instance.name,
                            address=str(vip),
                            protocol=port.protocol,
                            port=port.number,
                            program=port.program,
                            master=master,
                        )

    def _is_open(self, vip: Address, port: ServedPort) -> bool:
        """Whether it is, or may be. Only the firewall knows the ports of a virtual server with a mark."""
        if port.protocol in self._unread or (self._has_marks and not port.program):
            return True
        found = (self._open.get((place, port.protocol), ()) for place in (vip, vip.version))
        return any(port.number in numbers or 0 in numbers for numbers in found)

    def _opens_later(self, vip: Address, port: ServedPort, actions: MasterActions) -> bool:
        """Whether the program of the port starts, reloads or binds when this director becomes MASTER."""
        if not port.program:  # virtual servers exist on a backup, too
            return False
        key = port.program, port.script
        process = self._running.get(key)
        if process is not None and (process.name in _BIND_ONCE or "--bind-interfaces" in process.command):
            return actions.names(port.program, port.unit, process.unit, *_RELOADS)
        if actions.may_start or process is None or not port.is_bound:
            return actions.may_start
        if process.name in _FOLLOW_ADDRESSES:
            return True
        # On the master, it has bound the VIP after that arrived. Here it waits, unless it listens in another way.
        places, numbers = self._sockets.get(key, (set(), set()))
        return port.needs_vip and (
            port.is_everywhere if port.number in numbers else places.isdisjoint((vip, vip.version))
        )


def _places(listener: Listener) -> tuple[Address | int, ...]:
    """Its address, or the IP versions that it accepts on a wildcard address."""
    if not listener.address.is_unspecified:
        return (listener.address,)
    return (4, 6) if listener.address.version == 6 and not listener.ipv6_only else (listener.address.version,)
