"""Describes a state machine for `pyvrrp show`, and for the worker that replaces this one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyvrrp.core.vrrp.other_masters import SplitBrain
from pyvrrp.core.vrrp.receiver import ReceivedAdvert
from pyvrrp.core.vrrp.resources import routing_snapshots
from pyvrrp.core.vrrp.snapshot import TIMEOUT_INTERVALS, AddressSnapshot, Cause, InstanceSnapshot
from pyvrrp.core.vrrp.unit_checks import describe_unnamed
from pyvrrp.model.vrrp import State, describe_own_addresses, describe_unreachable
from pyvrrp.sentences import listing
from pyvrrp.time_units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.machine import Machine


def take_snapshot(machine: Machine, group: str | None, listens_from: Micros = 0) -> InstanceSnapshot:
    """`listens_from`: when this worker begins to read advertisements."""
    instance, config = machine.instance, machine.config
    known = _master_advert(machine)
    split_brain = _split_brain(machine)
    master_address, master_priority = None, None
    if machine.state is State.MASTER:
        master_address, master_priority = instance.source, instance.priority
    elif known:
        master_address, master_priority = known.source, known.priority
    number, last_sequences = instance.receiver.state()
    present, advertised = machine.present_resources, frozenset(instance.advertised)
    count = len(config.virtual_ipaddress)
    return InstanceSnapshot(
        name=config.name,
        state=machine.state.name,
        since=instance.since,
        cause=instance.cause,
        detail=instance.detail,
        interface=config.interface,
        vmac=None if config.vmac is None else config.vmac.name,
        virtual_router_id=config.virtual_router_id,
        version=config.version,
        priority=config.priority,
        effective_priority=instance.priority,
        priority_sum=instance.priority_sum,
        advert_int=config.advert_int,
        master_advert_int=instance.current_master.interval,
        preempt=config.preempt,
        master_address=None if master_address is None else str(master_address),
        master_priority=master_priority,
        last_advert=instance.current_master.last_advert_at,
        last_reject=instance.receiver.last_reject,
        last_reject_source=instance.receiver.last_reject_source,
        last_reject_counter=instance.receiver.last_reject_counter,
        last_reject_at=instance.receiver.rejected_at,
        last_reject_membership=instance.receiver.rejected_membership,
        strangers=tuple(instance.strangers.by_source.values()),
        master_expires=_master_expires(machine, listens_from),
        master_lacks=_master_lacks(machine),
        second_master=None if split_brain is None else split_brain.describe(),
        second_master_address=None if split_brain is None else split_brain.second,
        second_master_reason=None if split_brain is None else split_brain.reason,
        second_master_membership=None if split_brain is None else split_brain.membership,
        failover=config.failover.value,
        warnings=_warnings(machine),
        faults=tuple(f"{cause.value}: {text}" for cause, text in machine.faults.items())
        + tuple(f"waiting for the first result of script {name}" for name in machine.awaited_scripts),
        fault_causes=(*machine.faults, *(Cause.STARTUP for _ in machine.awaited_scripts)),
        lost_devices=instance.lost_devices() if machine.faults else (),
        sync_group=group,
        addresses=tuple(
            AddressSnapshot(
                address=str(address.interface),
                dev=address.dev,
                advertised=place < count and address.address in advertised,
                present=address in present,
            )
            for place, address in enumerate(config.addresses)
        ),
        routing=routing_snapshots(instance.resources.wanted, present),
        unit_checks=tuple(
            (kind.value, name, instance.unit_checks.describe((kind, name))) for kind, name in instance.idle_checks
        ),
        gives_way=instance.gives_way,
        resumed_priority=instance.resumed_priority,
        resuming=instance.keeps_resources,
        track_virtual_servers=None if instance.pools is None else instance.pools.snapshot(),
        track_gateway=None if instance.gateway is None else instance.gateway.snapshot(),
        stats=instance.stats,
        auth_number=number,
        auth_marks=last_sequences,
        transitions=machine.transitions,
        transition_counts=tuple((*key, count) for key, count in machine.transition_counts.items()),
        garp_delay=config.garp.delay,
        source_address=None if instance.source is None else str(instance.source),
        trackers=instance.describe_trackers(machine.state),
        seen_priority=instance.current_master.seen_priority,
    )


def _master_advert(machine: Machine) -> ReceivedAdvert | None:
    """The last advertisement of the director that this one regards as the master."""
    master = machine.instance.current_master
    if machine.follows_master and master.two_masters:
        return master.two_masters[0]
    heard_at = master.last_advert_at
    if machine.state is State.BACKUP and heard_at is not None and heard_at < machine.instance.since:
        return None  # a director that was master before this one
    return master.advert


def _master_expires(machine: Machine, listens_from: Micros) -> Micros | None:
    """When the silence is long enough to show a director in FAULT that nobody is master."""
    if machine.state is not State.FAULT:
        return None
    master = machine.instance.current_master
    heard_at, interval = master.overheard
    silent_since = max(heard_at, machine.instance.since, listens_from)
    return silent_since + TIMEOUT_INTERVALS * max(interval, master.interval, SECOND)


def _split_brain(machine: Machine) -> SplitBrain | None:
    """The split brain that this director is a part of, or that it observes as BACKUP."""
    second = machine.master.second_master
    if second.is_certain:
        this_director = f"{machine.instance.source} (this director)"
        return SplitBrain(this_director, str(second.source), second.reason, second.membership)
    if machine.follows_master and machine.instance.current_master.two_masters:
        rightful, other = machine.instance.current_master.two_masters
        reason = "this director hears both; run pyvrrp doctor on them, and check the network between them"
        return SplitBrain(str(rightful.source), str(other.source), reason)
    return None


def _differing_advert(machine: Machine) -> ReceivedAdvert | None:
    """The advertisement of the master that this director follows, if its addresses differ from ours."""
    master, receiver = machine.instance.current_master, machine.instance.receiver
    if not machine.follows_master or master.advert is None or master.advert.addresses == machine.instance.advertised:
        return None
    was_refused = receiver.last_reject_source == str(master.advert.source)
    if was_refused and (receiver.rejected_at or 0) > (master.last_advert_at or 0):
        return None  # these are its addresses before a reload
    return master.advert


def _master_lacks(machine: Machine) -> tuple[str, ...]:
    if (master := _differing_advert(machine)) is None:
        return ()
    known = {*master.addresses, *machine.config.own_addresses}
    return tuple(str(address) for address in machine.instance.advertised if address not in known)


def _warnings(machine: Machine) -> tuple[str, ...]:
    instance = machine.instance
    found = [] if (text := describe_unreachable(machine.config)) is None else ["; ".join(text)]
    found += describe_own_addresses(machine.config)
    if machine.state is State.FAULT:
        found += describe_unnamed(machine.config, instance.tracker_results)
    if (master := _differing_advert(machine)) is not None:
        ours = set(instance.advertised)
        missing = listing(_master_lacks(machine))
        more = listing(address for address in master.addresses if address not in ours)
        if missing:
            found.append(f"{master.source} is master, but does not have {missing}: make virtual_ipaddress equal")
        elif more:
            found.append(f"{master.source} is master, and also has {more}: make virtual_ipaddress equal")
    return tuple(found)
