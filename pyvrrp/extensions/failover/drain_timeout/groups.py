"""The instances that drain together: a sync group, or an instance that is in none."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.time_units import Micros

MAX_SEPARATE: Final = 4
"""With more groups, similar ones share a drain. Each drain costs child processes, messages and an nftables table."""


class Group(NamedTuple):
    name: str
    instances: list[VrrpInstance]
    others: int = 0
    """The number of further groups whose instances it has (`merged`)."""

    @property
    def title(self) -> str:
        return f"{self.name} and {self.others} more" if self.others else self.name

    @property
    def timeout(self) -> Micros:
        return max(instance.drain_timeout or 0 for instance in self.instances)

    @property
    def preempt_delay(self) -> Micros:
        return max(instance.preempt_delay for instance in self.instances)

    @property
    def names(self) -> list[str]:
        return [instance.name for instance in self.instances]

    def is_master(self, by_name: Mapping[str, InstanceSnapshot]) -> bool:
        return any(state.is_master for state in self.states(by_name))

    def states(self, by_name: Mapping[str, InstanceSnapshot]) -> list[InstanceSnapshot]:
        return [by_name[instance.name] for instance in self.instances if instance.name in by_name]


def draining_groups(config: Config) -> list[Group]:
    """The groups in which an instance has `drain_timeout`."""
    return [group for group in all_groups(config) if group.timeout]


def all_groups(config: Config) -> list[Group]:
    return [Group(group.name, list(group.members)) for group in config.failover_groups]


def merged(groups: Iterable[Group], key: Callable[[Group], Hashable]) -> list[Group]:
    """Join the groups with the same timeout and key. Like its drain, the result has the name of the first one."""
    similar: dict[Hashable, list[Group]] = {}
    for group in groups:
        similar.setdefault((group.timeout, refusal(group), key(group)), []).append(group)
    return [
        Group(found[0].name, [instance for group in found for instance in group.instances], len(found) - 1)
        for found in similar.values()
    ]


def refusal(group: Group) -> str:
    """Say why its configuration allows no drain; empty if it does."""
    from pyvrrp.extensions.director_drain.survey import check_instances  # both take long to load
    from pyvrrp.observe.control import BadRequestError

    try:
        check_instances(group.instances)
    except BadRequestError as error:
        return str(error)
    return ""
