"""The sentences of the summary about VRRP: who has the VIPs, and who would take over. `verdicts` has their rule."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from shlex import quote
from typing import Final

from pyvrrp.core.vrrp.snapshot import (
    AddressSnapshot,
    Cause,
    GatewaySnapshot,
    InstanceSnapshot,
    InstanceTracker,
    Membership,
    TrackerSnapshot,
)
from pyvrrp.model.tracked import Tracker
from pyvrrp.model.tracked_pools import KEYWORD
from pyvrrp.net import OWNER_PRIORITY
from pyvrrp.observe.layout import Style
from pyvrrp.observe.others import (
    Failures,
    Successor,
    candidates,
    closed_port_failures,
    describe_failures,
    describe_own_fault,
    has_master,
    isolated_members,
    master_timeout,
    own_addresses,
    tracked,
)
from pyvrrp.observe.pool_tracker import describe_takeover
from pyvrrp.observe.role_scripts import RoleScripts
from pyvrrp.observe.status import CloudState, Status
from pyvrrp.observe.summary_lvs import balancing_problem, disabled_forwarding
from pyvrrp.observe.verdicts import MAX_SENTENCES, Sentence, caution, outage_style
from pyvrrp.sentences import listing
from pyvrrp.time_units import MINUTE, Micros

_ORDER: Final = (Style.BAD, Style.WARN, Style.GOOD, Style.CALM)
_MAX_WARNINGS: Final = 2
_LAST_RESULT: Final = "this shows the last result"
_ONLY_CHOOSES: Final = "This only lowers the priority: another script shows that the service works."
_INDIRECT_TRACKERS: Final = (Tracker.FILE, Tracker.INTERFACE, Tracker.BFD)
"""Their failure does not show that clients suffer: a file may only adjust the priority, and a link may have a spare."""
_FLAPPING_MINUTES: Final = 15
_FLAPPING_LOSSES: Final = 4
"""An instance flaps if it loses its VIPs this often in that time."""
_PLANNED_CAUSES: Final = (Cause.FAILOVER, Cause.STOP_DRAIN, Cause.RELOAD, Cause.RESUMED)


def addresses(status: Status, whole: Status) -> list[Sentence]:
    """One sentence for all addresses in the same situation, the worst first."""
    cloud_problems = {(move.instance, move.address): move for move in status.cloud if not move.is_well}
    found: dict[Sentence, list[str]] = {}
    successors, earlier, unheard = status.successors, status.earlier_backups, status.unheard_masters
    failures, groups, closed = status.other_failures, _split_groups(whole), closed_port_failures(status.closed_ports)
    without_master, cut_off = whole.faults_without_master, whole.cut_off_masters
    roles, replicas = RoleScripts(whole.instances), status.replicas
    without_ipv6 = {(vip.instance, vip.address): vip.cause for vip in whole.disabled_ipv6}
    for instance in with_error_lines(status.instances, whole):
        there = failures.get(instance.name)
        if instance.state == "FAULT":
            usual = _in_fault(instance, is_abandoned=instance.name in without_master)
        elif instance.is_master and not (instance.second_master_address or instance.second_master):
            usual = _master(instance, whole, successors.get(instance.name), there, roles)
            if instance.name in replicas and usual.check == "takeover":
                text = f"This machine has {{}}; {replicas[instance.name]} has a database replica."
                usual = Sentence(text, Style.GOOD)
            if instance.name in cut_off:
                usual = _cut_off_master(cut_off[instance.name])
        else:
            usual = _situation(instance, whole, earlier.get(instance.name))
        if instance.state == "BACKUP" and instance.sync_group in groups and instance.failover != "forced":
            usual = _in_split_group(instance, status.taken, groups[instance.sync_group])
        elif instance.state == "BACKUP" and has_master(instance, status.taken) and not instance.second_master:
            problem = _backup_problem(instance, there, whole, roles)
            if problem is not None:
                usual = problem
            if instance.name in closed and (problem is None or problem.style is Style.CALM):
                usual = _with_closed_ports(instance, closed[instance.name])
        if other := unheard.get(instance.name):
            text = f"Two masters: this machine and {other} both have {{}} (split brain)"
            usual = Sentence(f"{text}, because they do not hear each other on {instance.interface}.", Style.BAD)
        if not instance.second_master and (refusal := refused_signature(instance, status.taken)):
            has = "has {}, and refuses advertisements" if instance.is_master else "refuses advertisements for {}"
            usual = Sentence(f"This machine {has} from {instance.last_reject_source}: {refusal}.", Style.BAD)
        lacking = set(instance.master_lacks if has_master(instance, status.taken) else ())
        for address in instance.addresses:
            name = address.ip
            sentence = _misplaced(instance, address) or (_not_advertised(instance) if name in lacking else usual)
            if cause := without_ipv6.get((instance.name, name)):
                sentence = _without_ipv6(instance, cause) or sentence
            if (instance.name, name) not in cloud_problems or sentence.style is Style.BAD:
                found.setdefault(sentence, []).append(name)
        if len(lacking) == len(instance.addresses):  # no address has the usual sentence
            found.setdefault(usual, []).append(f"the role of {instance.name}")
    masters = {instance.name for instance in status.instances if instance.is_master}
    sentences = []
    for move in cloud_problems.values():
        is_lost = move.instance in masters and move.state is not CloudState.UNKNOWN
        sentences.append(Sentence(f"In the cloud, {move.text}.", outage_style(has_clients=is_lost)))
    sentences += [
        sentence._replace(text=sentence.text.replace("{}", listing(names, short=True), 1))
        for sentence, names in found.items()
    ]
    sentences.sort(key=lambda sentence: _ORDER.index(sentence.style))
    return sentences[:MAX_SENTENCES]


def describe_result(tracker: TrackerSnapshot) -> str:
    """Its detail, and the last error line of a script."""
    return tracker.detail if tracker.detail.endswith(tracker.stderr) else f"{tracker.detail}: {tracker.stderr}"


def with_error_lines(instances: Iterable[InstanceSnapshot], whole: Status) -> Iterator[InstanceSnapshot]:
    """Add the last error line to the detail of each failed script.

    The daemon keeps the two apart, because details also reach events, recordings and the other directors.
    """
    trackers = () if whole.vrrp is None else whole.vrrp.trackers
    results = {(tracker.kind, tracker.name): describe_result(tracker) for tracker in trackers if tracker.stderr}

    def complete(tracker: InstanceTracker) -> InstanceTracker:
        result = results.get((tracker.kind, tracker.name))
        return replace(tracker, detail=result) if result and tracker.failure and not tracker.is_up else tracker

    for instance in instances:
        yield replace(instance, trackers=tuple(map(complete, instance.trackers))) if results else instance


def refused_signature(instance: InstanceSnapshot, taken: Micros) -> str | None:
    """Why the instance refuses the signatures of `last_reject_source` now. None for a backup that has a master."""
    if instance.last_reject_membership is Membership.OTHER_CLUSTER:
        return None
    reason, at = instance.last_reject or "", instance.last_reject_at or 0
    is_current = at >= instance.since and taken - at <= master_timeout(instance.master_advert_int)
    has_no_other_master = instance.is_master or not has_master(instance, taken)
    if is_current and instance.last_reject_was_for_signature and has_no_other_master:
        return reason.removesuffix(f", from {instance.last_reject_source}")
    return None


def last_resorts(status: Status, whole: Status) -> Iterator[Sentence]:
    """Say how a director in maintenance gets rid of the VIPs that it had to take."""
    for instance in status.instances:
        if not instance.is_master or instance.failover != "on":
            continue
        name = quote(instance.sync_group or instance.name)
        text = f"This machine is master of {name} as a last resort: pyvrrp failover is still in effect."
        if whole.connections is None or any(other.problem for other in whole.other_directors or ()):
            text += f" If the other director is back and does not take over, run: pyvrrp failover {name}."
        else:
            text += " It hands over when a connected director can serve and is not in maintenance."
        yield caution(text)


def _misplaced(instance: InstanceSnapshot, address: AddressSnapshot) -> Sentence | None:
    """A sentence about an address that a master lacks, or that another state should not have."""
    if instance.state == "MASTER" and not address.present:
        return Sentence("This machine is master, but does not have {}.", Style.BAD)
    if instance.state in ("BACKUP", "FAULT") and address.present and instance.priority != OWNER_PRIORITY:
        return Sentence("This machine still has {}, although it is not master.", Style.BAD)
    return None


def _not_advertised(instance: InstanceSnapshot) -> Sentence:
    return caution(f"{instance.master_address} is master, but does not advertise {{}}.")


def _without_ipv6(instance: InstanceSnapshot, cause: str) -> Sentence | None:
    """A sentence about an IPv6 VIP whose device has no IPv6."""
    ending = f"IPv6 is off ({cause}). Turn it on."
    if instance.state == "MASTER":
        return Sentence(f"This machine is master, but does not have {{}}: {ending}", Style.BAD)
    if instance.state == "BACKUP":
        return Sentence(f"After a takeover, this machine would not have {{}}: {ending}", Style.WARN)
    return None


def _situation(instance: InstanceSnapshot, status: Status, earlier: str | None) -> Sentence:
    """A sentence in which the first ``{}`` stands for the addresses. `earlier`: another backup that would take over."""
    resume = f"pyvrrp resume {quote(instance.sync_group or instance.name)}"
    match instance.state:
        case "MASTER":
            other = instance.second_master_address or "another director"
            reason = f": {instance.second_master_reason}" if instance.second_master_reason else ""
            text = f"Two masters: this machine and {other} both have {{}} (split brain){reason}."
            if instance.second_master_has_other_vips:
                text = f"Two masters: this machine has {{}}, and {other} has other addresses{reason}."
            return Sentence(text, Style.BAD)
        case "BACKUP" if instance.second_master and has_master(instance, status.taken):
            both = f"{instance.master_address} and {instance.second_master_address} both have {{}}"
            return Sentence(f"Two masters: {both} (split brain): {instance.second_master_reason}.", Style.BAD)
        case "BACKUP" if instance.failover == "forced":
            is_served = has_master(instance, status.taken)
            text = f"{instance.master_address} has {{}};" if is_served else "Nobody has {}:"
            if instance.is_stopping:
                return Sentence(f"{text} pyvrrpd stops here after its drain.", Style.CALM if is_served else Style.BAD)
            text += f" this machine stays backup until you run: {resume}."
            return Sentence(text, Style.WARN if is_served else Style.BAD, "failover", resume)
        case "BACKUP" if has_master(instance, status.taken):
            next_one = f"{earlier or 'this machine'} would" if status.other_directors else "this machine can"
            return Sentence(f"{instance.master_address} has {{}}; {next_one} take over.", Style.CALM)
        case "BACKUP":
            return caution("Nobody has {} yet: this machine takes over if no other director does.")
        case "INIT":
            return caution("This machine is starting, and does not have {} yet.")
        case _:
            return caution("This machine has given up {}, because pyvrrpd is stopping.")


def _in_fault(instance: InstanceSnapshot, *, is_abandoned: bool) -> Sentence:
    """`is_abandoned`: whether no other director is master either."""
    if instance.replica_checks and not is_abandoned:
        return Sentence("This machine has a database replica, and gets {} when that becomes the primary.", Style.CALM)
    text, style = f"This machine cannot have {{}}: {describe_own_fault(instance)}.", Style.WARN
    if is_abandoned:
        text, style = f"{text} It hears no master, so clients are probably not served.", Style.BAD
    tracker = tracked(instance)
    if tracker is None:
        return Sentence(text, style)
    names = tuple(failed.name for failed in instance.failed_trackers) if len(instance.faults) == 1 else ()
    return Sentence(text, style, "tracker", f"pyvrrp show {quote(tracker)}", _LAST_RESULT, backup_checks=names)


def _cut_off_master(gateway: GatewaySnapshot) -> Sentence:
    text = f"This machine has {{}}, but neither the router {gateway.router} nor another director answers"
    text += f" on {gateway.interface}, so clients are probably not served. Check the switch of that network."
    return Sentence(text, Style.BAD)


def _style_on_master(failed: Iterable[InstanceTracker], whole: Status) -> Style:
    """The style for trackers that fail on the director that has the VIPs."""
    kinds = {tracker.kind for tracker in failed}
    without_quorum = [service for service in whole.virtual_servers if not service.quorum_up]
    if without_quorum and all(service.failing_open for service in without_quorum):
        kinds.discard(KEYWORD)  # fail_open still sends the clients to the servers
    return Style.WARN if kinds.issubset(_INDIRECT_TRACKERS) else Style.BAD


def _master(
    instance: InstanceSnapshot, status: Status, successor: Successor | None, there: Failures | None, roles: RoleScripts
) -> Sentence:
    failed = instance.failed_trackers
    if not roles.are_usual(instance, failed):
        if roles.all_harmless(instance, failed):
            text = f"This machine has {{}}, although {describe_failures(failed)}. {_ONLY_CHOOSES}"
            return _about_trackers(instance, text, Style.WARN, can_be_meant=True)
        harmless = roles.harmless(instance, failed)
        style = _style_on_master((tracker for tracker in failed if tracker not in harmless), status)
        is_weighted = any(tracker.weight for tracker in failed)
        ending = f". {successor.text}." if successor else "."
        if successor and successor.address:
            name = quote(instance.sync_group or instance.name)
            ending = f". If {successor.address} does not take over by itself, run: pyvrrp failover {name}."
        text = f"This machine has {{}}, but {describe_failures(failed)}{ending}"
        if is_weighted and (reason := _why_it_stays_master(instance, status, there)):
            text += f" {reason}."
        is_number = all(tracker.kind == Tracker.FILE for tracker in failed)  # a file may only adjust the priority
        return _about_trackers(instance, text, style, can_be_meant=is_number)
    text = f"This machine has {{}}{successor.ending if successor else '.'}"
    if successor is None or successor.address:
        return Sentence(text, Style.GOOD)
    if there is not None:
        names = tuple(tracker.name for tracker in there.trackers)
        can_be_meant = bool(there.evidence) or roles.all_harmless(instance, there.trackers)
        return Sentence(text, Style.WARN, "takeover", "pyvrrp doctor", "", there.address, can_be_meant, names)
    return Sentence(text, Style.WARN, "takeover", "pyvrrp doctor", _how_to_connect(status), "the other director")


def _why_it_stays_master(instance: InstanceSnapshot, status: Status, there: Failures | None) -> str:
    """Why the weights of its failed trackers cause no failover; empty if they will, or for another known reason."""
    own = {instance.name: own_addresses(instance)}
    address, theirs = candidates(own, status.other_directors or ()).get(instance.name, ("", None))
    priority = instance.effective_priority
    if instance.preempt and all(other.problem for other in status.other_directors or ()):  # nothing is known of them
        return f"Its priority is still {priority}: if no backup has a higher one, the weight is too small"
    if theirs is None or theirs.problem or there is not None or theirs.priority > priority:
        return ""
    return (
        f"The weight is too small for a failover: the priority is {priority} here, and {theirs.priority} on {address}"
    )


def _why_it_stays_backup(instance: InstanceSnapshot, there: Failures) -> str:
    """The same on a backup whose own trackers succeed, as a further sentence."""
    ours, theirs = instance.effective_priority, instance.master_priority
    if not theirs or instance.failover != "off" or not any(tracker.weight for tracker in there.trackers):
        return ""
    if ours <= theirs:
        return f" The weight is too small for a failover: the priority is {theirs} there, and {ours} here."
    return "" if instance.preempt else " With nopreempt on this machine, a weight causes no failover."


def _backup_problem(
    instance: InstanceSnapshot, there: Failures | None, status: Status, roles: RoleScripts
) -> Sentence | None:
    """What is wrong on a backup that hears its master, or on this master. A tracker may fail on each backup, as the
    check for the primary of a database does."""
    start, failed = f"{instance.master_address} has {{}}", instance.failed_trackers
    if there is not None and not roles.are_usual(instance, there.trackers):
        if roles.all_harmless(instance, there.trackers):
            return caution(f"{start}, although {there.text}. {_ONLY_CHOOSES}")
        harmless = roles.harmless(instance, there.trackers)
        style = _style_on_master((tracker for tracker in there.trackers if tracker not in harmless), status)
        if there.evidence:  # a reload may have lowered the priority
            style = Style.WARN
        text = f"{start}, but {there.text}."
        if failed:
            text += f" On this machine, {describe_failures(failed)}."
            if not there.evidence and [tracker.title for tracker in there.trackers] == [
                tracker.title for tracker in failed
            ]:
                text = f"{start}, but {describe_failures(failed, 'on both directors')}."
            return _about_trackers(instance, text, style, can_be_meant=False)
        is_sure = not there.evidence and any(tracker.kind != Tracker.FILE for tracker in there.trackers)
        if not is_sure:
            style = Style.WARN
        cannot_serve = any(tracker.kind == KEYWORD for tracker in there.trackers)
        text += describe_takeover(instance, status.taken) if cannot_serve else _why_it_stays_backup(instance, there)
        return Sentence(text, style, "tracker", "pyvrrp doctor", machine=there.address, can_be_meant=not is_sure)
    if instance.failover == "forced":
        return None
    if failed:
        effect = f"it would still take over, with priority {instance.effective_priority}"
        text = f"{start}. On this machine, {describe_failures(failed)}: {effect}."
        is_link = any(tracker.kind == Tracker.INTERFACE and tracker.is_down for tracker in failed)
        return _about_trackers(instance, text, Style.WARN, can_be_meant=not is_link)
    lacks_forwarding = disabled_forwarding(status) or any(entry.is_certain for entry in status.missing_forwarding)
    if instance.warnings or lacks_forwarding or balancing_problem(status.lvs):  # each has its own sentence
        return Sentence(f"{start}.", Style.CALM)
    return None


def _with_closed_ports(instance: InstanceSnapshot, failures: Sequence[InstanceTracker]) -> Sentence:
    text = f"{instance.master_address} has {{}}. After a takeover, clients would be refused"
    hint = "this lists what listens here. Configure the service as on the master, and start or reload it"
    return Sentence(f"{text}: {describe_failures(failures, 'here')}.", Style.WARN, "ports", "ss -lntup", hint)


def _about_trackers(instance: InstanceSnapshot, text: str, style: Style, *, can_be_meant: bool) -> Sentence:
    """A sentence with the command that shows the first failed tracker."""
    first = instance.failed_trackers[0]
    if first.kind == KEYWORD:
        return Sentence(text, style, "tracker", "pyvrrp show", "this shows why the real servers are down")
    command = f"{'ip link' if first.kind == Tracker.INTERFACE else 'pyvrrp'} show {quote(first.name)}"
    hint = "" if first.kind == Tracker.INTERFACE else _LAST_RESULT
    return Sentence(text, style, "tracker", command, hint, can_be_meant=can_be_meant)


def _split_groups(status: Status) -> dict[str | None, str | None]:
    """The sync groups whose master is heard by only some of the members, and the address of this master."""
    backups = {instance.name: instance for instance in status.instances if instance.state == "BACKUP"}
    hearing = (backups[name] for name in isolated_members(status.instances).values())
    return {backup.sync_group: backup.master_address for backup in hearing if has_master(backup, status.taken)}


def _in_split_group(instance: InstanceSnapshot, taken: Micros, master: str | None) -> Sentence:
    if has_master(instance, taken):
        return Sentence(f"{instance.master_address} has {{}}.", Style.CALM)
    start = f"{master} is master of {instance.sync_group}, but"
    is_recent = taken - (instance.last_reject_at or 0) <= master_timeout(instance.master_advert_int)
    is_other_cluster = instance.last_reject_membership is Membership.OTHER_CLUSTER
    if instance.last_reject is not None and is_recent and not is_other_cluster:
        return Sentence(f"{start} its advertisements for {{}} are refused: {instance.last_reject}.", Style.WARN)
    text = f"{start} no advertisement for {{}} arrives on {instance.interface}"
    text += ": after a takeover, clients on that network may not reach this machine."
    hint = f"check the cable, VLAN and firewall of {instance.interface} on both directors, and that {master} has an"
    hint += f" instance with virtual_router_id {instance.virtual_router_id}"
    return Sentence(text, Style.WARN, "sync-group", f"pyvrrp sniff {quote(instance.interface)}", hint)


def _how_to_connect(status: Status) -> str:
    """Why nobody would take over, if no other director is connected."""
    others = status.other_directors or ()
    if all(director.problem for director in others):
        return "it needs keep_connections too, which keepalived does not have"
    if not any(director.is_there for director in others):
        return "if it runs, they do not reach each other: check cables, switches and firewalls"
    return ""


def warnings(status: Status) -> Iterator[Sentence]:
    """What keeps clients from using addresses that are in place. `pyvrrp doctor` examines it itself."""
    texts = [
        text for instance in status.instances if instance.state in ("MASTER", "BACKUP") for text in instance.warnings
    ]
    masters = (instance for instance in status.instances if instance.state == "MASTER")
    texts += [
        f"this master lacks the {entry.text}" for instance in masters for entry in instance.routing if not entry.present
    ]
    for text in list(dict.fromkeys(texts))[:_MAX_WARNINGS]:
        yield caution(f"Warning: {text}.")


def other_clusters(status: Status) -> Iterator[Sentence]:
    """Other clusters that advertise with our virtual router IDs. `pyvrrp doctor` examines this itself."""
    for instance in status.instances:
        sources = instance.other_cluster_senders(status.taken)
        if sources:
            text = f"Another cluster uses virtual router id {instance.virtual_router_id} on {instance.interface}"
            yield caution(f"{text}: {listing(sources, short=True)}. To get a free id, run: pyvrrp doctor")


def flapping(status: Status) -> Iterator[Sentence]:
    """The state of such an instance can look healthy at each single moment."""
    begin = status.taken - _FLAPPING_MINUTES * MINUTE
    if names := [instance.name for instance in status.instances if _count_losses(instance, begin) >= _FLAPPING_LOSSES]:
        text = f"This machine has lost the VIPs of {listing(names, short=True)} at least {_FLAPPING_LOSSES} times"
        yield caution(f"{text} in {_FLAPPING_MINUTES} minutes (flapping). To see why, run: pyvrrp events")


def _count_losses(instance: InstanceSnapshot, begin: Micros) -> int:
    """How often the instance has left the state MASTER since `begin`, without a command."""
    losses = (change for change in instance.transitions if change.old == "MASTER" and change.at >= begin)
    # Another member of the sync group has the real cause.
    return sum(loss.cause not in (*_PLANNED_CAUSES, Cause.GROUP) for loss in losses)
