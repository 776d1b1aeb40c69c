"""Read the output of ``nft -j list ruleset``."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Any, Final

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

ICMPV6_TYPES: Final = {"mld-listener-query": 130, "nd-neighbor-solicit": 135, "nd-neighbor-advert": 136}
"""The protocols of the packets that `openings` names. Others keep their names, which equal no number."""
_FAMILY4: Final = Condition("family", ("ipv4",))
_FAMILY6: Final = Condition("family", ("ipv6",))
_FIELDS: Final[dict[tuple[str, str], tuple[str, tuple[Condition, ...]]]] = {
    ("ip", "protocol"): ("protocol", (_FAMILY4,)),
    ("ip6", "nexthdr"): ("protocol", (_FAMILY6,)),
    ("ip", "saddr"): ("saddr", (_FAMILY4,)),
    ("ip6", "saddr"): ("saddr", (_FAMILY6,)),
    ("ip", "daddr"): ("daddr", (_FAMILY4,)),
    ("ip6", "daddr"): ("daddr", (_FAMILY6,)),
    ("icmpv6", "type"): ("type", (Condition("protocol", (58,)),)),
    ("ip", "ttl"): ("ttl", (_FAMILY4,)),
    ("ip6", "hoplimit"): ("ttl", (_FAMILY6,)),
    ("ip", "frag-off"): ("fragment", (_FAMILY4,)),
    ("tcp", "flags"): ("flags", (Condition("protocol", (PROTOCOLS["tcp"],)),)),
    ("ether", "type"): ("family", ()),
    ("ether", "saddr"): (_SENDER, ()),
    **{
        (name, port): (port, (Condition("protocol", (6, 17, 132) if name == "th" else (PROTOCOLS[name],)),))
        for name in ("tcp", "udp", "sctp", "th")
        for port in ("sport", "dport")
    },
}
"""Header fields: the property of the packet, and what else the comparison implies."""
_META: Final = {
    "mark": "mark",
    "l4proto": "protocol",
    "nfproto": "family",
    "protocol": "family",
    "iif": "iifname",
    "iifname": "iifname",
    "oif": "oifname",
    "oifname": "oifname",
    "iiftype": "iiftype",
    "pkttype": "pkttype",
}
_CONNECTION: Final = {
    **{key: key for key in ("state", "status", "mark", "helper", "direction", "protocol")},
    "l3proto": "family",
    "proto-dst": "dport",
    "proto-src": "sport",
    "ip saddr": "saddr",
    "ip6 saddr": "saddr",
    "ip daddr": "daddr",
    "ip6 daddr": "daddr",
}
"""Keys of `ct`. For the first packet of a connection, they are properties of the packet."""
_NOT_OURS: Final = frozenset({"udplite", "dccp", "comp", "arp", "gre"})
"""Protocols whose packets no examination asks about."""
_MARK: Final = {"meta": {"key": "mark"}}
_DEFAULT: Final = "*"
"""The element of a set or map that matches all other packets."""
_LARGEST: Final = 2**32
_FAMILIES: Final = {"ip": "ipv4", "ip6": "ipv6"}
_HARMLESS: Final = frozenset({"counter", "log", "mangle", "ct helper", "ct timeout", "set", "comment", "flow", "dup"})
"""Statements that neither select packets nor decide about them."""
_RESULTS: Final = {"reject": "drop", "masquerade": "masquerade", "snat": "snat", "dnat": "dnat", "redirect": "dnat"}
"""Other statements that end a chain, and what they do."""
_UNDERSTOOD: Final = frozenset({"accept", "drop", "return", "jump", "goto"})


def read_nft(text: str, *, without: Collection[tuple[str, str, str]] = ()) -> list[Chain]:
    """The chains that filter packets. `without`: family, table and name of base chains that iptables has listed."""
    objects = json.loads(text)["nftables"]
    sets: dict[tuple[str, str], dict[str, list[Any]]] = {}
    for entry in objects:
        if named := entry.get("set") or entry.get("map"):
            sets.setdefault(_place(named), {})[named["name"]] = _elements(named.get("elem", []))
    chains = Chains()
    tables = (entry["table"] for entry in objects if "table" in entry)
    flags = {(table["family"], table["name"]): str(table.get("flags")) for table in tables}
    for entry in objects:
        if chain := entry.get("chain"):
            key = (*_place(chain), chain["name"])
            if chain.get("hook") == "ingress":  # it sees the packets of its own devices only
                devices = _values("iifname", chain.get("dev"), {})
                others = Condition("iifname", devices, negated=True) if devices else Condition(_SENDER)
                chains.add_rule(*key, Rule((others,), "accept" if devices else "unknown"))
            if not ("hook" in chain and key in without) and "dormant" not in flags.get(_place(chain), ""):
                chains.add(
                    Chain(
                        family=chain["family"],
                        table=chain["table"],
                        name=chain["name"],
                        tool="nft",
                        hook=hook_name(chain.get("hook", ""), is_nat=chain.get("type") == "nat"),
                        priority=chain.get("prio", 0),
                        policy=chain.get("policy", "accept"),
                        has_owner="owner" in flags.get(_place(chain), ""),
                    )
                )
        elif listed := entry.get("rule"):
            try:
                rules = list(_rules(listed["expr"], sets.get(_place(listed), {})))
            except (AttributeError, KeyError, TypeError, ValueError):  # one rule must not hide all the others
                rules = [Rule((Condition(None),), "accept"), Rule((Condition(None),), "drop")]
            for rule in rules:
                chains.add_rule(*_place(listed), listed["chain"], replace(rule, handle=str(listed.get("handle", ""))))
    return list(chains.all())


def _place(item: dict[str, Any]) -> tuple[str, str]:
    return item["family"], item["table"]


def _rules(expressions: list[dict[str, Any]], sets: dict[str, list[Any]]) -> Iterator[Rule]:
    """The rules that an nftables rule stands for: one, or one for each entry of a verdict map."""
    conditions: tuple[Condition, ...] = ()
    for number, expression in enumerate(expressions):
        ((kind, value),) = expression.items()
        if kind == "mangle" and value["key"] == _MARK:
            yield from _mark_rules(conditions, value["value"], sets)
        if kind == "match":
            alternatives = list(_alternatives(value, sets))
            if len(alternatives) != 1:
                rest = expressions[number + 1 :]
                for chosen in alternatives:
                    yield from (replace(r, conditions=conditions + chosen + r.conditions) for r in _rules(rest, sets))
                return
            conditions += alternatives[0]
        elif kind == "notrack":
            yield Rule(conditions, kind)
        elif kind == "vmap":
            yield from _verdict_map(conditions, value, sets)
            return
        elif kind in _UNDERSTOOD:
            yield Rule(conditions, kind, value["target"] if value else "")
            return
        elif kind in _RESULTS:
            details = value if isinstance(value, dict) else {}
            if details.get("type") == "tcp reset":  # nft does not list the condition that it has added
                conditions += _implied("tcp")
            yield Rule(conditions, _RESULTS[kind], str(details.get("port", "")), str(details.get("addr", "")))
            return
        elif kind == "synproxy":
            yield Rule((*conditions, *_implied("tcp")), "unknown")
            return
        elif kind == "queue" or (kind == "xt" and (not isinstance(value, dict) or value.get("type") != "match")):
            yield Rule(conditions, "unknown")
            return
        elif kind not in _HARMLESS or _uses_map(value):
            conditions += (*_implied_by(value), Condition(None))
        else:
            conditions += _implied_by(value)


def _mark_rules(conditions: tuple[Condition, ...], value: Any, sets: dict[str, list[Any]]) -> Iterator[Rule]:
    """Yields the rule for `meta mark set VALUE`, or one for each entry of a map."""
    match value:
        case int():
            yield Rule(conditions, "mark", mark=value, mark_mask=WHOLE_MARK)
        case {"|": [old, int(bits)]} if old == _MARK:
            yield Rule(conditions, "mark", mark=bits, mark_mask=bits)
        case {"|": [{"&": [old, int(kept)]}, int(bits)]} if old == _MARK:
            yield Rule(conditions, "mark", mark=bits, mark_mask=WHOLE_MARK & ~kept | bits)
        case {"map": {"key": key, "data": data}}:
            entries = sets.get(data.removeprefix("@"), []) if isinstance(data, str) else _elements(data["set"])
            for wanted, mark in entries:
                for chosen in _alternatives({"op": "==", "left": key, "right": {"set": [wanted]}}, sets):
                    yield from _mark_rules(conditions + chosen, mark, sets)
        case _:
            yield Rule(conditions, "mark")


def _uses_map(statement: Any) -> bool:
    """Whether a statement looks up a value. If the map lacks the key, the rule does not apply to the packet."""
    return isinstance(statement, dict) and any(isinstance(part, dict) and "map" in part for part in statement.values())


def _verdict_map(
    conditions: tuple[Condition, ...], value: dict[str, Any], sets: dict[str, list[Any]]
) -> Iterator[Rule]:
    data = value["data"]
    entries = sets.get(data.removeprefix("@"), []) if isinstance(data, str) else _elements(data["set"])
    continuing = []
    for entry in sorted(entries, key=lambda entry: entry[0] == _DEFAULT):
        wanted, verdict = entry
        ((kind, target),) = verdict.items()
        if kind == "continue":
            continuing.append(wanted)
            continue
        match = {"op": "==", "left": value["key"], "right": {"set": [wanted]}}
        if kind == "jump" and wanted != _DEFAULT:
            continuing.append(wanted)
        elif wanted == _DEFAULT and continuing:  # the default is not for packets that another entry has matched
            match |= {"op": "!=", "right": {"set": continuing}}
        for chosen in _alternatives(match, sets):
            yield Rule((*conditions, *chosen), kind, target["target"] if target else "")


def _alternatives(value: dict[str, Any], sets: dict[str, list[Any]]) -> Iterator[tuple[Condition, ...]]:
    """The conditions of a match. A concatenation (`ip saddr . tcp dport`) has some for each element of its set."""
    left, right = value["left"], value["right"]
    elements = _elements(right.get("set", [right])) if isinstance(right, dict) else []
    if isinstance(right, str) and right.startswith("@"):
        elements = sets.get(right[1:], [])
    if value["op"] == "==" and _DEFAULT in elements:
        yield _implied_by(left)
        return
    if not isinstance(left, dict) or "concat" not in left or value["op"] != "==":
        yield _match(value, sets)
        return
    for element in elements:
        pairs = zip(left["concat"], element["concat"], strict=True)
        yield tuple(c for field, item in pairs for c in _match({"op": "==", "left": field, "right": item}, sets))


def _match(value: dict[str, Any], sets: dict[str, list[Any]]) -> tuple[Condition, ...]:
    left, operator, right, mask = value["left"], value["op"], value["right"], None
    if isinstance(left, dict) and "&" in left and (mask := _bits(left["&"][1])) is not None:
        left = left["&"][0]
    key, implied = _property(left)
    wanted = _values(key, right, sets)
    if key == "flags" and operator in ("in", "!") and wanted:  # one of these flags is set, or none
        return (*implied, Condition(key, (0,), negated=operator == "in", mask=_bits(right)))
    if wanted and isinstance(number := wanted[0], int) and operator in ("<", "<=", ">", ">="):
        limit = number - 1 if operator in ("<", ">=") else number
        wanted, operator = ((limit + 1, _LARGEST),), "==" if ">" in operator else "!="
    if key is None or wanted is None or operator not in ("==", "!=", "in"):
        return (*implied, Condition(_SENDER if key in ("saddr", _SENDER) else None))
    return (*implied, Condition(key, wanted, negated=operator == "!=", mask=mask, is_original="ct" in left))


def _property(left: Any) -> tuple[str | None, tuple[Condition, ...]]:
    if not isinstance(left, dict):
        return None, ()
    if (payload := left.get("payload")) and (known := _FIELDS.get((payload.get("protocol"), payload.get("field")))):
        return known
    if meta := left.get("meta"):
        return _META.get(meta["key"]), ()
    if (fib := left.get("fib")) and fib["result"] == "type" and "daddr" in fib["flags"]:
        return "addrtype", ()
    if (connection := left.get("ct")) and connection.get("dir") != "reply":
        key = _CONNECTION.get(connection["key"])
        return key, (Condition("protocol", (6, 17, 132)),) if key in ("sport", "dport") else ()
    return None, _implied_by(left)


def _implied_by(expression: Any) -> tuple[Condition, ...]:
    """What the header fields in an expression mean, even if it is not understood."""
    if isinstance(expression, list):
        return tuple(condition for part in expression for condition in _implied_by(part))
    if not isinstance(expression, dict):
        return ()
    if "tcp option" in expression:
        return _implied("tcp")
    if "exthdr" in expression:
        return (_FAMILY6,)
    if "payload" in expression:
        return _implied(expression["payload"].get("protocol"))
    return _implied_by(list(expression.values()))


def _implied(protocol: Any) -> tuple[Condition, ...]:
    """What a comparison with any field of this protocol means: a rule about pings is not about VRRP."""
    if protocol in _FAMILIES:
        return (Condition("family", (_FAMILIES[protocol],)),)
    if protocol in PROTOCOLS or protocol in _NOT_OURS:
        return (Condition("protocol", (PROTOCOLS.get(protocol, protocol),)),)
    return ()


def _elements(entries: Any) -> list[Any]:
    """The elements of a set without their timeouts and counters."""
    found = []
    for entry in entries:
        if isinstance(entry, list) and entry and isinstance(entry[0], dict) and "elem" in entry[0]:
            found.append([entry[0]["elem"]["val"], *entry[1:]])
        else:
            found.append(entry["elem"]["val"] if isinstance(entry, dict) and "elem" in entry else entry)
    return found


def _values(key: str | None, right: Any, sets: dict[str, list[Any]]) -> tuple[Wanted, ...] | None:
    """The values with which a property is compared. None if this form is not supported."""
    if isinstance(right, str) and right.startswith("@"):
        right = sets.get(right[1:])
        if right is None:
            return None
    elif isinstance(right, dict) and "set" in right:
        right = _elements(right["set"])
    elif key == "flags":  # a list is one value
        right = [right]
    items = right if isinstance(right, list) else [right]
    found = [_value(key, item) for item in items]
    return None if None in found else tuple(value for value in found if value is not None)


def _bits(item: Any) -> int | None:
    """The bitwise OR of TCP flags or numbers."""
    if isinstance(item, dict):
        item = item.get("|")
    if not isinstance(item, list):
        return item if isinstance(item, int) else TCP_FLAGS.get(item)
    parts = [_bits(part) for part in item]
    return None if None in parts else sum({part for part in parts if part})


def _value(key: str | None, item: Any) -> Wanted | None:
    if key == "flags":
        return _bits(item)
    if isinstance(item, dict):
        if prefix := item.get("prefix"):
            return address(f"{prefix['addr']}/{prefix['len']}")
        if "range" in item:
            first, last = (_value(key, end) for end in item["range"])
            return None if first is None or last is None else (first, last)  # type: ignore[return-value]
        return None
    if isinstance(item, bool) or not isinstance(item, int | str):
        return None
    if key in ("saddr", "daddr"):
        return address(str(item))
    if key == "type":
        return ICMPV6_TYPES.get(str(item), item)
    if key == "protocol" and isinstance(item, str):
        return PROTOCOLS.get(item, item)
    if key == "pkttype" and item == "unicast":
        return "host"
    if key in ("mark", "fragment", "ttl", "sport", "dport") and not isinstance(item, int):
        return None
    return _FAMILIES.get(item, item) if key == "family" and isinstance(item, str) else item
