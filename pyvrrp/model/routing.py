"""Routes and policy rules: lines of virtual_routes, static_routes, virtual_rules and static_rules.

All numbers are those of the kernel (rtnetlink, fib_rules). Names of tables, scopes and protocols were replaced by them.
"""

from __future__ import annotations

from dataclasses import fields
from enum import IntEnum
from operator import attrgetter
from typing import Final, final

from pyvrrp.data_classes import frozen
from pyvrrp.net import Address, Interface

MAIN: Final = 254
"""Number of the main routing table (RT_TABLE_MAIN)."""
KEEPALIVED: Final = 18
"""Number of the protocol that marks routes and rules of the daemon (RTPROT_KEEPALIVED)."""
IPV6_METRIC: Final = 1024
"""The metric that the kernel gives an IPv6 route without one."""


class RouteType(IntEnum):
    """Types of routes (RTN_*). Other numbers are possible, too."""

    UNICAST = 1
    LOCAL = 2
    BROADCAST = 3
    ANYCAST = 4
    MULTICAST = 5
    BLACKHOLE = 6
    UNREACHABLE = 7
    PROHIBIT = 8
    THROW = 9
    NAT = 10
    XRESOLVE = 11


class EncapType(IntEnum):
    """Types of lightweight tunnels (LWTUNNEL_ENCAP_*)."""

    MPLS = 1
    IP = 2
    ILA = 3
    IP6 = 4


class RuleAction(IntEnum):
    """Actions of rules (FR_ACT_*)."""

    TABLE = 1
    GOTO = 2
    NOP = 3
    BLACKHOLE = 6
    UNREACHABLE = 7
    PROHIBIT = 8


@frozen(kw_only=True)
class Encap:
    """A lightweight tunnel for the packets of a route (encap)."""

    type: EncapType
    labels: tuple[int, ...] = ()
    """For mpls: the labels, the outer one first. Each has 20 bits."""
    locator: bytes | None = None
    """For ila: 8 bytes."""
    id: int | None = None
    """For ip and ip6: id of the tunnel, 64 bits."""
    dst: Address | None = None
    src: Address | None = None
    tos: int | None = None
    """Type of service (tos of ip, tc of ip6)."""
    ttl: int | None = None
    """Hop limit (ttl of ip, hoplimit of ip6)."""
    flags: int | None = None
    """16 bits."""


@frozen(kw_only=True)
class Nexthop:
    """A next hop of a route with several."""

    via: Address | None = None
    dev: str | None = None
    weight: int = 1
    """1 to 256."""
    onlink: bool = False
    encap: Encap | None = None
    realms: int = 0


@frozen(kw_only=True)
class Metrics:
    """Settings of a route for connections that use it (RTAX_*). None: not set."""

    mtu: int | None = None
    window: int | None = None
    rtt: int | None = None
    """In units of 1/8 millisecond."""
    rttvar: int | None = None
    """In units of 1/4 millisecond."""
    ssthresh: int | None = None
    cwnd: int | None = None
    advmss: int | None = None
    reordering: int | None = None
    hoplimit: int | None = None
    initcwnd: int | None = None
    features: int | None = None
    """Bits; 1 is ecn."""
    rto_min: int | None = None
    """Milliseconds."""
    initrwnd: int | None = None
    quickack: int | None = None
    congctl: str | None = None
    fastopen_no_cookie: int | None = None
    lock: tuple[str, ...] = ()
    """Names of metrics that connections must not change."""


@final
@frozen(kw_only=True)
class Route:
    """A route in virtual_routes or static_routes."""

    destination: Interface
    """The destination; a prefix length of 0 is the default route."""
    type: int = RouteType.UNICAST
    source: Interface | None = None
    """Source prefix (`from`), only for IPv6."""
    src: Address | None = None
    """Preferred source address of connections."""
    via: Address | None = None
    dev: str | None = None
    table: int = MAIN
    vrf: str | None = None
    """The route is in the table of this VRF device, not in `table`."""
    protocol: int = KEEPALIVED
    scope: int | None = None
    """None: chosen by the kernel."""
    metric: int | None = None
    tos: int = 0
    onlink: bool = False
    realms: int = 0
    """The source realm in the upper 16 bits, and the destination realm in the lower ones."""
    encap: Encap | None = None
    expires: int | None = None
    """Lifetime in seconds, only for IPv6."""
    pref: int | None = None
    """Router preference (RFC 4191), only for IPv6."""
    ttl_propagate: bool | None = None
    metrics: Metrics | None = None
    nexthops: tuple[Nexthop, ...] = ()
    add: bool = False
    """Add the route only if there is no equal one. By default, it is added before an equal one."""
    append: bool = False
    """Add the route after equal ones."""
    track: bool = True
    """False with no_track: if another program removes the route, it is not restored, and its device may be down."""
    track_group: str | None = None

    @property
    def version(self) -> int:
        """4 or 6."""
        return self.destination.version

    @property
    def lookup_key(self) -> object:
        """Equal for routes that a request to remove one of them may match: options that it lacks match any value."""
        return self.destination.network, self.table, self.vrf

    @property
    def identity(self) -> tuple[object, ...]:
        """What the kernel distinguishes routes by: all options for IPv4, but only the next hops for IPv6."""
        if self.version == 4:
            return *_IPV4_ROUTE_FIELDS(self), self.metric or 0
        hops = tuple((hop.via, hop.dev, hop.encap) for hop in self.nexthops) or ((self.via, self.dev, self.encap),)
        return self.destination.network, self.source, self.table, self.vrf, self.metric or IPV6_METRIC, hops

    @property
    def text(self) -> str:
        """The main options in the syntax of ``ip route``."""
        type_ = RouteType(self.type).name.lower() if self.type in RouteType._value2member_map_ else str(self.type)
        words = ["route", *([type_] if self.type != RouteType.UNICAST else [])]
        words.append(str(self.destination) if self.destination.network.prefixlen else "default")
        if self.version == 6 and not self.destination.network.prefixlen:
            words.append("inet6")
        table = None if self.table == MAIN else self.table
        named = {"via": self.via, "dev": self.dev, "src": self.src, "metric": self.metric, "table": table}
        words += [f"{word} {value}" for word, value in {**named, "vrf": self.vrf}.items() if value is not None]
        words += [" ".join(("nexthop", *_hop(hop))) for hop in self.nexthops]
        return " ".join(words)

    @property
    def devices(self) -> tuple[str, ...]:
        """The network devices of the route and its next hops."""
        named = (self.dev, *(hop.dev for hop in self.nexthops))
        return tuple(dict.fromkeys(dev for dev in named if dev is not None))


@final
@frozen(kw_only=True)
class Rule:
    """A rule in virtual_rules or static_rules. None matches any packet."""

    version: int = 4
    """IP version, 4 or 6."""
    action: RuleAction
    priority: int
    """Rules with a lower number are used first (`preference`)."""
    table: int | None = None
    """None for other actions, and with `l3mdev`."""
    goto: int | None = None
    """Priority of the next rule."""
    invert: bool = False
    """The rule applies to all packets that do not match (`not`)."""
    source: Interface | None = None
    """Source prefix (`from`)."""
    destination: Interface | None = None
    """Destination prefix (`to`)."""
    tos: int = 0
    fwmark: int | None = None
    fwmask: int | None = None
    realms: int = 0
    suppress_prefixlength: int | None = None
    suppress_ifgroup: int | None = None
    iif: str | None = None
    oif: str | None = None
    tunnel_id: int = 0
    uidrange: tuple[int, int] | None = None
    l3mdev: bool = False
    protocol: int = KEEPALIVED
    ipproto: int | None = None
    sport: tuple[int, int] | None = None
    dport: tuple[int, int] | None = None
    track: bool = True
    track_group: str | None = None

    @property
    def devices(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(dev for dev in (self.iif, self.oif) if dev is not None))

    @property
    def lookup_key(self) -> object:
        """Equal for rules that a request to remove one of them may match: options that it lacks match any value."""
        return self.priority

    @property
    def identity(self) -> tuple[object, ...]:
        """What the kernel distinguishes rules by."""
        return tuple(_RULE_FIELDS(self))

    @property
    def text(self) -> str:
        """The main options in the syntax of ``ip rule``."""
        source = self.source if self.source is not None and self.source.network.prefixlen else "all"
        mask = "" if self.fwmask is None else f"/{self.fwmask}"
        mark = None if self.fwmark is None else f"{self.fwmark}{mask}"
        words = ["rule", *(["not"] if self.invert else []), f"from {source}"]
        named = {"to": self.destination, "iif": self.iif, "oif": self.oif, "fwmark": mark, "table": self.table}
        words += [f"{word} {value}" for word, value in {**named, "goto": self.goto}.items() if value is not None]
        if self.l3mdev:
            words.append("l3mdev")
        elif self.table is None and self.goto is None:
            words.append(self.action.name.lower())
        return " ".join((*words, f"preference {self.priority}"))


_NOT_STORED: Final = frozenset({"add", "append", "track", "track_group"})
"""Fields that the kernel does not store."""
_IPV4_ROUTE_FIELDS: Final = attrgetter(*(f.name for f in fields(Route) if f.name not in {*_NOT_STORED, "metric"}))
_RULE_FIELDS: Final = attrgetter(*(f.name for f in fields(Rule) if f.name not in _NOT_STORED))


def _hop(hop: Nexthop) -> list[str]:
    named = {"via": hop.via, "dev": hop.dev, "weight": hop.weight if hop.weight > 1 else None}
    return [f"{word} {value}" for word, value in named.items() if value is not None]
