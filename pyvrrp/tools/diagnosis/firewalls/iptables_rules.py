"""Read the output of ``iptables-save`` and ``ip6tables-save``."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from ipaddress import ip_address
from typing import Final

from pyvrrp.tools.diagnosis.firewalls.firewall import (
    _SENDER,
    PROTOCOLS,
    TCP_FLAGS,
    WHOLE_MARK,
    Chain,
    Chains,
    Condition,
    Rule,
    Wanted,
    address,
    hook_name,
)

_WORD: Final = re.compile(r'"(?:[^"\\]|\\.)*"|\S+')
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
    {"AUDIT", "CHECKSUM", "CLASSIFY", "CONNMARK", "CONNSECMARK", "CT", "DSCP", "ECN", "HL", "IDLETIMER", "LED"}
    | {"LOG", "NFLOG", "RATEEST", "SECMARK", "SET", "TCPMSS", "TCPOPTSTRIP", "TEE", "TOS", "TRACE"}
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


def _mark(text: str) -> tuple[int, int]:
    """Returns the value and the mask of a mark. Both are 0 if the text is not understood."""
    value, _, mask = text.partition("/")
    try:
        return int(value, 0), int(mask, 0) if mask else WHOLE_MARK
    except ValueError:
        return 0, 0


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
    "--ports": ("dport", _number),
    "--src-range": ("saddr", _range),
    "--dst-range": ("daddr", _range),
    "--dst-type": ("addrtype", str.lower),
    "--pkt-type": ("pkttype", lambda text: text.replace("unicast", "host")),
    "--ttl-eq": ("ttl", _number),
    "--hl-eq": ("ttl", _number),
    "--helper": ("helper", lambda text: text.strip('"')),
    "--ctdir": ("direction", str.lower),
    "--ctproto": ("protocol", _protocol),
    "--ctstatus": ("status", str.lower),
    "--ctorigdst": ("daddr", address),
    "--ctorigdstport": ("dport", _number),
    "--vaddr": ("daddr", address),
    "--vport": ("dport", _number),
    "--vproto": ("protocol", _protocol),
    "--vdir": ("direction", str.lower),
    "--vmethod": ("method", str),
}
"""Options that select packets, and how their values are read."""
_ORIGINAL: Final = frozenset({"--ctorigdst", "--ctorigdstport", "--vaddr", "--vport"})
"""Options for the destination that the client has connected to."""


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
            _, chain, *words = _WORD.findall(line)
            if (rule := _rule(words, line)) is not None:
                chains.add_rule(family, table, chain, rule)
    return list(chains.all())


def _rule(words: list[str], line: str) -> Rule | None:
    """Returns None for a rule that has no effect on the way of a packet."""
    conditions: list[Condition] = []
    rest = iter(words)
    negated = False
    for word in rest:
        if word == "!":
            negated = True
            continue
        if word in ("-j", "-g"):
            return _verdict(tuple(conditions), word, next(rest, ""), " ".join(rest), line)
        if word == "-m":
            if (module := next(rest, "")) == "comment":
                next(rest, ""), next(rest, "")
            elif module == "ipvs" and "--ipvs" not in words:  # its other options imply this one
                conditions.append(Condition("ipvs", (1,)))
            continue
        if word.startswith("-"):
            conditions.append(_condition(word, rest, negated=negated))
        negated = False
    return None


def _condition(option: str, rest: Iterator[str], *, negated: bool) -> Condition:
    """Reads an option that selects packets, and takes its arguments from `rest`."""
    if option in _OPTIONS:
        key, read = _OPTIONS[option]
        values = [read(value) for value in next(rest, "").split(",")]
        known = tuple(value for value in values if value is not None)
        return Condition(None) if None in values else Condition(key, known, negated, is_original=option in _ORIGINAL)
    if option == "--tcp-flags":
        mask, flags = _flags(next(rest, "")), _flags(next(rest, ""))
        return Condition("flags", (flags,), negated, mask)
    if option == "--mark":
        mark, mask = _mark(next(rest, ""))
        return Condition("mark", (mark,), negated, mask) if mask else Condition(None)
    if option in ("-f", "--ipvs"):
        return Condition("fragment" if option == "-f" else "ipvs", (0,), not negated)
    if option == "--match-set":
        _, directions = next(rest, ""), next(rest, "")
        return Condition(_SENDER if directions.startswith("src") else None)
    return Condition(_SENDER if option == "--mac-source" else None)


def _nat_target(arguments: str) -> tuple[str, str]:
    """Returns the new address, and the new port unless it is a range. Each can be empty."""
    found = re.search(r"--to-(ports|source|destination) (\S+)", arguments)
    if found is None:
        return "", ""
    host, port = ("", found[2]) if found[1] == "ports" else (found[2], "")
    if "]:" in host or host.count(":") == 1:
        host, _, port = host.rpartition(":")
    return host.strip("[]"), port if port.isdecimal() else ""


def _verdict(conditions: tuple[Condition, ...], option: str, target: str, arguments: str, line: str) -> Rule | None:
    if target in ("MARK", "HMARK") or "--restore-mark" in arguments:
        mark, mask = _mark(arguments.rpartition(" ")[2]) if target == "MARK" else (0, 0)
        return Rule(conditions, "mark", mark=mark, mark_mask=mask)
    if target in _VERDICTS:
        new_address, port = _nat_target(arguments)
        return Rule(conditions, _VERDICTS[target], port, new_address, handle=line)
    if target == "NOTRACK" or (target == "CT" and "--notrack" in arguments):
        return Rule(conditions, "notrack")
    if target in _UNKNOWN:
        return Rule(conditions, "unknown")
    if option == "-j" and target in _CONTINUING:
        return None
    return Rule(conditions, "goto" if option == "-g" else "jump", target, handle=line)
