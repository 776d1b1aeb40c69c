"""Applies rules for weights that depend on more than one block.

Weights cannot be used for the members of a sync group, because all members must change their state together. Nor can
they be used with priority 255, because the priority of an address owner never changes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement, last_line
from pyvrrp.errors import ProblemClass
from pyvrrp.model.tracked import (
    Tracked,
    Tracker,
)
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance

DEFAULT_FILE_WEIGHT: Final = 1


def drop_owner_weights(
    group: SyncGroup, members: Iterable[VrrpInstance], block: Statement, problems: Problems
) -> SyncGroup:
    """Remove the weights of a sync group if a member has priority 255."""
    owner = next((member for member in members if member.is_owner), None)
    if owner is None:
        return group
    changes: dict[str, Any] = {}
    for kind in Tracker:
        lines: tuple[Tracked, ...] = getattr(group, kind)
        for track in lines:
            if track.weight:
                fixed = f"{owner.name} has priority {owner.priority}, which never changes"
                message = f"{kind} {track.name} has a weight, but {fixed}"
                problems.warning(block.line, message, "the weight is ignored", minor=True)
        if lines:
            changes[kind] = tuple(replace(track, weight=0) for track in lines)
    return replace(group, **changes)


def with_group_tracking(
    instances: Mapping[str, VrrpInstance],
    groups: Iterable[SyncGroup],
    blocks: Mapping[str, tuple[int, Statement]],
    problems: Problems,
) -> tuple[VrrpInstance, ...]:
    """Add the trackers of each sync group to its members. If a member has the same tracker, its weight is replaced."""
    group_of = {member: group for group in groups for member in group.members}
    merged = []
    for name, instance in instances.items():
        group, block = group_of.get(name), blocks[name][1]
        if instance.is_owner:
            instance = _without_weights(instance, f"its priority {instance.priority} never changes", block, problems)
        elif group is not None and not group.sync_group_tracking_weight:
            reason = f"it would change the priority of {name}, but not of the others in {group.name}"
            instance = _without_weights(instance, reason, block, problems)
        merged.append(instance if group is None else _merge(instance, group, block, problems))
    return tuple(merged)


def _without_weights(instance: VrrpInstance, reason: str, block: Statement, problems: Problems) -> VrrpInstance:
    """Remove trackers with a weight, like keepalived.

    Interfaces and processes keep their weights. Files with the default weight stay, and get weight 0.
    """
    changes: dict[str, tuple[Tracked, ...]] = {}
    for kind in (Tracker.INTERFACE, Tracker.SCRIPT, Tracker.FILE, Tracker.BFD):
        lines: tuple[Tracked, ...] = getattr(instance, kind)
        kept = []
        for track in lines:
            if not track.weight:
                kept.append(track)
                continue
            effect = "the line is ignored"
            if kind is Tracker.INTERFACE:
                effect = "the weight is kept"
                kept.append(track)
            elif kind is Tracker.FILE and track.weight == DEFAULT_FILE_WEIGHT:
                effect = "weight 0 is used: a number other than 0 puts the instance into FAULT"
                kept.append(replace(track, weight=0))
            is_tracked = bool(kept) and kept[-1].name == track.name
            suggestion = f"move {kind} to the sync group, or write weight 0" if "others" in reason else None
            message = f"{kind} {track.name} of {instance.name} has a weight, but {reason}"
            problems.warning(last_line(block, kind), message, effect, suggestion=suggestion, minor=is_tracked)
        if len(kept) != len(lines) or tuple(kept) != lines:
            changes[kind] = tuple(kept)
    return replace(instance, **changes) if changes else instance  # type: ignore[arg-type]


def _merge(instance: VrrpInstance, group: SyncGroup, block: Statement, problems: Problems) -> VrrpInstance:
    changes: dict[str, tuple[Tracked, ...]] = {}
    for kind in Tracker:
        ours: tuple[Tracked, ...] = getattr(instance, kind)
        theirs: tuple[Tracked, ...] = getattr(group, kind)
        if not theirs:
            continue
        lines = {track.name: track for track in ours}
        for track in theirs:
            is_own = kind is Tracker.INTERFACE and track.name == instance.interface
            if track.name in lines or is_own:
                message = f"{group.name} and its member {instance.name} both track {track.name}"
                # keepalived reports only interfaces.
                class_ = ProblemClass.GENERAL if kind is Tracker.INTERFACE else ProblemClass.OK
                problems.warning(
                    last_line(block, kind), message, "the weight in the group is used", kind=class_, minor=True
                )
            if not is_own:  # the interface of the instance is always tracked
                lines[track.name] = track
        changes[kind] = tuple(lines.values())
    return replace(instance, **changes) if changes else instance  # type: ignore[arg-type]
