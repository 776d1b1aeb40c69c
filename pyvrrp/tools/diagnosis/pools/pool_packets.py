"""Describes the packets of a pool as the firewall of its director sees them.

Requests pass the input and the output hook. Only answers with NAT pass the forward hook, and after it their source is
the VIP. The state of a packet depends on net.ipv4.vs.conntrack: with 0, IPVS removes the firewall's entry for the
connection at each packet.

| packet | with 0 | with 1, NAT | with 1, DR or TUN |
|---|---|---|---|
| input: the first one | new | new | new |
| input: later ones of TCP | new | established | invalid |
| input: FIN | invalid | established | invalid |
| output, NAT or DR | untracked | as in input | as in input |
| output, TUN | new | | new |
| forward: SYN-ACK | invalid | established | |
| forward: other answers | new | established | |
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache
from itertools import groupby
from typing import Any, Final, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.model.checkers import DnsCheck, NetworkCheck, PingCheck, UdpCheck
from pyvrrp.model.lvs import Protocol, VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer, TunnelType
from pyvrrp.net import Address, Network
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Module
from pyvrrp.tools.diagnosis.firewalls.closed_interfaces import judge_interfaces, settled_vips
from pyvrrp.tools.diagnosis.firewalls.drops import Drop, Extent, find_drops
from pyvrrp.tools.diagnosis.firewalls.firewall import PROTOCOLS, TCP_FLAGS, Firewall, Opening, Value
from pyvrrp.tools.diagnosis.pools.frontends import ALL_PORTS, Frontend, all_frontends, network_of, place_name
from pyvrrp.tools.diagnosis.pools.load_balancing import is_forwarding_forced
from pyvrrp.tools.diagnosis.pools.pool_traffic import served_by, served_ports

CONNTRACK: Final = "net/ipv4/vs/conntrack"
"""It applies to IPv6 too."""
FTP_PORT: Final = 21
FTP_MODULE: Final = "ip_vs_ftp"
_SYN: Final = TCP_FLAGS["syn"]
_ACK: Final = TCP_FLAGS["ack"]
_LATER_PACKETS: Final = ("SYN NONE",)
_LAST_PACKETS: Final = ("SYN,FIN FIN", "SYN,RST RST")
_GUESS: Final = "it cannot be tested which of the marked packets clients use: run this only if they need these"


@frozen
class ServerPath:
    """The way from a frontend to one real server on another machine."""

    frontend: Frontend
    server: RealServer

    @property
    def is_nat(self) -> bool:
        return self.server.forwarding is Forwarding.NAT

    @property
    def ports(self) -> range:
        port = self.server.endpoint.port
        # With persistence, IPVS translates only the port of the virtual server itself.
        key = self.frontend.key
        keeps_port = self.frontend.pool.persistence_timeout and not (key.endpoint and key.endpoint.port)
        return range(port, port + 1) if port and self.is_nat and not keeps_port else self.frontend.ports

    @property
    def request(self) -> dict[str, Value]:
        """The packet that leaves this machine, without a tunnel."""
        address = self.server.endpoint.address if self.is_nat else self.frontend.address
        return _packet(self.frontend.protocol, "d", address, self.ports)

    def request_context(self, case: Case) -> dict[str, Value]:
        frontend, route = self.frontend, case.host.routes.get(self.server.endpoint.address)
        found: dict[str, Value] = {"ipvs": 1, "method": "MASQ" if self.is_nat else "GATE", "direction": "original"}
        found |= {"original daddr": frontend.address, "original dport": frontend.ports[0], **_mark(frontend)}
        return found if route is None else {**found, "oifname": route.device}


def is_tracked(case: Case, path: ServerPath | None = None) -> bool:
    """Whether the firewall tracks the connections of IPVS. The module for FTP switches that on for its own."""
    if path is not None and has_notrack(case, path.frontend):
        return False
    is_ftp = path is not None and path.is_nat and path.frontend.ports[-1] == FTP_PORT
    if is_ftp and case.host.modules.get(FTP_MODULE) is Module.LOADED:
        return True
    return bool(case.host.sysctls.get(CONNTRACK))


def has_notrack(case: Case, frontend: Frontend) -> bool:
    """Whether a rule exempts the requests from connection tracking. The sysctl then has no effect on them."""
    packet = _packet(frontend.protocol, "d", frontend.address, frontend.ports)
    packet["saddr"] = remote_client(frontend.address)
    if (uplink := case.host.routes.get(remote_client(frontend.address))) is not None:
        packet["iifname"] = uplink.device
    return case.host.firewall is not None and bool(case.host.firewall.is_untracked("input", packet))


def remote_client(like: Address) -> Address:
    """Returns a stand-in for a client on the Internet, for looking up routes and rules. Nothing is sent to it."""
    return type(like)("198.19.255.254" if like.version == 4 else "2001:2::fffe")


def server_paths(case: Case) -> Iterator[ServerPath]:
    """Yields the paths of all pools.

    A group can have a thousand addresses and a hundred servers. So for each port, one address is combined with all
    servers, and the other addresses with one server of each method.
    """
    own = case.host.own_addresses
    for _, of_pool in groupby(all_frontends(case), key=lambda frontend: frontend.pool.key):
        frontends = sorted(of_pool, key=lambda frontend: frontend.address not in own)
        servers = [real for real in frontends[0].pool.real_servers if real.endpoint.address not in own]
        samples, seen = {real.forwarding: real for real in servers}.values(), set()
        for frontend in frontends:
            kind = frontend.address.version, frontend.protocol, frontend.ports
            yield from (ServerPath(frontend, real) for real in (samples if kind in seen else servers))
            seen.add(kind)


def nat_paths(case: Case) -> Iterator[ServerPath]:
    """Yields the paths whose answers must return through this machine."""
    return (path for path in server_paths(case) if path.is_nat and path.frontend.needs_answers)


def check_openings(pool: VirtualServer) -> Iterator[Opening]:
    """Yields the packets of the health checks."""
    effect = "health checks fail, and the real server gets no traffic"
    for check in (check for real in pool.real_servers for check in real.checkers):
        if isinstance(check, NetworkCheck) and not isinstance(check, PingCheck) and check.connect.target.port:
            target = check.connect.target
            protocol = Protocol.UDP if isinstance(check, UdpCheck | DnsCheck) else Protocol.TCP
            ports = range(target.port, target.port + 1)
            request = {**_packet(protocol, "d", target.address, ports), "state": "new"}
            yield Opening(f"connections from this machine to {target}", effect, "output", request)
            if not isinstance(check, UdpCheck) or check.require_reply is not None:
                answer = {**_packet(protocol, "s", target.address, ports), "state": "established"}
                yield Opening("answers to health checks", effect, "input", answer)


class ClientDrop(NamedTuple):
    """The firewall drops packets of clients, or answers to them."""

    opening: Opening
    drop: Drop
    servers: set[Address]
    """The real servers that depend on these packets."""
    needs_tracking: bool
    """The packets would pass with net.ipv4.vs.conntrack=1."""
    is_served: bool
    """The rules admit some clients, and IPVS has seen that they get answers."""


def client_drops(case: Case) -> Iterator[ClientDrop]:
    rules, ports = case.host.firewall or Firewall(), cache(lambda: served_ports(case))
    answering = cache(lambda: served_by(case, {path.server.endpoint.address for path in nat_paths(case)}))

    def is_served(frontend: Frontend, servers: set[Address], opening: Opening) -> bool:
        wanted = frontend.protocol, frontend.address
        has_clients = any((protocol, at.address) == wanted and at.port in frontend.ports for protocol, at in ports())
        return has_clients and (opening.direction == "input" or servers <= answering())

    settled = settled_vips(case)
    for frontend, servers, opening in _Packets(case).all():
        for found in find_drops(rules, opening.direction, opening.known, opening.guess):
            drop = judge_interfaces(case, opening, found, is_settled=frontend.address in settled)
            needs_tracking = False
            if opening.tracked_state and not drop.extent.is_guess:
                tracked = find_drops(
                    rules, opening.direction, {**opening.known, "state": opening.tracked_state}, opening.guess
                )
                needs_tracking = all(other.chain is not drop.chain or other.extent.is_guess for other in tracked)
            # The table also has connections from before the last change of the rules, so a certain drop counts more.
            is_open = drop.extent not in (Extent.ALL, Extent.INTERFACES) and opening.only_flags != _LAST_PACKETS
            yield ClientDrop(opening, drop, servers, needs_tracking, is_open and is_served(frontend, servers, opening))


def blocked_servers(case: Case) -> set[Address]:
    """Returns the real servers whose clients get no answer because of this machine's firewall or forwarding."""
    behind_nat = {path.server.endpoint.address for path in nat_paths(case)}
    found = {one for one in behind_nat if case.host.sysctls.get(f"net/ipv{one.version}/conf/all/forwarding") == 0}
    found = {one for one in found if not is_forwarding_forced(case, one)}
    for one in client_drops(case):
        if not (one.opening.doubt or one.drop.extent.is_guess or one.is_served):
            found |= one.servers
    return found


class _Packets:
    """Creates the openings for the clients of one director."""

    def __init__(self, case: Case) -> None:
        self._case = case
        # The sysctl would make the packets of DR and TUN invalid, so rules are the better fix beside those.
        self._can_track = not is_tracked(case) and all(real.forwarding is Forwarding.NAT for real in case.real_servers)
        self._devices = {
            vip.address: {vip.dev, instance.interface} for instance in case.instances for vip in instance.addresses
        }
        self._tunnels = {name for name, device in case.host.devices.items() if not device.arp}
        self._gateway_devices = cache(self._find_gateway_devices)

    def all(self) -> Iterator[tuple[Frontend, set[Address], Opening]]:
        """Yields each opening with its frontend, and the real servers that depend on it."""
        paths: dict[object, list[ServerPath]] = {}
        for path in server_paths(self._case):
            paths.setdefault(_identity(path.frontend), []).append(path)
        for _, frontends in groupby(all_frontends(self._case), key=lambda frontend: frontend.key):
            needs = [(frontend, [*self._of(frontend, paths.get(_identity(frontend), []))]) for frontend in frontends]
            # If the firewall blocks every guess, it blocks the clients.
            is_blocked = any(frontend.is_guess for frontend, _ in needs) and all(
                any(self._blocks(frontend, opening) for _, opening in openings) for frontend, openings in needs
            )
            for frontend, openings in needs:
                doubt = _GUESS if frontend.is_guess and not is_blocked else ""
                for servers, opening in openings:
                    yield frontend, servers, replace(opening, doubt=opening.doubt or doubt)

    def _blocks(self, frontend: Frontend, opening: Opening) -> bool:
        packet, rules = {**opening.guess, **opening.known}, self._case.host.firewall
        servers = frontend.pool.real_servers
        if opening.direction == "input" and any(r.endpoint.port and r.forwarding is Forwarding.NAT for r in servers):
            packet.pop("dport", None)  # NAT can lead any open port to the servers
        return rules is not None and not opening.doubt and rules.dropped_by(opening.direction, packet) is not None

    def _of(self, frontend: Frontend, paths: list[ServerPath]) -> Iterator[tuple[set[Address], Opening]]:
        servers = {path.server.endpoint.address for path in paths}
        first, *later = self._arriving(frontend, paths)
        yield servers, first
        rules = self._case.host.firewall or Firewall()
        extents = {drop.extent for drop in find_drops(rules, "input", first.known, first.guess)}
        others = [(servers, opening) for opening in later]
        for path in paths:
            others += (({path.server.endpoint.address}, one) for one in (*self._leaving(path), *self._returning(path)))
        changes: dict[str, Any] = {"tracked_state": ""} if has_notrack(self._case, frontend) else {}
        if Extent.SOME in extents:  # the clients are not in the usual place
            changes["guess"] = {}
        yield from ((some, replace(opening, **changes)) for some, opening in others)

    def _arriving(self, frontend: Frontend, paths: list[ServerPath]) -> Iterator[Opening]:
        packet = _packet(frontend.protocol, "d", frontend.address, frontend.ports)
        guess = self._clients(frontend, paths[0] if paths else None, "saddr", "iifname")
        effect = "clients do not reach the virtual server"
        first = Opening(f"connections to {frontend}", effect, "input", packet, context=_mark(frontend), guess=guess)
        yield self._with(first, "new", _SYN)
        if frontend.protocol is not Protocol.TCP or not paths:
            return
        what = f"the packets to {frontend} after the first one"
        later = replace(first, what=what, effect="connections hang", only_flags=_LATER_PACKETS)
        if is_tracked(self._case, paths[0]):
            yield self._with(later, "established" if all(path.is_nat for path in paths) else "invalid", _ACK)
            return
        is_strict = self._case.host.sysctls.get("net/netfilter/nf_conntrack_tcp_loose") == 0
        yield self._with(later, "invalid" if is_strict else "new", _ACK, "established")
        what, effect = f"the last packets to {frontend} as invalid", "IPVS keeps finished connections"
        doubt = "clients are served, but a drain takes longer"
        last = replace(first, what=what, effect=effect, doubt=doubt, only_flags=_LAST_PACKETS)
        yield self._with(last, "invalid", TCP_FLAGS["fin"] | _ACK, "established")

    def _leaving(self, path: ServerPath) -> Iterator[Opening]:
        server, context, effect = path.server, path.request_context(self._case), "clients do not reach the real server"
        if server.forwarding is Forwarding.TUN:
            what, device = f"the tunnel to {server.endpoint.address}", {"oifname": context.get("oifname", frozenset())}
            yield Opening(what, effect, "output", {**_tunnel_packet(path), "state": "new"}, context=device)
            return
        what = f"requests that IPVS sends to {place_name(server.endpoint.address, path.ports)}"
        opening = Opening(what, effect, "output", path.request, context=context)
        yield self._with(opening, "new" if is_tracked(self._case, path) else "untracked", _SYN, "new")
        if is_tracked(self._case, path) and path.frontend.protocol is Protocol.TCP:
            yield self._with(opening, "established" if path.is_nat else "invalid", _ACK)

    def _returning(self, path: ServerPath) -> Iterator[Opening]:
        frontend, address = path.frontend, path.server.endpoint.address
        if not path.is_nat or not frontend.needs_answers:
            return
        source = _packet(frontend.protocol, "s", frontend.address, frontend.ports)
        context = {f"translated {key}": value for key, value in source.items()}
        if is_tracked(self._case, path):
            context |= {"original daddr": frontend.address, "original dport": frontend.ports[0]}
        if (route := self._case.host.routes.get(address)) is not None:
            network = network_of(self._case, route.gateway or address)
            context["iifname"] = frozenset({route.device, *self._gateway_devices(network)})
        what = f"answers from {place_name(address, path.ports)} to clients"
        packet = _packet(frontend.protocol, "s", address, path.ports)
        effect, guess = "clients get no answers from the real server", self._clients(frontend, path, "daddr", "oifname")
        opening = Opening(what, effect, "forward", packet, context=context, guess=guess)
        if is_tracked(self._case, path):
            yield self._with(opening, "established", _SYN | _ACK)
            return
        yield self._with(opening, "new", _ACK, "established")
        if frontend.protocol is not Protocol.UDP:
            yield self._with(opening, "invalid", _SYN | _ACK, "established")

    def _with(self, opening: Opening, state: str, flags: int, tracked_state: str = "") -> Opening:
        packet = {**opening.packet, "state": state, "flags": flags}
        return replace(opening, packet=packet, tracked_state=tracked_state if self._can_track else "")

    def _find_gateway_devices(self, network: Network | None) -> set[str]:
        return {name for vip, names in self._devices.items() if network and vip in network for name in names}

    def _clients(self, frontend: Frontend, path: ServerPath | None, address: str, device: str) -> dict[str, Value]:
        """Guesses where the clients are, so that rules for containers or for the servers' network do not count.

        `address` and `device` are the names of the two properties.
        """
        host, found = self._case.host, dict[str, Value]()
        names = self._devices.get(frontend.address, set())
        uplink = host.routes.get(remote_client(frontend.address))
        if names and all(name not in host.devices or host.devices[name].is_asked for name in names):
            found[device] = frozenset({*names, *self._tunnels, *([uplink.device] if uplink else [])})
        network = network_of(self._case, path.server.endpoint.address) if path is not None and path.is_nat else None
        if network is not None and frontend.address not in network:
            found[address] = _outside(network)
        return found


@cache
def _outside(network: Network) -> tuple[Network, ...]:
    return tuple(network.supernet(new_prefix=0).address_exclude(network))  # type: ignore[arg-type]


def _identity(frontend: Frontend) -> object:
    """Returns a key that is quicker to hash than the whole pool."""
    return frontend.key, frontend.address, frontend.protocol, frontend.ports


def _mark(frontend: Frontend) -> Mapping[str, Value]:
    return {"mark": frontend.key.fwmark} if frontend.key.fwmark else {}


def _packet(protocol: int, end: str, address: Address, ports: range) -> dict[str, Value]:
    """`end` is `s` if address and ports are the source, and `d` if they are the destination."""
    packet: dict[str, Value] = {"family": f"ipv{address.version}", "protocol": int(protocol), f"{end}addr": address}
    if ports != ALL_PORTS:
        packet[f"{end}port"] = ports[0]
        if ports[1:]:
            packet[f"last {end}port"] = ports[-1]
    return packet


def _tunnel_packet(path: ServerPath) -> dict[str, Value]:
    tunnel, address = path.server.tunnel, path.server.endpoint.address
    if tunnel is not None and tunnel.type is TunnelType.GUE:
        return _packet(Protocol.UDP, "d", address, range(tunnel.port, tunnel.port + 1))
    is_gre = tunnel is not None and tunnel.type is TunnelType.GRE
    return _packet(PROTOCOLS["gre" if is_gre else f"ipv{path.frontend.address.version}"], "d", address, ALL_PORTS)
