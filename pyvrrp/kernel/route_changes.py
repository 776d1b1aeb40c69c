"""Finds the messages that change the kernel's routes or rules in one slot to the wanted ones, without a gap.

A request to remove an entry matches the first one with the given options, whatever other options that one has. So a
route whose options have changed is replaced in place. Other entries are added before the old ones are removed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple, TypeAlias

from pyvrrp.errors import KernelFault
from pyvrrp.kernel.netlink import NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE, Message
from pyvrrp.kernel.route_comparison import Slot, Stored, contains, with_all_metrics
from pyvrrp.kernel.route_messages import RTM_DELROUTE, RTM_DELRULE
from pyvrrp.model.routing import Route, Rule


class Configured(NamedTuple):
    """An entry of the old or the new configuration."""

    entry: Route | Rule
    message: Message
    """The message that adds it."""
    parts: list[Stored]

    @property
    def slot(self) -> Slot:
        return self.parts[0].slot

    @property
    def is_rule(self) -> bool:
        return isinstance(self.entry, Rule)

    def overlaps(self, stored: Stored) -> bool:
        return any(map(stored.overlaps, self.parts))

    def has(self, stored: Stored) -> bool:
        return any(map(stored.matches, self.parts))

    def has_version(self, stored: Stored) -> bool:
        return any(map(stored.is_version_of, self.parts))

    def has_hop_of(self, stored: Stored) -> bool:
        """For IPv6, where each part has one hop."""
        return any(part.hops[0].has_same_target(stored.hops[0]) for part in self.parts)


_Outdated: TypeAlias = Sequence[tuple[Stored, Configured]]
"""Entries of the kernel that must go, each with the configured entry of which it is a version."""


class Phase(IntEnum):
    """The order of the messages."""

    MAKE_ROOM = 0
    ADD = 1
    REMOVE = 2


class Step(NamedTuple):
    phase: Phase
    entry: Route | Rule
    message: Message
    replaced: _Outdated = ()

    @property
    def fallback(self) -> list[Step]:
        """The steps that remove the old route, if the kernel refuses to replace it."""
        return [_removal(part, owner) for part, owner in self.replaced]

    @property
    def operation(self) -> str:
        return f"{'add' if self.phase is Phase.ADD else 'remove'} {self.entry.text}"

    @property
    def harmless(self) -> KernelFault:
        """The error which means that the step was not necessary."""
        return KernelFault.PRESENT if self.phase is Phase.ADD else KernelFault.ABSENT


def changes(
    wanted: Sequence[Configured],
    unwanted: Sequence[Configured],
    stored: Sequence[Stored],
    rewritten: Collection[Route | Rule],
    old_priorities: Collection[int],
) -> Iterator[Step]:
    """The steps for one slot. `stored` has the kernel's entries. Those that are like no configured one stay.

    `rewritten`: routes that are replaced although they look right, if they are alone in their slot.
    `old_priorities`: those of the unwanted rules in all slots.
    """
    missing = [new for new in wanted if not contains(stored, new.parts)]
    outdated = [
        (part, owner)
        for part in stored
        if not any(new.has(part) for new in wanted)
        and (owner := next((known for known in (*unwanted, *wanted) if known.has_version(part)), None))
    ]
    entry = (wanted or unwanted)[0].entry
    if isinstance(entry, Rule):
        # With NLM_F_EXCL, the kernel takes the old rule for the new one if it differs by `not`, or has more selectors.
        yield from (_addition(new, NLM_F_CREATE if entry.priority in old_priorities else None) for new in missing)
        yield from (_removal(part, owner) for part, owner in outdated)
    elif entry in rewritten and len(wanted) == 1 and not missing and len(stored) == len(wanted[0].parts):
        yield _replacement(wanted[0], ())
    elif entry.version == 4:
        yield from _ipv4_changes(stored, missing, outdated)
    else:
        yield from _ipv6_changes(wanted, unwanted, stored, missing, outdated)


def _ipv4_changes(stored: Sequence[Stored], missing: Sequence[Configured], outdated: _Outdated) -> Iterator[Step]:
    """The kernel can only replace the first route of a slot. With `append`, that may be one of another program."""
    if outdated and outdated[0][0] is stored[0]:
        successors = [new for new in missing if new.overlaps(stored[0]) and not new.message[1] & NLM_F_APPEND]
        if successors:
            yield _replacement(successors[-1], outdated[:1])
            missing, outdated = [new for new in missing if new is not successors[-1]], outdated[1:]
    for new in missing:
        comes_behind = any(new.overlaps(part) or new.message[1] & NLM_F_EXCL for part, _ in outdated)
        yield _addition(new, NLM_F_CREATE | NLM_F_APPEND if comes_behind else None)
    for part, owner in outdated:
        yield _removal(part, owner)


def _ipv6_changes(
    wanted: Sequence[Configured],
    unwanted: Sequence[Configured],
    stored: Sequence[Stored],
    missing: Sequence[Configured],
    outdated: _Outdated,
) -> Iterator[Step]:
    """The kernel joins the routes of a slot that have gateways. It refuses a hop that it has, whatever the options."""
    old_parts = [(part, old) for old in unwanted for part in old.parts]
    # An edited route may look right, because `expires` and the options of later hops are not compared.
    changed = [new for new in wanted if new in missing or any(new.has_hop_of(part) for part, _ in old_parts)]
    if len(wanted) == len(changed) == 1:
        (new,) = changed
        is_alone = len(stored) == len(outdated) + sum(map(new.has, stored))
        if is_alone and any(map(new.overlaps, stored)):
            yield _replacement(new, outdated)
            return
    for new in changed:
        for part in filter(new.has_hop_of, stored):
            if not any(other.has(part) for other in wanted if other is not new):
                yield _removal(part, new, Phase.MAKE_ROOM)
        yield _addition(new, NLM_F_CREATE if outdated else None)
    # The kernel does not list a hop with our protocol if it has joined a route of another program.
    joinable = ((part, old) for part, old in old_parts if part.hops[0].gateway)
    unlisted = [(part, old) for part, old in joinable if not any(map(part.is_version_of, stored))]
    for part, owner in (*outdated, *unlisted):
        if not any(new.has_hop_of(part) for new in wanted):
            yield _removal(part, owner)


def _addition(new: Configured, flags: int | None) -> Step:
    """`flags`: None for those that the configuration asks for."""
    kind, usual, body = new.message
    return Step(Phase.ADD, new.entry, (kind, usual if flags is None else flags, body))


def _replacement(new: Configured, replaced: _Outdated) -> Step:
    return _addition(new, NLM_F_CREATE | NLM_F_REPLACE)._replace(replaced=replaced)


def _removal(part: Stored, owner: Configured, phase: Phase = Phase.REMOVE) -> Step:
    if owner.is_rule:
        return Step(phase, owner.entry, (RTM_DELRULE, 0, part.body))
    body = with_all_metrics(part.body) if owner.entry.version == 4 else part.body
    return Step(phase, owner.entry, (RTM_DELROUTE, 0, body))
