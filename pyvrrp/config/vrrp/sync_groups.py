"""Reads vrrp_sync_group blocks."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from pyvrrp.config.interfaces import InterfaceUse
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.values import scalars, switch
from pyvrrp.config.vrrp.options import read_options
from pyvrrp.config.vrrp.tracking import DEFINED_BY, Definitions, read_notify, read_tracked, read_tracked_interfaces
from pyvrrp.config.vrrp.weights import drop_owner_weights
from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.tracked import Tracked
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance

WEIGHTS: Final = ("sync_group_tracking_weight", "global_tracking")
"""Keywords of a sync group that allow weights for its members."""


def build_sync_groups(
    blocks: Mapping[str, tuple[int, Statement]],
    instances: Mapping[str, VrrpInstance],
    invalid: Collection[str],
    defined: Definitions,
    problems: Problems,
    uses: list[InterfaceUse],
) -> tuple[SyncGroup, ...]:
    """The groups with at least one valid member. `invalid` has the names of instances that are not valid."""
    taken: dict[str, str] = {}
    groups = []
    for name, (position, block) in blocks.items():
        tracked: dict[str, tuple[Tracked, ...]] = {}
        members: list[Statement] | None = None
        weights = False
        for child in block.children:
            word = child.word
            if word == "group":
                if members is not None:
                    message = f"sync group {name} has more than one list of members"
                    problems.error(child.line, message, "the first one is used")
                else:
                    members = child.children
            elif word == "track_interface":
                tracked[word] = read_tracked_interfaces(child, name, None, problems, uses)
            elif word in DEFINED_BY:
                tracked[word] = tracked.get(word, ()) + read_tracked(child, position, name, defined, problems)
            weights |= word in WEIGHTS
        found = _members(name, members or (), instances, invalid, taken, problems)
        if not found:
            message = f"sync group {name} has no members"
            suggestion = "list its instances in a block `group { … }`" if members is None else None
            problems.error(block.line, message, "it is ignored", suggestion=suggestion, minor=members is not None)
            continue
        if len(found) == 1:
            # Such a group can be useful for its scripts, emails and trackers.
            is_used = any(child.word not in ("group", *WEIGHTS) for child in block.children)
            severity = Severity.NOTICE if is_used else Severity.WARNING
            message, effect = f"sync group {name} has only one member", "there is nothing to synchronize"
            problems.add(block.line, severity, message, effect, kind=ProblemClass.GENERAL, harmless=is_used, minor=True)
        values = scalars(block)
        group = SyncGroup(
            name=name,
            members=tuple(found),
            sync_group_tracking_weight=weights,
            notify=read_notify(block),
            smtp_alert=switch(values, "smtp_alert"),
            notify_priority_changes=switch(values, "notify_priority_changes"),
            options=read_options(block, problems),
            **tracked,
        )
        groups.append(drop_owner_weights(group, [instances[member] for member in found], block, problems))
    return tuple(groups)


def _members(
    group: str,
    lines: Collection[Statement],
    instances: Mapping[str, VrrpInstance],
    invalid: Collection[str],
    taken: dict[str, str],
    problems: Problems,
) -> list[str]:
    found = []
    for line in lines:
        for at, name in enumerate(line.words):
            if name in invalid:
                problems.notice(
                    line.line, f"vrrp_instance {name} is not valid", f"sync group {group} does not contain it", word=at
                )
            elif name not in instances:
                suggestion = problems.names.did_you_mean(name, instances)
                message = f"vrrp_instance {name} does not exist"
                effect = f"sync group {group} does not contain it"
                problems.error(line.line, message, effect, word=at, suggestion=suggestion, removes=line.word)
            elif name in taken:
                message = f"instance {name} is already in sync group {taken[name]}"
                problems.error(line.line, message, "it stays in that group", word=at)
            else:
                taken[name] = group
                found.append(name)
    return found
