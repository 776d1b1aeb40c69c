"""Builds rule sets as `nft -j` lists them, and packets to test them with."""

from __future__ import annotations

import json
from ipaddress import ip_address
from typing import Any

from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall, Value
from pyvrrp.tools.diagnosis.firewalls.nft_rules import read_nft

VRRP: dict[str, Value] = {
    "family": "ipv4",
    "protocol": 112,
    "daddr": ip_address("224.0.0.18"),
    "iifname": "eth0",
    "state": "new",
}
HTTP: dict[str, Value] = {"family": "ipv4", "protocol": 6, "dport": 80, "iifname": "eth0", "state": "new"}


def ruleset(*rules: list[Any], policy: str = "drop", more: tuple[dict[str, Any], ...] = ()) -> Firewall:
    place = {"family": "inet", "table": "filter"}
    objects = [
        {"metainfo": {"version": "1.0.6"}},
        {"table": {"family": "inet", "name": "filter"}},
        {"chain": {**place, "name": "input", "type": "filter", "hook": "input", "prio": 0, "policy": policy}},
        *more,
        *({"rule": {**place, "chain": "input", "expr": expressions}} for expressions in rules),
    ]
    return Firewall(tuple(read_nft(json.dumps({"nftables": objects}))))


def match(left: dict[str, Any], right: Any, operator: str = "==") -> dict[str, Any]:
    return {"match": {"op": operator, "left": left, "right": right}}


def meta(key: str) -> dict[str, Any]:
    return {"meta": {"key": key}}


def payload(protocol: str, field: str) -> dict[str, Any]:
    return {"payload": {"protocol": protocol, "field": field}}


ACCEPT = {"accept": None}
DROP = {"drop": None}
