"""Read the output of ``iptables-save`` and ``ip6tables-save``."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_address
from typing import Final

from pyvrrp.tools.diagnosis.firewall import (
    _SENDER,
    PROTOCOLS,
    TCP_FLAGS,
    Chain,
    Chains,
    Condition,
    Rule,
    Wanted,
    address,
    hook_name,
)

_HOOKS: Final = {name.upper(): name for name in ("prerouting", "input", "forward", "output", "postrouting")}
_ORDER: Final = {"raw": -300, "mangle": -150, "filter": 0, "security": 50, "nat": 100}
"""Priorities of the tables."""
_VERDICTS: Final = {
    "ACCEPT": "accept",
    "DROP": "drop",
    "REJECT": "drop",
    "RETURN": "return",
    "MASQUERADE": "masquerade",
    "SNAT": "snat",
    "DNAT": "dnat",
    "REDIRECT": "dnat",
}
_UNKNOWN: Final = frozenset({"NFQUEUE", "QUEUE", "SYNPROXY"})
"""Targets that may accept or drop."""
_CONTINUING: Final = frozenset(
    {"AUDIT", "CHECKSUM", "CLASSIFY", "CONNMARK", "CONNSECMARK", "CT", "DSCP", "ECN", "HL", "HMARK", "IDLETIMER", "LED"}
    | {"LOG", "MARK", "NFLOG", "NOTRACK", "RATEEST", "SECMARK", "SET", "TCPMSS", "TCPOPTSTRIP", "TEE", "TOS", "TRACE"}
    | {"TTL", "ULOG"}
)
"""Targets after which the next rule follows."""


def _number(text: str) -> Wanted | None:
    first, colon, last = text.partition(":")
    if not (first + last).isdecimal():
        return None
    return (int(first or 0), int(last or 65535)) if colon else int(first)


def _protocol(text: str) -> Wanted | None:
    return int(text) if text.isdecimal() else PROTOCOLS.get(text, text)


def _mark(text: str) -> Wanted | None:
    """The value of a mark, without the mask."""
    try:
        return int(text.partition("/")[0], 0)
    except ValueError:
        return None


def _range(text: str) -> Wanted | None:
    try:
        first, last = map(ip_address, text.split("-"))
    except ValueError:
        return None
    return first, last


def _flags(text: str) -> int:
    return sum(bit for name, bit in TCP_FLAGS.items() if name.upper() in text.split(",") or text == "ALL")


def _device(text: str) -> Wanted:
    return f"{text[:-1]}*" if text.endswith("+") else text


_OPTIONS: Final[dict[str, tuple[str, Callable[[str], Wanted | None]]]] = {
    "-p": ("protocol", _protocol),
    "-s": ("saddr", address),
    "-d": ("daddr", address),
    "-i": ("iifname", _device),
    "-o": ("oifname", _device),
    "--dport": ("dport", _number),
    "--dports": ("dport", _number),
    "--sport": ("sport", _number),
    "--sports": ("sport", _number),
    "--ctstate": ("state", str.lower),
    "--state": ("state", str.lower),
    "--icmpv6-type": ("type", lambda text: _number(text.partition("/")[0])),
    "--mark": ("mark", _mark),
    "--ports": ("dport", _number),
    "--src-range": ("saddr", _range),
    "--dst-range": ("daddr", _range),
    "--dst-type": ("addrtype", str.lower),
    "--pkt-type": ("pkttype", lambda text: text.replace("unicast", "host")),
    "--ttl-eq": ("ttl", _number),
    "--hl-eq": ("ttl", _number),
    "--helper": ("helper", str),
    "--ctdir": ("direction", str.lower),
    "--ctproto": ("protocol", _protocol),
    "--ctstatus": ("status", str.lower),
}
"""Options that select packets, and how their values are read."""


def read_iptables(text: str, family: str, tool: str = "iptables") -> list[Chain]:
    """The chains that filter packets. `family`: `ip` or `ip6`. `tool`: as in `Chain`."""
    chains = Chains()
    table = ""
    for line in text.splitlines():
        if line.startswith("*"):
            table = line[1:].strip()
        elif table not in _ORDER:
            continue
        elif found := re.match(r":(\S+) (\S+)", line):
            name, policy = found.groups()
            hook = hook_name(_HOOKS[name], is_nat=table == "nat") if policy != "-" else ""
            chains.add(
                Chain(
                    family=family,
                    table=table,
                    name=name,
                    tool=tool,
                    hook=hook,
                    priority=_ORDER[table],
                    policy=_VERDICTS.get(policy, "accept"),
                )
            )
        elif line.startswith("-A "):
            _, chain, *words = shlex.split(line)
            if (rule := _rule(words)) is not None:
                chains.add_rule(family, table, chain, rule)
    return list(chains.all())


def _rule(words: list[str]) -> Rule | None:
    """Returns None for a rule that neither accepts nor drops."""
    conditions: list[Condition] = []
    rest = iter(words)
    negated = False
    for word in rest:
        if word == "!":
            negated = True
            continue
        if word in ("-j", "-g"):
            rule = _verdict(tuple(conditions), word, next(rest, ""))
            port = re.search(r"(?:--to-ports |--to-destination \S*:)(\d+)(?!\S)", " ".join(rest))
            return rule if rule is None or port is None or rule.verdict != "dnat" else replace(rule, target=port[1])
        if word == "-m":
            if next(rest, "") == "comment":
                next(rest, ""), next(rest, "")
            continue
        if word in _OPTIONS:
            key, read = _OPTIONS[word]
            values = [read(value) for value in next(rest, "").split(",")]
            known = tuple(value for value in values if value is not None)
            conditions.append(Condition(key, known, negated) if None not in values else Condition(None))
        elif word == "--tcp-flags":
            mask, flags = _flags(next(rest, "")), _flags(next(rest, ""))
            conditions.append(Condition("flags", (flags,), negated, mask))
        elif word == "-f":
            conditions.append(Condition("fragment", (0,), not negated))
        elif word == "--match-set":
            _, directions = next(rest, ""), next(rest, "")
            conditions.append(Condition(_SENDER if directions.startswith("src") else None))
        elif word.startswith("-"):
            conditions.append(Condition(_SENDER if word == "--mac-source" else None))
        negated = False
    return None


def _verdict(conditions: tuple[Condition, ...], option: str, target: str) -> Rule | None:
    if target in _VERDICTS:
        return Rule(conditions, _VERDICTS[target])
    if target in _UNKNOWN:
        return Rule(conditions, "unknown")
    if option == "-j" and target in _CONTINUING:
        return None
    return Rule(conditions, "goto" if option == "-g" else "jump", target)
