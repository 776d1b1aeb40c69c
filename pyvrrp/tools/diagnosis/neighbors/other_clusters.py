"""Finds senders that have our virtual router IDs but none of our VIPs, and proposes free IDs."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from ipaddress import ip_address
from shlex import quote
from typing import Final, NamedTuple

from pyvrrp.core.vrrp.senders import classify
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Membership
from pyvrrp.errors import ConfigProblem
from pyvrrp.model.vmac import virtual_mac
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Sender
from pyvrrp.tools.diagnosis.findings.finding import edit, finding

_SAME_ID: Final = "one of the two stays without a master, or the directors refuse each other's advertisements"
_SAME_MAC: Final = "with use_vmac, both can have the same MAC address, and then get each other's packets"


class _Conflict(NamedTuple):
    """Somebody else uses the virtual router ID of an instance."""

    instance: VrrpInstance
    addresses: Collection[Address]
    """The VIPs of the other side, as far as they are known."""
    message: str
    effect: str
    alternative: str = ""
    """When another cure than a new ID is right."""


def other_clusters(case: Case) -> Iterator[ConfigProblem]:
    """Other clusters with our IDs, and our own directors with mistyped VIPs."""
    heard = case.host.heard
    snapshots = {snapshot.name: snapshot for snapshot in case.snapshots}
    directors = _known_directors(case)
    conflicts: list[_Conflict] = []
    for instance in case.instances:
        senders = heard.senders.get(instance.name, {}) | heard.other_clusters.get(instance.name, {})
        for source, sender in senders.items():
            if not is_stranger(instance, source, sender):
                continue
            if sender.is_kept_apart:
                if _has_virtual_mac(instance):
                    message = _describe(instance, source)
                    conflicts.append(_Conflict(instance, sender.addresses, message, _SAME_MAC))
                continue
            is_director = str(source) in directors
            membership = classify(instance, source, sender.addresses, sender.reason, is_director=is_director)
            if membership is Membership.UNCLEAR and (is_director or _has_typo(instance, sender)):
                yield _mistyped(case, instance, source, sender.addresses, is_director=is_director)
            else:
                conflicts.append(_advertising(instance, source, sender, membership))
        if heard.has_listened and instance.name in snapshots:
            conflicts += _silenced(case, instance, snapshots[instance.name], directors)
        conflicts += _carp(case, instance)
    new_ids = _choose_ids(case, conflicts)
    for conflict in conflicts:
        yield _propose(case, conflict, new_ids.get(conflict.instance.virtual_router_id))


def refused_clusters(case: Case) -> Iterator[ConfigProblem]:
    """The other clusters that the daemon refuses now, if doctor has not listened itself."""
    if case.status is None or case.host.heard.has_listened:
        return
    command = f"pyvrrp doctor {quote(case.file)}"
    hint = "run this as root: it listens for advertisements, and proposes a free id"
    for snapshot in case.snapshots:
        for source in snapshot.other_cluster_senders(case.status.taken):
            yield finding("other-master", _describe(snapshot, source), _SAME_ID, command, hint=hint)


def is_stranger(instance: VrrpInstance, source: Address, sender: Sender) -> bool:
    """Whether the sender has none of our VIPs, and the instance would not follow it."""
    if sender.is_kept_apart:
        return True
    if not sender.addresses and sender.reason is None:
        return False  # the daemon follows a master without addresses
    return classify(instance, source, sender.addresses, sender.reason) is not Membership.OURS


def _known_directors(case: Case) -> set[str]:
    """The unicast peers, the connected directors, and the accepted masters of all instances."""
    found = {str(peer) for instance in case.instances for peer in instance.unicast_peer}
    if case.status is not None:
        found.update(other.address for other in case.status.other_directors or () if other.is_there)
    for senders in case.host.heard.senders.values():
        found.update(str(source) for source, sender in senders.items() if sender.refusal is None)
    return found


def _has_typo(instance: VrrpInstance, sender: Sender) -> bool:
    ours = (str(vip.address) for vip in instance.virtual_ipaddress)
    return any(_is_typo(vip, str(other)) for vip in ours for other in sender.addresses)


def _is_typo(first: str, other: str) -> bool:
    """Whether the texts differ in one character, or in the order of two adjacent ones."""
    while first and first[:1] == other[:1]:
        first, other = first[1:], other[1:]
    return first[1:] in (other, other[1:]) or first == other[1:] or first == other[1::-1] + other[2:]


def _mistyped(
    case: Case, instance: VrrpInstance, source: Address, theirs: Collection[Address], *, is_director: bool
) -> ConfigProblem:
    """The sender seems to be the other director, with a wrong address here or there."""
    here = listing((str(vip.address) for vip in instance.virtual_ipaddress), short=True)
    there = listing(map(str, theirs), short=True)
    message = f"virtual_ipaddress of {instance.name} differs from that of {source}"
    message += f": {here or 'none'} here, {there or 'none'} there"
    hint = "correct the address on the director where it is wrong, and run pyvrrp reload there"
    if not is_director:
        hint += f". If {source} belongs to another cluster,"
        hint += f" replace virtual_router_id {instance.virtual_router_id} on both directors instead"
    command = edit(case.file, case.place(instance, "virtual_ipaddress").line)
    return finding("other-master", message, "both directors become master (split brain)", command, hint=hint)


def _describe(instance: VrrpInstance | InstanceSnapshot, source: Address | str) -> str:
    return f"another cluster uses virtual router id {instance.virtual_router_id} on {instance.interface}: {source}"


def _advice_if_director(instance: VrrpInstance, source: Address | str) -> str:
    return f"if {source} is the other director of {instance.name}, make virtual_ipaddress equal"


def _advertising(instance: VrrpInstance, source: Address, sender: Sender, membership: Membership) -> _Conflict:
    alternative = ""
    if membership is Membership.UNCLEAR:
        alternative = _advice_if_director(instance, source)
    return _Conflict(instance, sender.addresses, _describe(instance, source), _SAME_ID, alternative)


def _silenced(
    case: Case, instance: VrrpInstance, snapshot: InstanceSnapshot, directors: Collection[str]
) -> Iterator[_Conflict]:
    """Clusters that the daemon refused until it became master, and whose VIPs nobody advertises now."""
    if (snapshot.interface, snapshot.virtual_router_id) != (instance.interface, instance.virtual_router_id):
        return  # the file has been corrected
    for stranger in snapshot.strangers:
        if not stranger.silent_since_takeover or not stranger.addresses or stranger.source in directors:
            continue
        addresses = [ip_address(text) for text in stranger.addresses]
        if any((instance.interface, address) in case.host.heard.advertised for address in addresses):
            continue
        if any(vip.address in addresses for vip in instance.virtual_ipaddress):
            continue  # a reload has made them ours
        message = f"{_describe(instance, stranger.source)} fell silent when this machine became master"
        effect = f"nobody advertises {listing(stranger.addresses, short=True)} now, so its clients may be cut off"
        alternative = (
            "if that cluster has left, or uses unicast now, pyvrrp restart ends this report without a failover"
        )
        if stranger.membership is Membership.UNCLEAR:  # our own keepalived also falls silent
            alternative = f"{_advice_if_director(instance, stranger.source)}; {alternative}"
        yield _Conflict(instance, addresses, message, effect, alternative)


def _carp(case: Case, instance: VrrpInstance) -> Iterator[_Conflict]:
    """CARP is harmless without use_vmac. For both IP versions, it has the MAC addresses of VRRP for IPv4."""
    number = instance.virtual_router_id
    for vmac in instance.vmacs:
        source = case.host.heard.carp.get((vmac.parent, number))
        if source is not None and vmac.mac == virtual_mac(number, 4):
            message = f"{source} uses CARP with VHID {number} on {vmac.parent}"
            yield _Conflict(instance, (), f"{message}, and {instance.name} has the same id", _SAME_MAC)


def _has_virtual_mac(instance: VrrpInstance) -> bool:
    """An ipvlan, or a MAC address in the configuration, does not depend on the ID."""
    standard = virtual_mac(instance.virtual_router_id, instance.family)
    return instance.vmac is not None and instance.vmac.mac == standard


def _choose_ids(case: Case, conflicts: Iterable[_Conflict]) -> dict[int, int]:
    """A different free ID for each ID with a conflict, as long as there are any."""
    taken = case.host.heard.used | {instance.virtual_router_id for instance in case.instances}
    taken |= {number for daemon in case.host.daemons for _, number in daemon.routers}
    free = [number for number in range(1, 256) if number not in taken]
    by_id: dict[int, list[_Conflict]] = {}
    for conflict in conflicts:
        by_id.setdefault(conflict.instance.virtual_router_id, []).append(conflict)
    new_ids: dict[int, int] = {}
    reserved = 0
    for number in sorted(by_id)[: len(free)]:
        # The other clusters get the same advice. So that all choose different IDs, their addresses decide.
        ours = _lowest(vip.address for vip in by_id[number][0].instance.virtual_ipaddress)
        others = {_lowest(conflict.addresses) for conflict in by_id[number] if conflict.addresses}
        rank = sum(address < ours for address in others)
        new_ids[number] = free.pop((reserved + rank) % len(free))
        reserved += len(others)
    return new_ids


def _lowest(addresses: Iterable[Address]) -> int:
    return min(map(int, addresses), default=0)


def _propose(case: Case, conflict: _Conflict, new_id: int | None) -> ConfigProblem:
    old_id = conflict.instance.virtual_router_id
    place = case.place(conflict.instance, "virtual_router_id")
    file = place.file or case.file
    command = edit(file, place.line)
    if new_id is None:
        hint = "use another network, because all ids are in use"
    elif re.match(rf"\s*virtual_router_id\s+{old_id}\b", place.text):
        script = rf"s/^\(\s*virtual_router_id\s\+\){old_id}\b/\1{new_id}/"
        command = f"sed -i {quote(script)} {quote(file)}"
        hint = "run this on both directors, and reload them"
    else:  # for example, the ID comes from a parameter
        hint = f"give {conflict.instance.name} virtual_router_id {new_id} on both directors, and reload them"
    if conflict.alternative:
        hint = f"{conflict.alternative}. Otherwise {hint}"
    return finding("other-master", conflict.message, conflict.effect, command, hint=hint)
