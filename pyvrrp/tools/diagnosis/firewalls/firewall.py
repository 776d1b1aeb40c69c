"""Finds out whether firewall rules drop a packet.

Many rules depend on things that are not known here, such as the packet's source. A packet counts as dropped only if it
is dropped whatever the answer to these questions is. `everybody` leaves out rules for single senders, such as the
address of an administrator: most packets come from others. It also leaves out rules that are not understood.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Generator, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from ipaddress import IPv4Network, IPv6Network, ip_address
from itertools import groupby
from typing import Any, Final, NamedTuple, TypeAlias

from pyvrrp.data_classes import frozen, mutable
from pyvrrp.net import Address, Network

Value: TypeAlias = "int | str | Address | tuple[Network, ...] | frozenset[str]"
"""A property of a packet. Networks: its address is in one of them. A set: its device is one of these."""
Wanted: TypeAlias = "int | str | Address | Network | tuple[Value, Value]"
"""A value, a network, a range, or a name that may end with ``*``."""
_SENDER: Final = "sender"
"""What is known of a condition about the sender that is not about its address, or that cannot be read."""

HOOKS: Final[Mapping[str, tuple[str, ...]]] = {
    "input": ("ingress", "prerouting", "input"),
    "forward": ("ingress", "prerouting", "forward", "postrouting"),
    "output": ("output", "postrouting"),
}
"""The netfilter hooks, by the direction of a packet."""
TCP_FLAGS: Final = {"fin": 1, "syn": 2, "rst": 4, "psh": 8, "ack": 16, "urg": 32, "ecn": 64, "cwr": 128}
WHOLE_MARK: Final = 0xFFFFFFFF
_CLIENT_PORT: Final = 54321
_DEPTH: Final = 16
"""Maximum depth of jumps, as in the kernel."""
_CONNTRACK_PRIORITY: Final = -200
_IPVS_FORWARD_PRIORITY: Final = 100
ADDRESS_KEYS: Final = ("saddr", "daddr")
_LONG_LIST: Final = 20
"""From this length on, a list of rules that differ only in an address is read as one rule."""


@dataclass(frozen=True)
class Condition:
    """`key` is a property of packets; None for a condition that is not understood."""

    key: str | None
    wanted: tuple[Wanted, ...] = ()
    negated: bool = False
    mask: int | None = None
    """The bits of a number that are compared; None: all."""
    is_original: bool = False
    """It is about the connection before NAT. A translated packet has such properties as `original daddr`."""

    @cached_property
    def _bounds(self) -> list[int]:
        """The start and the end of each range of wanted addresses, for a binary search. A blocklist has thousands."""
        bounds: list[int] = []
        for start, end in sorted(map(_span, self.wanted)):
            if bounds and start <= bounds[-1]:
                bounds[-1] = max(bounds[-1], end)
            else:
                bounds += start, end
        return bounds

    def matches(self, packet: Mapping[str, Value]) -> bool | None:
        """Whether the packet meets the condition; None if that depends on something unknown."""
        value = packet.get(self.key or "")
        if self.is_original:
            value = packet.get(f"original {self.key}", value)
        if value is None:
            # All packets come from other hosts or go there, and no address of theirs was translated.
            known = self.key == "status" or (self.key in ("iifname", "oifname") and self.wanted == ("lo",))
            return self.negated if known else None
        if not isinstance(value, frozenset | tuple):
            return self._matches_value(value)
        results = set(map(self._matches_value, value))
        return results.pop() if len(results) == 1 else None

    def _matches_value(self, value: Any) -> bool | None:
        if self.key in ADDRESS_KEYS:
            start, end = _span(value)
            index = bisect_right(self._bounds, start)
            return bool(index % 2) is not self.negated if index == bisect_right(self._bounds, end - 1) else None
        if self.mask is not None and isinstance(value, int):
            value &= self.mask
        return any(_is(value, wanted) for wanted in self.wanted) is not self.negated


@frozen
class Rule:
    conditions: tuple[Condition, ...]
    verdict: str
    """`accept`, `drop`, `return`, `jump`, `goto`, `masquerade`, `snat`, `dnat`, `mark`, `notrack` or `unknown`."""
    target: str = ""
    """The chain of `jump` and `goto`; the new port of `dnat`."""
    to_address: str = ""
    """The new address of `dnat` and `snat`; other text for a range or a map. Empty for a redirect."""
    mark: int = 0
    mark_mask: int = 0
    """The verdict `mark` sets these bits of the packet's mark to those of `mark`. 0: the value is not understood."""
    handle: str = field(default="", compare=False)
    """Identifies the rule in its chain: the handle of nftables, or the line that iptables lists."""

    def matches(self, packet: Mapping[str, Value]) -> bool | None:
        """Whether the rule applies to the packet; None if that depends on something unknown."""
        result: bool | None = True
        for condition in self.conditions:
            if (matches := condition.matches(packet)) is False:
                return False
            result = result and matches
        return result

    @property
    def names_service(self) -> bool:
        """Whether it is only for a protocol or port."""
        return any(condition.key in ("protocol", "dport") for condition in self.conditions)

    @property
    def is_for_one_sender(self) -> bool:
        """Whether it accepts all packets of single addresses, such as an administrator's."""
        senders = (
            condition
            for condition in self.conditions
            if condition.key == _SENDER or (condition.key == "saddr" and not condition.negated)
        )
        one_each = any(all(map(is_single, sender.wanted)) for sender in senders)
        return self.verdict == "accept" and one_each and not self.names_service

    @property
    def is_unreadable(self) -> bool:
        """Whether it accepts packets of any protocol by a condition that is not understood."""
        return self.verdict == "accept" and any(c.key is None for c in self.conditions) and not self.names_service


@frozen(kw_only=True)
class Chain:
    family: str
    """`ip`, `ip6`, `inet` or `netdev`."""
    table: str
    name: str
    tool: str
    """The program that manages it: `nft`, `iptables`, `iptables-legacy` or `iptables-nft`."""
    hook: str = ""
    """Its hook, `nat postrouting` for a NAT chain; empty for chains that others jump to."""
    priority: int = 0
    policy: str = "accept"
    rules: tuple[Rule, ...] = ()
    marks: tuple[Rule, ...] = ()
    """The rules that set a mark. They decide nothing, and there can be thousands."""
    has_owner: bool = False
    """The kernel lets only the program that has created the table change it."""


class Step(NamedTuple):
    chain: Chain
    rule: Rule


class Match(NamedTuple):
    """A rule that a packet may reach and match. The policy of a chain counts as a last rule without conditions."""

    path: tuple[Step, ...]
    """The jumps that lead to the rule, and then the rule itself."""
    is_policy: bool = False

    @property
    def rule(self) -> Rule:
        return self.path[-1].rule

    @property
    def conditions(self) -> tuple[Condition, ...]:
        return tuple(condition for step in self.path for condition in step.rule.conditions)


@frozen
class Opening:
    """Packets that the firewall must accept."""

    what: str
    effect: str
    """What happens if they are dropped."""
    direction: str
    """`input`, `forward` or `output`."""
    packet: Mapping[str, Value]
    """Properties that decide: protocol, addresses, ports. `last dport` and `last sport` end a range of ports."""
    neighbors_on: str = ""
    """The interface with the senders, if only neighbors send such packets."""
    context: Mapping[str, Value] = field(default_factory=dict)
    """Further properties, which a new rule should not name."""
    tracked_state: str = ""
    """The state that the packets would have with net.ipv4.vs.conntrack=1, if that sysctl is a possible fix."""
    doubt: str = ""
    """Why clients may be served although the packets are dropped. The finding is then a notice with this hint."""
    guess: Mapping[str, Value] = field(default_factory=dict)
    """Properties that are only likely: the interfaces and the addresses of clients."""
    only_flags: tuple[str, ...] = ()
    """For the later packets of a TCP connection: the flags, as `MASK SET`, to which a new rule must be limited."""
    for_snooping: bool = False
    """Only switches with IGMP or MLD snooping need the packets."""

    @property
    def known(self) -> dict[str, Value]:
        return {**self.context, **self.packet}


@dataclass(frozen=True)
class Firewall:
    chains: tuple[Chain, ...] = ()
    sets_marks: bool = False
    """Rules set packet marks. Otherwise a packet has none."""
    assigns_helpers: bool = False
    """Rules may give connections the conntrack helper for FTP."""

    def translates(self, packet: Mapping[str, Value], ways: Collection[str] = ("masquerade", "snat")) -> bool:
        """Whether the packet may get another source address, as all do that go to the Internet."""
        return any(not outcomes.isdisjoint(ways) for _, outcomes in self.source_nat(packet))

    def source_nat(self, packet: Mapping[str, Value]) -> Iterator[tuple[Chain, set[str]]]:
        """Yields the chains for source NAT, with what each may do to the packet. `snat` comes with `to ADDRESS`."""
        for chain in self._called(("nat postrouting",), packet):
            yield chain, self._outcomes(chain, {"ipvs": 0, **packet})

    @cached_property
    def input_marks(self) -> dict[int, dict[tuple[int, int], list[Rule]]]:
        """The rules that can mark a packet before IPVS gets it: by IP version, and then by mark and mask."""
        found: dict[int, dict[tuple[int, int], list[Rule]]] = {4: {}, 6: {}}
        for version, rules in found.items():
            packet = {"family": f"ipv{version}", "state": "new"}
            for rule in self._reachable("mark", (*HOOKS["input"], "nat prerouting"), packet):
                rules.setdefault((rule.mark, rule.mark_mask), []).append(rule)
        return found

    def may_mark(self, packet: Mapping[str, Value]) -> bool:
        """Whether a rule may set a mark on a packet that this machine forwards."""
        return any(self._reachable("mark", (*HOOKS["forward"], "nat prerouting", "nat postrouting"), packet))

    def dnat_rules(self, packet: Mapping[str, Value]) -> list[Rule]:
        """Returns the DNAT rules that may apply to an arriving packet."""
        return list(self._reachable("dnat", ("nat prerouting",), _completed("input", packet)))

    def _reachable(self, verdict: str, hooks: Iterable[str], packet: Mapping[str, Value]) -> Iterator[Rule]:
        """Yields the rules with this verdict that the packet may match, with the conditions of the jumps to them."""
        for chain in self._called(hooks, packet):
            for match in self.trace(chain, packet, with_marks=verdict == "mark"):
                if match.rule.verdict == verdict:
                    yield replace(match.rule, conditions=match.conditions)

    def redirects(self, packet: Mapping[str, Value]) -> bool:
        """Whether DNAT may send the packet elsewhere, or leads other packets to its port."""
        return bool(self.dnat_targets(packet) or self.dnat_rules(packet))

    def dnat_targets(self, packet: Mapping[str, Value]) -> set[str]:
        """Returns the new addresses of the DNAT rules that lead to the packet's port. That of a redirect is empty."""
        keys = ((family, str(packet["dport"])) for family in _families(packet))
        return {target for key in keys for target in self._dnat_targets.get(key, ())}

    @cached_property
    def _dnat_targets(self) -> dict[tuple[str, str], set[str]]:
        found: dict[tuple[str, str], set[str]] = {}
        for chain in self.chains:
            for rule in chain.rules:
                if rule.verdict == "dnat":
                    found.setdefault((chain.family, rule.target), set()).add(rule.to_address)
        return found

    def only_for(self, key: str, value: Value) -> Firewall:
        """Returns the firewall as packets with this property see it, such as those with one destination address.

        It has no rule that cannot match them, and no condition about `key`. So two addresses get equal results if the
        rules treat them alike.
        """

        def remaining(rules: Iterable[Rule]) -> Iterator[Rule]:
            for rule in rules:
                decided = [condition for condition in rule.conditions if condition.key == key]
                if not decided:
                    yield rule
                elif all(condition.matches({key: value}) for condition in decided):
                    yield replace(rule, conditions=tuple(other for other in rule.conditions if other.key != key))

        return replace(self, chains=tuple(replace(c, rules=tuple(remaining(c.rules))) for c in self.chains))

    def dropped_by(self, direction: str, packet: Mapping[str, Value], *, everybody: bool = False) -> Chain | None:
        """The first chain that drops the packet; None if it may pass."""
        return next(self.dropping(direction, packet, everybody=everybody), None)

    def dropping(self, direction: str, packet: Mapping[str, Value], *, everybody: bool = False) -> Iterator[Chain]:
        """All chains that drop the packet: each one must accept it. `packet` has the properties that are known.

        `everybody`: rules that accept all packets of a single sender do not count, nor those that are not understood.
        """
        key = direction, frozenset(packet.items()), everybody
        if key not in self._results:
            self._results[key] = [
                chain
                for chain in self._called(HOOKS[direction], packet)
                if self._outcomes(chain, self.as_seen_by(chain, direction, packet), everybody=everybody) == {"drop"}
            ]
        return iter(self._results[key])

    @cached_property
    def _results(self) -> dict[object, list[Chain]]:
        """The cache of `dropping`. Several examinations ask about the same packets."""
        return {}

    def as_seen_by(self, chain: Chain, direction: str, packet: Mapping[str, Value]) -> dict[str, Value]:
        """Returns all known properties that the packet has when it gets to this chain."""
        seen = _completed(direction, packet if self.sets_marks else {"mark": 0, **packet})
        if (
            isinstance(state := seen.get("state"), str)
            and (untracked := self.is_untracked(direction, seen)) is not False
        ):
            seen["state"] = "untracked" if untracked else frozenset({state, "untracked"})
        if chain.hook == "postrouting" or (chain.hook == "forward" and chain.priority > _IPVS_FORWARD_PRIORITY):
            seen |= {key.removeprefix("translated "): seen[key] for key in seen if key.startswith("translated ")}
        return seen

    def is_untracked(self, direction: str, packet: Mapping[str, Value]) -> bool | None:
        """Whether a rule exempts the packet from connection tracking; None if that depends on something unknown."""
        early = (chain for chain in self._called(HOOKS[direction][:2], packet) if chain.priority <= _CONNTRACK_PRIORITY)
        packet = _completed(direction, packet)
        matches = (match for chain in early for match in self.trace(chain, packet) if match.rule.verdict == "notrack")
        results = [all(step.rule.matches(packet) for step in match.path) for match in matches]
        return any(results) or (None if results else False)

    def _outcomes(self, chain: Chain, packet: Mapping[str, Value], *, everybody: bool = False) -> set[str]:
        """Returns the verdicts with which the packet can leave a base chain."""
        rules = [match.rule for match in self.trace(chain, packet, everybody=everybody)]
        found = {rule.verdict for rule in rules} - {"jump", "goto", "return", "notrack"}
        return found | {f"to {rule.to_address}" for rule in rules if rule.verdict == "snat"}

    def trace(
        self,
        base: Chain,
        packet: Mapping[str, Value],
        *,
        everybody: bool = False,
        with_marks: bool = False,
        past_drops: bool = False,
    ) -> Iterator[Match]:
        """Yields the rules that the packet may match, in the kernel's order. `past_drops`: a drop does not end it."""
        continuing = {"mark", "notrack", "unknown", *(["drop"] if past_drops else [])}

        def walk(chain: Chain, before: tuple[Step, ...], *, for_all: bool) -> Generator[Match, None, bool]:
            """Returns whether the packet may come back from the chain."""
            may_return = False
            for rule in (*chain.marks, *chain.rules) if with_marks else chain.rules:
                matches = rule.matches(packet)
                if matches is False or (for_all and not matches and (rule.is_for_one_sender or rule.is_unreadable)):
                    continue
                path = (*before, Step(chain, rule))
                yield Match(path)
                goes_on, returns = rule.verdict in continuing, rule.verdict == "return"
                if rule.verdict in ("jump", "goto"):
                    if len(path) <= _DEPTH and (target := self.find(chain, rule.target)):
                        is_back = yield from walk(target, path, for_all=for_all and not rule.names_service)
                        goes_on, returns = is_back and rule.verdict == "jump", is_back and rule.verdict == "goto"
                    else:
                        yield Match((*before, Step(chain, replace(rule, verdict="unknown"))))
                        goes_on = True
                may_return |= returns
                if matches and not goes_on:
                    return may_return
            return True

        if (yield from walk(base, (), for_all=everybody)):
            yield Match((Step(base, Rule((), base.policy)),), is_policy=True)

    def find(self, near: Chain, name: str) -> Chain | None:
        """The chain with this name in the table of another one."""
        return self._by_name.get((near.family, near.table, near.tool, name))

    @cached_property
    def _by_name(self) -> dict[tuple[str, str, str, str], Chain]:
        return {(chain.family, chain.table, chain.tool, chain.name): chain for chain in self.chains}

    def _called(self, hooks: Iterable[str], packet: Mapping[str, Value]) -> Iterator[Chain]:
        """Yields the base chains that see the packet at these hooks, in their order."""
        return (c for hook in hooks for c in self._base_chains if c.hook == hook and c.family in _families(packet))

    @cached_property
    def _base_chains(self) -> list[Chain]:
        return sorted((chain for chain in self.chains if chain.hook), key=lambda chain: chain.priority)


def hook_name(hook: str, *, is_nat: bool) -> str:
    """Returns the value for `Chain.hook`."""
    return f"nat {hook}" if is_nat else hook


def _completed(direction: str, packet: Mapping[str, Value]) -> dict[str, Value]:
    """Add the properties that follow from the known ones, so that fewer rules depend on something unknown."""
    more: dict[str, Value] = {"helper": "", "fragment": 0, "ipvs": 0}
    destination, protocol = packet.get("daddr"), packet.get("protocol")
    if direction == "input":
        more["iiftype"] = "ether"
        is_multicast = getattr(destination, "is_multicast", protocol == PROTOCOLS["igmp"] or "type" in packet)
        more["pkttype"], more["addrtype"] = ("multicast", "multicast") if is_multicast else ("host", "local")
    if protocol == PROTOCOLS["vrrp"]:
        more["ttl"] = 255
    if "dport" in packet or "sport" in packet:
        more["sport"] = more["dport"] = _CLIENT_PORT
    if packet.get("state") == "new":
        more["direction"] = "original"
        if protocol == PROTOCOLS["tcp"]:
            more["flags"] = TCP_FLAGS["syn"]
    return {**more, **packet}


def _families(packet: Mapping[str, Value]) -> tuple[str, ...]:
    """The families of the chains that see the packet."""
    return "inet", "netdev", "ip" if packet["family"] == "ipv4" else "ip6"


def is_single(wanted: Wanted) -> bool:
    """Whether it is one address."""
    is_network = isinstance(wanted, IPv4Network | IPv6Network)
    return wanted.num_addresses == 1 if is_network else not isinstance(wanted, tuple)  # type: ignore[union-attr]


def _span(addresses: Any) -> tuple[int, int]:
    """Returns the numbers of the first address and of the one after the last. IPv4 and IPv6 do not overlap."""
    if isinstance(addresses, tuple):
        return _span(addresses[0])[0], _span(addresses[1])[1]
    if isinstance(addresses, IPv4Network | IPv6Network):
        first, size = addresses.network_address, 1 << addresses.max_prefixlen - addresses.prefixlen
    else:
        first, size = addresses, 1
    start = first.version << 128 | int(first)
    return start, start + size


def _is(value: Value, wanted: Wanted) -> bool:
    if isinstance(wanted, tuple):
        first, last = wanted
        return type(value) is type(first) and first <= value <= last  # type: ignore[operator]
    if isinstance(wanted, str) and isinstance(value, str) and wanted.endswith("*"):
        return value.startswith(wanted[:-1])
    return value == wanted


@cache
def address(text: str) -> Wanted | None:
    """An address or a network from the text of a rule; None if it is neither."""
    try:
        if "/" not in text:
            return ip_address(text)
        return IPv6Network(text, strict=False) if ":" in text else IPv4Network(text, strict=False)
    except ValueError:
        return None


@mutable
class Chains:
    """Collects chains and their rules while a ruleset is read."""

    heads: dict[tuple[str, str, str], Chain] = field(default_factory=dict)
    rules: dict[tuple[str, str, str], list[Rule]] = field(default_factory=dict)

    def add(self, chain: Chain) -> None:
        self.heads[chain.family, chain.table, chain.name] = chain

    def add_rule(self, family: str, table: str, chain: str, rule: Rule) -> None:
        self.rules.setdefault((family, table, chain), []).append(rule)

    def all(self) -> Iterator[Chain]:
        for key, chain in self.heads.items():
            rules = self.rules.get(key, ())
            marks = tuple(rule for rule in rules if rule.verdict == "mark")
            others = [rule for rule in rules if rule.verdict != "mark"]
            yield replace(chain, rules=tuple(others if len(others) < _LONG_LIST else _merged(others)), marks=marks)


def _merged(rules: Iterable[Rule]) -> Iterator[Rule]:
    """Turns a blocklist with one rule for each network into one rule for all sources, and one for all destinations."""

    def is_address(condition: Condition) -> bool:
        return condition.key in ADDRESS_KEYS and not condition.negated and not condition.is_original

    def without_address(rule: Rule) -> Rule | None:
        others = tuple(condition for condition in rule.conditions if not is_address(condition))
        has_one = len(others) == len(rule.conditions) - 1
        return Rule(others, rule.verdict, rule.target, rule.to_address) if has_one else None

    for common, group in groupby(rules, without_address):
        similar = list(group)
        if common is None or len(similar) < _LONG_LIST:
            yield from similar
            continue
        conditions = [condition for rule in similar for condition in rule.conditions if is_address(condition)]
        for key in ADDRESS_KEYS:
            if wanted := tuple(value for condition in conditions if condition.key == key for value in condition.wanted):
                yield replace(common, conditions=(*common.conditions, Condition(key, wanted)))


PROTOCOLS: Final = {
    "icmp": 1,
    "igmp": 2,
    "ipencap": 4,
    "ipv4": 4,
    "tcp": 6,
    "udp": 17,
    "ipv6": 41,
    "gre": 47,
    "esp": 50,
    "ah": 51,
    "icmpv6": 58,
    "ipv6-icmp": 58,
    "vrrp": 112,
    "sctp": 132,
}
"""Rules keep the names of other protocols, which equal no number."""
