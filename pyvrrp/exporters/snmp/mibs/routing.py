"""Virtual routes and rules in KEEPALIVED-MIB."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from pyvrrp.core.vrrp.snapshot import RoutingSnapshot
from pyvrrp.exporters.snmp.agentx import Oid
from pyvrrp.exporters.snmp.mibs.mib import Column, Table, address_type, counter64, gauge, integer, switch, text
from pyvrrp.exporters.snmp.mibs.source import Source, per_entry
from pyvrrp.exporters.snmp.mibs.vrrp import SCOPES, VRRP
from pyvrrp.model.routing import Encap, Metrics, Route, RouteType, Rule
from pyvrrp.net import Interface

_ROUTES: Final = (*VRRP, 7, 1)
_RULES: Final = (*VRRP, 8, 1)
_NEXTHOPS: Final = (*VRRP, 11, 1)

_TYPES: Final = {
    RouteType.UNICAST: 1,
    RouteType.LOCAL: 1,
    RouteType.BLACKHOLE: 3,
    RouteType.ANYCAST: 4,
    RouteType.MULTICAST: 5,
    RouteType.BROADCAST: 6,
    RouteType.UNREACHABLE: 7,
    RouteType.PROHIBIT: 8,
    RouteType.THROW: 9,
    RouteType.NAT: 10,
}
_MULTIPATH: Final = 2
_GLOBAL_SCOPE: Final = 14
_PREFERENCES: Final = {3: 1, 0: 2, 1: 3}
"""Router preferences of RFC 4191: low(1), medium(2), high(3)."""
_ECN: Final = 1
_NO_METRICS: Final = Metrics()

_Route = tuple[Route, bool, Source]
"""The route, whether it exists in the kernel, and the source."""


def _metric(number: int, name: str, field: str, per_unit: int = 1) -> Column:
    """A column with a metric of the route. `per_unit`: divisor of the value."""

    def get(row: _Route) -> int | None:
        value = getattr(row[0].metrics or _NO_METRICS, field)
        return None if value is None else value // per_unit

    return gauge(number, name, get)


def _lock(number: int, name: str, field: str) -> Column:
    """A column that shows whether a metric of the route is locked."""

    def get(row: _Route) -> bool | None:
        metrics = row[0].metrics or _NO_METRICS
        return None if getattr(metrics, field) is None else field in metrics.lock

    return switch(number, name, get)


def _tunnel(first: int, of: Callable[[Any], Encap | None]) -> tuple[Column, ...]:
    """The columns for the tunnel of a route or of a next hop."""

    def get(field: str) -> Callable[[Any], Any]:
        return lambda row: getattr(of(row), field, None)

    def kind(row: Any) -> int | None:
        encap = of(row)
        return None if encap is None else encap.type + 1

    def labels(row: Any) -> str | None:
        encap = of(row)
        return None if encap is None or not encap.labels else "/".join(map(str, encap.labels))

    def locator(row: Any) -> int | None:
        encap = of(row)
        return None if encap is None or encap.locator is None else int.from_bytes(encap.locator, "big")

    return (
        integer(first, "EncapType", kind),
        text(first + 1, "EncapMplsLabels", labels),
        counter64(first + 2, "EncapId", get("id")),
        text(first + 3, "EncapDstAddress", get("dst")),
        text(first + 4, "EncapSrcAddress", get("src")),
        gauge(first + 5, "EncapTOS", get("tos")),
        gauge(first + 6, "EncapTTL", get("ttl")),
        gauge(first + 7, "EncapFlags", get("flags")),
        counter64(first + 8, "EncapIlaLocator", locator),
    )


def _realm(realms: int, shift: int) -> int | None:
    """The destination realm (shift 0) or the source realm (shift 16), or None."""
    return (realms >> shift & 0xFFFF) or None


ROUTE: Final = (
    integer(2, "AddressType", lambda row: address_type(row[0].destination.ip)),
    text(3, "Destination", lambda row: row[0].destination.network.network_address),
    gauge(4, "DestinationMask", lambda row: row[0].destination.network.prefixlen),
    text(5, "Gateway", lambda row: row[0].via),
    text(7, "Source", lambda row: row[0].src),
    gauge(8, "Metric", lambda row: row[0].metric or 0),
    integer(9, "Scope", lambda row: SCOPES.get(row[0].scope, _GLOBAL_SCOPE)),
    integer(10, "Type", lambda row: _MULTIPATH if row[0].nexthops else _TYPES.get(row[0].type, row[0].type)),
    integer(11, "IfIndex", lambda row: row[2].index(row[0].dev)),
    text(12, "IfName", lambda row: row[0].dev),
    gauge(13, "RoutingTable", lambda row: row[0].table),
    switch(14, "Status", lambda row: row[1]),
    text(15, "FromAddress", lambda row: row[0].source and row[0].source.ip),
    gauge(16, "FromAddressMask", lambda row: row[0].source and row[0].source.network.prefixlen),
    gauge(17, "Tos", lambda row: row[0].tos or None),
    integer(18, "Protocol", lambda row: row[0].protocol + 1),
    switch(19, "ECN", lambda row: bool(((row[0].metrics or _NO_METRICS).features or 0) & _ECN)),
    switch(20, "QuickAck", lambda row: bool((row[0].metrics or _NO_METRICS).quickack)),
    integer(21, "Expires", lambda row: row[0].expires),
    _metric(22, "MTU", "mtu"),
    _lock(23, "MTULock", "mtu"),
    _metric(24, "HopLimit", "hoplimit"),
    _metric(25, "Advmss", "advmss"),
    _lock(26, "AdvmssLock", "advmss"),
    _metric(27, "RTT", "rtt", 8),
    _lock(28, "RTTLock", "rtt"),
    _metric(29, "RTTvar", "rttvar", 4),
    _lock(30, "RTTvarLock", "rttvar"),
    _metric(31, "Reordering", "reordering"),
    _lock(32, "ReorderingLock", "reordering"),
    _metric(33, "Window", "window"),
    _metric(34, "Cwnd", "cwnd"),
    _lock(35, "CwndLock", "cwnd"),
    _metric(36, "SSthresh", "ssthresh"),
    _lock(37, "SSthreshLock", "ssthresh"),
    _metric(38, "RTOMin", "rto_min"),
    _lock(39, "RTOMinLock", "rto_min"),
    _metric(40, "InitCwnd", "initcwnd"),
    _metric(41, "InitRwnd", "initrwnd"),
    text(42, "CongCtl", lambda row: (row[0].metrics or _NO_METRICS).congctl),
    integer(43, "Pref", lambda row: None if row[0].pref is None else _PREFERENCES.get(row[0].pref)),
    gauge(44, "RealmDst", lambda row: _realm(row[0].realms, 0)),
    gauge(45, "RealmSrc", lambda row: _realm(row[0].realms, 16)),
    *_tunnel(46, lambda row: row[0].encap),
    switch(55, "FastOpenNoCookie", lambda row: (row[0].metrics or _NO_METRICS).fastopen_no_cookie),
)

# A row has the next hop and the source.
NEXTHOP: Final = (
    integer(2, "AddressType", lambda row: address_type(row[0].via)),
    text(3, "Address", lambda row: row[0].via),
    integer(4, "IfIndex", lambda row: row[1].index(row[0].dev)),
    text(5, "IfName", lambda row: row[0].dev),
    gauge(6, "Weight", lambda row: row[0].weight),
    switch(7, "Onlink", lambda row: row[0].onlink),
    gauge(8, "RealmDst", lambda row: _realm(row[0].realms, 0)),
    gauge(9, "RealmSrc", lambda row: _realm(row[0].realms, 16)),
    *_tunnel(10, lambda row: row[0].encap),
)

_Rule = tuple[Rule, bool]
"""The rule, and whether it exists in the kernel."""


def _direction(row: _Rule) -> str:
    rule = row[0]
    if rule.source:
        return "both" if rule.destination else "from"
    return "to" if rule.destination else ""


def _prefix(row: _Rule) -> Interface | None:
    """The destination of the rule, or its source if it has no destination."""
    return row[0].destination or row[0].source


def _address(first: int, name: str, of: Callable[[_Rule], Interface | None]) -> tuple[Column, ...]:
    """Columns for the type, address and mask of a prefix."""

    def get(read: Callable[[Interface], Any]) -> Callable[[_Rule], Any]:
        return lambda row: None if (prefix := of(row)) is None else read(prefix)

    return (
        integer(first, f"{name}AddressType", get(lambda prefix: address_type(prefix.ip))),
        text(first + 1, f"{name}Address", get(lambda prefix: prefix.network.network_address)),
        gauge(first + 2, f"{name}AddressMask", get(lambda prefix: prefix.network.prefixlen)),
    )


def _table(row: _Rule) -> int | None:
    """The number of the routing table. 0 means the table of a VRF."""
    return 0 if row[0].l3mdev else row[0].table


def _range(number: int, name: str, field: str, end: int) -> Column:
    """A column with the first number (`end` 0) or the last number (`end` 1) of a range."""

    def get(row: _Rule) -> int | None:
        pair = getattr(row[0], field)
        return None if pair is None else pair[end]

    return gauge(number, name, get)


RULE: Final = (
    text(2, "Direction", _direction),
    *_address(3, "", _prefix),
    gauge(6, "RoutingTable", _table),
    switch(7, "Status", lambda row: row[1]),
    switch(8, "Invert", lambda row: row[0].invert),
    *_address(9, "Destination", lambda row: row[0].destination),
    *_address(12, "Source", lambda row: row[0].source),
    gauge(15, "Tos", lambda row: row[0].tos),
    gauge(16, "Fwmark", lambda row: row[0].fwmark),
    gauge(17, "Fwmask", lambda row: row[0].fwmask),
    gauge(18, "RealmDst", lambda row: _realm(row[0].realms, 0)),
    gauge(19, "RealmSrc", lambda row: _realm(row[0].realms, 16)),
    text(20, "InInterface", lambda row: row[0].iif),
    text(21, "OutInterface", lambda row: row[0].oif),
    gauge(22, "Target", lambda row: row[0].goto),
    integer(23, "Action", lambda row: row[0].action),
    gauge(24, "TableNo", _table),
    gauge(25, "Preference", lambda row: row[0].priority),
    gauge(26, "SuppressPrefixLen", lambda row: row[0].suppress_prefixlength),
    gauge(27, "SuppressGroup", lambda row: row[0].suppress_ifgroup),
    gauge(28, "TunnelIdHigh", lambda row: row[0].tunnel_id >> 32 if row[0].tunnel_id else None),
    gauge(29, "TunnelIdLow", lambda row: row[0].tunnel_id & 0xFFFFFFFF if row[0].tunnel_id else None),
    _range(30, "UidRangeStart", "uidrange", 0),
    _range(31, "UidRangeEnd", "uidrange", 1),
    switch(32, "L3mdev", lambda row: row[0].l3mdev or None),
    integer(33, "Protocol", lambda row: row[0].protocol),
    gauge(34, "IPProto", lambda row: row[0].ipproto),
    _range(35, "SrcPortStart", "sport", 0),
    _range(36, "SrcPortEnd", "sport", 1),
    _range(37, "DstPortStart", "dport", 0),
    _range(38, "DstPortEnd", "dport", 1),
)


def tables(source: Source) -> Iterator[Table]:
    """The routes and rules of the instances. Number 0 has the static ones."""
    routes: dict[Oid, object] = {}
    nexthops: dict[Oid, object] = {}
    rules: dict[Oid, object] = {}
    config, vrrp = source.config, source.status.vrrp
    owners = [(0, config.static_routes, config.static_rules, _present(vrrp.static if vrrp is not None else ()))]
    for number, instance in source.instances:
        present = _present(instance.state.routing if instance.state is not None else ())
        owners.append((number, instance.config.virtual_routes, instance.config.virtual_rules, present))
    for number, own_routes, own_rules, present in owners:
        routes |= per_entry((number,), [(route, present.get(route.text, False), source) for route in own_routes])
        for place, route in enumerate(own_routes, 1):
            nexthops |= per_entry((number, place), [(hop, source) for hop in route.nexthops])
        rules |= per_entry((number,), [(rule, present.get(rule.text, False)) for rule in own_rules])
    yield Table(_ROUTES, ROUTE, routes)
    yield Table(_RULES, RULE, rules)
    yield Table(_NEXTHOPS, NEXTHOP, nexthops)


def _present(entries: Iterable[RoutingSnapshot]) -> Mapping[str, bool]:
    """Whether each route and rule exists in the kernel, by its text."""
    return {entry.text: entry.present for entry in entries}
