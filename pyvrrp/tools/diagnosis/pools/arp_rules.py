"""Finds the rules of arptables and nftables that seem to hide an address from ARP.

It looks at each rule alone, and only at its address and interface. So its result is a guess.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from ipaddress import IPv4Address, IPv4Network
from typing import Final, NamedTuple

_VERDICT: Final = r"-j (?:DROP|mangle)\b|\bdrop\b|\bsaddr ip set\b"
_VALUE: Final = r"(\{[^}]*\}|[^!\s]\S*)"
_ADDRESS: Final = r"\d+\.\d+\.\d+\.\d+"


class HiddenFrom(NamedTuple):
    """What the rules keep a device from sending."""

    replies: bool
    requests: bool
    """Its own requests with the address as their source."""


def hidden_from(rules: str, address: IPv4Address, device: str) -> HiddenFrom:
    """`rules` is the output of `arptables-save` and `nft list ruleset arp`."""
    replies = requests = False
    for hook, rule in _hiding_rules(rules):
        names = re.findall(r"[\w.*+-]+", _argument(rule, "-[io]|[io]if(?:name)?")) or ["*"]
        if not any(name == "any" or fnmatchcase(device, name.replace("+", "*")) for name in names):
            continue
        operation = _argument(rule, "--opcode|operation").lower()
        for_requests, for_replies = operation not in ("2", "reply"), operation not in ("1", "request")
        if hook != "output" and _includes(_argument(rule, "-d|daddr ip"), address):
            replies |= for_requests
        if hook != "input" and _includes(_argument(rule, "-s|saddr ip"), address):
            replies |= for_replies
            requests |= for_requests
    return HiddenFrom(replies, requests)


def _hiding_rules(rules: str) -> Iterator[tuple[str, str]]:
    """Yields the hook or chain, and the text, of each rule that drops or changes packets. Named sets are filled in."""
    sets = dict(re.findall(r"\bset (\S+) \{[^{}]*(\{[^}]*\})", rules))
    hook = ""
    for line in rules.splitlines():
        if start := re.match(r"\s*(?:-A|chain|type \w+ hook) (\S+)", line):
            hook = start[1].lower()
        if re.search(_VERDICT, line):
            yield hook, re.sub(r"@(\S+)", lambda name: sets.get(name[1], "{}"), line)


def _argument(rule: str, option: str) -> str:
    """Returns the value of a condition. It is empty if the rule lacks the condition, or negates it."""
    found = re.search(rf"(?<!!)\s(?:{option}) {_VALUE}", rule)
    return found[1] if found else ""


def _includes(value: str, address: IPv4Address) -> bool:
    return any(
        IPv4Address(first) <= address <= IPv4Address(last)
        if last
        else address in IPv4Network(first + prefix, strict=False)
        for first, prefix, last in re.findall(rf"({_ADDRESS})(?:(/\d\d?\b)(?!\.)|-({_ADDRESS}))?", value)
    )
