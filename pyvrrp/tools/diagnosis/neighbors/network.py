"""Other masters and machines with our virtual addresses, as the network shows them."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import closing
from functools import cache, partial
from itertools import islice, zip_longest
from shlex import join, quote
from typing import TYPE_CHECKING, Final

from pyvrrp.core.vrrp.advertiser import addresses_that_fit
from pyvrrp.core.vrrp.receiver import Reason
from pyvrrp.core.vrrp.snapshot import TIMEOUT_INTERVALS, Membership
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.routes.route_lookups import default_gateway
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Place
from pyvrrp.observe.summary import refused_signature
from pyvrrp.reachability.answers import ARP_LIMIT
from pyvrrp.reachability.neighborhood import ANSWER_SECONDS, STEADY, Neighborhood
from pyvrrp.sentences import listing
from pyvrrp.time_units import SECOND
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.addresses import misplaced_addresses
from pyvrrp.tools.diagnosis.configuration.down_timer import slower_masters
from pyvrrp.tools.diagnosis.facts import Heard, Sender
from pyvrrp.tools.diagnosis.findings.finding import edit, finding
from pyvrrp.tools.diagnosis.firewalls.openings import blocked_director, is_reported
from pyvrrp.tools.diagnosis.neighbors.lost_adverts import advice_if_heard, advice_if_silent, wrong_unicast_interface
from pyvrrp.tools.diagnosis.neighbors.other_clusters import is_stranger, other_clusters
from pyvrrp.tools.diagnosis.neighbors.tracked_gateway import cut_off_instances
from pyvrrp.tools.sniff.output import mac_text
from pyvrrp.tools.sniff.validation import Validator, Verdict, describe_refusal
from pyvrrp.wire.frames import Advert, is_virtual_mac

if TYPE_CHECKING:
    from pyvrrp.tools.diagnosis.examinations import Examination

LISTEN_MAX_SECONDS: Final = 10.0
"""Maximum time to listen, unless the user sets it."""
_TURN_TIMEOUT_SECONDS: Final = 30.0
"""Before a start: how long a question waits for its turn, besides the two intervals that each one needs."""
_PROXY_SECONDS: Final = 1.0
"""Linux delays the answers of proxy ARP by up to 0.8 s."""
_UNUSED_MAC: Final = bytes.fromhex("00005e0053ff")
"""It is reserved for documentation (RFC 7042 §2.1.2)."""
_REPLAYS: Final = (Reason.HMAC_REPLAY, Reason.AH_REPLAY)
_BOTH: Final = "clients reach one or the other"
_ROLE: Final = r"(?i)primary|leader|in_recovery|read.?only|writ(e?able|er)|(is|chk|check|/)[-_]?master\b"
"""Words in the name or command of a script that asks for the role of a database."""


def ask(case: Case) -> Neighborhood:
    """Sends ARP requests and neighbor solicitations for the VIPs and for this machine's addresses.

    `hear` reads what arrives from now on. Raises KernelError.
    """
    devices = {device.name for device in case.host.devices.values() if device.up and device.carrier}
    # The others hear no master.
    own = [instance for instance in case.instances if instance.cloud is None and instance.interface in devices]
    # If a limit leaves too little time, the first VIP of each instance matters most: it shows a split brain.
    rounds = zip_longest(*map(_places, own))
    vips = dict.fromkeys(place for places in rounds for place in places if place and place[0] in devices)
    limits = ArpLimits.of(case.config)
    if case.before_start:
        timeout = _TURN_TIMEOUT_SECONDS + 2 * limits.longest / SECOND
        neighborhood = Neighborhood(vips, limits=limits, asking_seconds=timeout, must_ask_all=True)
    else:
        neighborhood = Neighborhood(vips, limits=limits)
    interfaces = {instance.interface for instance in own}
    neighborhood.ask([place for place in _own_places(case) if place[0] in interfaces])
    return neighborhood


def untested(neighborhood: Neighborhood | None) -> Iterator[str]:
    """Says for which addresses no question was sent."""
    if neighborhood is not None and neighborhood.unasked:
        addresses = listing([address for _, address in neighborhood.unasked], short=True)
        advice = "To allow more time, give --listen a longer duration."
        yield f"Whether another machine has {addresses} was not tested: {ARP_LIMIT}. {advice}"


def unchecked_addresses(neighborhood: Neighborhood | None) -> Iterator[ConfigProblem]:
    """The same as a finding, which prevents a start."""
    if neighborhood is not None and neighborhood.unasked:
        device, _ = neighborhood.unasked[0]
        addresses = listing([address for _, address in neighborhood.unasked], short=True)
        hint = "other packets use up the limit. If a master announces its VIPs, try again later, or give --listen a"
        hint += " longer duration. If this command lists a dead neighbor, stop the traffic to it"
        command = f"ip neighbor show dev {quote(device)} nud incomplete nud failed"
        yield finding(
            "unread", f"whether another machine has {addresses}", ARP_LIMIT, command, Severity.UNCHECKED, hint
        )


def _own_places(case: Case) -> list[Place]:
    """The addresses of this machine on the interfaces of instances, without VIPs."""
    held = case.host.addresses_by_device
    vips = case.config.vips
    devices = dict.fromkeys(instance.interface for instance in case.instances)
    return [(device, address) for device in devices for address in held.get(device, ()) if address not in vips]


def hear(case: Case, neighborhood: Neighborhood, seconds: float) -> Heard:
    """Listen for this time, and longer if an expected sender was not heard."""
    heard = Heard(has_listened=True, answers=neighborhood.answers, carp=neighborhood.carp)
    validator = Validator(case.loaded.config, case.host.own_addresses)
    owners = {
        vip.address: instance.name
        for instance in case.instances
        for vip in instance.virtual_ipaddress
        if not vip.address.is_link_local  # each link can have the same one
    }
    with closing(neighborhood):
        for time in _listening_times(case, heard, seconds):
            for at, device, advert in neighborhood.adverts(time):
                heard.used.add(advert.virtual_router_id)
                heard.advertised.update((device, address) for address in advert.addresses)
                verdict = validator.examine(at, device, advert)
                name = verdict.instance
                if name and advert.priority and advert.source not in case.host.own_addresses:
                    _note_sender(heard, advert, verdict)
                elif name and advert.priority and _is_from_clone(case, name, device, advert):
                    neighborhood.answers.setdefault((device, advert.source), advert.mac)
                elif not name and advert.priority and advert.source not in case.host.own_addresses:
                    for address in filter(owners.__contains__, advert.addresses):
                        heard.elsewhere[owners[address]] = advert.source, device
        _find_strangers(case, heard, neighborhood)
        _ask_from_own_addresses(case, heard, neighborhood)
    heard.used.update(number for _, number in heard.carp)
    return heard


def _listening_times(case: Case, heard: Heard, seconds: float) -> Iterator[float]:
    """Yield `seconds`, and then a further time that depends on what was heard meanwhile."""
    yield seconds
    needed = 0.0
    if any(_addresses_in_use(heard, each) and not heard.senders.get(each.name) for each in case.instances):
        needed = 1.5 * max(instance.advert_int for instance in case.instances)  # in this time, each master advertises
    taken = 0 if case.status is None else case.status.taken
    for snapshot in case.snapshots:
        if snapshot.name in heard.other_clusters:
            continue
        # Our advertisements can silence another cluster's master, until its backup takes over.
        for stranger in snapshot.strangers:
            if stranger.is_recent(taken):
                needed = max(needed, TIMEOUT_INTERVALS * stranger.advert_int)
    if needed:
        yield max(0, min(LISTEN_MAX_SECONDS, needed / SECOND) - seconds)


def _note_sender(heard: Heard, advert: Advert, verdict: Verdict) -> None:
    table = heard.other_clusters if verdict.membership is Membership.OTHER_CLUSTER else heard.senders
    sender = table.setdefault(verdict.instance, {}).setdefault(advert.source, Sender(advert.mac))
    reason = None if verdict.rejected is None else verdict.rejected.reason
    if sender.adverts and reason in _REPLAYS:
        return  # a later advertisement has overtaken this one
    sender.adverts += 1
    sender.reason = reason
    sender.refusal = describe_refusal(verdict.rejected)
    sender.addresses = advert.addresses
    sender.interval = advert.interval
    sender.is_kept_apart = verdict.is_kept_apart


def _is_from_clone(case: Case, name: str, device: str, advert: Advert) -> bool:
    """Whether an advertisement from an address of this machine is not its own, which a switch may send back.

    A copy of a virtual machine can also have the same MAC address, and then answers no probe in a way that counts.
    """
    ours = next((instance for instance in case.snapshots if instance.name == name), None)
    if ours is None or device != ours.interface:
        return False
    return ours.state != "MASTER" or advert.priority != ours.effective_priority


def _find_strangers(case: Case, heard: Heard, neighborhood: Neighborhood) -> None:
    """Keep only those answers for the VIPs of a master that come from other machines.

    Linux answers ARP on each interface that is in the network. So a MAC address belongs to the master if it also
    answers for the master's own address.
    """
    answers, doubtful = neighborhood.all_answers, {}
    masters: dict[Place, Place] = {}
    for instance in case.instances:
        senders = heard.senders.get(instance.name, {})
        if not senders:
            continue
        known = {sender.mac for sender in senders.values()}
        for place in _places(instance):
            if macs := {mac for mac in answers.get(place, ()) if mac not in known and not is_virtual_mac(mac)}:
                doubtful[place] = macs, [(place[0], source) for source in senders if source.version == 4]
                if place[0] == instance.interface:
                    masters[place] = instance.interface, next(iter(senders))
    if questions := {own for _, places in doubtful.values() for own in places}:
        neighborhood.ask(questions)
        list(neighborhood.adverts(ANSWER_SECONDS))
    is_port = cache(partial(_is_port_of, neighborhood))
    for place, (macs, places) in doubtful.items():
        strangers = macs.difference(*(answers.get(own, ()) for own in places))
        while strangers and place in masters and is_port(masters[place], min(strangers)):
            strangers.remove(min(strangers))
        if strangers and set(places).isdisjoint(neighborhood.unasked):
            neighborhood.answers[place] = min(strangers)
        else:
            del neighborhood.answers[place]


def _is_port_of(neighborhood: Neighborhood, master: Place, mac: bytes) -> bool:
    """Whether frames for a MAC address reach the master. A bond in the mode balance-alb answers from each port in turn.

    The second question exposes a switch that answers from its cache, whatever the receiver is.
    """
    return neighborhood.ask_one(master, mac) and not neighborhood.ask_one(master, _UNUSED_MAC)


def _ask_from_own_addresses(case: Case, heard: Heard, neighborhood: Neighborhood) -> None:
    """Find a second master behind an IP filter, which drops probes because they have no source address."""
    mastered = case.mastered
    vips: dict[Place, Address] = {}
    for instance in case.instances:
        if instance.cloud is not None or heard.senders.get(instance.name) or _addresses_in_use(heard, instance):
            continue
        for device, address in _places(instance):
            source = _own_address_near(case, device, address) if address in mastered.get(instance.name, ()) else None
            if source is not None:
                vips[device, address] = source
                break  # a second master has all VIPs of the instance
    if not vips:
        return
    gateways: dict[Place, Address] = {}
    for device, source in {(device, source) for (device, _), source in vips.items()}:
        gateway = default_gateway(source)
        if gateway is not None and gateway.device == device and gateway.address not in case.config.vips:
            gateways[device, gateway.address] = source
    answers = neighborhood.ask_from(gateways | vips)
    # With proxy ARP, a router answers for each address, perhaps with the virtual MAC address of a pair of routers.
    proxies = {mac for place in gateways for mac in answers[place]}
    own_macs = {device.mac for device in case.host.devices.values()}
    suspected = {place: source for place, source in vips.items() if answers[place] - proxies}
    proxies |= _other_proxies(case, neighborhood, suspected)
    for place in vips:
        for mac in sorted(answers[place] - proxies):
            if not is_virtual_mac(mac) or mac.hex(":") in own_macs:
                neighborhood.answers.setdefault(place, mac)


def _other_proxies(case: Case, neighborhood: Neighborhood, vips: Mapping[Place, Address]) -> set[bytes]:
    """The MAC addresses that also answer for two arbitrary addresses in the network of one of these VIPs.

    Such a router need not be the default gateway, and need not answer with the gateway's MAC address.
    """
    proxies: set[bytes] = set()
    for device, source in {(device, source) for (device, _), source in vips.items() if source.version == 4}:
        network = next(own.network for own in case.host.devices[device].addresses if own.ip == source)
        size = network.num_addresses
        upper_half = (network[index] for index in range(size // 2, size - 1))
        foreign = (each for each in upper_half if each not in case.config.vips and each not in case.host.own_addresses)
        questions = {(device, address): source for address in islice(foreign, 2)}
        if len(questions) == 2:
            first, second = neighborhood.ask_from(questions, _PROXY_SECONDS).values()
            proxies |= first & second
    return proxies


def _own_address_near(case: Case, device: str, vip: Address) -> Address | None:
    """An address of this machine in the network of the VIP. Routers may answer others with proxy ARP."""
    found = case.host.devices.get(device)
    held = () if found is None or not found.is_asked else found.addresses
    if vip.version == 6:  # a link-local address is enough for neighbor discovery
        return next((own.ip for own in held if own.version == 6 and own.ip not in case.config.vips), None)
    return next((own.ip for own in held if vip in own.network and own.ip not in case.config.vips), None)


def _places(instance: VrrpInstance) -> list[Place]:
    """The addresses of an instance, each with the interface on which the network knows it."""
    parents = instance.vmac_parents
    return [(parents.get(vip.dev, vip.dev), vip.address) for vip in instance.addresses]


def other_masters(case: Case) -> Iterator[ConfigProblem]:
    """Other directors that advertise for our instances."""
    mastered, refusals = case.mastered, _refused_signatures(case)
    for instance in case.instances:
        masters = []
        for source, sender in case.host.heard.senders.get(instance.name, {}).items():
            if is_stranger(instance, source, sender):
                continue  # `other_clusters` reports it
            if refusal := sender.refusal or refusals.get((instance.name, str(source))):
                yield _refused(case, instance, source, refusal)
            elif sender.adverts >= STEADY:
                masters.append(source)
                yield from _other_addresses(case, instance, source, sender.addresses)
        yield from _two_masters(case, instance, masters, is_master=instance.name in mastered)


def _refused_signatures(case: Case) -> dict[tuple[str, str | None], str | None]:
    """Why the daemon refuses signatures, by instance and sender. Only it knows the earlier sequence numbers."""
    taken = 0 if case.status is None else case.status.taken
    return {(each.name, each.last_reject_source): refused_signature(each, taken) for each in case.snapshots}


def _refused(case: Case, instance: VrrpInstance, source: Address, refusal: str) -> ConfigProblem:
    command = f"pyvrrp check {quote(case.file)} --against OTHER.conf"
    hint = f"{refusal}. OTHER.conf is a copy of the configuration of {source}"
    keys = () if instance.auth_hmac is None else instance.auth_hmac.keys
    files = [key.file for key in keys if key.file]
    if files and refusal.startswith(Reason.HMAC_INVALID):
        command, hint = f"sha256sum {join(files)}", f"run this on {source} too: the sums must be equal"
    message = f"the advertisements of {source} for {instance.name} are refused"
    if refusal.startswith((Reason.HMAC_STALE, Reason.HMAC_REPLAY)):
        message += ", probably because a clock is or was wrong"
        command, hint = "timedatectl set-ntp true", f"{refusal}. Run this on {source} too"
        where = "this machine" if refusal.startswith(Reason.HMAC_REPLAY) else "the director whose number is ahead"
        hint += f". If the clocks are right, reset the sequence numbers: stop and start the daemon on {where}"
    elif refusal.startswith((Reason.HMAC_INVALID, Reason.HMAC_UNKNOWN_KEY, Reason.HMAC_MISSING)):
        message += ", because they are not signed with a key of this director"
    return finding("other-master", message, "both directors become master (split brain)", command, hint=hint)


def _other_addresses(
    case: Case, instance: VrrpInstance, source: Address, theirs: Collection[Address]
) -> Iterator[ConfigProblem]:
    """Compares the VIPs of an instance with `theirs`, which another director advertises."""
    device = case.host.devices.get(instance.interface)
    ours = () if device is None else addresses_that_fit(instance, device.mtu)
    others = () if case.status is None else case.status.other_directors or ()
    is_compared = any(director.address == str(source) and director.differences for director in others)
    if device is None or not theirs or set(ours) == set(theirs) or is_compared:
        return
    sides = {"here": set(ours).difference(theirs), "there": set(theirs).difference(ours)}
    only = "; ".join(f"only {side} {', '.join(map(str, sorted(some)))}" for side, some in sides.items() if some)
    message = f"virtual_ipaddress of {instance.name} differs from that of {source}: {only}"
    yield differing_settings(message, case.file, has_servers=False)


def _two_masters(
    case: Case, instance: VrrpInstance, others: list[Address], *, is_master: bool
) -> Iterator[ConfigProblem]:
    """Finds a split brain. `others` are the other directors that advertise for the instance."""
    if not others:
        return
    if len(others) + is_master < 2:
        if case.status is None:  # the split brain would begin with the start of the daemon
            yield from _unreported(case, instance, others, everybody=False)
        return
    unlisted = [sender for sender in others if instance.unicast_peer and sender not in instance.unicast_peer]
    names = listing([*(["this machine"] if is_master else []), *map(str, sorted(others))], short=True)
    hint = f"the advertisements of all of them arrive on {instance.interface} of this machine: run this on each of them"
    command = f"pyvrrp doctor {quote(case.file)}"
    if unlisted and is_master:
        hint = f"{unlisted[0]} is not in unicast_peer here, so it gets no advertisements: add it, and reload"
        command = edit(case.file)
    elif any(blocked_director(instance, sender, case.host) for sender in others):
        yield from _unreported(case, instance, others, everybody=True)
        return
    elif is_master:
        hint, command = advice_if_heard(case, instance, others[0])
    yield finding("two-masters", f"{instance.name} has several masters: {names}", _BOTH, command, hint=hint)


def _unreported(
    case: Case, instance: VrrpInstance, senders: Iterable[Address], *, everybody: bool
) -> Iterator[ConfigProblem]:
    """Yields the findings about blocked directors that the examination of the firewall does not print anyway."""
    for sender in senders:
        problem = blocked_director(instance, sender, case.host, everybody=everybody)
        if problem is not None and not is_reported(case, instance, sender):
            yield problem


def duplicate_addresses(case: Case) -> Iterator[ConfigProblem]:
    """Another machine has an address of this one, as a copy of it does. The kernel drops its advertisements."""
    heard = case.host.heard
    for (device, address), mac in _duplicates(case).items():
        message = f"another machine has {address}, the own address of this machine on {device}"
        message += "" if is_virtual_mac(mac) else f": its MAC address is {mac_text(mac)}"
        instances = (instance for instance in case.instances if instance.interface == device)
        is_director = any(_addresses_in_use(heard, instance) for instance in instances)
        effect = "the directors drop each other's advertisements, and both become master (split brain)"
        effect = effect if is_director else "packets for this machine may reach the other one"
        hint = "give one of the two machines another address. If it is a copy of the other, also change its router_id"
        yield finding("duplicate-address", message, effect, f"ip address show dev {quote(device)}", hint=hint)


def _duplicates(case: Case) -> dict[Place, bytes]:
    """The addresses of this machine for which another one answers."""
    heard = case.host.heard
    own = [place for place in _own_places(case) if place in heard.answers] if heard.answers else []
    return {place: heard.answers[place] for place in own}


def silent_machines(case: Case) -> Iterator[ConfigProblem]:
    """Machines that have virtual addresses, although no advertisement of them arrives."""
    unheard = {} if case.status is None else case.status.unheard_masters
    subnets, cloned = case.subnets, {device for device, _ in _duplicates(case)}
    refusals = _refused_signatures(case)
    mastered = case.mastered
    cut_off = cut_off_instances(case)
    for instance in case.instances:
        if instance.name in cut_off:
            continue  # it cannot hear its master
        if refusals.get((instance.name, unheard.get(instance.name))):
            continue  # its advertisements arrive
        if instance.interface in dict(misplaced_addresses(case, instance, subnets).values()):
            continue  # `wrong_interfaces` names the cause
        if instance.interface in cloned:
            continue  # `duplicate_addresses` does
        name, command = instance.name, f"pyvrrp sniff {quote(instance.interface)}"
        in_use, senders = _addresses_in_use(case.host.heard, instance), case.host.heard.senders.get(name)
        if not in_use and name not in unheard:
            continue
        advice = advice_if_silent(case, instance)
        if (cause := wrong_unicast_interface(case, instance)) is not None and cause.severity is Severity.WARNING:
            advice = f"{cause.message}, so correct that first"
        if name in unheard:
            if senders:  # `other_masters` may report the same
                advice, command = advice_if_heard(case, instance, next(iter(senders)))
            message = f"{name} has several masters: this machine and {unheard[name]}"
            yield finding("two-masters", message, _BOTH, command, hint=advice)
            continue
        for (device, address), mac in in_use.items():
            message = f"another machine has {address}, an address of {name}: its MAC address is {mac_text(mac)}"
            hint = f"it is a director: {advice}"
            if is_virtual_mac(mac) and name in mastered:
                hint += ". If no other director is master, the switch port sends this machine's packets back to it:"
                hint += " look for hairpin or proxy_arp_wifi there"
            elif not is_virtual_mac(mac):
                hint = f"if it is the other director: {advice}"
                if _has_direct_servers(case, address):
                    hint += f". If it is a real server, run pyvrrp doctor --real-server {address} there"
                hint += ". A switch can also give an old answer from its cache (EVPN with ARP suppression)"
                hint += ". This shows its other addresses"
                command = f"ping -c 2 ff02::1%{quote(device)} && ip neighbor | grep -i {mac_text(mac)}"
            yield finding("address-in-use", message, _BOTH, command, hint=hint)


def _addresses_in_use(heard: Heard, instance: VrrpInstance) -> dict[Place, bytes]:
    """The instance's addresses that a machine other than its master holds, with that machine's MAC address."""
    masters = {sender.mac for sender in heard.senders.get(instance.name, {}).values()}
    found = {place: heard.answers[place] for place in _places(instance) if place in heard.answers}
    return {
        place: mac
        for place, mac in found.items()  # a master has other MAC addresses on its other interfaces
        if not masters or (mac not in masters and place[0] == instance.interface and not is_virtual_mac(mac))
    }


def _has_direct_servers(case: Case, address: Address) -> bool:
    """Whether real servers must have the address, too, without answering for it."""
    return any(
        virtual.key.endpoint is not None
        and virtual.key.endpoint.address == address
        and any(real.forwarding is not Forwarding.NAT for real in virtual.real_servers)
        for virtual in case.loaded.config.virtual_servers
    )


def role_checks(case: Case) -> set[str]:
    """The scripts that seem to ask a database whether it is the primary, so that they fail on each replica."""
    scripts = case.config.vrrp_scripts
    return {script.name for script in scripts if re.search(_ROLE, f"{script.name} {script.script.line}")}


def missing_primaries(case: Case) -> Iterator[ConfigProblem]:
    """A replica in FAULT is healthy only if another director is master."""
    roles, heard = role_checks(case), case.host.heard
    if not heard.has_listened:
        return
    for instance in case.snapshots:
        failed = [tracker.name for tracker in instance.failed_trackers if tracker.name in roles]
        if instance.state == "FAULT" and failed and not heard.senders.get(instance.name):
            message = f"no director is master of {instance.name}: {failed[0]} fails here, and no other one advertises"
            command, hint = f"pyvrrp show {quote(failed[0])}", "run this on the other director too"
            yield finding("no-master", message, "clients are not served", command, hint=hint)


NETWORK: Final[tuple[Examination, ...]] = (
    other_clusters,
    other_masters,
    duplicate_addresses,
    silent_machines,
    missing_primaries,
    slower_masters,
)
"""The examinations that need `Host.heard`."""


def differing_settings(message: str, file: str, *, has_servers: bool = True) -> ConfigProblem:
    """Returns the finding for two directors whose configurations differ. `has_servers`: real servers may differ."""
    effect = "a takeover changes what clients get"
    hint = "make the configurations of both directors equal, then run pyvrrp reload on them"
    if has_servers:
        hint += ". If a real server is drained on one of them only, run pyvrrp drain or pyvrrp undrain instead"
    return finding("differing-settings", message, effect, edit(file), hint=hint)
