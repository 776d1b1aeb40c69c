"""Finds the ports on which this machine serves its VIPs. The daemon and the tools use the same rules.

These are the ports of virtual servers, of sockets that are bound to a VIP, and of the programs that an instance tracks.
Any other program on a wildcard address, such as sshd, is reachable through a VIP too, but is not its service.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum
from functools import cache
from itertools import chain
from typing import Final

from pyvrrp.kernel.listeners import Listener, Process, read_listeners, read_programs
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe.script_texts import Read, read_script
from pyvrrp.observe.tracked_programs import Target, TrackedPrograms

_EPHEMERAL: Final = 32768
"""From this port on, the kernel has probably chosen the number."""
_DAEMON: Final = r"(?:pyvrrp|keepalived)[^\0]*\0|.*\bpyvrrp\.daemon\."
"""The name and the command line of a process of this daemon."""


class Origin(Enum):
    """Why a port belongs to a VIP."""

    VIRTUAL_SERVER = "virtual server"
    BOUND = "bound to the VIP"
    TRACKED = "tracked program"
    """It listens on a wildcard address."""


@dataclass(frozen=True, slots=True, kw_only=True)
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


def read_ports(config: Config) -> dict[str, list[Port]]:
    """`find_ports` for the current network namespace. Only root sees the sockets of all tracked programs. OSError.

    It reads scripts, and the open files of all processes: the daemon must call it in a child process.
    """
    return find_ports(config, list(read_listeners(read_programs())), cache(read_script))


def find_ports(config: Config, listeners: Collection[Listener], read: Read) -> dict[str, list[Port]]:
    """The ports of each instance by its name, in the order of its VIPs and then by number. Each is listed once."""
    tracked = TrackedPrograms(config, read, listeners, {listener.address for listener in listeners})
    balanced: dict[Address, list[Port]] = {}
    for port in virtual_server_ports(config):
        balanced.setdefault(port.address, []).append(port)
    bound: dict[Address, list[Listener]] = {}
    wildcards: list[Listener] = []
    for listener in services(listeners):
        (wildcards if listener.address.is_unspecified else bound.setdefault(listener.address, [])).append(listener)
    # A program such as ntpd binds all addresses of the machine one by one, and a VIP is only one of them.
    everywhere = {
        (listener.protocol, listener.port, program_of(listener))
        for listener in listeners
        if listener.address.is_loopback
    }

    @cache
    def wildcards_of(target: Target) -> list[Listener]:
        return [listener for listener in wildcards if _belongs_to(listener, [target])]

    def ports_of(instance: VrrpInstance, vip: VirtualAddress, targets: list[Target]) -> Iterator[Port]:
        yield from balanced.get(vip.address, ())
        for listener in bound.get(vip.address, ()):
            if not _is_helper(listener, everywhere) or _belongs_to(listener, targets):
                yield _port(vip, listener, Origin.BOUND)
        for listener in chain.from_iterable(map(wildcards_of, targets)):
            if listener.accepts(vip.address) and listener.device in ("", vip.dev, instance.interface):
                yield _port(vip, listener, Origin.TRACKED)

    found: dict[str, list[Port]] = {}
    for instance in config.vrrp_instances:
        targets, found[instance.name] = list(tracked.targets(instance)), []
        for vip in {vip.address: vip for vip in instance.addresses if not vip.address.is_link_local}.values():
            ports: dict[tuple[int, str], Port] = {}
            for port in ports_of(instance, vip, targets):
                ports.setdefault((port.number, port.protocol), port)
            found[instance.name] += (ports[key] for key in sorted(ports))
    return found


def program_of(listener: Listener) -> str:
    """The name of the program that has a socket; empty if it is not known."""
    return next((owner.name for owner in owners_of(listener)), "")


def owners_of(listener: Listener) -> Iterator[Process]:
    """systemd keeps the sockets of all socket units open, but serves none of them."""
    return (owner for owner in listener.owners if owner.name != "systemd")


def _port(vip: VirtualAddress, listener: Listener, origin: Origin) -> Port:
    protocol, number, program = listener.protocol, listener.port, program_of(listener)
    return Port(
        address=vip.address, protocol=protocol, number=number, origin=origin, program=program, listener=listener
    )


def _belongs_to(listener: Listener, targets: Iterable[Target]) -> bool:
    return any(target.finds(owner) for target in targets for owner in owners_of(listener))


def _is_helper(listener: Listener, everywhere: Collection[tuple[str, int, str]]) -> bool:
    """Whether it only listens on the VIP because it listens on each address. A DNS server does so to serve it."""
    return listener.port != 53 and (listener.protocol, listener.port, program_of(listener)) in everywhere


def virtual_server_ports(config: Config) -> Iterator[Port]:
    """Those with a firewall mark have neither address nor port."""
    for key in (key for virtual in config.virtual_servers for key in virtual.services()):
        if key.endpoint is not None and key.protocol is not None:
            address, number, protocol = key.endpoint.address, key.endpoint.port, key.protocol.name.lower()
            yield Port(address=address, protocol=protocol, number=number, origin=Origin.VIRTUAL_SERVER)


def services(listeners: Collection[Listener]) -> Iterator[Listener]:
    """The sockets without those of this daemon, and without those whose port is another one at each start.

    Programs have such sockets for their own UDP requests, and for management. A high port counts if it is the only
    kind that a program has, or if a TCP socket is bound to an address.
    """
    with_low_port = {program_of(listener) for listener in listeners if listener.port < _EPHEMERAL} - {""}
    for listener in listeners:
        is_wildcard, is_udp = listener.address.is_unspecified, listener.protocol == "udp"
        has_others = program_of(listener) in with_low_port
        if listener.port >= _EPHEMERAL and is_wildcard + is_udp + has_others >= 2:
            continue
        if not any(re.match(_DAEMON, f"{owner.name}\0{owner.command}", re.DOTALL) for owner in listener.owners[:1]):
            yield listener
