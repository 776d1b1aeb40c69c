"""Finds the rule that drops a packet, how sure that is, and which senders other rules exclude on purpose."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from enum import Enum, auto
from functools import cached_property
from itertools import dropwhile, takewhile
from typing import Final, NamedTuple

from pyvrrp.tools.diagnosis.firewalls.firewall import (
    _SENDER,
    ADDRESS_KEYS,
    Chain,
    Condition,
    Firewall,
    Match,
    Rule,
    Step,
    Value,
    is_single,
)

DEVICE_KEYS: Final = ("iifname", "oifname")
_HOST_KEYS: Final = (*ADDRESS_KEYS, _SENDER)
_CLIENT_KEYS: Final = (*_HOST_KEYS, *DEVICE_KEYS)


class Extent(Enum):
    """Whose packets a chain drops."""

    ALL = auto()
    BY_DEFAULT = auto()
    """No rule names the port. Only those hosts or interfaces pass that may reach everything."""
    SOME = auto()
    """Rules choose the clients. It is a guess that the others need the port."""
    INTERFACES = auto()
    """Rules choose interfaces, but they admit none that this machine has or may get."""
    UNKNOWN = auto()
    """A rule that is not understood may accept the packets."""

    @property
    def is_guess(self) -> bool:
        return self in (Extent.SOME, Extent.UNKNOWN)

    @property
    def is_selective(self) -> bool:
        """Whether a command that opens the port would admit clients whom the rules exclude."""
        return self in (Extent.SOME, Extent.INTERFACES)


class Drop(NamedTuple):
    chain: Chain
    extent: Extent
    interfaces: str = ""
    """If it applies to all present interfaces: the end of a sentence that names them."""


def find_drops(
    rules: Firewall, direction: str, packet: Mapping[str, Value], guess: Mapping[str, Value]
) -> Iterator[Drop]:
    """Yields the chains that drop the packet, at least if the properties in `guess` are right."""
    for chain in rules.dropping(direction, {**guess, **packet}, everybody=direction == "input"):
        is_certain = chain in rules.dropping(direction, packet)
        yield Drop(chain, Extent.ALL if is_certain else Blocker(rules, chain, direction, packet, guess).extent)


class Blocker:
    """The rule or the policy that drops a packet in a base chain, and the rules around it."""

    def __init__(
        self, rules: Firewall, base: Chain, direction: str, packet: Mapping[str, Value], guess: Mapping[str, Value]
    ) -> None:
        self._rules, self._base, self._packet = rules, base, packet
        # firewalld writes the default policy of a zone as one rule for each interface.
        self._ban_keys = _HOST_KEYS if base.table == "firewalld" else _CLIENT_KEYS
        self._known = rules.as_seen_by(base, direction, packet)
        self._likely = rules.as_seen_by(base, direction, {**guess, **packet})
        *_, self.match = rules.trace(base, self._likely, everybody=direction == "input")

    @cached_property
    def step(self) -> Step:
        """The rule that decides to drop the packet."""
        return self._decision(self.match).path[0]

    @property
    def position(self) -> tuple[Chain, Rule | None]:
        """The chain for a new rule, and the rule that must follow it. None stands for the end of the chain."""
        if not self.match.is_policy:
            return self.step
        last = self._base
        for chain, rule in (match.path[-1] for match in self._rules.trace(self._base, self._likely)):
            if chain is last and rule.matches(self._likely):  # goto and return skip the end of the base chain
                if rule.verdict == "return":
                    return chain, rule
                if rule.verdict == "goto":
                    last = self._rules.find(chain, rule.target) or chain
        return last, None

    def _decision(self, match: Match) -> Match:
        """Returns the end of the path, from the rule that decides. That can be a jump to a chain such as LOGDROP."""
        start = len(match.path) - 1
        while start and self._is_for_unwanted(match.path[start].chain):
            start -= 1
        return Match(match.path[start:])

    def _is_for_unwanted(self, chain: Chain) -> bool:
        """Whether the chain drops in the end, and either accepts nothing or gets the packets of certain hosts."""
        if chain.rules[-1].verdict != "drop" or chain.rules[-1].conditions:
            return False
        return chain.name in self._chains_for_hosts or all(rule.verdict in ("drop", "return") for rule in chain.rules)

    @cached_property
    def _chains_for_hosts(self) -> set[str]:
        return {match.rule.target for match in self._matches if self._unknown(match.conditions, _HOST_KEYS)}

    @cached_property
    def _matches(self) -> list[Match]:
        return list(self._rules.trace(self._base, self._known, past_drops=True))

    def _unknown(self, conditions: Iterable[Condition], keys: Iterable[str | None] = _CLIENT_KEYS) -> bool:
        """Whether one of the conditions about these properties is true for some clients only."""
        return any(condition.key in keys and condition.matches(self._known) is None for condition in conditions)

    def _names_service(self, match: Match) -> bool:
        """Whether the rule names the packet's port, mark or single address, or its protocol if it has no port."""
        keys = self._packet.keys() & {"dport", "sport", "mark"} or {"protocol"}
        return any(
            c.key in keys or (c.key in ADDRESS_KEYS and c.matches(self._known) and all(map(is_single, c.wanted)))
            for c in match.conditions
            if not c.negated
        )

    @property
    def names_service(self) -> bool:
        return self._names_service(self.match)

    @property
    def is_targeted(self) -> bool:
        """Whether the blocker names addresses or interfaces."""
        return any(condition.key in self._ban_keys for condition in self._decision(self.match).conditions)

    @property
    def admitted_interfaces(self) -> set[str]:
        """The interfaces for which rules open this very port."""
        opening = (match for match in self._matches if match.rule.verdict == "accept" and self._names_service(match))
        conditions = (c for match in opening for c in match.conditions if c.key == "iifname" and not c.negated)
        return {str(name) for condition in conditions for name in condition.wanted}

    @property
    def admits_hosts(self) -> bool:
        """Whether rules before the blocker let the packets of certain hosts pass."""
        passing = (match for match in self.earlier(self._known) if match.rule.verdict == "accept")
        return any(self._unknown(match.conditions, _HOST_KEYS) for match in passing)

    @cached_property
    def selects_clients(self) -> bool:
        """Whether the blocker is for some clients only, or other rules open this very port to some."""
        if self._unknown(self._decision(self.match).conditions, self._ban_keys):
            return True
        for match in self._matches:
            is_exception = match.rule.verdict == "return" and match.path[-1].chain is self.match.path[-1].chain
            admits_some = (match.rule.verdict == "accept" or is_exception) and self._unknown(match.conditions)
            if admits_some and self._names_service(match):
                return True
        return False

    @property
    def extent(self) -> Extent:
        """The extent of a drop that is not certain."""
        reached = self._rules.trace(self._base, self._known)
        is_opened = any(match.rule.verdict == "accept" and self._names_service(match) for match in reached)
        if is_opened or self.selects_clients or self.names_service or self._unknown(self.match.conditions, ["state"]):
            return Extent.SOME
        is_unclear = any(match.rule.is_unreadable for match in self._rules.trace(self._base, self._likely))
        return Extent.UNKNOWN if is_unclear else Extent.BY_DEFAULT

    @cached_property
    def has_later_bans(self) -> bool:
        """Whether rules from the blocker on exclude some clients. A new rule before it would admit them."""
        # In the chain of one interface, the rules for other interfaces do not matter.
        devices = {
            c.key: self._likely[c.key] for c in self.match.conditions if c.key in DEVICE_KEYS and c.key in self._likely
        }
        matches = self._rules.trace(self._base, {**self._known, **devices}, past_drops=True)
        rest = dropwhile(lambda match: match.rule is not self.step.rule, matches)
        bans = (self._decision(match) for match in rest if match.rule.verdict in ("drop", "return", "unknown"))
        return any(
            ban.rule.verdict == "unknown" or self._unknown(ban.conditions, (*self._ban_keys, None)) for ban in bans
        )

    def earlier(self, packet: Mapping[str, Value]) -> Iterator[Match]:
        """Yields the rules before the blocker that such a packet may match."""
        matches = self._rules.trace(self._base, packet, past_drops=True)
        return takewhile(lambda match: match.rule is not self.step.rule and not match.is_policy, matches)
