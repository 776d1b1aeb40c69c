"""Compares routes and rules with those in the kernel.

Both sides are netlink messages: the one that would add an entry, and the one that the kernel lists. The kernel adds
default values to its messages, so `decode` removes them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from struct import Struct
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.kernel import route_messages as rm
from pyvrrp.kernel.netlink import attribute, attributes
from pyvrrp.kernel.rtnetlink import U32
from pyvrrp.model.routing import IPV6_METRIC, RouteType
from pyvrrp.net import AF_INET6

Slot: TypeAlias = tuple[object, ...]
"""Routes with the same table, destination and metric, or rules with the same priority, prefixes and mark."""

_NEXTHOP: Final = Struct("=HBBi")
_WITHOUT_HOP: Final = frozenset({RouteType.BLACKHOLE, RouteType.UNREACHABLE, RouteType.PROHIBIT, RouteType.THROW})
_METRIC_LIMITS: Final = {2: 65_520, 8: 65_495, 10: 255}
"""The kernel lowers mtu, advmss and hoplimit to these values."""
_NUMERIC_METRICS: Final = (*range(1, 16), 17)
"""RTAX_*, without the name of the congestion control."""
_FRA_DST: Final = 1
_FRA_SRC: Final = 2
_FRA_PRIORITY: Final = 6
_FRA_FWMARK: Final = 10
_FRA_FWMASK: Final = 16
_RULE_ATTRIBUTES: Final = frozenset({1, 2, 3, 4, 10, 11, 12, 13, 14, 16, 17, 19, 20, 21, 22, 23, 24})
"""The numbers (FRA_*) that a configuration can set, apart from priority and table."""
_ALL_BITS: Final = b"\xff" * 4
_RULE_DEFAULTS: Final = {13: _ALL_BITS, 14: _ALL_BITS}
"""For suppress_ifgroup and suppress_prefixlength. The default of all other attributes is zero."""
_RULE_INVERT: Final = 2


class Hop(NamedTuple):
    gateway: bytes
    """Empty without a gateway."""
    device: int
    """0: the kernel chooses it."""
    weight: int | None
    """None if the route has no other hop: the kernel does not list the weight then."""
    options: tuple[object, ...]

    def has_same_target(self, other: Hop) -> bool:
        return self.gateway == other.gateway and self._may_share_device(other)

    def overlaps(self, other: Hop) -> bool:
        """Whether a request to remove a route with one of them can remove a route with the other."""
        is_open = not self.gateway or not other.gateway
        return (is_open or self.gateway == other.gateway) and self._may_share_device(other)

    def matches(self, other: Hop) -> bool:
        has_same_weight = self.weight is None or other.weight is None or self.weight == other.weight
        return self.has_same_target(other) and has_same_weight and self.options == other.options

    def _may_share_device(self, other: Hop) -> bool:
        return self.device == other.device or not self.device or not other.device


class Stored(NamedTuple):
    """What the kernel stores as one entry: a rule, an IPv4 route, or one hop of an IPv6 route."""

    slot: Slot
    protocol: int
    hops: tuple[Hop, ...]
    """Empty for a rule."""
    options: tuple[object, ...] | None
    """None if they are unknown: the kernel lists an IPv6 route with the options of its first hop."""
    body: bytes
    """Of the message that removes it."""

    def matches(self, other: Stored) -> bool:
        """Whether both are the same in all that is known."""
        if self.options is not None and other.options is not None and self.options != other.options:
            return False
        return len(self.hops) == len(other.hops) and all(map(Hop.matches, self.hops, other.hops))

    def is_version_of(self, other: Stored) -> bool:
        """Whether both are the same rule, or routes that differ at most in options."""
        if not self.hops:
            return self.options == other.options
        has_same_kind = (self.protocol, len(self.hops)) == (other.protocol, len(other.hops))
        return has_same_kind and all(map(Hop.has_same_target, self.hops, other.hops))

    def overlaps(self, other: Stored) -> bool:
        return any(hop.overlaps(other_hop) for hop in self.hops for other_hop in other.hops)


def contains(stored: Collection[Stored], parts: Sequence[Stored]) -> bool:
    """Whether the kernel has all parts of an entry."""
    return all(any(map(part.matches, stored)) for part in parts)


def slot_of(body: bytes, *, is_rule: bool) -> Slot:
    return _slot(body, attributes(body, rm.RTMSG.size), is_rule=is_rule)


def _slot(body: bytes, found: dict[int, bytes], *, is_rule: bool) -> Slot:
    family, length, source_length, tos = body[:4]
    if is_rule:
        return (
            family,
            _number(found, _FRA_PRIORITY),
            found.get(_FRA_SRC),
            found.get(_FRA_DST),
            _number(found, _FRA_FWMARK),
        )
    metric, table = _number(found, rm.RTA_PRIORITY), table_of(body, found)
    destination, source = _network(found.get(rm.RTA_DST), length), _network(found.get(rm.RTA_SRC), source_length)
    if family == AF_INET6:
        return family, table, destination, source, metric or IPV6_METRIC
    return family, table, destination, tos, metric


def table_of(body: bytes, found: dict[int, bytes]) -> int:
    """The table of a route or rule with the attributes `found`. RTA_TABLE and FRA_TABLE have the same number."""
    return _number(found, rm.RTA_TABLE) or body[4]


def decode(body: bytes, *, is_rule: bool, is_listed: bool = False) -> list[Stored]:
    """What the kernel stores for this message. `is_listed`: the message is from the kernel."""
    found = attributes(body, rm.RTMSG.size)
    slot = _slot(body, found, is_rule=is_rule)
    if is_rule:
        return [Stored(slot, 0, (), _rule_options(body, found), body)]
    family, _, _, _, _, protocol, scope, kind, flags = rm.RTMSG.unpack_from(body)
    options = protocol, kind, found.get(rm.RTA_PREFSRC), _metrics(found.get(rm.RTA_METRICS, b""))
    hops = list(_hops(found[rm.RTA_MULTIPATH])) if rm.RTA_MULTIPATH in found else []
    if kind in _WITHOUT_HOP:
        hops = [(Hop(b"", 0, None, ()), b"")]
    elif not hops:
        hops = [(_hop(found, _number(found, rm.RTA_OIF), None, flags), b"")]
    if family != AF_INET6:
        return [Stored(slot, protocol, tuple(hop for hop, _ in hops), (*options, scope), body)]
    ipv6_options = *options, found.get(rm.RTA_PREF, b"\0")
    return [
        Stored(slot, protocol, (hop,), None if is_listed and place else ipv6_options, _ipv6_removal(body, found, raw))
        for place, (hop, raw) in enumerate(hops)
    ]


def with_all_metrics(body: bytes) -> bytes:
    """The request to remove an IPv4 route, with 0 for the metrics that it lacks, which would match any value."""
    found = attributes(body, rm.RTMSG.size)
    metrics = dict.fromkeys(_NUMERIC_METRICS, bytes(4)) | attributes(found.get(rm.RTA_METRICS, b""))
    found[rm.RTA_METRICS] = b"".join(attribute(kind, value) for kind, value in metrics.items())
    return body[: rm.RTMSG.size] + b"".join(attribute(kind, value) for kind, value in found.items())


def _ipv6_removal(body: bytes, found: dict[int, bytes], hop: bytes) -> bytes:
    """The message that removes only this encoded hop. Without a metric, it would match any metric."""
    kept = (rm.RTA_DST, rm.RTA_SRC, rm.RTA_TABLE) + (() if hop else (rm.RTA_OIF, rm.RTA_GATEWAY))
    parts = [body[: rm.RTMSG.size], *(attribute(kind, found[kind]) for kind in kept if kind in found)]
    parts.append(attribute(rm.RTA_PRIORITY, U32.pack(_number(found, rm.RTA_PRIORITY) or IPV6_METRIC)))
    if hop:
        parts.append(attribute(rm.RTA_MULTIPATH, hop))
    return b"".join(parts)


def _hops(data: bytes) -> Iterator[tuple[Hop, bytes]]:
    """The hops in RTA_MULTIPATH, each with its encoded form."""
    while len(data) >= _NEXTHOP.size:
        length, flags, weight, device = _NEXTHOP.unpack_from(data)
        length = max(_NEXTHOP.size, (length + 3) & ~3)
        yield _hop(attributes(data[:length], _NEXTHOP.size), device, weight, flags), data[:length]
        data = data[length:]


def _hop(found: dict[int, bytes], device: int, weight: int | None, flags: int) -> Hop:
    gateway = found.get(rm.RTA_GATEWAY) or found.get(rm.RTA_VIA, b"")
    tunnel = _without_zeros(attributes(found[rm.RTA_ENCAP])) if rm.RTA_ENCAP in found else None
    options = flags & rm.RTNH_F_ONLINK, _number(found, rm.RTA_FLOW), found.get(rm.RTA_ENCAP_TYPE), tunnel
    return Hop(gateway, device, weight, options)


def _metrics(data: bytes) -> dict[int, bytes]:
    found = _without_zeros(attributes(data))
    for kind in found.keys() & _METRIC_LIMITS.keys():
        found[kind] = U32.pack(min(_number(found, kind), _METRIC_LIMITS[kind]))
    return found


def _rule_options(body: bytes, found: dict[int, bytes]) -> tuple[object, ...]:
    *_, action, flags = rm.RTMSG.unpack_from(body)
    if _number(found, _FRA_FWMARK):
        found.setdefault(_FRA_FWMASK, _ALL_BITS)
    selectors = {
        kind: value
        for kind, value in found.items()
        if kind in _RULE_ATTRIBUTES and value != _RULE_DEFAULTS.get(kind, bytes(len(value)))
    }
    return body[:4], action, flags & _RULE_INVERT, table_of(body, found), selectors


def _without_zeros(found: dict[int, bytes]) -> dict[int, bytes]:
    return {kind: value for kind, value in found.items() if any(value)}


def _network(address: bytes | None, length: int) -> tuple[int, int]:
    """A prefix without its host bits."""
    return (0, 0) if address is None or not length else (length, int.from_bytes(address) >> (8 * len(address) - length))


def _number(found: dict[int, bytes], kind: int) -> int:
    return int(U32.unpack(found[kind])[0]) if kind in found else 0
