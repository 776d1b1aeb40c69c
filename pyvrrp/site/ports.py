"""Finds the ports on which this machine serves its VIPs. The daemon and the tools use the same rules.

These are the ports of virtual servers, of sockets that are bound to a VIP, and of the programs that an instance tracks.
Any other program on a wildcard address, such as sshd, is reachable through a VIP too, but is not its service.
`temporary_ports` has the rules for ports that another director need not have.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import closing
from dataclasses import replace
from enum import Enum
from functools import cache
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.kernel.devices.rtnetlink import dump_addresses
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import ADMIN_PORTS, Address
from pyvrrp.reachability import answers
from pyvrrp.site.programs import Program, by_name, by_process, store_behind
from pyvrrp.site.script_texts import Read
from pyvrrp.site.temporary_ports import EPHEMERAL, by_program
from pyvrrp.site.tracked_programs import Target, TrackedPrograms

DHCP_PORTS: Final = frozenset(("udp", port) for port in (67, 68, 546, 547))
"""DHCP clients send broadcasts, so a wildcard socket serves no VIP. Often only one of two DNS servers has it."""
_DNS_AND_WEB_PORTS: Final = frozenset({53, 80, 443})
_DAEMON: Final = r"(?:pyvrrp|keepalived)[^\0]*\0|.*\bpyvrrp\.(?:workers|exporters|extensions)\."
"""The name and the command line of a process of this daemon."""


class Origin(Enum):
    """Why a port belongs to a VIP."""

    VIRTUAL_SERVER = "virtual server"
    BOUND = "bound to the VIP"
    TRACKED = "tracked program"
    """It listens on a wildcard address."""
    GUESSED = "any program"
    """Only from `guess_ports`: it listens on a wildcard address."""
    ELSEWHERE = "tracked program on another address"
    """Only from `guess_ports`: it has forgotten the VIP, or a firewall rule leads clients to it, or it is a helper."""
    BESIDE_SERVICE = "store beside another service"
    """Only from `guess_ports`: a database or the like, but the VIP rather belongs to a DNS server or a proxy."""


@frozen(kw_only=True)
class Port:
    address: Address
    """The VIP."""
    protocol: str
    """`tcp`, `udp` or `sctp`."""
    number: int
    """0: a virtual server for all ports."""
    origin: Origin
    program: str = ""
    """The name of the process; empty for a virtual server, or if this user may not see it."""
    listener: Listener | None = None
    """None for a virtual server."""
    is_on_all_addresses: bool = False
    """Its program has a wildcard address, or binds each address of the machine, as named does."""

    @property
    def store(self) -> Program | None:
        """The database, file server or broker on this machine that has the port."""
        return store_behind(self.program, self.number) if self.listener and self.protocol == "tcp" else None


class ServiceSockets:
    """Decides which sockets of this machine belong to the service of an instance."""

    def __init__(
        self, config: Config, listeners: Collection[Listener], read: Read, own_addresses: Iterable[Address] = ()
    ) -> None:
        """A tracked script that connects to one of `own_addresses` tracks the program on that port."""
        own = {*own_addresses, *(listener.address for listener in listeners)}
        self._programs = TrackedPrograms(config, read, listeners, own)
        self.all = list(services(listeners))
        """The sockets that can belong to any service."""
        self._by_address: dict[Address, list[Listener]] = {}
        for listener in self.all:
            self._by_address.setdefault(listener.address, []).append(listener)
        self._on_loopback = {_place(listener) for listener in listeners if listener.address.is_loopback}
        self._by_target: dict[Target, list[Listener]] = {}

    def targets(self, instance: VrrpInstance) -> tuple[Target, ...]:
        """Returns what the trackers of the instance look for."""
        return tuple(self._programs.targets(instance))

    def trackers(self, target: Target) -> list[tuple[str, str]]:
        """Returns the keywords and names of the trackers that look for one of the `targets`."""
        return self._programs.trackers(target)

    def tracked(self, targets: Iterable[Target]) -> list[Listener]:
        """Returns the sockets of tracked programs, on any address."""
        found: list[Listener] = []
        for target in targets:
            if target not in self._by_target:
                self._by_target[target] = [listener for listener in self.all if _belongs_to(listener, [target])]
            found += self._by_target[target]
        return found

    def bound(self, vip: Address, targets: Collection[Target]) -> Iterator[Listener]:
        """Yields the sockets that are bound to a VIP in order to serve it.

        A program such as ntpd binds all addresses of the machine, including loopback, and a VIP is only one of them.
        Such a socket counts only if its program is tracked, or if it is a DNS server.
        """
        for listener in self._by_address.get(vip, ()):
            if not self._is_on_all_addresses(listener) or listener.port == 53 or _belongs_to(listener, targets):
                yield listener

    def port(self, vip: Address, listener: Listener, origin: Origin) -> Port:
        """Describes a socket as a port of a VIP."""
        return Port(
            address=vip,
            protocol=listener.protocol,
            number=listener.port,
            origin=origin,
            program=program_of(listener),
            listener=listener,
            is_on_all_addresses=self._is_on_all_addresses(listener),
        )

    def _is_on_all_addresses(self, listener: Listener) -> bool:
        return listener.address.is_unspecified or _place(listener) in self._on_loopback


def read_own_addresses() -> set[Address]:
    """Returns the addresses of all devices in the current network namespace. Raises KernelError."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        return {entry.address for entry in dump_addresses(netlink)}


def find_ports(
    config: Config, listeners: Collection[Listener], read: Read, own_addresses: Iterable[Address] = ()
) -> dict[str, list[Port]]:
    """Returns the ports of each instance by its name: each once, in the order of its VIPs and then by number."""
    sockets = ServiceSockets(config, listeners, read, own_addresses)
    balanced: dict[Address, list[Port]] = {}
    for port in virtual_server_ports(config):
        balanced.setdefault(port.address, []).append(port)

    @cache
    def wildcards(targets: tuple[Target, ...]) -> list[Listener]:
        found = (listener for listener in sockets.tracked(targets) if listener.address.is_unspecified)
        return [listener for listener in found if (listener.protocol, listener.port) not in DHCP_PORTS]

    def ports_of(instance: VrrpInstance, vip: VirtualAddress, targets: tuple[Target, ...]) -> Iterator[Port]:
        yield from balanced.get(vip.address, ())
        for listener in sockets.bound(vip.address, targets):
            yield sockets.port(vip.address, listener, Origin.BOUND)
        for listener in wildcards(targets):
            if listener.accepts(vip.address) and listener.device in ("", vip.dev, instance.interface):
                yield sockets.port(vip.address, listener, Origin.TRACKED)

    found: dict[str, list[Port]] = {}
    for instance in config.vrrp_instances:
        targets, found[instance.name] = sockets.targets(instance), []
        for vip in {vip.address: vip for vip in instance.addresses if not vip.address.is_link_local}.values():
            ports: dict[tuple[int, str], Port] = {}
            for port in ports_of(instance, vip, targets):
                ports.setdefault((port.number, port.protocol), port)
            found[instance.name] += (ports[key] for key in sorted(ports))
    return found


def guess_ports(
    config: Config, listeners: Collection[Listener], read: Read, own_addresses: Iterable[Address] = ()
) -> dict[str, list[Port]]:
    """Returns the ports that a failover test can try if `find_ports` has found none, by the name of the instance."""
    sockets = ServiceSockets(config, listeners, read, own_addresses)
    wildcards = [listener for listener in sockets.all if listener.address.is_unspecified and _may_be_service(listener)]
    wildcards = [listener for listener in wildcards if listener.port < EPHEMERAL] or wildcards
    vips = config.vips

    def ports_of(vip: Address, tracked: Iterable[Listener]) -> Iterable[Port]:
        ports: dict[tuple[int, str], Port] = {}
        for listener in tracked:
            if listener.address.version == vip.version and listener.address not in vips:
                ports[listener.port, listener.protocol] = sockets.port(vip, listener, Origin.ELSEWHERE)
        for listener in wildcards:
            if listener.accepts(vip):
                ports[listener.port, listener.protocol] = sockets.port(vip, listener, Origin.GUESSED)
        return ports.values()

    found: dict[str, list[Port]] = {}
    for instance in config.vrrp_instances:
        targets = sockets.targets(instance)
        tracked = [listener for listener in sockets.tracked(targets) if _may_be_service(listener)]
        addresses = (vip.address for vip in instance.addresses if not vip.address.is_link_local)
        ports = [port for vip in addresses for port in ports_of(vip, tracked)]
        if any(by_name(target.name).role for target in targets) or any(map(_is_known_service, ports)):
            ports = [replace(port, origin=Origin.BESIDE_SERVICE) if port.store else port for port in ports]
        found[instance.name] = ports
    return found


def _is_known_service(port: Port) -> bool:
    return not port.store and (by_process(port.program).role is not None or port.number in _DNS_AND_WEB_PORTS)


def needs_guess(config: Config, known: Iterable[Collection[Port]]) -> bool:
    """Whether a failover test uses `guess_ports`. `known` has the results of `find_ports` for its instances.

    Without a guess, the test of a pair that does not track its service would test nothing, and pass.
    """
    return not any(known) and not has_marks(config)


def has_marks(config: Config) -> bool:
    """Whether a virtual server has a firewall mark instead of an address and a port."""
    return any(key.fwmark for server in config.virtual_servers for key in server.services())


def _may_be_service(listener: Listener) -> bool:
    """Whether other machines can reach the socket, and a test can get an answer. SSH and the like do not count."""
    is_local = listener.address.is_loopback or listener.address.is_link_local
    is_for_admins = listener.port in ADMIN_PORTS or program_of(listener) == "sshd"
    return answers.Port(listener.port, listener.protocol).has_request and not is_local and not is_for_admins


def program_of(listener: Listener) -> str:
    """The name of the program that has a socket; empty if it is not known."""
    return next((owner.name for owner in owners_of(listener)), "")


def owners_of(listener: Listener) -> Iterator[Process]:
    """Yields the processes that serve a socket. systemd keeps those of socket units open, but serves none."""
    return (owner for owner in listener.owners if owner.name != "systemd")


def _belongs_to(listener: Listener, targets: Iterable[Target]) -> bool:
    return any(target.finds(owner) for target in targets for owner in owners_of(listener))


def _place(listener: Listener) -> tuple[str, int, str]:
    return listener.protocol, listener.port, program_of(listener)


def virtual_server_ports(config: Config) -> Iterator[Port]:
    """Yields the ports of virtual servers. A virtual server with a firewall mark has neither address nor port."""
    for key in (key for virtual in config.virtual_servers for key in virtual.services()):
        if key.endpoint is not None and key.protocol is not None:
            address, number, protocol = key.endpoint.address, key.endpoint.port, key.protocol.name.lower()
            yield Port(address=address, protocol=protocol, number=number, origin=Origin.VIRTUAL_SERVER)


def services(listeners: Collection[Listener]) -> Iterator[Listener]:
    """Yields the sockets, except those of this daemon and those with a temporary port."""
    programs = by_program((program_of(listener), listener.protocol, listener.port) for listener in listeners)
    for listener in listeners:
        is_bound = not listener.address.is_unspecified
        if programs[program_of(listener)].is_temporary(listener.protocol, listener.port, is_bound=is_bound):
            continue
        if not any(re.match(_DAEMON, f"{owner.name}\0{owner.command}", re.DOTALL) for owner in listener.owners[:1]):
            yield listener
