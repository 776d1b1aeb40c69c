"""Computes when another director can take over from a VRRP worker that sends no advertisements."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from pyvrrp.core.notes import Kind, Note
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.core.vrrp.timing import master_down_interval, skew_time
from pyvrrp.model.vrrp import State, VrrpInstance
from pyvrrp.observe.codec import from_json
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
    # Running daemons of the first releases import this module, and have their own class of snapshots.
    is_resuming = getattr(instance, "resuming", False) or any(address.present for address in instance.addresses)
    return instance.state != State.MASTER.name and is_resuming


def acts_as_master(instance: Mapping[str, Any]) -> bool:
    """`InstanceSnapshot.acts_as_master` for an instance as JSON."""
    has_addresses = any(address.get("present") for address in instance["addresses"])
    return instance["state"] == State.MASTER.name or bool(instance.get("resuming")) or has_addresses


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
        addresses = tuple(replace(address, present=False) for address in instance.addresses)
        state = State.BACKUP.name if instance.is_master else instance.state
        return replace(instance, state=state, resuming=False, addresses=addresses)

    instances = tuple(released(instance) if expired(instance) else instance for instance in snapshot.instances)
    return replace(snapshot, instances=instances)


def without_masters(snapshot: bytes, names: set[str]) -> tuple[bytes, list[Note]]:
    """The snapshot of a dead worker, as JSON, after these instances have lost their addresses, and notes about it."""
    status, fault = json.loads(snapshot), State.FAULT.name
    notes, why = [], "no VRRP worker could advertise in time"
    for instance in status["instances"]:
        if instance["name"] in names:
            if acts_as_master(instance):
                text, after = f"{State.MASTER.name} to {fault}", ((Kind.WORKER, "vrrp"),)
                notes.append(
                    Note(kind=Kind.STATE, subject=instance["name"], text=text, why=why, after=after, state=fault)
                )
            if instance["state"] == State.MASTER.name:  # these were its own
                instance["master_address"] = instance["master_priority"] = None
            instance["state"], instance["resuming"] = fault, False
            instance["addresses"] = [address | {"present": False} for address in instance["addresses"]]
    for group in status["sync_groups"]:
        if not names.isdisjoint(group["members"]):
            group["state"] = fault
    return json.dumps(status).encode(), notes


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
