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
from pyvrrp.tools.compare.unicast_peers import missing_peers
from pyvrrp.tools.compare.virtual_servers import compare_virtual_servers, problems_on_all
from pyvrrp.tools.diagnosis.case import Case


def compare_all(directors: Sequence[Case]) -> tuple[ConfigProblem, ...]:
    """The reasons why any number of directors do not work together.

    Settings that must be equal are compared with those of the first director. A difference that several directors have
    is reported once, with all places in `origin`.
    """
    first, *others = directors
    if not any(director.config.vrrp_instances or director.config.virtual_servers for director in directors):
        message, effect = "no file has a vrrp_instance or a virtual_server that can be used", "nothing is compared"
        return (ConfigProblem(Span(first.source.name, 0), Severity.ERROR, message, effect),)
    found = [problem for other in others for problem in compare(first, other)]
    for left, right in combinations(others, 2):
        found += own_settings(Pair(left, right), _partners(left, right))
    found += [problem for director in directors for problem in problems_on_all(director)]
    found += missing_peers(directors)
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
    """The differences that keep two directors from working together."""
    pair, partners = Pair(left, right), _partners(left, right)
    found = list(_unmatched(left, right, [ours for ours, _ in partners]))
    found += _unmatched(right, left, [theirs for _, theirs in partners])
    for ours, theirs in partners:
        for examine in (differing_settings, lost_advertisements, _clouds):
            found += examine(pair, ours, theirs)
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
        for instance in list(ours):
            partner = next((other for other in theirs if same(instance, other)), None)
            if partner is not None:
                pairs.append((instance, partner))
                ours.remove(instance)
                theirs.remove(partner)
    return pairs


def _unmatched(side: Case, other: Case, known: Sequence[VrrpInstance]) -> Iterator[ConfigProblem]:
    """The instances without a partner."""
    names = {instance.name for instance in known}
    for instance in (instance for instance in side.config.vrrp_instances if instance.name not in names):
        vrid = instance.virtual_router_id
        message = f"{instance.name} (virtual_router_id {vrid}) has no counterpart in {other.source.name}"
        effect = "no director takes over its addresses"
        yield difference(side.place(instance), Span(other.source.name, 0), Severity.ERROR, message, effect)


def _clouds(pair: Pair, left: VrrpInstance, right: VrrpInstance) -> Iterator[ConfigProblem]:
    if (left.cloud is None) != (right.cloud is None):
        without, where = (left, "there") if left.cloud is None else (right, "here")
        scripts = without.notify
        has_script = scripts is not None and (scripts.notify_master or scripts.notify) is not None
        severity = Severity.NOTICE if has_script else Severity.WARNING
        effect = "on the other director, which may be keepalived, a notify_master script must move the addresses"
        yield pair.differs(left, right, severity, f"cloud only {where}", effect, "cloud")


def _sync_groups(pair: Pair) -> Iterator[ConfigProblem]:
    ours, theirs = ({group.name: group for group in side.config.vrrp_sync_groups} for side in pair)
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
    ours, theirs = ({instance.name: instance.priority for instance in side.config.vrrp_instances} for side in pair)
    better: dict[bool, str] = {}
    for name in group.members:
        if name in ours and name in theirs and ours[name] != theirs[name]:
            better.setdefault(ours[name] > theirs[name], name)
    return better
