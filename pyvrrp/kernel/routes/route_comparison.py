"""Compares routes and rules with those in the kernel.

Both sides are netlink messages: the one that would add an entry, and the one that the kernel lists. The kernel adds
default values to its messages, so `decode` removes them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.kernel.devices.rtnetlink import U32
from pyvrrp.kernel.netlink import attribute, attributes
from pyvrrp.kernel.routes import route_messages as rm
from pyvrrp.kernel.routes.route_messages import RTAX, RTNEXTHOP, Fra
from pyvrrp.model.routing import IPV6_METRIC, RouteType
from pyvrrp.net import AF_INET, AF_INET6

Slot: TypeAlias = tuple[object, ...]
"""Routes with the same table, destination and metric, or rules with the same priority, prefixes and mark.

The metric of a route comes last.
"""

_WITHOUT_HOP: Final = frozenset({RouteType.BLACKHOLE, RouteType.UNREACHABLE, RouteType.PROHIBIT, RouteType.THROW})
_LOOPBACK_INDEX: Final = 1
"""The device of IPv6 routes of these types."""
_METRIC_LIMITS: Final = {RTAX["mtu"]: 65_520, RTAX["advmss"]: 65_495, RTAX["hoplimit"]: 255}
"""The kernel lowers larger values to these."""
_NUMERIC_METRICS: Final = (rm.RTAX_LOCK, *(kind for name, kind in RTAX.items() if name != "congctl"))
_RULE_ATTRIBUTES: Final = frozenset(Fra) - {Fra.PRIORITY, Fra.TABLE}
_ALL_BITS: Final = b"\xff" * 4
_RULE_DEFAULTS: Final[dict[int, bytes]] = {Fra.SUPPRESS_IFGROUP: _ALL_BITS, Fra.SUPPRESS_PREFIXLEN: _ALL_BITS}
"""The default of all other attributes is zero."""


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

    def selects(self, other: Hop) -> bool:
        """Whether a request to remove an IPv4 route with this hop matches the other one."""
        return self.gateway in (b"", other.gateway) and self._may_share_device(other)

    def _may_share_device(self, other: Hop) -> bool:
        return self.device == other.device or not self.device or not other.device


class Options(NamedTuple):
    """What a route has besides its slot and its hops."""

    protocol: int
    type: int
    source: bytes | None
    metrics: dict[int, bytes]
    scope: int
    """0 for IPv6."""
    preference: bytes
    nexthop_id: int
    """Not 0 if the route uses an object of `ip nexthop`. Only other programs add such routes."""

    @property
    def kind(self) -> tuple[int, int, int]:
        """The options that all versions of a route share."""
        return self.protocol, self.type, self.nexthop_id


class Stored(NamedTuple):
    """What the kernel stores as one entry: a rule, an IPv4 route, or one hop of an IPv6 route."""

    slot: Slot
    hops: tuple[Hop, ...]
    """Empty for a rule."""
    options: Options | None
    """None for a rule, and if they are unknown: the kernel lists only those of the first hop of an IPv6 route."""
    body: bytes
    """Of a message about this entry alone."""
    selectors: tuple[object, ...] = ()
    """What a rule matches, and its action."""

    def matches(self, other: Stored) -> bool:
        """Whether both are the same in all that is known."""
        if self.options is not None and other.options is not None and self.options != other.options:
            return False
        has_same_hops = len(self.hops) == len(other.hops) and all(map(Hop.matches, self.hops, other.hops))
        return has_same_hops and self.selectors == other.selectors

    def is_version_of(self, other: Stored) -> bool:
        """Whether both routes have the same hops, protocol and type."""
        ours, theirs = self.options, other.options
        if ours and theirs and ours.kind != theirs.kind:
            return False
        return len(self.hops) == len(other.hops) and all(map(Hop.has_same_target, self.hops, other.hops))

    def overlaps(self, other: Stored) -> bool:
        return any(hop.overlaps(other_hop) for hop in self.hops for other_hop in other.hops)

    def removes(self, other: Stored) -> bool:
        """Whether the `removal` of this route can match the other one in its slot. The kernel takes the first match."""
        ours, theirs = self.options, other.options
        if ours is None or theirs is None or ours.protocol not in (0, theirs.protocol):
            return False
        if self.body[0] == AF_INET6:
            return bool(theirs.nexthop_id) or self.hops[0].has_same_target(other.hops[0])
        return (
            (ours.type, ours.scope) == (theirs.type, theirs.scope)
            and (not theirs.nexthop_id or ours.type in _WITHOUT_HOP)
            and ours.source in (None, theirs.source)
            and all(ours.metrics.get(kind) == theirs.metrics.get(kind) for kind in (*_NUMERIC_METRICS, *ours.metrics))
            and len(other.hops) <= len(self.hops)
            and all(map(Hop.selects, self.hops, other.hops))
        )

    def removal(self, neighbors: Collection[Stored] = ()) -> bytes:
        """The request that removes this route, and matches as few of the others in its slot as possible."""
        found, hop = attributes(self.body, rm.RTMSG.size), self.hops[0]
        if self.body[0] == AF_INET6:
            kept: dict[int, bytes] = {
                kind: found[kind] for kind in (rm.RTA_DST, rm.RTA_SRC, rm.RTA_TABLE) if kind in found
            }
            kept[rm.RTA_PRIORITY] = U32.pack(_number(found, rm.RTA_PRIORITY) or IPV6_METRIC)
            kept[rm.RTA_OIF] = U32.pack(hop.device)
            kept[rm.RTA_GATEWAY] = hop.gateway or bytes(16)  # otherwise all hops of the first match would go
            return _body(self.body, kept)
        metrics = dict.fromkeys(_NUMERIC_METRICS, bytes(4)) | attributes(found.get(rm.RTA_METRICS, b""))
        found[rm.RTA_METRICS] = _encode(metrics)  # one that is left out would match any value
        if rm.RTA_OIF in found and any(len(other.hops) > 1 for other in neighbors):
            # A plain gateway matches each route that begins with this hop. A list of hops matches no longer list.
            gateway = _encode({kind: found.pop(kind) for kind in (rm.RTA_GATEWAY, rm.RTA_VIA) if kind in found})
            found[rm.RTA_MULTIPATH] = RTNEXTHOP.pack(RTNEXTHOP.size + len(gateway), 0, 0, hop.device) + gateway
            del found[rm.RTA_OIF]
        return _body(self.body, found)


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
            _number(found, Fra.PRIORITY),
            found.get(Fra.SRC),
            found.get(Fra.DST),
            _number(found, Fra.FWMARK),
        )
    metric, table = _number(found, rm.RTA_PRIORITY), table_of(body, found)
    destination, source = _network(found.get(rm.RTA_DST), length), _network(found.get(rm.RTA_SRC), source_length)
    if family == AF_INET6:
        return family, table, destination, source, metric or IPV6_METRIC
    return family, table, destination, tos, metric


def destinations_with(address: bytes, table: int) -> Iterator[Slot]:
    """Yield the slots, without their metrics, of the routes that would contain the address. Long prefixes are first."""
    for length in range(8 * len(address), -1, -1):
        destination = _network(address, length)
        yield (AF_INET, table, destination, 0) if len(address) == 4 else (AF_INET6, table, destination, (0, 0))


def table_of(body: bytes, found: dict[int, bytes]) -> int:
    """The table of a route or rule with the attributes `found`. RTA_TABLE and FRA_TABLE have the same number."""
    return _number(found, rm.RTA_TABLE) or body[4]


def decode(body: bytes, *, is_rule: bool, is_listed: bool = False) -> list[Stored]:
    """What the kernel stores for this message. `is_listed`: the message is from the kernel."""
    found = attributes(body, rm.RTMSG.size)
    slot = _slot(body, found, is_rule=is_rule)
    if is_rule:
        return [Stored(slot, (), None, body, _rule_selectors(body, found))]
    family, _, _, _, _, protocol, scope, kind, flags = rm.RTMSG.unpack_from(body)
    is_ipv6 = family == AF_INET6
    options = Options(
        protocol,
        kind,
        found.get(rm.RTA_PREFSRC),
        _metrics(found.get(rm.RTA_METRICS, b"")),
        0 if is_ipv6 else scope,
        found.get(rm.RTA_PREF, b"\0") if is_ipv6 else b"",
        _number(found, rm.RTA_NH_ID),
    )
    if kind in _WITHOUT_HOP:
        return [Stored(slot, (Hop(b"", _LOOPBACK_INDEX if is_ipv6 else 0, None, ()),), options, body)]
    if not (hops := list(_hops(found.get(rm.RTA_MULTIPATH, b"")))):
        return [Stored(slot, (_hop(found, _number(found, rm.RTA_OIF), None, flags),), options, body)]
    if not is_ipv6 or options.nexthop_id:
        return [Stored(slot, tuple(hop for hop, _ in hops), options, body)]
    return [
        Stored(slot, (hop,), None if is_listed and place else options, _body(body, found | {rm.RTA_MULTIPATH: raw}))
        for place, (hop, raw) in enumerate(hops)
    ]


def _body(original: bytes, found: dict[int, bytes]) -> bytes:
    """The message with other attributes."""
    return original[: rm.RTMSG.size] + _encode(found)


def _encode(found: dict[int, bytes]) -> bytes:
    return b"".join(attribute(kind, value) for kind, value in found.items())


def _hops(data: bytes) -> Iterator[tuple[Hop, bytes]]:
    """The hops in RTA_MULTIPATH, each with its encoded form."""
    while len(data) >= RTNEXTHOP.size:
        length, flags, weight, device = RTNEXTHOP.unpack_from(data)
        length = max(RTNEXTHOP.size, (length + 3) & ~3)
        yield _hop(attributes(data[:length], RTNEXTHOP.size), device, weight, flags), data[:length]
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


def _rule_selectors(body: bytes, found: dict[int, bytes]) -> tuple[object, ...]:
    *_, action, flags = rm.RTMSG.unpack_from(body)
    if _number(found, Fra.FWMARK):
        found.setdefault(Fra.FWMASK, _ALL_BITS)
    selectors = {
        kind: value
        for kind, value in found.items()
        if kind in _RULE_ATTRIBUTES and value != _RULE_DEFAULTS.get(kind, bytes(len(value)))
    }
    return body[:4], action, flags & rm.FIB_RULE_INVERT, table_of(body, found), selectors


def _without_zeros(found: dict[int, bytes]) -> dict[int, bytes]:
    return {kind: value for kind, value in found.items() if any(value)}


def _network(address: bytes | None, length: int) -> tuple[int, int]:
    """A prefix without its host bits."""
    return (0, 0) if address is None or not length else (length, int.from_bytes(address) >> (8 * len(address) - length))


def _number(found: dict[int, bytes], kind: int) -> int:
    return int(U32.unpack(found[kind])[0]) if kind in found else 0
