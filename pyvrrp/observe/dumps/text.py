"""Writes addresses, commands, routes and times in the format of keepalived's dump files."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Mapping
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.user_scripts.processes import identify
from pyvrrp.model.addresses import Scope, VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.routing import KEEPALIVED, MAIN, Encap, EncapType, Metrics, Route, RouteType, Rule, RuleAction
from pyvrrp.model.scripts import Command, ScriptRules
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.net import Address, Interface
from pyvrrp.terminal import printable_lines
from pyvrrp.time_units import SECOND, Micros

_KEPT: Final = "[\\n\\t\\0]"
"""Characters that the dump files themselves have; the last one stands for a value (`vrrp_data`)."""
HIDDEN: Final = "********"
"""Text that replaces a password."""
_FAMILIES: Final = {4: "inet", 6: "inet6"}
_NO_PARENTS: Final[Mapping[str, str]] = {}
_METRICS: Final = (
    "mtu",
    "window",
    "ssthresh",
    "cwnd",
    "advmss",
    "reordering",
    "hoplimit",
    "initcwnd",
    "initrwnd",
    "quickack",
    "fastopen_no_cookie",
)
"""Fields of `Metrics` that are written as they are, in keepalived's order."""
_NO_METRICS: Final = Metrics()
_PREFERENCES: Final = {0: "medium", 1: "high", 3: "low"}
"""Router preferences (RFC 4191)."""


def address(virtual: VirtualAddress, parents: Mapping[str, str] = _NO_PARENTS) -> str:
    """Write a virtual address: `10.9.9.1/24 dev eth0 scope global label eth0:1`. If it is present, `set` follows.

    `parents`: the network device below each virtual one.
    """
    interface = virtual.interface
    whole = interface.network.prefixlen == interface.max_prefixlen
    words = [str(interface.ip) if whole else str(interface)]
    if virtual.broadcast is not None:
        words.append(f"brd {virtual.broadcast}")
    parent = f"@{parents[virtual.dev]}" if virtual.dev in parents else ""
    words += [f"dev {virtual.dev}{parent}", *(["use_vmac"] if virtual.use_vmac else [])]
    words.append(f"scope {Scope(virtual.scope).name.lower() if virtual.scope in set(Scope) else virtual.scope}")
    if virtual.label is not None:
        words.append(f"label {virtual.label}")
    if virtual.peer is not None:
        words.append(f"peer {virtual.peer}/{interface.network.prefixlen}")
    flags = {
        "home": virtual.home,
        "-nodad": virtual.dad,
        "mngtmpaddr": virtual.mngtmpaddr,
        "noprefixroute": virtual.noprefixroute,
        "autojoin": virtual.autojoin,
        "no_track": not virtual.track,
    }
    words += [word for word, on in flags.items() if on]
    if virtual.track_group is not None:
        words.append(f"track_group {virtual.track_group}")
    if interface.version == 6:
        lifetime = 0 if virtual.preferred_lft is None and whole else virtual.preferred_lft
        if lifetime is None:
            words.append("preferred_lft forever")
        else:
            words.append(f"preferred_lft {lifetime}" if lifetime else "deprecated")
    return " ".join(words)


def route(one: Route) -> str:
    """Write a route: `prepend 10.77.0.0/16 via inet 10.9.9.254 dev eth0 table 100 proto 18 metric 7`."""
    unicast = one.type == RouteType.UNICAST
    if one.append:
        words = ["append"]
    elif unicast and not one.add:
        words = ["prepend"]
    else:
        words = ["add"]
    if not unicast:
        words.append(RouteType(one.type).name.lower() if one.type in set(RouteType) else str(one.type))
    words.append(_prefix(one.destination))
    words += named_values({"from": one.source and _prefix(one.source), "src": one.src, "tos": one.tos or None})
    words += _encap(one.encap)
    metrics = one.metrics or _NO_METRICS
    named = {
        "via": one.via and _via(one.via),
        "dev": one.dev,
        "vrf": one.vrf,
        "table": None if one.table == MAIN else one.table,
        "proto": _protocol(one),
        "scope": one.scope,
        "metric": one.metric,
        "realms": _realms(one.realms) if one.realms else None,
        "congctl": metrics.congctl,
        "rtt": None if metrics.rtt is None else f"{metrics.rtt // 8}ms",
        "rttvar": None if metrics.rttvar is None else f"{metrics.rttvar // 4}ms",
        "rto_min": None if metrics.rto_min is None else f"{metrics.rto_min}ms",
        "features": "ecn" if metrics.features else None,
        **{name: getattr(metrics, name) for name in _METRICS},
        "expires": None if one.expires is None else f"{one.expires}sec",
        "pref": None if one.pref is None else _PREFERENCES.get(one.pref, one.pref),
        "ttl-propagate": None if one.ttl_propagate is None else enabled(one.ttl_propagate),
    }
    words += named_values({name: _locked(name, value, metrics) for name, value in named.items()})
    if one.onlink:
        words.append("onlink")
    for hop in one.nexthops:
        words += ["nexthop", *_encap(hop.encap), *named_values({"via": hop.via and _via(hop.via), "dev": hop.dev})]
        words += named_values({"weight": hop.weight if hop.weight > 1 else None})
        if hop.onlink:
            words.append("onlink")
        words += named_values({"realm": _realms(hop.realms) if hop.realms else None})
    return " ".join([*words, *([] if one.track else ["no_track"])])


def rule(one: Rule) -> str:
    """Write a rule: `from 10.77.0.0/16 priority 777 tos 0x0 protocol 18 lookup 100`."""
    words = ["not"] if one.invert else []
    words.append(f"from {'all' if one.source is None else _prefix(one.source)}")
    mask = "" if one.fwmask is None else f"/{one.fwmask:#x}"
    words += named_values(
        {
            "to": one.destination and _prefix(one.destination),
            "priority": one.priority,
            "tos": f"{one.tos:#x}",
            "fwmark": None if one.fwmark is None else f"{one.fwmark:#x}{mask}",
            "iif": one.iif,
            "oif": one.oif,
            "suppress_prefixlen": one.suppress_prefixlength,
            "suppress_ifgroup": one.suppress_ifgroup,
            "tunnel-id": one.tunnel_id or None,
            "uidrange": one.uidrange and _range(one.uidrange),
        }
    )
    if one.l3mdev:
        words.append("l3mdev")
    words += named_values(
        {
            "protocol": _protocol(one),
            "ipproto": one.ipproto,
            "sport": one.sport and _range(one.sport),
            "dport": one.dport and _range(one.dport),
            "realms": _realms(one.realms) if one.realms else None,
        }
    )
    if one.action is RuleAction.TABLE:
        words.append(f"lookup {one.table or 0}")
    elif one.action is RuleAction.GOTO:
        words.append(f"goto {one.goto}")
    else:
        words.append("nop" if one.action is RuleAction.NOP else f"type {one.action.name.lower()}")
    return " ".join([*words, *([] if one.track else ["no_track"])])


def named_values(values: Mapping[str, object]) -> list[str]:
    """Each name with its value, without those that are None."""
    return [f"{name} {value}" for name, value in values.items() if value is not None]


def _prefix(prefix: Interface) -> str:
    """An address, with its prefix length unless that is the whole address."""
    return str(prefix.ip) if prefix.network.prefixlen == prefix.max_prefixlen else str(prefix)


def _via(gateway: Address) -> str:
    return f"{_FAMILIES[gateway.version]} {gateway}"


def _range(bounds: tuple[int, int]) -> str:
    return f"{bounds[0]}-{bounds[1]}"


def _protocol(entry: Route | Rule) -> int | None:
    """The protocol. keepalived has none for a route or rule that it does not track, unless it is configured."""
    return entry.protocol if entry.track or entry.protocol != KEEPALIVED else None


def _realms(both: int) -> str:
    """The source realm, if there is one, and the destination realm."""
    source, destination = both >> 16, both & 0xFFFF
    return f"{source}/{destination}" if source else str(destination)


def _locked(name: str, value: object, metrics: Metrics) -> object:
    """The value with the word lock, if connections must not change it."""
    return f"lock {value}" if value is not None and name in metrics.lock else value


def _encap(encap: Encap | None) -> list[str]:
    if encap is None:
        return []
    words = ["encap", encap.type.name.lower()]
    if encap.type is EncapType.MPLS:
        return [*words, "/".join(map(str, encap.labels))]
    if encap.type is EncapType.ILA:
        return [*words, (encap.locator or b"").hex(":", 2)]
    tos, ttl = ("tc", "hoplimit") if encap.type is EncapType.IP6 else ("tos", "ttl")
    return words + named_values({"id": encap.id, "dst": encap.dst, "src": encap.src, tos: encap.tos, ttl: encap.ttl})


def command(script: Command) -> str:
    """Write a command, with each word in single quotes."""
    return " ".join(f"'{word}'" for word in script.words)


def script(rules: ScriptRules | None, one: Command) -> str:
    """Write a command with its user and group: `'/usr/bin/true', uid:gid 0:0`."""
    owner = user(rules, one)
    return f"{command(one)}, uid:gid {owner}" if owner else command(one)


def user(rules: ScriptRules | None, one: Command | None = None) -> str:
    """The numbers of the user and group of a command, or of script_user: `0:0`. Empty if they do not exist."""
    name, group = (None, None) if one is None else (one.user, one.group)
    try:
        identity = identify(name, group, rules)
    except KernelError:
        return ""
    return f"{os.geteuid()}:{os.getegid()}" if identity is None else f"{identity.uid}:{identity.gid}"


def epoch() -> Micros:
    """The time of day at which the daemon's monotonic clock was 0, in microseconds since 1970."""
    return (time.time_ns() - time.monotonic_ns()) // 1000


def moment(since_1970: Micros) -> str:
    """Write a time: `1797543280.669430 (Thu Dec 17 21:34:40.669430 2026)`, in the local time zone."""
    whole, fraction = divmod(since_1970, SECOND)
    local = time.localtime(whole)
    text = f"{time.strftime('%a %b %d %H:%M:%S', local)}.{fraction:06d} {local.tm_year}"
    return f"{whole}.{fraction:06d} ({text})"


def mails(config: Config, one: VrrpInstance | SyncGroup) -> bool:
    """Whether changes of state are reported by mail."""
    return config.global_defs.mails_states(one)


def enabled(on: object) -> str:
    return "enabled" if on else "disabled"


def true(on: object) -> str:
    return "true" if on else "false"


def yes(on: object) -> str:
    return "yes" if on else "no"


def indented(lines: Iterable[str], by: int = 1) -> list[str]:
    return [" " * by + line for line in lines]


def joined(lines: Iterable[str]) -> str:
    """The text of these lines. Control characters in names are escaped, because people read the file on a terminal."""
    return "".join(f"{printable_lines(line, _KEPT)}\n" for line in lines)
