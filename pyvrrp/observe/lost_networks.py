"""Tells the failure of a whole network from that of one director. The summary and the metrics both use the results."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from pyvrrp.core.vrrp.snapshot import DEVICE_FAULTS, Cause, GatewaySnapshot, InstanceSnapshot
from pyvrrp.model.tracked import Tracker
from pyvrrp.observe.others import SERVICE_FAULTS, OtherDirector, may_be_cut_off, own_addresses
from pyvrrp.time_units import SECOND, Instant, Micros

_NOTICE_DELAY: Final[Micros] = 30 * SECOND
"""A master notices within this time that its connection to another director is dead."""


# ---- The network of the advertisements, which is usually that of the clients.


def find_cut_off_masters(
    instances: Sequence[InstanceSnapshot], others: Sequence[OtherDirector]
) -> dict[str, GatewaySnapshot]:
    """Find the masters that have lost their router and all other directors, and the members of their sync groups.

    A dead router alone does not count, and neither does a lost backup.
    """
    masters = [instance for instance in instances if instance.is_master]
    found: dict[str, GatewaySnapshot] = {}
    groups: dict[str | None, GatewaySnapshot] = {}
    for master in masters:
        gateway = master.track_gateway
        if gateway is None or gateway.router_silent_since is None or not others:
            continue
        if all(_is_lost_too(other, master, gateway.router_silent_since) for other in others):
            found[master.name] = gateway
            if master.sync_group:
                groups[master.sync_group] = gateway
    members = {master.name: groups[master.sync_group] for master in masters if master.sync_group in groups}
    return members | found


def _is_lost_too(other: OtherDirector, master: InstanceSnapshot, router_silent_since: Instant) -> bool:
    if other.is_there:  # they may be connected through another network
        theirs = other.counterparts({master.name: own_addresses(master)}).get(master.name)
        return theirs is not None and theirs.is_cut_off
    if other.problem:  # it does not connect even if the network works
        return False
    # A director that was still connected without the router has shown that the network works.
    return other.since <= router_silent_since + _NOTICE_DELAY


# ---- Another network, such as that of the real servers.


def find_faults_without_master(
    instances: Sequence[InstanceSnapshot], others: Sequence[OtherDirector], now: Instant
) -> set[str]:
    """Find the instances in FAULT whose VIPs no other director has either."""
    faulty = [instance for instance in instances if instance.state == "FAULT"]
    groups: dict[str | None, list[InstanceSnapshot]] = {}
    for instance in faulty:
        if instance.sync_group:
            groups.setdefault(instance.sync_group, []).append(instance)
    silent = {
        instance.name: own_addresses(instance)
        for instance in faulty
        if instance.master_expires is not None and instance.master_expires < now
    }
    listening: set[str] = set()
    for members in (*groups.values(), *([instance] for instance in faulty if not instance.sync_group)):
        if _would_hear_a_master(members, silent):
            listening.update(member.name for member in members if member.name in silent)

    reports = [other.counterparts(silent) for other in others]
    served = {name for report in reports for name, theirs in report.items() if theirs.state == "MASTER"}
    unable = [{name for name, theirs in report.items() if theirs.problem} for report in reports]
    all_report_a_problem = set.intersection(*unable) if unable else set()
    return (listening | all_report_a_problem) - served


def _would_hear_a_master(members: Sequence[InstanceSnapshot], silent: Collection[str]) -> bool:
    """Whether the faults of an instance, or of a whole sync group, still let advertisements arrive."""
    if not any(map(may_be_cut_off, members)):
        return True
    if any(member.track_gateway and member.track_gateway.router_answers is False for member in members):
        return False
    lost: set[str] = set()
    for member in members:
        devices = _lost_devices(member)
        if devices is None:
            return False
        lost.update(devices)
    # A device with a VIP leads to its own network. Any other one may be a port of the bridge that has the instance.
    with_vips = {vip.dev for member in members for vip in member.addresses}
    if not lost <= with_vips:
        return False
    connected = [member for member in members if lost.isdisjoint((member.interface, member.vmac))]
    has_interfaces = all(member.interface for member in connected)  # otherwise the routing table chooses one
    return bool(connected) and has_interfaces and all(member.name in silent for member in connected)


def _lost_devices(instance: InstanceSnapshot) -> Iterable[str] | None:
    """The devices that keep the instance in FAULT. None if it also has another fault of the network."""
    failed = (tracker for tracker in instance.failed_trackers if tracker.kind == Tracker.INTERFACE)
    tracked = [tracker.name for tracker in failed if not tracker.weight]
    known_causes = {*DEVICE_FAULTS, Cause.TRACKED_INTERFACE, *SERVICE_FAULTS}
    return [*tracked, *instance.lost_devices] if known_causes.issuperset(instance.fault_causes) else None
