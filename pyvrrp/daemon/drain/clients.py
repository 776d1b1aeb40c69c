"""Lists, counts and resets the connections to the VIPs, and finds those that a drain cannot keep.

Functions raise KernelError. They can take seconds, so the supervisor calls all but `reset` in a child process.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import cache
from ipaddress import ip_address
from typing import TYPE_CHECKING, NamedTuple

from pyvrrp.core.drain.accounting import Count, Forwarding, Port
from pyvrrp.core.drain.messages import Segment, Service
from pyvrrp.core.drain.ports import Flow
from pyvrrp.daemon.connections.director_link import PORT
from pyvrrp.daemon.connections.moving import OwnAddresses
from pyvrrp.errors import KernelError
from pyvrrp.kernel import conntrack, ipvs_connections, tcp_sockets
from pyvrrp.kernel.containers import Containers
from pyvrrp.kernel.listeners import Listener, read_sockets
from pyvrrp.kernel.route_lookups import Packet, find_entry, find_route, next_hop, routes_to
from pyvrrp.kernel.tcp_sockets import TcpSocket, read_tcp_sockets
from pyvrrp.model.routing import MAIN
from pyvrrp.net import Address
from pyvrrp.wire.connections import Connection, Way

if TYPE_CHECKING:
    from pyvrrp.daemon.drain.network import Network


class Client(NamedTuple):
    """A connection to a VIP that `keep_connections` cannot move to another director."""

    flow: Flow
    server: Port
    """Its destination after NAT."""
    socket: TcpSocket | None = None
    """None if the server is not a program in this network namespace."""
    tracked: Connection | None = None
    is_masqueraded: bool = False
    """Whether the server is another machine, which answers to an own address of this director."""

    @property
    def is_open(self) -> bool:
        return self.socket is None or self.socket.is_open

    @property
    def is_abandoned(self) -> bool:
        return self.socket is not None and self.socket.is_abandoned


@dataclass(frozen=True, slots=True)
class Offer:
    services: Sequence[Service] = ()
    segments: Sequence[Segment] = ()
    abandoned: frozenset[Flow] = frozenset()
    """The connections that were abandoned before the drain, as after an earlier failover. Each one counts only if its
    client answers again. A client that becomes silent later always counts, because the drain may be the cause."""

    @property
    def ports(self) -> set[Port]:
        return {(ip_address(service.address), port) for service in self.services for port in service.ports}


def _tracked(vips: Collection[Address]) -> Iterator[tuple[Flow, Way, Connection]]:
    """The TCP connections of these VIPs in conntrack, each with the packets of its server."""
    wanted = {vip.packed: vip for vip in vips}
    bodies: list[bytes] = []
    with suppress(KernelError), closing(conntrack.Conntrack()) as table:  # without the module, there is no NAT
        bodies = table.read()
    for connection in filter(None, map(conntrack.parse, bodies)):
        for way, other in ((connection.there, connection.back), (connection.back, connection.there)):
            if connection.protocol == conntrack.TCP and (vip := wanted.get(way.destination)) is not None:
                yield Flow(ip_address(way.source), way.source_port, vip, way.destination_port), other, connection


def _is_translated(flow: Flow, answers: Way) -> bool:
    return (flow.vip.packed, flow.port) != (answers.source, answers.source_port)


def translated_flows(vips: Collection[Address]) -> Iterator[Flow]:
    """The connections of NAT and IPVS, also the copies of those of the master."""
    yield from (flow for flow, answers, _ in _tracked(vips) if _is_translated(flow, answers))
    yield from _balanced_flows(vips)


def _balanced_flows(vips: Collection[Address]) -> Iterator[Flow]:
    wanted = {vip.packed: vip for vip in vips}
    for line in ipvs_connections.read():
        protocol, client, client_port, virtual, port = line.decode().replace(":", "").split()[:5]
        if protocol == "TCP" and (vip := wanted.get(bytes.fromhex(virtual.strip("[]")))) is not None:
            yield Flow(ip_address(bytes.fromhex(client.strip("[]"))), int(client_port, 16), vip, int(port, 16))


def read_flows(vips: Collection[Address]) -> list[Flow]:
    """Return the connections to these VIPs that this director serves, translates or balances."""
    return [*(found.flow for found in read_tcp_sockets(vips)), *translated_flows(vips)]


def read_clients(network: Network, *, with_nat: bool = True) -> list[Client]:
    here, virtual = (frozenset(address.packed for address in found) for found in (network.addresses, network.virtual))
    own = OwnAddresses(here, virtual, Containers(network.vrrp_devices))
    tracked = list(_tracked(network.links)) if with_nat else []
    targets = here.intersection(answers.source for _, answers, _ in tracked)
    sockets = {found.flow: found for found in read_tcp_sockets({*network.links, *map(ip_address, targets)})}
    clients = []
    for flow, answers, connection in tracked:
        server = ip_address(answers.source), answers.source_port
        if found := sockets.pop(Flow(ip_address(answers.destination), answers.destination_port, *server), None):
            clients.append(Client(flow, server, found, connection))
        elif answers.source in here:  # the program has closed it
            continue
        elif own.ends_in_container(connection):
            clients.append(Client(flow, server, None, connection))
        elif own.stay(answers.destination):
            clients.append(Client(flow, server, None, connection, is_masqueraded=True))
    clients += [Client(flow, flow[2:], found) for flow, found in sockets.items() if flow.vip in network.links]
    return list(_without_real_server([client for client in clients if client.flow.port != PORT], network))


def _without_real_server(clients: Sequence[Client], network: Network) -> Iterator[Client]:
    """Leave out what this director serves as a real server. The IPVS of the next master keeps sending it here."""
    balanced = {(vip, port) for vip, ports in network.balanced.items() for port in ports}
    if clients and network.balances_marks:
        balanced.update(flow[2:] for flow in _balanced_flows(network.links))
    for client in clients:
        vip, port = client.flow[2:]
        serves_as_backup = client.socket is not None and (vip in network.permanent or client.server[0] != vip)
        if not serves_as_backup or balanced.isdisjoint(((vip, port), (vip, 0))):
            yield client


def read_listeners() -> dict[int, Listener]:
    """By inode."""
    return {inode: listener for inode, listener in read_sockets().by_inode.items() if listener.protocol == "tcp"}


class Answers:
    """Asks the kernel for the routes of the answers to clients."""

    def __init__(self, network: Network) -> None:
        self._network = network
        self._find_route, self._next_hop = cache(find_route), cache(next_hop)
        self._find_entry, self._routes_to = cache(find_entry), cache(routes_to)

    def _packet(self, client: Client) -> Packet:
        """The kernel routes an answer of a container before it undoes the NAT."""
        mark = 0 if client.tracked is None else client.tracked.mark
        if client.socket is not None:
            return Packet(client.flow.client, client.flow.vip, client.flow.port, mark)
        return Packet(client.flow.client, *client.server, mark, self._find_route(client.server[0])[0])

    def hop(self, client: Client) -> tuple[str, Address | None] | None:
        """The device and the gateway; None if there is no route."""
        try:
            index, gateway = self._next_hop(self._packet(client))
        except KernelError:
            return None
        return self._network.names.get(index, ""), gateway

    def missing_route(self, client: Client) -> str:
        """Say why this director could not answer as a backup; empty if it could."""
        if not self._network.routing:
            return ""
        try:
            packet = self._packet(client)
            cause = self._missing_route(packet)
        except KernelError:
            return "a backup has no route to the client"
        plain = Packet(packet.destination)
        with suppress(KernelError):  # the main table may lead to the same gateway
            is_same = (
                cause and self._find_entry(plain).table == MAIN and self._next_hop(plain) == self._next_hop(packet)
            )
            if is_same and not self._missing_route(plain):
                return ""
        return cause

    def _missing_route(self, packet: Packet) -> str:
        routing, route = self._network.routing, self._find_entry(packet)
        if packet.source is not None and routing.has_rule(route.table, packet.source, packet.destination):
            return f"only the master has the rule for table {route.table} (use static_rules and static_routes)"
        if routing.has_route(route) and all(map(routing.has_route, self._routes_to(route.destination, route.table))):
            return routing.describe(route)
        return ""


class _Losses:
    """Finds the cause for which a connection cannot be kept."""

    def __init__(self, network: Network, offer: Offer, forwarding: Forwarding) -> None:
        self._network, self._peer, self._ports, self._answers = network, forwarding.peer, offer.ports, Answers(network)
        self._peer_addresses = set(map(ip_address, forwarding.peer_addresses))
        self._arrives = {
            (offer.segments[index].device, offer.segments[index].version): arrives
            for index, arrives in forwarding.segments.items()
        }

    def cause(self, client: Client) -> str:
        """Empty if it can be kept."""
        flow = client.flow
        if flow.client in self._network.addresses:
            return ""
        if flow.client in self._peer_addresses:
            return f"the client runs on the next master, {self._peer}"
        if client.is_masqueraded:
            return "the firewall uses masquerade for the server (use snat to a VIP)"
        if flow[2:] not in self._ports:
            return "the port came into use after the drain began"
        return self._answers.missing_route(client) or self._missing_path(client)

    def _missing_path(self, client: Client) -> str:
        if (hop := self._answers.hop(client)) is None:
            return ""
        device, gateway = hop
        if gateway in self._peer_addresses:
            return f"the client is behind the next master, {self._peer}"
        # A client in a network that only this director has, such as a container, keeps sending to this director.
        is_direct = device in self._network.devices and device not in self._network.vrrp_devices
        if self._arrives.get((device, client.flow.vip.version), is_direct):
            return ""
        return f"the client comes through {device}, where {self._peer} cannot forward packets"


def count(
    network: Network, offer: Offer, forwarding: Forwarding | None, lost: Mapping[Flow, str], *, with_nat: bool
) -> Count:
    """Count the connections except the `lost` ones. With `forwarding`, also find those that cannot be kept."""
    by_port: dict[int, list[tuple[int, Listener]]] = {}
    for inode, listener in read_listeners().items():
        by_port.setdefault(listener.port, []).append((inode, listener))
    clients = {client.flow: client for client in read_clients(network, with_nat=with_nat) if client.is_open}
    losses, ports = None if forwarding is None else _Losses(network, offer, forwarding), offer.ports
    kept, causes, servers = Counter[Port](), {}, {port: port for port in ports}
    for flow, client in clients.items():
        is_own_client = flow.port > flow.client_port and (*flow[2:], *flow[:2]) in clients  # both ends are here
        if flow in lost or is_own_client or (client.is_abandoned and flow in offer.abandoned):
            continue
        if losses is not None and (cause := losses.cause(client)):
            causes[flow] = cause
        elif flow[2:] in ports and not client.is_masqueraded:
            kept[flow[2:]] += 1
            if client.socket is not None:
                servers[flow[2:]] = client.server
    listeners = {
        port: frozenset(
            inode for inode, listener in by_port.get(servers[port][1], ()) if listener.accepts(servers[port][0])
        )
        for port in kept
    }
    return Count(
        kept=kept,
        lost=causes,
        listeners={port: inodes for port, inodes in listeners.items() if inodes},
        all_listeners=frozenset(inode for found in by_port.values() for inode, _ in found),
        has_nat=any(client.server != flow[2:] for flow, client in clients.items()),
    )


def reset(network: Network, offer: Offer, lost: Collection[Flow], *, with_nat: bool) -> None:
    """End the connections. The client of a container gets its reset from the new master, after its next packet."""
    ports = offer.ports
    clients = [c for c in read_clients(network, with_nat=with_nat) if c.flow[2:] in ports or c.flow in lost]
    tcp_sockets.reset([client.socket for client in clients if client.socket is not None])
    with closing(conntrack.Conntrack()) as table:
        table.remove([client.tracked for client in clients if client.socket is None and client.tracked is not None])
