"""Lists, counts and resets the connections to the VIPs, and finds those that a drain cannot keep.

The functions raise KernelError. They can take seconds, so the supervisor calls all but `reset` in a child process.
"""

from __future__ import annotations

import errno
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from functools import cache, cached_property
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.core.drain.accounting import Count, Forwarding, Port
from pyvrrp.core.drain.messages import Segment, Service
from pyvrrp.core.drain.ports import Flow
from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.extensions.connection_copies.moving import OwnAddresses
from pyvrrp.extensions.director_drain.replies import Hop, find_hops, find_missing_routes
from pyvrrp.extensions.link.director_link import PORT
from pyvrrp.kernel.devices.containers import Containers
from pyvrrp.kernel.errors import kernel_error, translated
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.lvs.ipvs_listing import ConnectionReader, Listing
from pyvrrp.kernel.netfilter import conntrack
from pyvrrp.kernel.routes.route_lookups import Packet, find_route, has_mark_rules
from pyvrrp.kernel.sockets import tcp_sockets
from pyvrrp.kernel.sockets.listeners import Listener, read_sockets
from pyvrrp.kernel.sockets.tcp_sockets import TcpSocket, read_tcp_sockets
from pyvrrp.model.lvs import Protocol
from pyvrrp.net import Address
from pyvrrp.wire.connections import Connection, FourTuple

if TYPE_CHECKING:
    from pyvrrp.extensions.director_drain.network import Network

_MAX_ROWS: Final = 10_000_000
_MAX_SECONDS: Final = 1200.0
"""The limits for the connections of IPVS. The time limit of the drain usually ends the child process earlier."""
_SAMPLE_SECONDS: Final = 2.0
"""After this time, the listing continues only if a virtual server makes that necessary."""
_UPDATE_SECONDS: Final = 0.1
"""The time for finding further balanced ports during a drain."""
_LISTING: Final = "list the connections of IPVS"
_ALL_PORTS: Final = 0
"""The port of a virtual server that balances all ports."""


class Client(NamedTuple):
    """A connection to a VIP that `keep_connections` cannot move to another director."""

    flow: Flow
    server: Port
    """The destination of the connection after NAT."""
    socket: TcpSocket | None = None
    """The socket of the server. It is None if the server is not a program in this network namespace."""
    tracked: Connection | None = None
    """Its entry in conntrack, if it has NAT or a mark."""
    is_masqueraded: bool = False
    """Whether the server is another machine, which answers to an own address of this director."""

    @property
    def has_nat(self) -> bool:
        return self.server != self.flow.vip_and_port

    @property
    def is_open(self) -> bool:
        return self.socket is None or self.socket.is_open

    @property
    def is_abandoned(self) -> bool:
        return self.socket is not None and self.socket.is_abandoned


@frozen
class Offer:
    services: Sequence[Service] = ()
    segments: Sequence[Segment] = ()
    abandoned: frozenset[Flow] = frozenset()
    """The connections that were abandoned before the drain, as after an earlier failover. Each one counts only if its
    client answers again. A client that becomes silent later always counts, because the drain may be the cause."""
    needs_conntrack: bool = False
    """Whether a client has NAT or a mark. Otherwise conntrack is not read again before the handover."""
    balanced_ports: frozenset[Port] = frozenset()
    """The ports that had connections in IPVS."""

    @property
    def ports(self) -> set[Port]:
        return {(ip_address(service.address), port) for service in self.services for port in service.ports}


class Tables:
    """The TCP connections to some VIPs in conntrack and in IPVS. Each table is read once, when it is first needed."""

    def __init__(
        self, vips: Collection[Address], *, flows_of: Collection[Port] = (), offer: Offer | None = None
    ) -> None:
        """`flows_of`: the ports for which `balanced_flows` must be complete. `offer` has the known balanced ports."""
        self._vips = {vip.packed: vip for vip in vips}
        self._flows_of = flows_of
        self._offer = offer

    @cached_property
    def tracked(self) -> list[tuple[Flow, FourTuple, Connection]]:
        """The connections with NAT, or with a mark that may choose their route. Each has the packets of its server."""
        marks = False
        connections = []
        with_ipvs = bool(self._balanced) or not self._listing.is_complete
        with suppress(KernelError):  # the kernel has no policy routing
            marks = has_mark_rules()
        with suppress(KernelError), closing(conntrack.Conntrack()) as table:  # without the module, there is no NAT
            connections = table.read_translated(self._vips, with_ipvs=with_ipvs, with_marked=marks)
        tracked = []
        for connection in connections:
            for requests, answers in ((connection.there, connection.back), (connection.back, connection.there)):
                vip = self._vips.get(requests.destination)
                if vip is not None:
                    flow = Flow(ip_address(requests.source), requests.source_port, vip, requests.destination_port)
                    tracked.append((flow, answers, connection))
        return tracked

    @cached_property
    def _balanced(self) -> dict[Port, list[bytes]]:
        """The lines of the IPVS table, by their port. Few of them have to be decoded."""
        lines: dict[tuple[bytes, bytes], list[bytes]] = {}
        for line in self._listing.lines:
            protocol, _, _, address, port, _ = line.split(maxsplit=5)
            if protocol == b"TCP":
                lines.setdefault((address, port), []).append(line)
        return {
            (vip, int(port, 16)): found
            for (address, port), found in lines.items()
            if (vip := self._vips.get(_packed(address))) is not None
        }

    @cached_property
    def _listing(self) -> Listing:
        """A busy director can need minutes for all lines, so it reads only a sample if that is enough."""
        with translated(_LISTING), closing(ConnectionReader(max_rows=_MAX_ROWS, max_seconds=_MAX_SECONDS)) as reader:
            lines = reader.read(_SAMPLE_SECONDS if self._offer is None else _UPDATE_SECONDS)
            if reader.has_ended or self._offer is not None or not self._needs_all_lines():
                return Listing(lines, reader.is_complete)
            lines += reader.read()
        if not reader.is_complete:
            raise kernel_error(errno.EMSGSIZE, _LISTING, "there are too many")
        return Listing(lines)

    def _needs_all_lines(self) -> bool:
        """Only the connections show the ports of a firewall mark, and of a virtual server for all ports."""
        wanted = {*self._flows_of, *((vip, _ALL_PORTS) for vip in self._vips.values())}
        with closing(LinuxIpvs()) as ipvs:
            endpoints = [key.endpoint for key in ipvs.table() if key.protocol in (Protocol.TCP, None)]
        return any(endpoint is None or (endpoint.address, endpoint.port) in wanted for endpoint in endpoints)

    @property
    def balanced_ports(self) -> frozenset[Port]:
        return frozenset(self._balanced).union(() if self._offer is None else self._offer.balanced_ports)

    def balanced_flows(self, port: Port) -> Iterator[Flow]:
        for line in self._balanced.get(port, ()):
            _, client, client_port, _ = line.split(maxsplit=3)
            yield Flow(ip_address(_packed(client)), int(client_port, 16), *port)

    def translated_flows(self) -> Iterator[Flow]:
        """Yield the connections whose destination NAT changes, also the copies of those of the master."""
        for flow, answers, _ in self.tracked:
            if (flow.vip.packed, flow.port) != (answers.source, answers.source_port):
                yield flow


def _packed(address: bytes) -> bytes:
    """Decode an address in a line of the IPVS table."""
    return bytes.fromhex(address.translate(None, b":[]").decode())


def read_flows(ports: Mapping[Address, Collection[int]]) -> list[Flow]:
    """Return the connections to these VIPs that this director serves or translates, or balances on these ports."""
    wanted = [(vip, port) for vip in ports for port in ports[vip]]
    tables = Tables(ports, flows_of=wanted)
    balanced = (flow for port in wanted for flow in tables.balanced_flows(port))
    return [*(found.flow for found in read_tcp_sockets(ports)), *tables.translated_flows(), *balanced]


def read_clients(network: Network, tables: Tables, *, with_nat: bool = True) -> list[Client]:
    here = frozenset(address.packed for address in network.addresses)
    virtual = frozenset(address.packed for address in network.virtual)
    own = OwnAddresses(here, virtual, Containers(network.vrrp_devices))
    tracked = tables.tracked if with_nat else []
    targets = here.intersection(answers.source for _, answers, _ in tracked)
    sockets = {found.flow: found for found in read_tcp_sockets({*network.links, *map(ip_address, targets)})}
    server_address = cache(ip_address)
    clients = []
    for flow, answers, connection in tracked:
        server = server_address(answers.source), answers.source_port
        if answers.source in here:
            inner = Flow(ip_address(answers.destination), answers.destination_port, *server)
            if found := sockets.pop(inner, None):  # otherwise the program has closed it
                clients.append(Client(flow, server, found, connection))
        elif own.ends_in_container(connection):
            clients.append(Client(flow, server, None, connection))
        elif own.stay(answers.destination):
            clients.append(Client(flow, server, None, connection, is_masqueraded=True))
    clients += [Client(flow, flow.vip_and_port, found) for flow, found in sockets.items() if flow.vip in network.links]
    return list(_without_real_server([client for client in clients if client.flow.port != PORT], network, tables))


def _without_real_server(clients: Sequence[Client], network: Network, tables: Tables) -> Iterator[Client]:
    """Leave out what this director serves as a real server. The IPVS of the next master keeps sending it here."""
    balanced = {(vip, port) for vip, ports in network.balanced.items() for port in ports}
    if clients and network.balances_marks:
        balanced.update(tables.balanced_ports)
    if not balanced:
        yield from clients
        return
    for client in clients:
        vip = client.flow.vip
        server_address, _ = client.server
        serves_as_backup = client.socket is not None and (vip in network.permanent or server_address != vip)
        if not serves_as_backup or balanced.isdisjoint((client.flow.vip_and_port, (vip, _ALL_PORTS))):
            yield client


def read_listeners() -> dict[int, Listener]:
    """Return the listening TCP sockets by their inodes."""
    return {inode: listener for inode, listener in read_sockets().by_inode.items() if listener.protocol == "tcp"}


def reply_packets(clients: Sequence[Client]) -> list[Packet]:
    """Return a reply to each client. The kernel routes the reply of a container before it undoes the NAT."""

    @cache
    def device_of(server: Address) -> int:
        with suppress(KernelError):  # the container has gone
            device, _ = find_route(server)
            return device
        return 0

    packets = []
    for client in clients:
        flow = client.flow
        mark = 0 if client.tracked is None else client.tracked.mark
        if client.socket is None:
            server_address, server_port = client.server
            packets.append(Packet(flow.client, server_address, server_port, mark, device_of(server_address)))
        else:
            packets.append(Packet(flow.client, flow.vip, flow.port, mark))
    return packets


class _Losses:
    """Finds the cause for which a connection cannot be kept."""

    def __init__(self, network: Network, offer: Offer, forwarding: Forwarding, listening: Collection[int]) -> None:
        """`listening` has the ports on which local programs listen."""
        self._network = network
        self._peer = forwarding.peer
        self._ports = offer.ports
        self._listening = listening
        self._peer_addresses = set(map(ip_address, forwarding.peer_addresses))
        self._arrives = {
            (offer.segments[index].device, offer.segments[index].version): arrives
            for index, arrives in forwarding.segments.items()
        }

    def causes(self, clients: Sequence[Client]) -> list[str]:
        """Return the cause for each client. It is empty if the connection can be kept."""
        packets = reply_packets(clients)
        missing_routes = find_missing_routes(self._network.routing, packets)
        return list(map(self._cause, clients, missing_routes, find_hops(self._network, packets)))

    def _cause(self, client: Client, missing_route: str, hop: Hop | None) -> str:
        flow = client.flow
        if flow.client in self._network.addresses:
            return ""
        if flow.client in self._peer_addresses:
            return f"the client runs on the next master, {self._peer}"
        if client.is_masqueraded:
            return "the firewall uses masquerade for the server (use snat to a VIP)"
        if flow.vip_and_port in self._ports:
            return missing_route or self._missing_path(client, hop)
        _, server_port = client.server
        if client.socket is not None and server_port not in self._listening:
            return f"a proxy or another local program connects from the VIP {flow.vip} (give it another source address)"
        return "the port came into use after the drain began"

    def _missing_path(self, client: Client, hop: Hop | None) -> str:
        if hop is None:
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
    listening = _listeners_by_port()
    tables = Tables(network.links, offer=offer)
    clients = [client for client in read_clients(network, tables, with_nat=with_nat) if client.is_open]
    counted = _countable(clients, network, offer, lost)
    causes: dict[Flow, str] = {}
    if forwarding is not None:
        texts = _Losses(network, offer, forwarding, listening).causes(counted)
        causes = {client.flow: text for client, text in zip(counted, texts, strict=True) if text}
        counted = [client for client, text in zip(counted, texts, strict=True) if not text]
    numbers = Counter(client.flow.vip_and_port for client in counted if not client.is_masqueraded)
    offered = offer.ports
    kept = {port: number for port, number in numbers.items() if port in offered}
    listeners = _listeners_of(kept, counted, listening)
    return Count(
        kept=kept,
        lost=causes,
        listeners=listeners,
        # A program may stop during the count. Its listener must then be missing exactly if its connections are.
        all_listeners=frozenset(read_listeners()).union(*listeners.values()),
        has_nat=any(client.has_nat for client in clients),
    )


def _listeners_by_port() -> dict[int, dict[int, Listener]]:
    """Return the listening TCP sockets by their ports, and then by their inodes."""
    by_port: dict[int, dict[int, Listener]] = {}
    for inode, listener in read_listeners().items():
        by_port.setdefault(listener.port, {})[inode] = listener
    return by_port


def _countable(clients: list[Client], network: Network, offer: Offer, lost: Collection[Flow]) -> list[Client]:
    """Leave out the lost and the abandoned connections. If both ends of a connection are here, only one counts."""
    local = {client.flow for client in clients if client.flow.client in network.links}
    second_ends = {flow for flow in local if flow.port > flow.client_port and flow.from_other_end() in local}
    abandoned = offer.abandoned.intersection(client.flow for client in clients if client.is_abandoned)
    skipped = second_ends.union(lost, abandoned)
    return [client for client in clients if client.flow not in skipped] if skipped else clients


def _listeners_of(
    ports: Collection[Port], clients: Sequence[Client], listening: Mapping[int, Mapping[int, Listener]]
) -> dict[Port, frozenset[int]]:
    """Return the inodes of the sockets that accept the connections to each port. A port without any is left out."""
    after_nat = {client.flow.vip_and_port: client.server for client in clients if client.tracked and client.socket}
    found = {}
    for port in ports:
        server_address, server_port = after_nat.get(port, port)
        candidates = listening.get(server_port, {})
        inodes = frozenset(inode for inode, listener in candidates.items() if listener.accepts(server_address))
        if inodes:
            found[port] = inodes
    return found


def reset(network: Network, offer: Offer, lost: Collection[Flow], *, with_nat: bool) -> None:
    """End the connections. The client of a container gets its reset from the new master, after its next packet."""
    ports = offer.ports
    clients = read_clients(network, Tables(network.links, offer=offer), with_nat=with_nat)
    clients = [client for client in clients if client.flow.vip_and_port in ports or client.flow in lost]
    tcp_sockets.reset([client.socket for client in clients if client.socket is not None])
    with closing(conntrack.Conntrack()) as table:
        table.remove([client.tracked for client in clients if client.socket is None and client.tracked is not None])
