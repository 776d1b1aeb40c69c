"""Instances that fail over together: the members of a sync group, or one instance that is in none."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pyvrrp.model.scripts import Command
    from pyvrrp.model.vrrp import SyncGroup, VrrpInstance


class FailoverGroup(NamedTuple):
    members: tuple[VrrpInstance, ...]
    """In the order in which the sync group lists them."""
    sync_group: SyncGroup | None = None

    @property
    def name(self) -> str:
        """The name in commands: that of the sync group, if there is one."""
        return self.members[0].name if self.sync_group is None else self.sync_group.name

    @property
    def member_names(self) -> tuple[str, ...]:
        return tuple(member.name for member in self.members)

    @property
    def blocks(self) -> tuple[VrrpInstance | SyncGroup, ...]:
        """The members and their sync group. Each of them can have notify scripts and options."""
        return self.members if self.sync_group is None else (*self.members, self.sync_group)

    @property
    def run_units(self) -> tuple[str, ...]:
        """The units that run while the members are master."""
        return run_units_of(self.blocks)

    @property
    def master_scripts(self) -> tuple[Command, ...]:
        """The notify scripts that run when the members become master."""
        return master_scripts_of(self.blocks)


def group_instances(instances: Iterable[VrrpInstance], sync_groups: Iterable[SyncGroup]) -> Iterator[FailoverGroup]:
    """Yield each sync group that has one of these instances, and then each other instance alone."""
    remaining = {instance.name: instance for instance in instances}
    for sync_group in sync_groups:
        members = tuple(remaining.pop(name) for name in sync_group.members if name in remaining)
        if members:
            yield FailoverGroup(members, sync_group)
    for instance in remaining.values():
        yield FailoverGroup((instance,))


def run_units_of(blocks: Iterable[VrrpInstance | SyncGroup]) -> tuple[str, ...]:
    """Return each unit of `run_unit` once."""
    units = (unit for block in blocks if block.options is not None for unit in block.options.run_unit)
    return tuple(dict.fromkeys(units))


def master_scripts_of(blocks: Iterable[VrrpInstance | SyncGroup]) -> tuple[Command, ...]:
    """Return the scripts of `notify_master` and `notify`."""
    hooks = (block.notify for block in blocks if block.notify is not None)
    return tuple(script for hook in hooks for script in (hook.notify_master, hook.notify) if script is not None)
