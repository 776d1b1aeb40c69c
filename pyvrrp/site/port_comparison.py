"""Decides which ports of another director would be closed here after a takeover.

`pyvrrp failover` refuses because of such a port. So a port counts only if nothing on this machine is likely to open it
when the VIP arrives.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final, NamedTuple
from zlib import crc32

from pyvrrp.data_classes import frozen
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.model.config import Config
from pyvrrp.net import Address
from pyvrrp.observe.others import ClosedPort
from pyvrrp.site.master_actions import MasterActions, Start, master_actions
from pyvrrp.site.ports import Origin, Port, find_ports, owners_of, virtual_server_ports
from pyvrrp.site.program_settings import DNSMASQ, binding
from pyvrrp.site.programs import Binding
from pyvrrp.site.script_texts import Read

_INTERPRETERS: Final = r"python[\d.]*|perl|ruby|node|java|php[\d.]*|(?:ba|da)?sh"
"""Programs whose name says nothing about the service."""


class ServedPort(NamedTuple):
    """A port of a VIP, as its director describes it to the others."""

    protocol: str
    number: int
    program: str = ""
    """Empty for a virtual server."""
    unit: str = ""
    script: int = 0
    """A checksum of what an interpreter runs; 0 for other programs. A command line may contain passwords."""
    is_bound: bool = False
    """Its socket is bound to the VIP."""
    needs_vip: bool = False
    """The kernel allowed that only because the machine had the VIP."""
    is_everywhere: bool = False
    """The program has the same port on another address, too."""


@frozen(kw_only=True)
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
    own_addresses: Collection[Address] = ()
    read_settings: Callable[[str, Collection[Process]], Mapping[str, str]] = lambda program, processes: {}
    """Returns the configuration files of a program, as `program_settings.read_settings` does."""


def served_ports(facts: LocalFacts) -> dict[str, list[ServedPort]]:
    """The ports of this director, by VIP."""
    vips = facts.config.vips
    elsewhere = {
        (_key(listener), listener.protocol, listener.port)
        for listener in facts.listeners
        if listener.address not in vips
    }

    def describe(port: Port) -> ServedPort:
        listener, is_bound = port.listener, port.origin is Origin.BOUND
        if listener is None:
            return ServedPort(port.protocol, port.number)
        name, script = key = _key(listener)
        return ServedPort(
            port.protocol,
            port.number,
            program=name,
            unit=next((owner.unit for owner in owners_of(listener)), ""),
            script=script,
            is_bound=is_bound,
            needs_vip=is_bound and not listener.free_bind and port.address.version not in facts.nonlocal_bind,
            is_everywhere=(key, listener.protocol, listener.port) in elsewhere,
        )

    found: dict[str, list[ServedPort]] = {}
    for ports in find_ports(facts.config, facts.listeners, facts.read, facts.own_addresses).values():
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
        """Reads scripts and configuration files. The other methods read nothing."""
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
        by_name: dict[str, list[Process]] = {}
        for process in facts.programs:
            by_name.setdefault(process.name, []).append(process)
        self._bindings = {
            name: binding(name, processes, facts.read_settings(name, processes) if name == DNSMASQ else {})
            for name, processes in by_name.items()
        }

    def closed_ports(self, master: str, theirs: Mapping[str, Collection[ServedPort]]) -> Iterator[ClosedPort]:
        """Yields the ports that this director would not serve. `theirs` has the ports of `master` by VIP."""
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
        """Whether the port is or may be open. Only the firewall knows the ports of a virtual server with a mark."""
        if port.protocol in self._unread or (self._has_marks and not port.program):
            return True
        found = (self._open.get((place, port.protocol), ()) for place in (vip, vip.version))
        return any(port.number in numbers or 0 in numbers for numbers in found)

    def _opens_later(self, vip: Address, port: ServedPort, actions: MasterActions) -> bool:
        """Whether the program of the port starts, reloads or binds when this director becomes MASTER."""
        if not port.program:  # virtual servers exist on a backup, too
            return False
        process, binds = self._running.get((port.program, port.script)), self._bindings.get(port.program)
        names = [port.program, port.unit, process.unit] if process else [port.program, port.unit]
        if actions.start(*names, binding=binds or Binding.UNKNOWN, is_running=process is not None) is not Start.NO:
            return True
        if process is None or not port.is_bound or binds is Binding.ONCE:
            return False
        return binds is Binding.DYNAMIC or self._waits_for(vip, port)

    def _waits_for(self, vip: Address, port: ServedPort) -> bool:
        """Decides whether a running program that we do not know binds the VIP as soon as it arrives."""
        if not port.needs_vip:  # it could bind the VIP on a backup too, and has not done so
            return False
        places, numbers = self._sockets.get((port.program, port.script), (set(), set()))
        if port.number in numbers:
            # It has this port on another address. That is normal only if it does the same on the master.
            return port.is_everywhere
        # If it accepts clients of the VIP on another port, it does not wait: it has another configuration.
        return places.isdisjoint((vip, vip.version))


def _places(listener: Listener) -> tuple[Address | int, ...]:
    """Returns the address of a socket, or the IP versions that it accepts on a wildcard address."""
    if not listener.address.is_unspecified:
        return (listener.address,)
    return (4, 6) if listener.address.version == 6 and not listener.ipv6_only else (listener.address.version,)
