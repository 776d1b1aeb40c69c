"""Examines the routes that the answers to clients take: now, or after a takeover."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from itertools import chain
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address, Interface, Network
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import MAIN_TABLE, Route
from pyvrrp.tools.diagnosis.findings.finding import finding, set_sysctls

CLIENT_ROUTE: Final = "client-route"
_OUTSIDE: Final = {4: "198.18.0.1", 6: "2001:2::1"}
"""Stands for a client in another network (RFC 2544, RFC 5180)."""
_IP: Final = {4: "ip", 6: "ip -6"}
_SAMPLES: Final = 4
"""Number of addresses that stand for the clients in a network."""


def neighbor_routes(case: Case) -> Iterator[ConfigProblem]:
    """Clients in the network of a VIP, if another route or a rule takes precedence, such as that of a VPN."""
    host, virtual = case.host, case.config.vips
    own, subnets, seen = host.own_addresses, case.subnets, set()
    with_neighbors = {name: _with_neighbors(device.addresses) for name, device in host.devices.items()}
    for instance in case.instances:
        parents = instance.vmac_parents
        for vip in (vip for vip in instance.addresses if not vip.address.is_link_local):
            device = host.devices.get(parents.get(vip.dev, vip.dev))
            if device is None or not (device.carrier and device.is_asked) or device.master:  # a VRF has its own table
                continue
            held = chain(with_neighbors[device.name], _with_neighbors([vip.interface] if vip.address in own else []))
            near = next((interface for interface in held if vip.address in interface.network), None)
            if near is None or (device.name, near.network) in seen:
                continue
            seen.add((device.name, near.network))
            # Only the master can ask for the route from the VIP, and only it has the virtual rules and routes.
            source = vip.address if vip.address in own else near.ip
            may_change = vip.address not in own and bool(instance.virtual_rules or instance.virtual_routes)
            clients = [client for client in _samples(near.network) if client not in own and client not in virtual]
            routes = {client: host.route_from(source, client) for client in clients}
            wrong = {
                client: route
                for client, route in routes.items()
                if route is not None
                and route.device not in (device.name, vip.dev)
                and not _is_in_network(case, subnets.get(route.device, ()), route, client)
            }
            if wrong:
                is_sure = 2 * len(wrong) >= len(clients) and not may_change
                yield _diverted(near.network, device.name, *next(iter(wrong.items())), is_sure=is_sure)


def _with_neighbors(addresses: Iterable[Interface]) -> list[Interface]:
    """Returns the addresses whose network has room for clients."""
    return [address for address in addresses if address.network.num_addresses > 2]


def _samples(network: Network) -> list[Address]:
    """Addresses in each part of the network, because a route can cover a part of it."""
    hosts = network.num_addresses - 2
    return [network[at] for at in sorted({1 + hosts * (2 * part + 1) // (2 * _SAMPLES) for part in range(_SAMPLES)})]


def _is_in_network(case: Case, subnets: Collection[Network], route: Route, client: Address) -> bool:
    """Whether the route uses a second interface in the client's network, or the VMAC device of another instance."""
    device = case.host.devices.get(route.device)
    if device is not None and device.kind in ("macvlan", "ipvlan"):
        subnets = [held.network for held in device.addresses]
    return device is not None and device.is_asked and any(client in subnet for subnet in subnets)


def _diverted(network: Network, device: str, client: Address, route: Route, *, is_sure: bool) -> ConfigProblem:
    ip = _IP[network.version]
    message = f"answers to {'clients' if is_sure else 'some clients'} in {network} leave through {route.device}"
    hint, command = "remove this route, or give it a higher metric", f"{ip} route get fibmatch {client}"
    if route.table != MAIN_TABLE:
        message += f" (table {route.table})"
        hint, command = "this gives the local network precedence", f"{ip} rule add to {network} table main pref 1"
    effect = "while this director is master, they get no answers"
    return finding(
        "neighbor-route", f"{message}, not through {device}", effect, command, hint=hint, is_guess=not is_sure
    )


def default_routes(case: Case, vips: list[VirtualAddress]) -> Iterator[ConfigProblem]:
    """Clients behind a router. Only the operator knows whether there are any, or whether a script adds the route."""
    host, config = case.host, case.config
    added = (*config.static_routes, *(route for instance in case.instances for route in instance.virtual_routes))
    virtual = {address for address in config.vips if not address.is_link_local}
    for version, vip in {vip.address.version: vip for vip in reversed(vips)}.items():
        if any(route.destination.version == version and not route.destination.network.prefixlen for route in added):
            continue
        outside = type(vip.address)(_OUTSIDE[version])
        route = host.routes.get(outside)
        is_loop = route is not None and route.gateway in virtual
        if version not in host.default_routes or is_loop:
            cause = "the default gateway is a VIP" if is_loop else f"there is no default route for IPv{version}"
            message = f"{cause}, so this director has no route to clients of {vip.address} in other networks"
            command = f"{_IP[version]} route replace default via GATEWAY dev {quote(vip.dev)}"
            hint = "write the router of this network for GATEWAY"
            yield finding(CLIENT_ROUTE, message, "they get no answers from it", command, hint=hint, is_guess=True)
        elif route is None or route.device == vip.dev:
            continue
        elif version == 4 and host.effective("rp_filter", vip.dev) == 1:
            message = f"rp_filter drops clients of {vip.address} from other networks"
            effect = f"they arrive on {vip.dev}, but the default route uses {route.device}"
            command = set_sysctls((f"net/ipv4/conf/{vip.dev}/rp_filter", 2))
            yield finding(CLIENT_ROUTE, message, effect, command, is_guess=True)
        elif route.table != MAIN_TABLE and (host.route_from(vip.address, outside) or route).device == route.device:
            message = f"answers to clients in other networks leave through {route.device} (table {route.table})"
            effect = "if that is a VPN, they get no answers"
            hint = "this lets answers from the VIP use the usual routes"
            command = f"{_IP[version]} rule add from {vip.address} table main pref 1"
            yield finding("neighbor-route", message, effect, command, hint=hint, is_guess=True)
