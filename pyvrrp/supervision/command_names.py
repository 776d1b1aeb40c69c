"""Names in commands that the clients and the daemon share, and messages about wrong ones."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final

from pyvrrp.observe.control import BadRequestError

if TYPE_CHECKING:
    from pyvrrp.model.config import Config

ALLOW_STORED_DATA: Final = "allow-database"
"""The argument that lets a failover test or a drain go on in front of stored data (--allow-stored-data)."""
_LISTED: Final = 20
"""Number of names in a message about an unknown one."""


def describe_known(names: Collection[str]) -> str:
    """``the configuration has a, b``, for a message about an unknown name."""
    if not names:
        return "the configuration has none"
    more = f" and {len(names) - _LISTED} more" if len(names) > _LISTED else ""
    return f"the configuration has {', '.join(list(names)[:_LISTED])}{more}"


def name_problem(name: str, groups: Mapping[str, str | None]) -> str:
    """Say why a name cannot be handed over; empty if it can. `groups` has the sync group of each instance."""
    known = dict.fromkeys([*filter(None, groups.values()), *(alone for alone, group in groups.items() if not group)])
    if name in known:
        return ""
    if name in groups:
        return f"{name} changes its state together with its sync group: use the name {groups[name]}"
    return f"there is no instance or sync group {name}; {describe_known(known)}"


def members_of(config: Config, name: str) -> frozenset[str]:
    """Return the instances that the name stands for.

    Raises BadRequestError if nothing has it, or if it is only a part of a group.
    """
    for group in config.vrrp_sync_groups:
        if group.name == name:
            return frozenset(group.members)
    groups = {member: group.name for group in config.vrrp_sync_groups for member in group.members}
    if problem := name_problem(name, {instance.name: groups.get(instance.name) for instance in config.vrrp_instances}):
        raise BadRequestError(problem)
    return frozenset((name,))
