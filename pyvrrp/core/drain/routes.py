"""Decides whether a master still has the route of an answer when it has become a backup."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Network, IPv6Network
from typing import NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.model.routing import IPV6_METRIC, MAIN, Rule
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Interface


class RouteEntry(NamedTuple):
    """A route in the kernel."""

    table: int
    destination: IPv4Network | IPv6Network
    metric: int
    gateway: Address | None = None


@frozen
class MasterRouting:
    """What a director has only as master."""

    networks: frozenset[IPv4Network | IPv6Network] = frozenset()
    """Those in which it has a VIP, but no own address."""
    routes: frozenset[RouteEntry] = frozenset()
    """Without their gateways."""
    rules: tuple[Rule, ...] = ()

    @classmethod
    def of(cls, instances: Iterable[VrrpInstance], own: Iterable[Interface]) -> MasterRouting:
        """`own`: the addresses of the machine that are not VIPs."""
        instances = list(instances)
        networks = {vip.interface.network for instance in instances for vip in instance.addresses}
        networks -= {address.network for address in own}
        routes = (
            RouteEntry(
                route.table, route.destination.network, route.metric or (IPV6_METRIC if route.version == 6 else 0)
            )
            for instance in instances
            for route in instance.virtual_routes
        )
        rules = tuple(rule for instance in instances for rule in instance.virtual_rules)
        return cls(frozenset(network for network in networks if network.num_addresses > 1), frozenset(routes), rules)

    def __bool__(self) -> bool:
        return bool(self.networks or self.routes or self.rules)

    def needs_network(self, route: RouteEntry) -> bool:
        """Whether the route leads to one of the `networks`, or through it."""
        if route.gateway is None:
            return route.destination in self.networks
        return any(route.gateway in network for network in self.networks)

    def has_route(self, route: RouteEntry) -> bool:
        return route._replace(gateway=None) in self.routes or self.needs_network(route)

    def has_rule(self, table: int, source: Address, client: Address) -> bool:
        """Whether a virtual rule may have chosen this table for an answer."""
        return table != MAIN and any(
            (rule.table, rule.version) == (table, client.version)
            and (rule.invert or (_covers(rule.source, source) and _covers(rule.destination, client)))
            for rule in self.rules
        )

    def describe(self, route: RouteEntry) -> str:
        """The cause and the fix for connections that need a route for which `has_route` is true."""
        table = "" if route.table == MAIN else f" in table {route.table}"
        fix = "an own address in that network" if self.needs_network(route) else "a static one with a higher metric"
        via = f" via {route.gateway}" if route.gateway and self.needs_network(route) else ""
        return f"only the master has the route to {route.destination}{via}{table} (give each director {fix})"


def _covers(prefix: Interface | None, address: Address) -> bool:
    return prefix is None or address in prefix.network
