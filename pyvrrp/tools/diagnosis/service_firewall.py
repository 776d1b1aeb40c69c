"""Examines whether the firewall lets clients reach a service on the director, and lets its answers out."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import cache
from itertools import islice
from typing import Final, NamedTuple

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.listeners import Listener
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import finding
from pyvrrp.tools.diagnosis.firewall import PROTOCOLS, Chain, Firewall, Value
from pyvrrp.tools.diagnosis.openings import UNREADABLE, accept, chain_name, has_unreadable_rules, zone

ADMIN_PORTS: Final = frozenset({22, 67, 68, 111, 123, 161, 179, 323, 546, 547, 953})
"""Ports below 1024 that clients do not use through a VIP."""
_SERVICE_PORTS: Final = frozenset(
    {1194, 1433, 1521, 1812, 1883, 2049, 3128, 3306, 3389, 5060, 5432, 5672, 6033, 6379, 6432, 6443, 8443, 16443, 27017}
)
"""Well-known ports from 1024 on."""
_MAX_COMMANDS: Final = 500
"""A finding has the commands for at most this many pairs of a VIP and a port."""


class _Drop(NamedTuple):
    """A chain that drops the first packet of a client, or the answer."""

    chain: Chain
    is_answer: bool
    is_sure: bool


def is_for_clients(socket: Listener) -> bool:
    """Whether a socket has a port that is usual for a service."""
    return socket.port in _SERVICE_PORTS or (socket.port < 1024 and socket.port not in ADMIN_PORTS)


def first_packet(socket: Listener, vip: Address) -> dict[str, Value]:
    """Returns the properties of the first packet that a client sends to the port of a socket."""
    packet: dict[str, Value] = {"family": f"ipv{vip.version}", "protocol": PROTOCOLS[socket.protocol]}
    return {**packet, "daddr": vip, "dport": socket.port, "state": "new"}


def closed_ports(
    case: Case, name: str, sockets: Collection[Listener], vips: Collection[VirtualAddress]
) -> Iterator[ConfigProblem]:
    """Yields one finding for each chain that drops the packets of clients, or the answers of the program `name`."""
    if (firewall := case.host.firewall) is None:
        return
    tested = list(_test_ports(case, firewall, sockets, vips))
    open_on: dict[int, set[str]] = {}
    for socket, vip, drops in tested:
        if not drops:
            open_on.setdefault(socket.port, set()).add(vip.dev)
    has_main_port = bool(open_on) or any(is_for_clients(socket) for socket, _, _ in tested)
    found: dict[tuple[str, Severity], dict[str, tuple[Listener, VirtualAddress, _Drop]]] = {}
    for socket, vip, drops in tested:
        for drop in drops:
            # A router can close a port on its outside.
            is_open_elsewhere = any(device != vip.dev for device in open_on.get(socket.port, ()))
            is_needed = is_for_clients(socket) or not socket.address.is_unspecified or not has_main_port
            is_problem = is_needed and socket.port not in ADMIN_PORTS and drop.is_sure and not is_open_elsewhere
            place = f"({chain_name(drop.chain)})" if drop.is_sure else f"({chain_name(drop.chain)}), {UNREADABLE}"
            port = f"{socket.protocol.upper()} port {socket.port} of {vip.address}"
            dropped = found.setdefault((place, Severity.WARNING if is_problem else Severity.NOTICE), {})
            dropped[f"the answers from {port}" if drop.is_answer else port] = socket, vip, drop
    for (place, severity), dropped in found.items():
        commands = (
            accept(drop.chain, _packet(case, socket, vip, is_answer=drop.is_answer), firewall)
            for socket, vip, drop in islice(dropped.values(), _MAX_COMMANDS)
        )
        command = " && ".join(dict.fromkeys(commands))
        hint = zone(command) if severity is Severity.WARNING else "run this only if clients need the port"
        if len(dropped) > _MAX_COMMANDS:
            rest = f"this opens the first {_MAX_COMMANDS} of them: then run pyvrrp doctor again"
            hint = f"{hint}; {rest}" if hint else rest
        message = f"the firewall drops {listing(dropped, short=True)} {place}"
        yield finding("firewall", message, f"clients do not reach {name} there", command, severity, hint)


def _test_ports(
    case: Case, firewall: Firewall, sockets: Collection[Listener], vips: Collection[VirtualAddress]
) -> Iterator[tuple[Listener, VirtualAddress, list[_Drop]]]:
    """Yields each socket with each VIP that it accepts, and the chains that drop its packets.

    Most firewalls treat many VIPs alike. So each port is tested only once for all of those.
    """
    wildcards = [socket for socket in sockets if socket.address.is_unspecified]
    bound: dict[Address, list[Listener]] = {}
    for socket in sockets:
        bound.setdefault(socket.address, []).append(socket)
    results: dict[tuple[Firewall, Firewall, str, int], dict[tuple[str, int], list[_Drop]]] = {}
    dnat_ports = cache(lambda version: firewall.dnat_ports({"family": f"ipv{version}"}))

    def test(socket: Listener, vip: VirtualAddress, inward: Firewall, outward: Firewall) -> Iterator[_Drop]:
        request, answer = _packet(case, socket, vip, is_answer=False), _packet(case, socket, vip, is_answer=True)
        if str(socket.port) in dnat_ports(vip.address.version) or inward.redirects(request):
            return
        certain = list(inward.dropping("input", request))
        for chain in certain or inward.dropping("input", request, everybody=True):
            is_sure = bool(certain) or not has_unreadable_rules(inward, [chain])
            yield _Drop(firewall.find(chain, chain.name) or chain, is_answer=False, is_sure=is_sure)
        for chain in outward.dropping("output", answer):
            yield _Drop(firewall.find(chain, chain.name) or chain, is_answer=True, is_sure=True)

    for vip in vips:
        inward, outward = firewall.only_for("daddr", vip.address), firewall.only_for("saddr", vip.address)
        known = results.setdefault((inward, outward, vip.dev, vip.address.version), {})
        for socket in (*wildcards, *bound.get(vip.address, ())):
            if socket.accepts(vip.address):
                port = socket.protocol, socket.port
                if port not in known:
                    known[port] = list(test(socket, vip, inward, outward))
                yield socket, vip, known[port]


def _packet(case: Case, socket: Listener, vip: VirtualAddress, *, is_answer: bool) -> dict[str, Value]:
    """Returns the properties of the first packet of a client, or of the answer to it."""
    packet, device = first_packet(socket, vip.address), case.host.devices.get(vip.dev)
    if is_answer:
        answer = {key: packet[key] for key in ("family", "protocol")}
        return {**answer, "saddr": vip.address, "sport": socket.port, "state": "established"}
    if device is not None and device.is_asked:
        packet["iifname"] = vip.dev
    return packet
