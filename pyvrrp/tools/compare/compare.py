"""Compare the configurations of directors: some settings must be equal, and others must differ.

The span of a problem is in the first configuration. The last item of its `origin` is the place in the other one.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations

from pyvrrp.errors import ConfigProblem, Severity, Span
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.sentences import listing
from pyvrrp.tools.compare.difference import Pair, difference
from pyvrrp.tools.compare.equal_settings import differing_settings, lost_advertisements
from pyvrrp.tools.compare.own_settings import own_settings
from pyvrrp.tools.compare.virtual_servers import compare_virtual_servers, problems_on_all
from pyvrrp.tools.diagnosis.case import Case


def compare_all(directors: Sequence[Case]) -> tuple[ConfigProblem, ...]:
    """The reasons why any number of directors do not work together.

    Settings that must be equal are compared with those of the first director. A difference that several directors have
    is reported once, with all places in `origin`.
    """
    first, *others = directors
    if not any(one.config.vrrp_instances or one.config.virtual_servers for one in directors):
        message, effect = "no file has a vrrp_instance or a virtual_server that can be used", "nothing is compared"
        return (ConfigProblem(Span(first.source.name, 0), Severity.ERROR, message, effect),)
    found = [problem for other in others for problem in compare(first, other)]
    for one, two in combinations(others, 2):
        found += own_settings(Pair(one, two), _partners(one, two))
    found += [problem for director in directors for problem in problems_on_all(director)]
    merged: dict[object, ConfigProblem] = {}
    for problem in found:
        span = problem.span
        key = (span.file, span.line, span.column, problem.severity, problem.message, problem.effect)
        if (same := merged.get(key)) is not None:
            new = [place for place in span.origin if place not in same.span.origin]
            problem = replace(same, span=replace(same.span, origin=(*same.span.origin, *new)))
        merged[key] = problem
    return tuple(merged.values())


def compare(left: Case, right: Case) -> tuple[ConfigProblem, ...]:
    """The differences because of which two directors do not work together."""
    pair, partners = Pair(left, right), _partners(left, right)
    found = [*_alone(left, right, [one for one, _ in partners]), *_alone(right, left, [two for _, two in partners])]
    for one, two in partners:
        found += (*differing_settings(pair, one, two), *lost_advertisements(pair, one, two), *_clouds(pair, one, two))
    found += (*own_settings(pair, partners), *_sync_groups(pair), *compare_virtual_servers(left, right))
    return tuple(found)


def _partners(left: Case, right: Case) -> list[tuple[VrrpInstance, VrrpInstance]]:
    """Pairs of instances with the same name, or else with the same virtual router id.

    Names do not matter for VRRP. So the same virtual router under another name comes before the same name.
    """
    ours, theirs = list(left.config.vrrp_instances), list(right.config.vrrp_instances)
    pairs = []
    for same in (
        lambda a, b: (a.name, a.virtual_router_id) == (b.name, b.virtual_router_id),
        lambda a, b: (a.virtual_router_id, a.virtual_ipaddress) == (b.virtual_router_id, b.virtual_ipaddress),
        lambda a, b: a.name == b.name,
        lambda a, b: (a.virtual_router_id, a.family) == (b.virtual_router_id, b.family),
    ):
        for one in list(ours):
            two = next((other for other in theirs if same(one, other)), None)
            if two is not None:
                pairs.append((one, two))
                ours.remove(one)
                theirs.remove(two)
    return pairs


def _alone(side: Case, other: Case, known: Sequence[VrrpInstance]) -> Iterator[ConfigProblem]:
    """The instances without a partner."""
    names = {one.name for one in known}
    for one in (one for one in side.config.vrrp_instances if one.name not in names):
        message = f"{one.name} (virtual_router_id {one.virtual_router_id}) has no counterpart in {other.source.name}"
        effect = "no director takes over its addresses"
        yield difference(side.place(one), Span(other.source.name, 0), Severity.ERROR, message, effect)


def _clouds(pair: Pair, one: VrrpInstance, two: VrrpInstance) -> Iterator[ConfigProblem]:
    if (one.cloud is None) != (two.cloud is None):
        without, where = (one, "there") if one.cloud is None else (two, "here")
        scripts = without.notify
        has_script = scripts is not None and (scripts.notify_master or scripts.notify) is not None
        severity = Severity.NOTICE if has_script else Severity.WARNING
        effect = "on the other director, which may be keepalived, a notify_master script must move the addresses"
        yield pair.differs(one, two, severity, f"cloud only {where}", effect, "cloud")


def _sync_groups(pair: Pair) -> Iterator[ConfigProblem]:
    ours, theirs = ({one.name: one for one in side.config.vrrp_sync_groups} for side in pair)
    for side, other, groups, others in ((*pair, ours, theirs), (*pair.swapped, theirs, ours)):
        for group in (group for name, group in groups.items() if name not in others):
            message = f"sync group {group.name} is only in {side.source.name}"
            effect = "on the other director, each instance changes its state separately"
            yield difference(side.place(group), Span(other.source.name, 0), Severity.WARNING, message, effect)
    for group, partner in ((group, theirs[name]) for name, group in ours.items() if name in theirs):
        yield from differing_settings(pair, group, partner)
        here, there = pair.left.place(group), pair.right.place(partner)
        if set(group.members) != set(partner.members):
            message = f"sync group {group.name} has {listing(group.members)} here and {listing(partner.members)} there"
            effect = "other instances change their state together"
            yield difference(here, there, Severity.WARNING, message, effect)
        elif (better := _preferred(pair, group)).keys() == {True, False}:
            first, second = better[True], better[False]
            message = f"sync group {group.name}: {first} has the higher priority here, and {second} there"
            effect = "no director is preferred: the one that becomes master first stays master"
            yield difference(here, there, Severity.WARNING, message, effect)


def _preferred(pair: Pair, group: SyncGroup) -> dict[bool, str]:
    """The first member that has the higher priority on the left director (True), and on the right one."""
    ours, theirs = ({one.name: one.priority for one in side.config.vrrp_instances} for side in pair)
    better: dict[bool, str] = {}
    for name in group.members:
        if name in ours and name in theirs and ours[name] != theirs[name]:
            better.setdefault(ours[name] > theirs[name], name)
    return better
