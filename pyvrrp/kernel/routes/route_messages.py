"""Encodes rtnetlink messages about routes and policy rules (rtnetlink(7), linux/fib_rules.h)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import IntEnum
from ipaddress import ip_interface
from operator import attrgetter
from struct import Struct
from typing import Final

from pyvrrp.kernel.netlink import (
    NLM_F_APPEND,
    NLM_F_CREATE,
    NLM_F_EXCL,
    Message,
    attribute,
    attributes,
)
from pyvrrp.model.routing import Encap, EncapType, Metrics, Nexthop, Route, RouteType, Rule
from pyvrrp.net import AF_INET, AF_INET6, Address, Interface, family

Index = Callable[[str], int]
"""Returns the index of a device."""
RTM_NEWROUTE: Final = 24
RTM_DELROUTE: Final = 25
RTM_GETROUTE: Final = 26
RTM_NEWRULE: Final = 32
RTM_DELRULE: Final = 33
RTM_GETRULE: Final = 34
RTMGRP_IPV4_ROUTE: Final = 0x40
RTMGRP_IPV4_RULE: Final = 0x80
RTMGRP_IPV6_ROUTE: Final = 0x400
RTMGRP_IPV6_RULE: Final = 0x40000
RTMSG: Final = Struct("=BBBBBBBBI")
"""Family, destination and source prefix length, ToS, table, protocol, scope, type, flags.

For rules, the protocol is reserved and the type is the action.
"""
PROTOCOL_OFFSET: Final = 5
"""In `RTMSG`."""
RTNEXTHOP: Final = Struct("=HBBi")
"""Length, flags, weight - 1, index of the device."""
_U8: Final = Struct("=B")
_U16: Final = Struct("=H")
_U32: Final = Struct("=I")
_U64_BIG: Final = Struct(">Q")
_U16_BIG: Final = Struct(">H")
_RANGE16: Final = Struct("=HH")
_RANGE32: Final = Struct("=II")
RTA_DST: Final = 1
RTA_SRC: Final = 2
RTA_OIF: Final = 4
RTA_GATEWAY: Final = 5
RTA_PRIORITY: Final = 6
RTA_PREFSRC: Final = 7
RTA_METRICS: Final = 8
RTA_MULTIPATH: Final = 9
RTA_FLOW: Final = 11
RTA_TABLE: Final = 15
RTA_VIA: Final = 18
RTA_PREF: Final = 20
RTA_ENCAP_TYPE: Final = 21
RTA_ENCAP: Final = 22
RTA_EXPIRES: Final = 23
RTA_TTL_PROPAGATE: Final = 26
RTA_NH_ID: Final = 30
RTNH_F_ONLINK: Final = 4
RT_SCOPE_NOWHERE: Final = 255
_NESTED: Final = 0x8000
RTAX: Final = {
    "mtu": 2,
    "window": 3,
    "rtt": 4,
    "rttvar": 5,
    "ssthresh": 6,
    "cwnd": 7,
    "advmss": 8,
    "reordering": 9,
    "hoplimit": 10,
    "initcwnd": 11,
    "features": 12,
    "rto_min": 13,
    "initrwnd": 14,
    "quickack": 15,
    "congctl": 16,
    "fastopen_no_cookie": 17,
}
"""The numbers of the attributes in RTA_METRICS, by the fields of `Metrics`."""
RTAX_LOCK: Final = 1
Pack = Callable[..., bytes]


class Fra(IntEnum):
    """The attributes of a rule (FRA_*) that a configuration can set."""

    DST = 1
    SRC = 2
    IIFNAME = 3
    GOTO = 4
    PRIORITY = 6
    FWMARK = 10
    FLOW = 11
    TUN_ID = 12
    SUPPRESS_IFGROUP = 13
    SUPPRESS_PREFIXLEN = 14
    TABLE = 15
    FWMASK = 16
    OIFNAME = 17
    L3MDEV = 19
    UID_RANGE = 20
    PROTOCOL = 21
    IP_PROTO = 22
    SPORT_RANGE = 23
    DPORT_RANGE = 24


def _name(interface: str) -> bytes:
    return interface.encode("utf-8", "surrogateescape") + b"\0"


def _range(encoding: Struct) -> Pack:
    def pack(both: tuple[int, int]) -> bytes:
        return encoding.pack(*both)

    return pack


_ADDRESS: Final[Pack] = attrgetter("packed")
_ROUTE: Final[Mapping[str, tuple[int, Pack]]] = {
    "src": (RTA_PREFSRC, _ADDRESS),
    "metric": (RTA_PRIORITY, _U32.pack),
    "expires": (RTA_EXPIRES, _U32.pack),
    "pref": (RTA_PREF, _U8.pack),
    "ttl_propagate": (RTA_TTL_PROPAGATE, _U8.pack),
}
_TUNNEL: Final[Mapping[str, tuple[int, Pack]]] = {
    "id": (1, _U64_BIG.pack),
    "dst": (2, _ADDRESS),
    "src": (3, _ADDRESS),
    "ttl": (4, _U8.pack),
    "tos": (5, _U8.pack),
    "flags": (6, _U16_BIG.pack),
}
FIB_RULE_INVERT: Final = 2
_RULE: Final[Mapping[str, tuple[int, Pack]]] = {
    "priority": (Fra.PRIORITY, _U32.pack),
    "fwmark": (Fra.FWMARK, _U32.pack),
    "fwmask": (Fra.FWMASK, _U32.pack),
    "goto": (Fra.GOTO, _U32.pack),
    "suppress_ifgroup": (Fra.SUPPRESS_IFGROUP, _U32.pack),
    "suppress_prefixlength": (Fra.SUPPRESS_PREFIXLEN, _U32.pack),
    "protocol": (Fra.PROTOCOL, _U8.pack),
    "ipproto": (Fra.IP_PROTO, _U8.pack),
    "iif": (Fra.IIFNAME, _name),
    "oif": (Fra.OIFNAME, _name),
    "uidrange": (Fra.UID_RANGE, _range(_RANGE32)),
    "sport": (Fra.SPORT_RANGE, _range(_RANGE16)),
    "dport": (Fra.DPORT_RANGE, _range(_RANGE16)),
}
"""Attribute numbers (RTA_*, LWTUNNEL_IP*, FRA_*) and encoders of fields. Fields that are None are left out."""


def _family(version: int) -> int:
    return AF_INET if version == 4 else AF_INET6


def _fields(source: Route | Encap | Rule, table: Mapping[str, tuple[int, Pack]]) -> list[bytes]:
    values = ((kind, pack, getattr(source, name)) for name, (kind, pack) in table.items())
    return [attribute(kind, pack(value)) for kind, pack, value in values if value is not None]


def _gateway(via: Address, version: int) -> bytes:
    if via.version == version:
        return attribute(RTA_GATEWAY, via.packed)
    return attribute(RTA_VIA, _U16.pack(family(via)) + via.packed)


def _encap(encap: Encap) -> bytes:
    """Encode RTA_ENCAP and its type. The attributes inside have the numbers MPLS_IPTUNNEL_*, LWTUNNEL_IP* and
    ILA_ATTR_*."""
    if encap.type is EncapType.MPLS:
        last = len(encap.labels) - 1
        stack = (label << 12 | (0x100 if at == last else 0) for at, label in enumerate(encap.labels))
        inner = [attribute(1, b"".join(entry.to_bytes(4, "big") for entry in stack))]
    elif encap.type is EncapType.ILA:
        inner = [attribute(1, encap.locator or bytes(8))]
    else:
        inner = _fields(encap, _TUNNEL)
    return attribute(RTA_ENCAP | _NESTED, b"".join(inner)) + attribute(RTA_ENCAP_TYPE, _U16.pack(encap.type))


def _metrics(metrics: Metrics) -> bytes:
    parts: list[bytes] = []
    for name, kind in RTAX.items():
        value = getattr(metrics, name)
        if value is not None:
            parts.append(attribute(kind, value.encode() + b"\0" if isinstance(value, str) else _U32.pack(value)))
    if metrics.lock:
        parts.append(attribute(RTAX_LOCK, _U32.pack(sum(1 << RTAX[name] for name in metrics.lock))))
    return attribute(RTA_METRICS | _NESTED, b"".join(parts))


def _nexthop(hop: Nexthop, version: int, index: Index) -> bytes:
    parts: list[bytes] = []
    if hop.via is not None:
        parts.append(_gateway(hop.via, version))
    if hop.realms:
        parts.append(attribute(RTA_FLOW, _U32.pack(hop.realms)))
    if hop.encap is not None:
        parts.append(_encap(hop.encap))
    body = b"".join(parts)
    flags = RTNH_F_ONLINK if hop.onlink else 0
    return RTNEXTHOP.pack(8 + len(body), flags, hop.weight - 1, index(hop.dev) if hop.dev else 0) + body


def _prefix(kind: int, prefix: Interface | None) -> bytes:
    """Encode a prefix. Empty for length 0, which means all addresses."""
    return attribute(kind, prefix.ip.packed) if prefix is not None and prefix.network.prefixlen else b""


def _length(prefix: Interface | None) -> int:
    return prefix.network.prefixlen if prefix is not None else 0


def _route(route: Route, index: Index, table: int, scope: int, type_: int) -> bytes:
    parts = [
        RTMSG.pack(
            _family(route.version),
            route.destination.network.prefixlen,
            _length(route.source),
            route.tos,
            table if table < 256 else 0,
            route.protocol,
            scope,
            type_,
            RTNH_F_ONLINK if route.onlink else 0,
        ),
        _prefix(RTA_DST, route.destination),
        _prefix(RTA_SRC, route.source),
        *_fields(route, _ROUTE),
    ]
    if table > 255:
        parts.append(attribute(RTA_TABLE, _U32.pack(table)))
    if route.via is not None:
        parts.append(_gateway(route.via, route.version))
    if route.encap is not None:
        parts.append(_encap(route.encap))
    if route.dev is not None:
        parts.append(attribute(RTA_OIF, _U32.pack(index(route.dev))))
    if route.realms:
        parts.append(attribute(RTA_FLOW, _U32.pack(route.realms)))
    if route.metrics is not None:
        parts.append(_metrics(route.metrics))
    if route.nexthops:
        parts.append(attribute(RTA_MULTIPATH, b"".join(_nexthop(h, route.version, index) for h in route.nexthops)))
    return b"".join(parts)


def encode_add_route(route: Route, index: Index, table: int) -> Message:
    """Encode RTM_NEWROUTE as keepalived does: before equal routes, unless the configuration has `add` or `append`."""
    flags = NLM_F_CREATE
    if route.add:
        flags |= NLM_F_EXCL
    elif route.append:
        flags |= NLM_F_APPEND
    return RTM_NEWROUTE, flags, _route(route, index, table, route.scope or 0, route.type)


def encode_remove_route(route: Route, index: Index, table: int) -> Message:
    """Encode RTM_DELROUTE. RT_SCOPE_NOWHERE and type 0 match any scope and type."""
    scope = RT_SCOPE_NOWHERE if route.scope is None else route.scope
    type_ = 0 if route.type == RouteType.UNICAST else route.type
    return RTM_DELROUTE, 0, _route(route, index, table, scope, type_)


def decode_remove_route(body: bytes) -> tuple[Route, Message]:
    """Reverse `encode_remove_route`. Returns a route with only destination and protocol, and the complete addition."""
    *start, protocol, scope, type_, flags = RTMSG.unpack_from(body)
    head = RTMSG.pack(*start, protocol, 0 if scope == RT_SCOPE_NOWHERE else scope, type_ or RouteType.UNICAST, flags)
    route = Route(destination=destination_of(body), protocol=protocol)
    return route, (RTM_NEWROUTE, NLM_F_CREATE, head + body[RTMSG.size :])


def destination_of(body: bytes) -> Interface:
    """The destination in a message about a route."""
    address_family, length = body[:2]
    packed = attributes(body, RTMSG.size).get(RTA_DST, bytes(4 if address_family == AF_INET else 16))
    return ip_interface((packed, length))


def _rule(rule: Rule) -> bytes:
    table = rule.table or 0
    parts = [
        RTMSG.pack(
            _family(rule.version),
            _length(rule.destination),
            _length(rule.source),
            rule.tos,
            table if table < 256 else 0,
            0,
            0,
            rule.action,
            FIB_RULE_INVERT if rule.invert else 0,
        ),
        _prefix(Fra.SRC, rule.source),
        _prefix(Fra.DST, rule.destination),
        *_fields(rule, _RULE),
    ]
    if table > 255:
        parts.append(attribute(Fra.TABLE, _U32.pack(table)))
    if rule.realms:
        parts.append(attribute(Fra.FLOW, _U32.pack(rule.realms)))
    if rule.tunnel_id:
        parts.append(attribute(Fra.TUN_ID, _U64_BIG.pack(rule.tunnel_id)))
    if rule.l3mdev:
        parts.append(attribute(Fra.L3MDEV, _U8.pack(1)))
    return b"".join(parts)


def encode_add_rule(rule: Rule) -> Message:
    return RTM_NEWRULE, NLM_F_CREATE | NLM_F_EXCL, _rule(rule)


def encode_remove_rule(rule: Rule) -> Message:
    return RTM_DELRULE, 0, _rule(rule)
