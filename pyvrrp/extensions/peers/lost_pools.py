"""Finds the virtual servers that a master has lost, and that its backup can serve."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from pyvrrp.model.config import Config
from pyvrrp.model.tracked_pools import Health
from pyvrrp.observe.others import LostPools, OtherInstance

_MAX_NAMES: Final = 20


class InstancePools(NamedTuple):
    """The checked virtual servers of a sync group or single instance."""

    instance: str
    """The instance, or the first member."""
    virtual_servers: Mapping[str, str]
    """Their names in `show`, by their names in the log."""
    is_tracked: bool


def instance_pools(config: Config) -> Iterator[InstancePools]:
    """Virtual servers with `ha_suspend` are left out, because a backup has only old results for them."""
    if not config.virtual_servers:  # then the classes for LVS are not loaded
        return
    from pyvrrp.config.tracked_pools import checked_virtual_servers

    for members, virtuals in checked_virtual_servers(config):
        if keys := [virtual.key for virtual in virtuals if not virtual.ha_suspend]:
            names = {str(key): str(key.endpoint or key) for key in keys}
            yield InstancePools(members[0].name, names, any(member.track_virtual_servers for member in members))


class Side(NamedTuple):
    """What one director has reported."""

    instances: Mapping[str, OtherInstance]
    """By their names on this director."""
    health: Mapping[str, object]
    """By virtual server."""


def lost_pools(groups: Sequence[InstancePools], here: Side, there: Side) -> Iterator[LostPools]:
    """The lost virtual servers of the instances that are MASTER on one side, and BACKUP on the other."""
    for instance, names, is_tracked in groups:
        state = here.instances[instance].state if instance in here.instances else ""
        master, backup = (here, there) if state == "MASTER" else (there, here)
        active, standby = master.instances.get(instance), backup.instances.get(instance)
        if not active or not standby or (active.state, standby.state) != ("MASTER", "BACKUP") or standby.problem:
            continue
        lost = [name for name in names if master.health.get(name) == Health.LOST]
        if served := [names[name] for name in lost if backup.health.get(name) == Health.SERVING]:
            yield LostPools(
                instance=instance,
                state=state,
                failover_name=active.sync_group or active.name,
                virtual_servers=tuple(served[:_MAX_NAMES]),
                count=len(served),
                has_lost_all=len(lost) == len(names),
                is_tracked=is_tracked,
            )
