"""Examines whether the firewall lets clients reach a service on the director, and lets its answers out."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import islice
from typing import Final, NamedTuple

from pyvrrp.errors import ConfigProblem
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import ADMIN_PORTS, Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.firewalls.closed_interfaces import judge_interfaces, settled_vips
from pyvrrp.tools.diagnosis.firewalls.drops import Blocker, Drop, find_drops
from pyvrrp.tools.diagnosis.firewalls.firewall import PROTOCOLS, Firewall, Opening, Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import joined, open_for, zone
from pyvrrp.tools.diagnosis.firewalls.openings import describe

_SERVICE_PORTS: Final = frozenset(
    {1194, 1433, 1521, 1812, 1883, 2049, 3128, 3306, 3389, 5060, 5432, 5672, 6033, 6379, 6432, 6443, 8443, 16443, 27017}
)
"""Well-known ports from 1024 on."""
_MAX_COMMANDS: Final = 500
"""A finding has the commands for at most this many pairs of a VIP and a port."""


class _Drop(NamedTuple):
    """A chain that drops the first packet of a client, or the answer."""

    drop: Drop
    is_answer: bool
    is_explicit: bool
    """The rule that drops it names the port."""
    may_be_redirected: bool


def is_for_clients(socket: Listener) -> bool:
    """Whether a socket has a port that is usual for a service."""
    return socket.port in _SERVICE_PORTS or (socket.port < 1024 and socket.port not in ADMIN_PORTS)


def first_packet(socket: Listener, vip: Address) -> dict[str, Value]:
    """Returns the properties of the first packet that a client sends to the port of a socket."""
    packet: dict[str, Value] = {"family": f"ipv{vip.version}", "protocol": PROTOCOLS[socket.protocol]}
    return {**packet, "daddr": vip, "dport": socket.port, "state": "new"}


def closed_ports(
    case: Case,
    name: str,
    sockets: Collection[Listener],
    vips: Collection[VirtualAddress],
    all_sockets: Collection[Listener] = (),
) -> Iterator[ConfigProblem]:
    """Yields one finding for each chain that drops the packets of clients, or the answers of the program `name`.

    Only the operator knows which ports the clients need. So it is a notice if they reach one of `all_sockets`, which
    are those of all services.
    """
    if (firewall := case.host.firewall) is None:
        return
    tested = list(_test_ports(case, firewall, sockets, vips))
    if not any(drops for _, _, drops in tested):
        return
    of_others = _test_ports(case, firewall, set(all_sockets).difference(sockets), vips)
    served_versions = {vip.address.version for _, vip, drops in (*tested, *of_others) if not drops}
    found: dict[tuple[str, bool, bool], dict[str, tuple[Listener, VirtualAddress, _Drop]]] = {}
    for socket, vip, drops in tested:
        for one in drops:
            is_needed = vip.address.version not in served_versions and socket.port not in ADMIN_PORTS
            is_guess = not is_needed or one.drop.extent.is_guess or one.may_be_redirected
            is_intended = one.drop.extent.is_selective or (is_guess and one.is_explicit)
            port = f"{socket.protocol.upper()} port {socket.port} of {vip.address}"
            dropped = found.setdefault((describe(one.drop), is_guess, is_intended), {})
            dropped[f"the answers from {port}" if one.is_answer else port] = socket, vip, one
    for (place, is_guess, is_intended), dropped in found.items():
        command = joined(
            open_for(firewall, one.drop.chain, _opening(case, socket, vip, is_answer=one.is_answer))
            for socket, vip, one in islice(dropped.values(), 0 if is_intended else _MAX_COMMANDS)
        )
        hint = "run this only if clients need the port" if is_guess and command else zone(command)
        if command and len(dropped) > _MAX_COMMANDS:
            rest = f"this opens the first {_MAX_COMMANDS} of them: then run pyvrrp doctor again"
            hint = f"{hint}; {rest}" if hint else rest
        message = f"the firewall drops {listing(dropped, short=True)} {place}"
        effect = f"{'the excluded ' if is_intended and is_guess else ''}clients do not reach {name} there"
        yield finding("firewall", message, effect, command, hint=hint, is_guess=is_guess)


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
    results: dict[tuple[Firewall, Firewall, str, int, bool], dict[tuple[str, int], list[_Drop]]] = {}
    local = {"", "127.0.0.1", *map(str, case.host.own_addresses | case.config.vips)}
    settled = settled_vips(case)

    def test(socket: Listener, vip: VirtualAddress) -> Iterator[_Drop]:
        request, answer = (_opening(case, socket, vip, is_answer=is_answer) for is_answer in (False, True))
        likely = {"addrtype": "local", **request.guess, **request.packet}
        redirects = firewall.dnat_rules(likely)
        if firewall.dnat_targets(likely) & local or any(rule.matches(likely) for rule in redirects):
            return
        for opening in (request, answer):
            way = opening.direction, opening.packet, opening.guess
            for found in find_drops(firewall, *way):
                drop = judge_interfaces(case, opening, found, is_settled=vip.address in settled)
                yield _Drop(drop, opening is answer, Blocker(firewall, drop.chain, *way).names_service, bool(redirects))

    for vip in vips:
        inward, outward = firewall.only_for("daddr", vip.address), firewall.only_for("saddr", vip.address)
        known = results.setdefault((inward, outward, vip.dev, vip.address.version, vip.address in settled), {})
        for socket in (*wildcards, *bound.get(vip.address, ())):
            if socket.accepts(vip.address):
                port = socket.protocol, socket.port
                if port not in known:
                    known[port] = list(test(socket, vip))
                yield socket, vip, known[port]


def _opening(case: Case, socket: Listener, vip: VirtualAddress, *, is_answer: bool) -> Opening:
    """Returns the first packet of a client, or the answer to it."""
    packet, device = first_packet(socket, vip.address), case.host.devices.get(vip.dev)
    if is_answer:
        answer = {key: packet[key] for key in ("family", "protocol")}
        return Opening("", "", "output", {**answer, "saddr": vip.address, "sport": socket.port, "state": "established"})
    return Opening(
        "", "", "input", packet, guess={"iifname": vip.dev} if device is not None and device.is_asked else {}
    )
