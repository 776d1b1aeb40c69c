"""Finds a director that is cut off, the places where `track_gateway` cannot act, and the files that need it.

A director whose keyword cannot act works as one without it. So that is only a notice for `pyvrrp doctor`.
"""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.model.tracked_gateway import KEYWORD, Sides, find_sides
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.sentences import listing
from pyvrrp.time_units import format_seconds
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding

CHECK: Final = "track-gateway"
_NO_EFFECT: Final = f"{KEYWORD} has no effect"
_DELETE: Final = "delete the keyword"
_DECISION_INTERVALS: Final = 25
"""With a limit for ARP, the questions for a decision take about so many of its intervals."""

Obstacle = tuple[str, str, str]
"""What is wrong, its effect, and the fix."""


def useless_keywords(case: Case) -> Iterator[ConfigProblem]:
    """Finds the obstacles that the file alone shows."""
    vips, limits = case.config.vips, ArpLimits.of(case.config)
    for instance, sides in find_sides(case.config):
        if not instance.track_gateway:
            continue
        router = instance.gateway_address
        if not sides.others:
            obstacle = f"{instance.name} has no VIP on a second interface", _NO_EFFECT, _DELETE
        elif sides.front is None:
            obstacle = f"{instance.name} has no VIP on the interface of its advertisements", _NO_EFFECT, _DELETE
        elif router in vips or router in instance.unicast_peer:
            obstacle = f"{router} is an address of the directors", _NO_EFFECT, _name_router(instance)
        else:
            yield from (_notice(case, instance, each) for each in _weaknesses(instance, sides, limits))
            continue
        yield case.problem(case.line(instance, KEYWORD), *obstacle, check=CHECK, minor=True)


def _weaknesses(instance: VrrpInstance, sides: Sides, limits: ArpLimits) -> Iterator[Obstacle]:
    if sides.advertises_elsewhere:
        message = f"the sync group of {instance.name} also advertises on another interface"
        effect = f"no backup replaces a master that is cut off only on {instance.interface}, even with {KEYWORD}"
        yield message, effect, "use one instance, with the other VIPs in virtual_ipaddress_excluded"
        return
    interval = max(limits.interval(limits.key(device, vip.version)) for device, vip in sides.places)
    if interval * _DECISION_INTERVALS > sides.takeover_time:
        message = f"{KEYWORD} must keep the limit of one ARP packet in {format_seconds(interval)} s"
        effect = "a backup that is cut off can take the VIPs before it knows that"
        yield message, effect, "use a shorter interval if the switch allows it, or raise down_timer_adverts"


def missing_routers(case: Case) -> Iterator[ConfigProblem]:
    """Finds the obstacles on this machine."""
    vips, parents = case.config.vips, case.config.vmac_parents
    for instance, sides in find_sides(case.config):
        device = case.host.devices.get(instance.interface)
        if not instance.track_gateway or not sides.places or device is None or not device.up:
            continue
        router = instance.gateway_address
        fix = _name_router(instance)
        if without_arp := _devices_without_arp(case, sides):
            message, fix = f"ARP is off on {listing(without_arp)}", _DELETE
        elif router is None:
            defaults = set(filter(None, (*case.host.default_gateways(device.name), sides.virtual_router)))
            if defaults.difference(instance.unicast_peer) - vips:
                continue
            message = f"{device.name} has no default gateway" + (" except a director" if defaults else "")
        elif router in vips:
            continue  # `useless_keywords` reports it
        elif router in case.host.own_addresses:
            message = f"{router} is an address of this machine"
        elif _is_in_other_network(case, instance, parents):
            message = f"{router} is not in the network of {device.name}"
        else:
            continue
        yield _notice(case, instance, (message, _NO_EFFECT, fix))


def _devices_without_arp(case: Case, sides: Sides) -> list[str]:
    """Return them only if they leave one side without questions."""
    devices = case.host.devices
    without_arp = [place for place in sides.places if place[0] in devices and not devices[place[0]].is_asked]
    if sides.front in without_arp or len(without_arp) == len(sides.others):
        return [name for name, _ in without_arp]
    return []


def _is_in_other_network(case: Case, instance: VrrpInstance, parents: dict[str, str]) -> bool:
    router = instance.gateway_address
    if router is None or router.is_link_local:
        return False
    in_front = (vip for vip in instance.addresses if parents.get(vip.dev, vip.dev) == instance.interface)
    if any(router in vip.interface.network for vip in in_front):
        return False  # only the master may have a route to it
    route = case.host.routes.get(router)
    return route is not None and (route.gateway not in (None, router) or route.device != instance.interface)


def cut_off_interfaces(case: Case) -> Iterator[ConfigProblem]:
    """Reports each interface on which the daemon is cut off."""
    trackers = filter(None, (instance.track_gateway for instance in reversed(case.snapshots)))
    details = {tracker.interface: tracker.detail for tracker in trackers if tracker.is_cut_off}
    for interface, detail in details.items():
        effect = "it stays in FAULT, and cannot take over"
        hint = f"check the switch port of {interface} (VLAN, LACP, spanning tree), and the cables of a bond or bridge"
        command = f"ip -details -statistics link show dev {quote(interface)}"
        yield finding("cut-off", f"this director is cut off: {detail}", effect, command, hint=hint)


def cut_off_instances(case: Case) -> set[str]:
    """Return the names of the instances that are cut off, with the other members of their sync groups."""
    names = {each.name for each in case.snapshots if each.track_gateway and each.track_gateway.is_cut_off}
    return _with_sync_groups(case, names)


def _with_sync_groups(case: Case, names: set[str]) -> set[str]:
    return names.union(*(group.member_names for group in case.config.groups_with(names)))


def silent_routers(case: Case) -> Iterator[ConfigProblem]:
    """Finds the routers that do not answer the daemon."""
    trackers = filter(None, (instance.track_gateway for instance in case.snapshots))
    silent = (tracker for tracker in trackers if tracker.router_answers is False and not tracker.is_cut_off)
    for router, interface in dict.fromkeys((tracker.router, tracker.interface) for tracker in silent):
        message = f"the router {router} does not answer on {interface}"
        effect = f"clients behind it may not be served, and {KEYWORD} cannot tell whether this director is cut off"
        hint = f"check the router and the switch port, or name another machine with `{KEYWORD} ADDRESS`"
        yield finding(CHECK, message, effect, severity=Severity.NOTICE, hint=hint)


def unanswered_probes(case: Case) -> Iterator[ConfigProblem]:
    """Finds the interfaces on which the daemon's probes do not reach the master, as with ARP inspection."""
    trackers = filter(None, (instance.track_gateway for instance in case.snapshots))
    interfaces = dict.fromkeys(name for tracker in trackers for name in tracker.unanswered_on)
    if interfaces:
        message = f"the master has not answered probes on {listing(interfaces)}, although its advertisements arrived"
        effect = f"{KEYWORD} cannot act, so a director that is cut off can take the servers' gateway VIP"
        hint = (
            "check that both directors are connected there, and let the switch or hypervisor pass ARP packets"
            f" whose sender is 0.0.0.0. If it cannot, {_DELETE}"
        )
        yield finding(CHECK, message, effect, severity=Severity.NOTICE, hint=hint)


def missing_keywords(case: Case) -> Iterator[ConfigProblem]:
    """Finds instances whose backup takes a VIP in another network when it is cut off.

    A sync group that advertises on two interfaces does not: its other member still hears the master.
    """
    protected = _with_sync_groups(case, {instance.name for instance in case.instances if instance.track_gateway})
    exposed = [
        (instance, sides)
        for instance, sides in find_sides(case.config)
        if instance.name not in protected and instance.cloud is None
        if sides.places and not sides.advertises_elsewhere and not _devices_without_arp(case, sides)
    ]
    if exposed:
        first, sides = exposed[0]
        device, vip = sides.others[0]
        message = f"a backup that is cut off on {first.interface} but keeps its link takes {vip} on {device}"
        effect = "machines that use this VIP as their gateway then serve no client"
        names = listing((instance.name for instance, _ in exposed), short=True)
        fix = f"write `{KEYWORD}` into vrrp_instance {names} on each director that runs pyvrrp"
        yield _notice(case, first, (message, effect, fix))


def _name_router(instance: VrrpInstance) -> str:
    return f"write `{KEYWORD} ADDRESS`, with a router or another machine that is always on {instance.interface}"


def _notice(case: Case, instance: VrrpInstance, obstacle: Obstacle) -> ConfigProblem:
    return case.problem(case.line(instance, KEYWORD), *obstacle, Severity.NOTICE, check=CHECK)
