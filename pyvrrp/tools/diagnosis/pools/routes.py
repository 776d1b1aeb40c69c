"""Find out how packets get to the real servers, and their answers back, as far as this machine shows it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from pyvrrp.config.language.statement import last_line
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.net import Address, Network
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Device, Route
from pyvrrp.tools.diagnosis.findings.finding import edit, finding
from pyvrrp.tools.diagnosis.pools.virtual_servers import real_server

_CLIENT_MTU: Final = 1500
_TUNNEL_HEADERS: Final = {4: 20, 6: 40}
"""Bytes of an IP header, by address family."""
_TCP_HEADER: Final = 20
_METHOD: Final = ("lb_kind", "lvs_method")


def direct_answers(case: Case) -> Iterator[ConfigProblem]:
    """NAT for clients in the network of the real servers, which answer them without the director."""
    networks = [network for found in case.subnets.values() for network in found] if case.host.has_routes else []
    if not networks:
        return
    translated = _without_gateway(case, for_neighbors=True)
    for server in case.config.virtual_servers:
        virtual = [key.endpoint for key in server.services() if key.endpoint is not None]
        for network in networks:
            port = next((endpoint.port for endpoint in virtual if endpoint.address in network), None)
            near = () if port is None else (real for real in server.real_servers if _is_near(case, real, network))
            first = next((real for real in near if real.endpoint.address not in translated), None)
            if first is not None:
                address = first.endpoint.address
                message = f"with NAT, {address} answers clients in {network} directly, from its own address"
                fix = "use DR" if port in (0, first.endpoint.port) else f"use DR, and port {port} on the real servers"
                block = real_server(case, server, address)
                line = last_line(block, *_METHOD)
                line = case.line(server, *_METHOD) if line is block.line else line
                effect = "the connections of these clients fail; other clients need the VIP as the server's gateway"
                has_router = address.version in case.host.default_routes
                yield case.problem(line, message, effect, fix, minor=has_router)
                break


def _without_gateway(case: Case, *, for_neighbors: bool = False, perhaps: bool = False) -> set[Address]:
    """Returns the real servers that need no director as their gateway. Only doctor reads the firewall."""
    if case.host.firewall is None:
        return set()
    from pyvrrp.tools.diagnosis.pools.pool_nat import servers_without_gateway

    return servers_without_gateway(case, for_neighbors=for_neighbors, perhaps=perhaps)


def _is_near(case: Case, server: RealServer, network: Network) -> bool:
    """Whether the server gets packets by NAT, in a network of this machine."""
    if server.forwarding is not Forwarding.NAT or server.endpoint.address not in network:
        return False
    route = case.host.routes.get(server.endpoint.address)
    return route is not None and route.gateway is None


def routes(case: Case) -> Iterator[ConfigProblem]:
    """One finding for all real servers with the same problem: there can be hundreds in one network."""
    if not case.host.has_routes:
        return
    found: dict[ConfigProblem, list[Address]] = {}
    places: dict[Address, tuple[VirtualServer, RealServer]] = {
        real.endpoint.address: (server, real) for server in case.config.virtual_servers for real in server.real_servers
    }
    translated, unsure = _without_gateway(case), _without_gateway(case, perhaps=True)
    for address, (_, real) in places.items():
        route = case.host.routes.get(address)
        if route is not None or address in case.host.routes:
            for problem in _route_problems(case, real, route, may_be_translated=address in unsure):
                if problem.check != "real-server-gateway" or address not in translated:
                    found.setdefault(problem, []).append(address)
    for problem, some in found.items():
        noun = "the real server" if len(some) == 1 else "the real servers"
        line = real_server(case, places[some[0]][0], some[0]).line
        yield replace(
            problem, message=f"{problem.message} {noun} {listing(map(str, some), short=True)}", span=case.span(line, 1)
        )


def _route_problems(
    case: Case, real: RealServer, route: Route | None, *, may_be_translated: bool
) -> Iterator[ConfigProblem]:
    """What is wrong with the route to a real server. The name of the server follows the message."""
    if route is None:
        command = "ip route add NETWORK via GATEWAY"
        hint = "write the network of the real servers for NETWORK, and the router to it for GATEWAY"
        yield finding("real-server-route", "there is no route to", "no traffic gets there", command, hint=hint)
        return
    device, address = case.host.devices.get(route.device), real.endpoint.address
    if device is None or device.loopback:
        return
    if real.forwarding is Forwarding.DR and route.gateway is not None:
        message = f"the gateway {route.gateway} is between this machine and"
        hint = "use lb_kind TUN or NAT, or connect this machine to the network of the real servers"
        yield finding("real-server-route", message, "DR cannot work", edit(case.file), hint=hint)
    elif real.forwarding is Forwarding.TUN and device.mtu < _CLIENT_MTU + _TUNNEL_HEADERS[address.version]:
        yield _small_packets(device, address.version)
    elif real.forwarding is Forwarding.NAT and route.gateway is None:
        virtual = case.config.vips
        networks = [held.network for held in device.addresses if address in held.network]
        if virtual and networks and not any(vip in network for vip in virtual for network in networks):
            message = f"there is no virtual address in {networks[0]}, the network of"
            effect = "after a failover, answers go to the wrong director"
            hint = "add one to virtual_ipaddress_excluded on both directors: the default gateway of the real servers"
            hint += ". With source NAT on both directors, they need none"
            yield finding(
                "real-server-gateway", message, effect, edit(case.file), hint=hint, is_guess=may_be_translated
            )


def _small_packets(device: Device, version: int) -> ConfigProblem:
    """Packets of clients have up to 1500 bytes, and the director adds a header."""
    segment = device.mtu - 2 * _TUNNEL_HEADERS[version] - _TCP_HEADER
    family = "" if version == 4 else "-6 "
    command = f"ip {family}route change $(ip {family}route show default | head -n 1) advmss {segment}"
    message = f"{device.name} has an MTU of {device.mtu}, too small for a full packet in the tunnel to"
    hint = "clients then send smaller packets"
    return finding("mtu", message, "uploads can hang", command, Severity.NOTICE, hint, machine="each real server")
