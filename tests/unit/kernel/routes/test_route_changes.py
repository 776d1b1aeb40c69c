"""The comparison of routes and rules with the kernel's, and the requests that follow from it.

`tests/topology/routes/test_foreign_routes.py` shows what a real kernel does with them.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache

import pytest

from pyvrrp.config import load
from pyvrrp.kernel.devices.rtnetlink import U32
from pyvrrp.kernel.netlink import NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE, attribute, attributes
from pyvrrp.kernel.routes import route_messages as rm
from pyvrrp.kernel.routes.route_changes import Configured, Phase, Step, gateway_changes, route_changes, rule_changes
from pyvrrp.kernel.routes.route_comparison import Stored, contains, decode
from pyvrrp.kernel.routes.tuned_routes import TunedRoutes
from tests.unit.config.helpers.files import source

WORDS = {
    4: {"A": "via 192.0.2.7 dev eth0", "B": "via 192.0.2.8 dev eth0", "a": "via 192.0.2.7", "src": "src 192.0.2.1"},
    6: {"A": "via fd00::7 dev eth0", "B": "via fd00::8 dev eth0", "a": "via fd00::7", "src": "src fd00::1"},
}
COMMON = {"mtu": "mtu 1400", "dhcp": "protocol 16", "eth0": "dev eth0", "eth1": "dev eth1", "+": "nexthop"}


@cache
def route(version: int, short: str) -> Configured:
    """`short` has the words of `WORDS` and `COMMON`. All routes have the same destination."""
    words = " ".join((WORDS[version] | COMMON).get(word, word) for word in short.split()).replace("=", " ")
    to = "10.9.0.0/16" if version == 4 else "fd09::/64"
    line = f"{words} {to} no_track" if short in ("blackhole", "unreachable") else f"{to} no_track {words}"
    [entry] = load(source(f"static_routes {{\n{line}\n}}\n")).config.static_routes
    message = rm.encode_add_route(entry, lambda name: 2 + int(name[-1]), entry.table)
    return Configured(entry, message, decode(message[2], is_rule=False))


def rule(words: str) -> Configured:
    [entry] = load(source(f"static_rules {{\ntable 7 preference 9 {words}\n}}\n")).config.static_rules
    message = rm.encode_add_rule(entry)
    return Configured(entry, message, decode(message[2], is_rule=True))


def routes(version: int, text: str) -> list[Configured]:
    return [route(version, short) for short in text.split(", ") if short]


def listed(version: int, text: str) -> list[Stored]:
    return [part for route in routes(version, text) for part in decode(route.message[2], is_rule=False, is_listed=True)]


def verbs(steps: Iterable[Step]) -> str:
    def verb(step: Step) -> str:
        if step.phase is not Phase.ADD:
            return "blocked" if step.phase is Phase.BLOCKED else "remove"
        names = {NLM_F_REPLACE: "replace", NLM_F_APPEND: "append", NLM_F_EXCL: "exclusive"}
        return next((name for flag, name in names.items() if step.message[1] & flag), "add")

    return " ".join(map(verb, sorted(steps, key=lambda step: step.phase)))


@pytest.mark.parametrize(
    ("version", "configured", "kernel", "is_same"),
    [
        (4, "a", "A", True),
        (4, "A", "a eth1", False),
        (4, "A", "B", False),
        (4, "A", "A dhcp", False),
        (4, "A", "A src", False),
        (4, "A", "A onlink", False),
        (4, "A", "A metric 0", True),
        (4, "A", "A metric 5", False),
        (4, "A", "A table 1000", False),
        (4, "A mtu=65535", "A mtu=65520", True),
        (4, "A", "+ A + B", False),
        (4, "+ A + B", "+ A + B weight 2", False),
        (4, "blackhole", "unreachable", False),
        (6, "A", "A metric 1024 pref medium", True),
        (6, "A", "A pref high", False),
        (6, "A", "+ A + B", True),
        (6, "B mtu", "dhcp + A + B", True),
        (6, "A", "dhcp + A + B", False),
        (6, "+ A + B", "A", False),
    ],
)
def test_comparison(version: int, configured: str, kernel: str, is_same: bool) -> None:
    wanted = route(version, configured)
    assert contains([part for part in listed(version, kernel) if part.slot == wanted.slot], wanted.parts) is is_same


@pytest.mark.parametrize(
    ("version", "old", "new", "kernel", "expected"),
    [
        (4, "", "A", "A", ""),
        (4, "", "A add", "", "exclusive"),
        (4, "", "A", "A mtu", "add"),
        (4, "A", "", "A mtu", ""),
        (4, "A", "B", "A", "add remove"),
        (4, "A", "A src", "A, B dhcp", "replace"),
        (4, "A", "A src", "B dhcp, A", "append remove"),
        (4, "A", "A src", "A mtu, A", "append remove"),
        (4, "A", "A mtu append", "A", "append remove"),
        (4, "A append", "A src", "B dhcp, A", "remove add"),
        (4, "A", "", "A src, A", "blocked"),
        (4, "A src", "", "A, A src", "remove"),
        (4, "A", "", "A, A src", "remove"),
        (4, "A", "", "A src dhcp, + A + B, unreachable, A", "remove"),
        (4, "eth0", "", "A, eth0", "blocked"),
        (4, "eth0 scope link", "", "A, eth0 scope link", "remove"),
        (4, "+ A + B", "", "A, + A + B", "blocked"),
        (4, "A", "A src", "A src, A", "remove remove add"),
        (4, "A, A src", "", "A src, A", "remove remove"),
        (4, "A src, + A + B", "A", "A src, + A + B, B dhcp", "remove remove add"),
        (6, "", "A", "dhcp + B + A", ""),
        (6, "A", "A mtu", "A", "replace"),
        (6, "A", "A mtu", "+ A + B", "remove add"),
        (6, "A", "A mtu", "dhcp + B + A", "remove add"),
        (6, "A", "+ A + B", "+ A + B", "remove remove add"),
        (6, "A", "+ A + B", "", "remove remove add"),
        (6, "A", "eth0", "A, eth1 dhcp", "add remove"),
        (6, "eth0", "eth0 mtu", "eth0, eth1 dhcp", "replace"),
        (6, "eth0", "eth0 mtu", "eth1 dhcp, eth0", "remove add"),
        (6, "", "eth0", "unreachable", "add"),
        (6, "eth0", "A", "eth0, B dhcp", "add remove"),
        (6, "eth0", "", "dhcp + A + B", "remove"),
        (6, "blackhole", "", "unreachable", ""),
    ],
)
def test_changes(version: int, old: str, new: str, kernel: str, expected: str) -> None:
    steps = list(route_changes(routes(version, new), routes(version, old), listed(version, kernel), is_complete=True))
    assert verbs(steps) == expected
    assert {step.message[2][rm.PROTOCOL_OFFSET] for step in steps} <= {18}
    assert all(verbs(step.if_refused) == "remove" for step in steps if step.message[1] & NLM_F_REPLACE)


@pytest.mark.parametrize(
    ("version", "new", "expected"), [(4, "A mtu", "add remove"), (4, "A src", "remove add"), (6, "A mtu", "remove add")]
)
def test_nothing_is_replaced_in_a_table_that_is_too_large_to_read(version: int, new: str, expected: str) -> None:
    steps = route_changes(routes(version, new), routes(version, "A"), listed(version, "A"), is_complete=False)
    assert verbs(steps) == expected


@pytest.mark.parametrize(
    ("tuned", "kernel", "expected"),
    [
        ("A mtu", "A mtu", "replace"),
        ("A src", "A src", "replace"),
        ("A src", "A, A src", "remove"),
        ("A src", "A mtu, A", ""),
        ("A src", "A mtu", "add"),
    ],
)
def test_a_reload_resets_only_the_tuned_route(tuned: str, kernel: str, expected: str) -> None:
    wanted = route(4, "A")._replace(tuned=listed(4, tuned)[0])
    assert verbs(route_changes([wanted], (), listed(4, kernel), is_complete=True)) == expected


@pytest.mark.parametrize(("version", "expected"), [(4, "remove"), (6, "blocked")])
def test_a_route_with_a_nexthop_object_is_never_ours(version: int, expected: str) -> None:
    ours = route(version, "A")
    theirs = decode(ours.message[2] + attribute(rm.RTA_NH_ID, U32.pack(5)), is_rule=False, is_listed=True)
    assert verbs(route_changes((), [ours], theirs + ours.parts, is_complete=True)) == expected


def test_a_removal_does_not_match_a_new_route_that_begins_with_its_hop() -> None:
    steps = route_changes(routes(4, "+ A + B"), routes(4, "A"), listed(4, "A"), is_complete=False)
    [removal] = (attributes(step.message[2], rm.RTMSG.size) for step in steps if step.phase is Phase.REMOVE)
    assert removal.keys() & {rm.RTA_OIF, rm.RTA_GATEWAY, rm.RTA_MULTIPATH} == {rm.RTA_MULTIPATH}


def test_an_ipv6_removal_names_metric_device_and_gateway() -> None:
    found = attributes(route(6, "blackhole").parts[0].removal(), rm.RTMSG.size)
    assert (found[rm.RTA_PRIORITY], found[rm.RTA_OIF], found[rm.RTA_GATEWAY]) == (
        U32.pack(1024),
        U32.pack(1),
        bytes(16),
    )


@pytest.mark.parametrize(
    ("kernel", "may_replace", "expected", "then"),
    [
        ("A", True, "replace", ""),
        ("A", False, "add", "remove"),
        ("B dhcp, A", True, "append", "remove"),
        ("A, a eth1", True, "remove remove add", ""),
        ("A src, A", True, "", ""),
        ("", True, "", ""),
    ],
)
def test_a_route_follows_its_gateway(kernel: str, may_replace: bool, expected: str, then: str) -> None:
    steps = list(gateway_changes(route(4, "a"), routes(4, "a"), listed(4, kernel), may_replace=may_replace))
    assert (verbs(steps), verbs(later for step in steps for later in step.if_accepted)) == (expected, then)


@pytest.mark.parametrize(
    ("old", "new", "kernel", "expected"),
    [
        ("fwmark 5", "fwmark 5/0xffffffff", "fwmark 5", ""),
        ("iif eth0", "not iif eth0", "iif eth0", "add remove"),
        ("dport 80", "dport 443", "dport 80", "add remove"),
        ("", "suppress_prefixlength 0", "", "add remove"),
        ("dport 80", "dport 443", "dport 22", "add"),
    ],
)
def test_rules(old: str, new: str, kernel: str, expected: str) -> None:
    assert verbs(rule_changes([rule(new)], [rule(old)], rule(kernel).parts, {9})) == expected


COMMANDS = {
    "add": (rm.RTM_NEWROUTE, NLM_F_CREATE),
    "change": (rm.RTM_NEWROUTE, NLM_F_REPLACE),
    "del": (rm.RTM_DELROUTE, 0),
}


@pytest.mark.parametrize("is_batch", [False, True], ids=["one by one", "at once"])
@pytest.mark.parametrize(
    ("changes", "kernel", "expected"),
    [
        ("change A src", "A src", "A src"),
        ("change A src, change A mtu", "A mtu", "A mtu"),
        ("change A src, change A", "A", None),
        ("change A src, del A src", "", None),
        ("change A dhcp", "A dhcp", None),
        ("change B", "B", None),
        ("del A, add A src", "A src", "A src"),
        ("add A src", "A src, A", None),
        ("add A src, del A", "A src", None),
        ("add A src, change A mtu", "A mtu, A", None),
        ("add A src, change A mtu, del A", "A mtu", None),
        ("add A src, del A, change A mtu", "A mtu", None),
        ("add A mtu, change A src", "A src, A mtu", "A src"),
        ("change A src, add A onlink, change A mtu", "A mtu, A src", "A src"),
    ],
)
def test_only_a_route_in_the_place_of_ours_is_ours(
    changes: str, kernel: str, expected: str | None, is_batch: bool
) -> None:
    ours, tuned = route(4, "A"), TunedRoutes()
    commands = (change.split(maxsplit=1) for change in changes.split(", "))
    messages = [(*COMMANDS[verb], route(4, words).message[2]) for verb, words in commands]
    for batch in [messages] if is_batch else [[message] for message in messages]:
        tuned.confirm(ours, tuned.candidates(ours, batch), listed(4, kernel))
    assert tuned.version_of(ours.entry) == (expected and route(4, expected).parts[0])
