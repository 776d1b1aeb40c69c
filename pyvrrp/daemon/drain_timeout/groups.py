"""The instances that drain together: a sync group, or an instance that is in none."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.units import Micros


class Group(NamedTuple):
    name: str
    instances: list[VrrpInstance]

    @property
    def timeout(self) -> Micros:
        return max(instance.drain_timeout or 0 for instance in self.instances)

    def states(self, by_name: Mapping[str, InstanceSnapshot]) -> list[InstanceSnapshot]:
        return [by_name[instance.name] for instance in self.instances if instance.name in by_name]


def draining_groups(config: Config) -> list[Group]:
    """The groups in which an instance has `drain_timeout`."""
    group_of = {member: group.name for group in config.vrrp_sync_groups for member in group.members}
    groups: dict[tuple[str, bool], Group] = {}
    for instance in config.vrrp_instances:
        name = group_of.get(instance.name, instance.name)
        groups.setdefault((name, instance.name in group_of), Group(name, [])).instances.append(instance)
    return [group for group in groups.values() if group.timeout]
