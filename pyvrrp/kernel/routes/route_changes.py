"""Finds the messages that change the kernel's routes or rules in one slot to the wanted ones.

Routes of other programs must stay, but the kernel's requests are not exact:

- NLM_F_REPLACE overwrites the first route of the slot, whatever its protocol, and for IPv6 all hops joined to it.
- A removal matches the first route with the given options, whatever other options that one has.

So a route is replaced only if it is known to be first. Otherwise the new route is added, and then the old one removed.
If that removal would match the new route, it comes first. If it would match another program's route, it is not sent.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

from pyvrrp.errors import KernelFault
from pyvrrp.kernel.netlink import NLM_F_APPEND, NLM_F_CREATE, NLM_F_REPLACE, Message
from pyvrrp.kernel.routes.route_comparison import Slot, Stored, contains, decode
from pyvrrp.kernel.routes.route_messages import RTM_DELROUTE, RTM_DELRULE, RTM_NEWROUTE
from pyvrrp.model.routing import Route, Rule


class Configured(NamedTuple):
    """An entry of the old or the new configuration."""

    entry: Route | Rule
    message: Message
    """The message that adds it. In a repair, it also names the devices that the configuration leaves open."""
    parts: list[Stored]
    tuned: Stored | None = None
    """The version with which a script has replaced this IPv4 route. See `tuned_routes`."""

    @property
    def slot(self) -> Slot:
        return self.parts[0].slot

    @property
    def is_rule(self) -> bool:
        return isinstance(self.entry, Rule)

    @property
    def appends(self) -> bool:
        return bool(self.message[1] & NLM_F_APPEND)

    def overlaps(self, stored: Stored) -> bool:
        return any(map(stored.overlaps, self.parts))

    def has(self, stored: Stored) -> bool:
        return any(map(stored.matches, self.parts))

    def has_version(self, stored: Stored) -> bool:
        return any(map(stored.is_version_of, self.parts))

    def has_hop_of(self, stored: Stored) -> bool:
        """For IPv6, where each part has one hop."""
        return any(part.hops[0].has_same_target(stored.hops[0]) for part in self.parts)


class Phase(IntEnum):
    """The order of the messages."""

    MAKE_ROOM = 0
    ADD = 1
    REMOVE = 2
    BLOCKED = 3
    """A removal that must not be sent, because it would match a route of another program."""


class Step(NamedTuple):
    phase: Phase
    entry: Route | Rule
    message: Message
    if_refused: Sequence[Step] = ()
    if_accepted: Sequence[Step] = ()

    @property
    def operation(self) -> str:
        return f"{'add' if self.phase is Phase.ADD else 'remove'} {self.entry.text}"

    @property
    def harmless(self) -> KernelFault:
        """The error which means that the step was not necessary."""
        return KernelFault.PRESENT if self.phase is Phase.ADD else KernelFault.ABSENT


def rule_changes(
    wanted: Sequence[Configured],
    unwanted: Sequence[Configured],
    stored: Sequence[Stored],
    old_priorities: Collection[int],
) -> Iterator[Step]:
    """The steps for one slot. `stored`: the kernel's rules. `old_priorities`: those of all unwanted rules."""
    for new in wanted:
        if not contains(stored, new.parts):
            # NLM_F_EXCL takes the old rule for the new one if it differs by `not`, or has more selectors.
            yield _addition(new, NLM_F_CREATE if new.entry.lookup_key in old_priorities else None)
    for part in stored:
        if _owner(part, wanted) is None and (old := _owner(part, unwanted)):
            yield Step(Phase.REMOVE, old.entry, (RTM_DELRULE, 0, part.body))


def route_changes(
    wanted: Sequence[Configured], unwanted: Sequence[Configured], stored: Sequence[Stored], *, is_complete: bool
) -> Iterator[Step]:
    """The steps for one slot. `stored`: the kernel's routes, in order. `is_complete`: it has those of all protocols."""
    changes = _ipv4_changes if (wanted or unwanted)[0].entry.version == 4 else _ipv6_changes
    return changes(wanted, unwanted, stored, is_complete=is_complete)


def gateway_changes(
    route: Configured, wanted: Sequence[Configured], stored: Sequence[Stored], *, may_replace: bool
) -> Iterator[Step]:
    """The steps that move a route without `dev` to the device that has its gateway now.

    The route is added again. The kernel accepts that only if it chooses another device, and then the old one goes.
    `may_replace`: the gateway is known to have moved, and `stored` has the routes of all protocols.
    """
    if may_replace and len(wanted) == 1 and len(stored) == len(route.parts) and contains(stored, route.parts):
        yield _replacement(route, ())
        return
    fixed = [other for other in wanted if all(hop.device for part in other.parts for hop in part.hops)]
    flags = NLM_F_CREATE if stored and route.has(stored[0]) else NLM_F_CREATE | NLM_F_APPEND
    for part, new in zip(route.parts, decode(route.message[2], is_rule=False), strict=True):
        copies = [found for found in stored if part.matches(found) and _owner(found, fixed) is None]
        if route.entry.version == 4:
            removals = list(_ipv4_removals([(copy, route) for copy in copies], (), stored))
        else:
            removals = [_ipv6_removal(part._replace(hops=copy.hops), route, stored) for copy in copies]
        if not removals or any(step.phase is Phase.BLOCKED for step in removals):
            continue
        addition = Step(Phase.ADD, route.entry, (RTM_NEWROUTE, flags, new.body))
        if len(copies) == 1:
            yield addition._replace(if_accepted=removals)
        else:  # it was added again when the new device came up
            yield from (*map(_early, removals), addition)


def _ipv4_changes(
    wanted: Sequence[Configured], unwanted: Sequence[Configured], stored: Sequence[Stored], *, is_complete: bool
) -> Iterator[Step]:
    missing = [new for new in wanted if not contains(stored, new.parts)]
    outdated = list(_ipv4_outdated(wanted, unwanted, stored))
    was_first = bool(outdated) and outdated[0][0] is stored[0]
    removals = list(_ipv4_removals(outdated, wanted, stored))
    if is_complete and was_first and len(outdated) == 1:  # another removal could change which route is first
        successors = [new for new in missing if new.overlaps(stored[0]) and not new.appends]
        if successors:
            yield _replacement(successors[-1], removals)
            yield from (_addition(new, None) for new in missing if new is not successors[-1])
            return
    additions = []
    for new in missing:
        # An edit of options must not take the traffic from the route in front.
        stays_behind = not was_first and any(new.overlaps(part) and not old.appends for part, old in outdated)
        flags = NLM_F_CREATE | NLM_F_APPEND if new.appends or stays_behind else NLM_F_CREATE
        additions.append(_addition(new, flags if outdated else None))
        if not flags & NLM_F_APPEND and any(part.removes(new.parts[0]) for part, _ in outdated):
            removals = list(map(_early, removals))
    yield from (*removals, *additions)


def _ipv4_outdated(
    wanted: Sequence[Configured], unwanted: Sequence[Configured], stored: Sequence[Stored]
) -> Iterator[tuple[Stored, Configured]]:
    """Our routes in the kernel that must go, each with its configured route."""
    for part in stored:
        tuned = (known for known in (*unwanted, *wanted) if known.tuned and known.tuned.matches(part))
        if _owner(part, wanted) is None and (owner := _owner(part, unwanted) or next(tuned, None)):
            yield part, owner


def _ipv4_removals(
    outdated: Sequence[tuple[Stored, Configured]], wanted: Sequence[Configured], stored: Sequence[Stored]
) -> Iterator[Step]:
    """Remove the outdated routes. A wanted route that a request would match is removed first, and added again."""
    left, removals, additions = list(stored), [], list[Step]()
    neighbors = [*stored, *(new.parts[0] for new in wanted)]
    for part, owner in outdated:
        message = RTM_DELROUTE, 0, part.removal(neighbors)
        matched = [other for other in left[: left.index(part)] if part.removes(other)]
        own = [new for other in matched if (new := _owner(other, wanted))]
        if len(own) < len(matched):
            yield Step(Phase.BLOCKED, owner.entry, message)
            continue
        removals += [Step(Phase.REMOVE, owner.entry, message)] * (len(own) + 1)
        additions += (_addition(new, NLM_F_CREATE) for new in own)
        left = [other for other in left if other not in (part, *matched)]
    yield from (*map(_early, removals), *reversed(additions)) if additions else removals


def _ipv6_changes(
    wanted: Sequence[Configured], unwanted: Sequence[Configured], stored: Sequence[Stored], *, is_complete: bool
) -> Iterator[Step]:
    """The kernel joins the routes of a slot that have gateways. It refuses a hop that it has, whatever the options.

    It lists joined hops with the protocol of the first one, and omits the routes that it stores between them. So
    removals are made from the configuration: their protocol protects the hops of other programs.
    """
    old_parts = [(part, old) for old in unwanted for part in old.parts]
    # An edited route may look right, because `expires` and the options of later hops are not compared.
    changed = [
        new for new in wanted if not contains(stored, new.parts) or any(new.has_hop_of(part) for part, _ in old_parts)
    ]
    if is_complete and len(wanted) == len(changed) == 1 and len(unwanted) <= 1:
        new, old = wanted[0], (unwanted or wanted)[0]
        if _ipv6_can_replace(old, new, stored):
            yield _replacement(new, [_ipv6_removal(part, old, stored) for part in old.parts])
            return
    for part, old in old_parts:
        removal = _ipv6_removal(part, old, stored)
        if removal.phase is not Phase.BLOCKED or any(map(part.is_version_of, stored)):
            yield _early(removal) if any(new.has_hop_of(part) for new in wanted) else removal
    had_route = any(old.has_version(part) for old in (*unwanted, *changed) for part in stored)
    for new in changed:
        others = [other for other in wanted if other is not new]
        # The kernel refuses all hops if it has one of them, and an edited route may have some that it does not list.
        found = (*stored, *new.parts) if any(new.has_hop_of(part) for part, _ in old_parts) else stored
        for part in new.parts:
            is_removed = any(part.is_version_of(old_part) for old_part, _ in old_parts)
            is_there = not is_removed and any(part.is_version_of(hop) and not _owner(hop, others) for hop in found)
            if is_there and (removal := _ipv6_removal(part, new, stored)).phase is not Phase.BLOCKED:
                yield _early(removal)
        yield _addition(new, NLM_F_CREATE if had_route else None)


def _ipv6_can_replace(old: Configured, new: Configured, stored: Sequence[Stored]) -> bool:
    """The kernel replaces the first route that is like the new one in having a gateway, or else the first of all."""
    if not stored or not old.has_version(stored[0]):
        return False
    if stored[0].hops[0].gateway or new.parts[0].hops[0].gateway:
        return len(stored) <= len(old.parts) and all(map(old.has_version, stored))
    return not any(map(new.has_hop_of, stored[1:]))


def _ipv6_removal(part: Stored, owner: Configured, stored: Sequence[Stored]) -> Step:
    first = next((found for found in stored if part.is_version_of(found) or part.removes(found)), part)
    phase = Phase.REMOVE if part.is_version_of(first) else Phase.BLOCKED
    return Step(phase, owner.entry, (RTM_DELROUTE, 0, part.removal()))


def _owner(part: Stored, among: Sequence[Configured]) -> Configured | None:
    return next((known for known in among if known.has(part)), None)


def _addition(new: Configured, flags: int | None) -> Step:
    """`flags`: None for those that the configuration asks for."""
    kind, usual, body = new.message
    return Step(Phase.ADD, new.entry, (kind, usual if flags is None else flags, body))


def _replacement(new: Configured, removals: Sequence[Step]) -> Step:
    return _addition(new, NLM_F_CREATE | NLM_F_REPLACE)._replace(if_refused=removals)


def _early(step: Step) -> Step:
    """Let a removal come before the additions."""
    return step._replace(phase=Phase.MAKE_ROOM) if step.phase is Phase.REMOVE else step
