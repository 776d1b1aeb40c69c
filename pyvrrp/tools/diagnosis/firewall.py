"""Finds out whether firewall rules drop a packet.

Many rules depend on things that are not known here, such as the packet's source. A packet counts as dropped only if it
is dropped whatever the answer to these questions is. `everybody` leaves out rules for single senders, such as the
address of an administrator: most packets come from others. It also leaves out rules that are not understood.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network, IPv6Network, ip_address
from typing import Any, Final, TypeAlias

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


@dataclass(frozen=True, slots=True)
class Condition:
    """`key` is a property of packets; None for a condition that is not understood."""

    key: str | None
    wanted: tuple[Wanted, ...] = ()
    negated: bool = False
    mask: int | None = None
    """The bits of a number that are compared; None: all."""
    is_original: bool = False
    """It is about the connection before NAT. A translated packet has such properties as `original daddr`."""


@dataclass(frozen=True, slots=True)
class Rule:
    conditions: tuple[Condition, ...]
    verdict: str
    """`accept`, `drop`, `return`, `jump`, `goto`, `masquerade`, `snat`, `dnat`, `mark`, or `unknown`: it may accept."""
    target: str = ""
    """The chain of `jump` and `goto`; the new port of `dnat`."""
    to_address: str = ""
    """The new address of `dnat` and `snat`; other text for a range or a map. Empty for a redirect."""
    mark: int = 0
    mark_mask: int = 0
    """The verdict `mark` sets these bits of the packet's mark to those of `mark`. 0: the value is not understood."""

    def matches(self, packet: Mapping[str, Value]) -> bool | None:
        """Whether the rule applies to the packet; None if that depends on something unknown."""
        results = {_matches(condition, packet) for condition in self.conditions}
        if False in results:
            return False
        return None if None in results else True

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
        one_each = any(all(map(_is_single, sender.wanted)) for sender in senders)
        return self.verdict == "accept" and one_each and not self.names_service

    @property
    def is_unreadable(self) -> bool:
        """Whether it accepts packets of any protocol by a condition that is not understood."""
        return self.verdict == "accept" and any(c.key is None for c in self.conditions) and not self.names_service


@dataclass(frozen=True, slots=True, kw_only=True)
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


@dataclass(frozen=True, slots=True)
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


@dataclass(frozen=True, slots=True)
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
        for chain in self.chains:
            if chain.hook == "nat postrouting" and chain.family in _families(packet):
                yield chain, self._outcomes(chain, {"ipvs": 0, **packet}, 0, everybody=False)

    def input_marks(self, version: int) -> Iterator[Rule]:
        """Yields the rules that can mark a packet before IPVS gets it, with the conditions of the jumps to them."""
        return self._reachable("mark", (*HOOKS["input"], "nat prerouting"), {"family": f"ipv{version}", "state": "new"})

    def dnat_rules(self, packet: Mapping[str, Value]) -> list[Rule]:
        """Returns the DNAT rules that may apply to an arriving packet."""
        return list(self._reachable("dnat", ("nat prerouting",), _completed("input", packet)))

    def _reachable(self, verdict: str, hooks: Collection[str], packet: Mapping[str, Value]) -> Iterator[Rule]:
        """Yields the rules with this verdict that the packet may match. It follows jumps, and adds their conditions."""

        def walk(chain: Chain, before: tuple[Condition, ...], depth: int) -> Iterator[Rule]:
            for rule in (*chain.marks, *chain.rules):
                if (matches := rule.matches(packet)) is False:
                    continue
                if rule.verdict == verdict:
                    yield replace(rule, conditions=before + rule.conditions)
                elif rule.verdict in ("jump", "goto") and depth < _DEPTH and (target := self.find(chain, rule.target)):
                    yield from walk(target, before + rule.conditions, depth + 1)
                if matches and rule.verdict not in ("mark", "jump", "unknown"):
                    return

        for chain in self.chains:
            if chain.hook in hooks and chain.family in _families(packet):
                yield from walk(chain, (), 0)

    def needs_tracking(self, opening: Opening) -> list[Chain]:
        """Returns the chains that drop the packets only because IPVS hides its connections from the firewall."""
        if not opening.tracked_state:
            return []
        packet = {**opening.context, **opening.packet}
        still = list(self.dropping(opening.direction, {**packet, "state": opening.tracked_state}))
        return [chain for chain in self.dropping(opening.direction, packet) if chain not in still]

    def redirects(self, packet: Mapping[str, Value]) -> bool:
        """Whether DNAT sends the packet elsewhere, or leads other packets to its port."""
        packet = _completed("input", packet)
        if str(packet["dport"]) in self.dnat_ports(packet):
            return True
        called = (c for c in self.chains if c.hook == "nat prerouting" and c.family in _families(packet))
        return any("dnat" in self._outcomes(chain, packet, 0, everybody=False) for chain in called)

    def dnat_ports(self, packet: Mapping[str, Value]) -> set[str]:
        """Returns the ports to which DNAT rules lead packets of this IP version."""
        chains = (chain for chain in self.chains if chain.family in _families(packet))
        return {rule.target for chain in chains for rule in chain.rules if rule.verdict == "dnat"}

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
                elif all(_matches(condition, {key: value}) for condition in decided):
                    yield replace(rule, conditions=tuple(other for other in rule.conditions if other.key != key))

        return replace(self, chains=tuple(replace(c, rules=tuple(remaining(c.rules))) for c in self.chains))

    def may_drop(self, chain: Chain, direction: str, packet: Mapping[str, Value]) -> bool:
        """Whether a rule of this chain drops at least some packets with these properties."""
        return "drop" in self._outcomes(chain, _completed(direction, packet), 0, everybody=False)

    def dropped_by(self, direction: str, packet: Mapping[str, Value], *, everybody: bool = False) -> Chain | None:
        """The first chain that drops the packet; None if it may pass."""
        return next(self.dropping(direction, packet, everybody=everybody), None)

    def dropping(self, direction: str, packet: Mapping[str, Value], *, everybody: bool = False) -> Iterator[Chain]:
        """All chains that drop the packet: each one must accept it. `packet` has the properties that are known.

        `everybody`: rules that accept all packets of a single sender do not count, nor those that are not understood.
        """
        packet = _completed(direction, packet if self.sets_marks else {"mark": 0, **packet})
        for hook in HOOKS[direction]:
            called = [chain for chain in self.chains if chain.hook == hook and chain.family in _families(packet)]
            for chain in sorted(called, key=lambda chain: chain.priority):
                if self._outcomes(chain, packet, 0, everybody) == {"drop"}:
                    yield chain

    def _outcomes(self, chain: Chain, packet: Mapping[str, Value], depth: int, everybody: bool) -> set[str]:
        """What can happen to the packet in the chain: `accept`, `drop` or `return`."""
        found: set[str] = set()
        for rule in chain.rules:
            matches = [_matches(condition, packet) for condition in rule.conditions]
            if False in matches or (everybody and None in matches and (rule.is_for_one_sender or rule.is_unreadable)):
                continue
            result = self._verdict(chain, rule, packet, depth, everybody)
            found |= result - {"continue"}
            if None not in matches and "continue" not in result:
                return found
        return found | {_at_the_end(chain)}

    def _verdict(self, chain: Chain, rule: Rule, packet: Mapping[str, Value], depth: int, everybody: bool) -> set[str]:
        if rule.verdict == "return":
            return {_at_the_end(chain)}
        if rule.verdict == "unknown":
            return {"accept", "drop", "continue"}
        if rule.verdict == "snat":
            return {"snat", f"to {rule.to_address}"}
        if rule.verdict not in ("jump", "goto"):
            return {rule.verdict}
        target = self.find(chain, rule.target)
        if target is None or depth == _DEPTH:
            return {"accept", "drop", "continue"}
        result = self._outcomes(target, packet, depth + 1, everybody and not rule.names_service)
        if "return" in result:
            return result - {"return"} | {"continue" if rule.verdict == "jump" else _at_the_end(chain)}
        return result

    def find(self, near: Chain, name: str) -> Chain | None:
        """The chain with this name in the table of another one."""
        place = (near.family, near.table, near.tool, name)
        found = (chain for chain in self.chains if (chain.family, chain.table, chain.tool, chain.name) == place)
        return next(found, None)


def hook_name(hook: str, *, is_nat: bool) -> str:
    """Returns the value for `Chain.hook`."""
    return f"nat {hook}" if is_nat else hook


def _at_the_end(chain: Chain) -> str:
    """Returns what happens to a packet for which no rule of the chain has decided."""
    return chain.policy if chain.hook else "return"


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


def _matches(condition: Condition, packet: Mapping[str, Value]) -> bool | None:
    """Whether the packet meets the condition; None if the packet's property is not known."""
    value = packet.get(condition.key or "")
    if condition.is_original:
        value = packet.get(f"original {condition.key}", value)
    if isinstance(value, frozenset):
        results = {_matches(condition, {condition.key or "": name}) for name in value}
        return results.pop() if len(results) == 1 else None
    if value is None:
        # All packets come from other hosts or go there, and no address of theirs was translated.
        known = condition.key == "status" or (condition.key in ("iifname", "oifname") and condition.wanted == ("lo",))
        return condition.negated if known else None
    if condition.mask is not None and isinstance(value, int):
        value &= condition.mask
    if isinstance(value, tuple):
        if not any(_overlap(network, wanted) for network in value for wanted in condition.wanted):
            return condition.negated
        is_inside = all(any(_includes(wanted, network) for wanted in condition.wanted) for network in value)
        return not condition.negated if is_inside else None
    return any(_is(value, wanted) for wanted in condition.wanted) is not condition.negated


def _is_single(wanted: Wanted) -> bool:
    """Whether it is one address."""
    is_network = isinstance(wanted, IPv4Network | IPv6Network)
    return wanted.num_addresses == 1 if is_network else not isinstance(wanted, tuple)  # type: ignore[union-attr]


def _ends(wanted: Wanted) -> tuple[Any, Any]:
    """The first and the last address."""
    if isinstance(wanted, IPv4Network | IPv6Network):
        return wanted[0], wanted[-1]
    return wanted if isinstance(wanted, tuple) else (wanted, wanted)


def _overlap(network: Network, wanted: Wanted) -> bool:
    first, last = _ends(wanted)
    return bool(first.version == network.version and first <= network[-1] and network[0] <= last)


def _includes(wanted: Wanted, network: Network) -> bool:
    first, last = _ends(wanted)
    return bool(first.version == network.version and first <= network[0] and network[-1] <= last)


def _is(value: Value, wanted: Wanted) -> bool:
    if isinstance(wanted, tuple):
        first, last = wanted
        return type(value) is type(first) and first <= value <= last  # type: ignore[operator]
    if isinstance(wanted, IPv4Network | IPv6Network):
        return not isinstance(value, int | str) and value in wanted
    if isinstance(wanted, str) and isinstance(value, str) and wanted.endswith("*"):
        return value.startswith(wanted[:-1])
    return value == wanted


def address(text: str) -> Wanted | None:
    """An address or a network from the text of a rule; None if it is neither."""
    try:
        if "/" not in text:
            return ip_address(text)
        return IPv6Network(text, strict=False) if ":" in text else IPv4Network(text, strict=False)
    except ValueError:
        return None


@dataclass(slots=True)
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
            yield replace(chain, rules=tuple(rule for rule in rules if rule.verdict != "mark"), marks=marks)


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
