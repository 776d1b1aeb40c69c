"""Computes when another director can take over from a VRRP worker that sends no advertisements."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from pyvrrp.core.notes import Kind, Note
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.core.vrrp.timing import master_down_interval, skew_time
from pyvrrp.model.vrrp import State, VrrpInstance
from pyvrrp.observe.codec import from_json, to_json_text
from pyvrrp.time_units import Micros

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot


def takeover_time(instance: VrrpInstance, silent_since: Micros) -> Micros:
    """The earliest time at which a BACKUP with the same or a lower priority becomes MASTER.

    Its master down interval began with the last advertisement, which was sent up to one interval before `silent_since`.
    """
    down = master_down_interval(instance.version, instance.priority, instance.advert_int, instance.down_timer_adverts)
    return silent_since + down - instance.advert_int


def undecided(instance: InstanceSnapshot) -> bool:
    """Whether a restarted worker continues a master of the old one, but has not sent an advertisement for it yet."""
    return instance.acts_as_master and not instance.is_master


def without_expired(snapshot: VrrpSnapshot, takeover_times: Mapping[str, Micros], now: Micros) -> VrrpSnapshot:
    """The snapshot for a worker that starts now.

    A master keeps its state and its addresses only if the worker can send an advertisement before another director
    takes over. The worker listens for one skew time first.
    """

    def expired(instance: InstanceSnapshot) -> bool:
        at = takeover_times.get(instance.name)
        skew = skew_time(instance.version, instance.effective_priority, instance.advert_int)
        return at is not None and now + skew > at

    def released(instance: InstanceSnapshot) -> InstanceSnapshot:
        return _without_addresses(instance, State.BACKUP.name if instance.is_master else instance.state)

    instances = tuple(released(instance) if expired(instance) else instance for instance in snapshot.instances)
    return replace(snapshot, instances=instances)


def without_masters(snapshot: bytes, names: set[str]) -> tuple[bytes, list[Note]]:
    """The snapshot of a dead worker, as JSON, after these instances have lost their addresses, and notes about it."""
    before, fault = read_snapshot(snapshot) or VrrpSnapshot(), State.FAULT.name

    def in_fault(instance: InstanceSnapshot) -> InstanceSnapshot:
        if instance.is_master:  # these were its own
            instance = replace(instance, master_address=None, master_priority=None)
        return _without_addresses(instance, fault)

    instances = tuple(in_fault(instance) if instance.name in names else instance for instance in before.instances)
    groups = tuple(
        group if names.isdisjoint(group.members) else replace(group, state=fault) for group in before.sync_groups
    )
    notes = [
        Note(
            kind=Kind.STATE,
            subject=instance.name,
            text=f"{State.MASTER.name} to {fault}",
            why="no VRRP worker could advertise in time",
            after=((Kind.WORKER, "vrrp"),),
            state=fault,
        )
        for instance in before.instances
        if instance.name in names and instance.acts_as_master
    ]
    return to_json_text(replace(before, instances=instances, sync_groups=groups)).encode(), notes


def _without_addresses(instance: InstanceSnapshot, state: str) -> InstanceSnapshot:
    addresses = tuple(replace(address, present=False) for address in instance.addresses)
    return replace(instance, state=state, resuming=False, addresses=addresses)


def has_decided(snapshot: bytes | None) -> bool:
    """Whether the worker with this snapshot has advertised for all its masters. False if this is not known."""
    try:
        state = read_snapshot(snapshot)
    except MemoryError:  # the snapshot may be large
        return False
    return state is not None and not any(map(undecided, state.instances))


def read_snapshot(text: bytes | None) -> VrrpSnapshot | None:
    """Read the snapshot of a VRRP worker. None if there is none, or if it is damaged."""
    try:
        return None if text is None else from_json(VrrpSnapshot, json.loads(text), lenient=True)
    except ValueError:
        return None


def instances_in(text: bytes | None) -> tuple[InstanceSnapshot, ...]:
    """The instances in the snapshot of a VRRP worker. Empty if there is none, or if it is damaged."""
    snapshot = read_snapshot(text)
    return () if snapshot is None else snapshot.instances
