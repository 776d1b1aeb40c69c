"""Finds the virtual servers that `track_virtual_servers` covers, and reports where it cannot work."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.lvs.check_times import failure_time, timeout_of
from pyvrrp.errors import ProblemClass
from pyvrrp.model.checkers import Checker, HttpCheck
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import VirtualServer, reachable_quorum
from pyvrrp.model.tracked_pools import CANNOT_SERVE_PRIORITY, KEYWORD, TrackedPools
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.time_units import SECOND, Micros

Members: TypeAlias = tuple[VrrpInstance, ...]
"""The instances of a sync group, or a single instance."""
_NO_EFFECT: Final = f"{KEYWORD} has no effect"
_TRACKED_CHECK_TIME: Final[Micros] = 5 * SECOND
"""How much later a FILE_CHECK or BFD_CHECK may change on another director."""


def checked_virtual_servers(config: Config) -> list[tuple[Members, list[VirtualServer]]]:
    """Each sync group or single instance, with the checked virtual servers on its addresses.

    The addresses of a firewall mark are in the firewall. So its instance is known only if all instances move together.
    """
    groups = [group.members for group in config.failover_groups]
    owners: defaultdict[Address, set[int]] = defaultdict(set)
    for number, members in enumerate(groups):
        for member in members:
            for vip in member.addresses:
                owners[vip.address].add(number)
    found: list[list[VirtualServer]] = [[] for _ in groups]
    for virtual in filter(_is_checked, config.virtual_servers):
        if _has_only_marks(virtual):
            numbers = {0} if len(groups) == 1 else set()
        else:
            numbers = {number for address in addresses_of(virtual) for number in owners.get(address, ())}
        for number in numbers:
            found[number].append(virtual)
    return list(zip(groups, found, strict=True))


def _is_checked(virtual: VirtualServer) -> bool:
    return any(server.checkers or server.tracked_checks for server in virtual.real_servers.kinds())


def addresses_of(virtual: VirtualServer) -> Iterator[Address]:
    """Its VIPs. A firewall mark has none."""
    if virtual.group is not None:
        for addresses in virtual.group.ranges:
            yield from addresses
    elif virtual.key.endpoint is not None:
        yield virtual.key.endpoint.address


def _has_only_marks(virtual: VirtualServer) -> bool:
    return next(addresses_of(virtual), None) is None


def hold_time(virtuals: Iterable[VirtualServer]) -> Micros:
    """The longest time that a check of these virtual servers needs to notice a change, plus one second."""
    servers = [server for virtual in virtuals for server in virtual.real_servers.kinds()]
    times = [_detection_time(checker) for server in servers for checker in server.checkers]
    times += [_TRACKED_CHECK_TIME for server in servers if server.tracked_checks]
    return max(times, default=0) + SECOND


def _detection_time(checker: Checker) -> Micros:
    timing, time = checker.timing, failure_time(checker)
    if isinstance(checker, HttpCheck):  # it repeats the failed url after the longer delay, and then checks each url
        time += len(checker.urls) * (timing.delay_loop + timeout_of(checker))
        time += 0 if timing.retry else max(0, timing.delay_before_retry - timing.delay_loop)
    return time


def build_tracked_pools(config: Config, root: Statement, problems: Problems) -> tuple[TrackedPools, ...]:
    """What the instances with the keyword track. It applies to their whole sync group."""
    lines = {
        block.words[1]: child.line
        for block in root.children
        if block.words[0] == "vrrp_instance" and len(block.words) > 1
        for child in block.children
        if child.word == KEYWORD
    }
    groups = checked_virtual_servers(config)
    marks = [virtual for virtual in config.virtual_servers if _has_only_marks(virtual) and _is_checked(virtual)]
    found = []
    for members, virtuals in groups:
        line = next((lines[member.name] for member in members if member.track_virtual_servers), None)
        if line is None:
            continue
        unusable = [member for member in members if member.is_owner or member.priority <= CANNOT_SERVE_PRIORITY]
        gaps = _gaps(virtuals, marks if len(groups) > 1 else ())
        warnings = _priority_warnings(unusable) if unusable else (*gaps, *_weight_warnings(members))
        for message, effect, fix in warnings:
            problems.warning(line, message, effect, suggestion=fix)
        if not unusable and (covered := [virtual for virtual in virtuals if not virtual.ha_suspend]):
            for message, effect, fix in _unchecked_warnings(covered):  # they do not change the status of `pyvrrpd -t`
                problems.warning(line, message, effect, suggestion=fix, kind=ProblemClass.OK)
            names = tuple(dict.fromkeys(str(virtual.key) for virtual in covered))
            found.append(TrackedPools(tuple(member.name for member in members), names, hold_time(covered)))
    return tuple(found)


def _priority_warnings(instances: Iterable[VrrpInstance]) -> Iterator[tuple[str, str, str]]:
    for instance in instances:
        why = "is never lowered" if instance.is_owner else "tells other directors that this one cannot serve"
        fix = f"use a priority from {CANNOT_SERVE_PRIORITY + 1} to 254"
        yield f"priority {instance.priority} of {instance.name} {why}", _NO_EFFECT, fix


def _weight_warnings(instances: Iterable[VrrpInstance]) -> Iterator[tuple[str, str, str]]:
    for instance in instances:
        weights = (-tracked.weight if tracked.reverse else tracked.weight for _, tracked in instance.tracked)
        if instance.priority + sum(weight for weight in weights if weight < 0) <= CANNOT_SERVE_PRIORITY:
            message = f"trackers can lower the priority of {instance.name} to {CANNOT_SERVE_PRIORITY} or less"
            yield message, "this director then counts as one that cannot serve", "use smaller weights"


def _unchecked_warnings(virtuals: Iterable[VirtualServer]) -> Iterator[tuple[str, str, str]]:
    """Describe the virtual servers that keep their quorum if all checks fail. One of them prevents the takeover."""
    for virtual in virtuals:
        servers = dict(virtual.real_servers.places())
        total = sum(real.weight for real in servers.values())
        quorum, hysteresis = reachable_quorum(virtual.quorum, virtual.hysteresis, total)
        unchecked = [
            place for place, real in servers.items() if real.weight and not (real.checkers or real.tracked_checks)
        ]
        if unchecked and sum(servers[place].weight for place in unchecked) >= quorum - hysteresis:
            message = f"real servers without a health check always keep the quorum of {virtual.key}"
            effect = f"{KEYWORD} never notices that this director has lost its real servers"
            yield message, effect, f"add a check such as TCP_CHECK to {listing(unchecked, short=True)}"


def _gaps(virtuals: Sequence[VirtualServer], marks: Sequence[VirtualServer]) -> Iterator[tuple[str, str, str]]:
    """Describe the virtual servers that cannot be covered: the reason, the effect, and the fix."""
    if suspended := listing((virtual.key for virtual in virtuals if virtual.ha_suspend), short=True):
        yield "a backup runs no checks with ha_suspend", f"{KEYWORD} ignores {suspended}", "delete ha_suspend"
    if marks:
        effect = f"{KEYWORD} ignores {listing((virtual.key for virtual in marks), short=True)}"
        yield "a firewall mark can belong to any instance", effect, "put all instances into one vrrp_sync_group"
    elif not virtuals:
        message = "no virtual server with a health check uses an address of this instance"
        yield message, _NO_EFFECT, "add a check such as TCP_CHECK to the real servers, or delete the keyword"
