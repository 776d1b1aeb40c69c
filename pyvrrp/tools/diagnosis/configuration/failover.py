"""Find instance settings that prevent a failover, or move the VIPs to the wrong director."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from shlex import quote
from typing import Final

from pyvrrp.config.vrrp.authentication import UNSIGNED
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.clouds import PROVIDERS
from pyvrrp.model.config import Config
from pyvrrp.model.failover_groups import run_units_of
from pyvrrp.model.tracked import Tracker, program_name, unit_name
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.net import OWNER_PRIORITY, Address, Network
from pyvrrp.sentences import listing
from pyvrrp.site.gateways import GatewayLikelihood, find_gateways
from pyvrrp.time_units import SECOND, format_seconds
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.addresses import PRIORITY_MAX
from pyvrrp.tools.diagnosis.findings.finding import finding

GIVES_UP: Final = "if that director fails, this one changes to FAULT, and no director has the addresses"
_FORWARDING: Final = {4: "net/ipv4/ip_forward", 6: "net/ipv6/conf/all/forwarding"}
_COMPARED_MAX: Final = 8
"""This many instances are compared with all others. There can be a thousand."""


# ---- What decides who is master.


def shared_segments(case: Case) -> Iterator[ConfigProblem]:
    """Finds one virtual router id on two interfaces that seem to be on one segment, because of their subnet."""
    first: dict[tuple[int, Network], VrrpInstance] = {}
    for instance in case.instances:
        networks = dict.fromkeys(address.interface.network for address in instance.virtual_ipaddress)
        same = [
            first.setdefault((instance.virtual_router_id, net), instance) for net in networks if net.num_addresses > 1
        ]
        other = next((earlier for earlier in same if earlier.interface != instance.interface), None)
        if other is not None:
            names = f"{other.name} on {other.interface} and {instance.name} on {instance.interface}"
            message = f"{names} share virtual_router_id {instance.virtual_router_id} and a subnet"
            effect = "if both interfaces are on the same segment, both instances take part in the same election"
            yield case.problem(
                case.line(instance, "virtual_router_id"), message, effect, severity=Severity.NOTICE, word=1
            )


def unused_passwords(case: Case) -> Iterator[ConfigProblem]:
    """Passwords that are not used, because they have no type."""
    for instance in case.instances:
        blocks = (child for child in case.block(instance).children if child.word == "authentication")
        lines = {line.word: line.line for block in blocks for line in block.children}
        if "auth_pass" in lines and "auth_type" not in lines and instance.auth_hmac is None:
            fix = "write `auth_type PASS` before it" if instance.version == 2 else "delete the block"
            yield case.problem(lines["auth_pass"], "auth_pass needs auth_type", UNSIGNED, fix, word=0, minor=True)


def tracked_weights(instance: VrrpInstance) -> list[tuple[str, int]]:
    """The trackers of an instance with their weights. Files are left out, because their number is unknown."""
    return [
        (tracked.name, -tracked.weight if tracked.reverse else tracked.weight)
        for kind, tracked in instance.tracked
        if kind is not Tracker.FILE
    ]


def priority_range(instance: VrrpInstance) -> tuple[int, int]:
    """The lowest and the highest priority that the weights allow."""
    weights = [weight for _, weight in tracked_weights(instance)]
    if instance.is_owner:
        return OWNER_PRIORITY, OWNER_PRIORITY
    low = instance.priority + sum(weight for weight in weights if weight < 0)
    high = instance.priority + sum(weight for weight in weights if weight > 0)
    return max(1, low), min(PRIORITY_MAX, high)


def always_wins(priorities: tuple[int, int], other: int) -> bool:
    """Whether a director has weights, but stays master if all its trackers fail. It also stays at equal priorities."""
    low, high = priorities
    return other <= low < high


def useless_weights(case: Case) -> Iterator[ConfigProblem]:
    """Finds weights that cause no failover. A script that stops the daemon causes one by itself."""
    if not any(weight for instance in case.instances for _, weight in tracked_weights(instance)):
        return
    from pyvrrp.tools.diagnosis.configuration.scripts import (
        scripts_that_give_up,  # `check` of a plain file does not need it
    )

    giving_up = scripts_that_give_up(case)
    for instance in case.instances:
        weights = [(name, weight) for name, weight in tracked_weights(instance) if weight and name not in giving_up]
        names = listing(name for name, _ in weights) if weights else ""
        effect, fix = f"{instance.name} stays MASTER if the tracker fails", None
        if not weights:
            continue
        if instance.is_owner:
            message = f"the weight of {names} never changes a priority of 255"
        elif not instance.preempt:
            message = f"the weight of {names} causes no failover with nopreempt"
            effect = "a backup with nopreempt does not take over from a master of lower priority"
            fix = "delete the weight: a failure then puts the instance into FAULT, and a backup takes over"
        elif instance.priority == PRIORITY_MAX and all(weight > 0 for _, weight in weights):
            message = f"the weight of {names} cannot raise a priority of {PRIORITY_MAX}"
        elif instance.priority == 1 and all(weight < 0 for _, weight in weights):
            message = f"the weight of {names} cannot lower a priority of 1"
        else:
            continue
        blocks = (child for child in case.block(instance).children if child.word.startswith("track_"))
        lines = (line.line for block in blocks for line in block.children if line.word == weights[0][0])
        yield case.problem(next(lines, case.line(instance)), message, effect, fix, word=0)


def deciding_sessions(instance: VrrpInstance, config: Config, neighbors: Collection[Address]) -> list[str]:
    """The BFD sessions with these neighbors whose end puts the instance into FAULT."""
    names = {track.name for track in instance.track_bfd if not track.weight and not track.reverse}
    return [
        session.name for session in config.bfd_instances if session.name in names and session.neighbor_ip in neighbors
    ]


def mutual_sessions(case: Case) -> Iterator[ConfigProblem]:
    """Backups that go to FAULT when the master fails."""
    for instance in case.instances:
        if found := deciding_sessions(instance, case.config, instance.unicast_peer):
            message = f"{instance.name} tracks {listing(found)}, a BFD session with another director"
            fix = "delete it in track_bfd: a backup notices without it that the master fails"
            yield case.problem(case.line(instance, "track_bfd"), message, GIVES_UP, fix)


# ---- Failures after which the addresses are on a director that cannot use them.


def _follows(instance: VrrpInstance, interface: str) -> bool:
    """Whether a failure of the interface causes a failover of the instance."""
    return any(tracked.name == interface for tracked in instance.track_interface)


def _follow_each_other(first: VrrpInstance, second: VrrpInstance) -> bool:
    return _follows(first, second.interface) and _follows(second, first.interface)


def _can_separate(first: VrrpInstance, second: VrrpInstance) -> str:
    return f"{first.name} on {first.interface} and {second.name} on {second.interface} can have different masters"


def gateways(case: Case) -> Iterator[ConfigProblem]:
    """Two instances on different sides of a gateway that can have different masters."""
    yield from list(_sides_of_nat_pools(case)) or _sides_of_a_router(case)


def _sides_of_nat_pools(case: Case) -> Iterator[ConfigProblem]:
    if not case.config.virtual_servers:  # otherwise the classes for LVS are not loaded
        return
    from pyvrrp.site.nat_sides import separate_sides

    instances = {instance.name: instance for instance in case.instances}
    separate = separate_sides(case.config, case.subnets)
    translated: set[Address] = set()
    perhaps_translated: set[Address] = set()
    if separate and case.host.firewall is not None:  # only doctor reads the firewall
        from pyvrrp.tools.diagnosis.pools.pool_nat import servers_without_gateway

        translated = servers_without_gateway(case)
        perhaps_translated = servers_without_gateway(case, perhaps=True)
    for sides, servers in separate.items():
        outer, inner = instances[sides.outer], instances[sides.inner]
        if servers <= translated or _follow_each_other(outer, inner):
            continue
        names = listing(sorted(servers - translated, key=int), short=True)
        effect = f"with NAT, the answers of {names} then go to the wrong director, and clients are not served"
        yield finding(
            "configuration",
            _can_separate(outer, inner),
            effect,
            hint=f"put {outer.name} and {inner.name} into a vrrp_sync_group, on both directors",
            place=case.place(inner),
            is_guess=case.host.firewall is None or servers <= perhaps_translated,
        )


def _forwarded_families(case: Case) -> Iterator[tuple[VrrpInstance, int]]:
    """Yields each instance that may be a gateway, with each of its IP versions that this machine forwards."""
    gateways = find_gateways(case.config, case.host.devices, lambda: case.host.listeners)
    for instance in (instance for instance in case.instances if gateways[instance.name] is not GatewayLikelihood.NO):
        # Excluded VIPs can have the other version.
        families = {instance.family} | {vip.address.version for vip in instance.addresses}
        for family in sorted(families):
            if case.host.sysctls.get(_FORWARDING[family]):
                yield instance, family


def _sides_of_a_router(case: Case) -> Iterator[ConfigProblem]:
    groups = case.config.groups_by_member()
    seen: dict[int, list[VrrpInstance]] = {4: [], 6: []}
    for second, family in _forwarded_families(case):
        others = seen[family]
        for first in others:
            together = groups[first.name] is groups[second.name] or _follow_each_other(first, second)
            if first.interface != second.interface and not together:
                message = _can_separate(first, second)
                effect = "this machine forwards packets: if one of the cables fails, no director can do so"
                fix = f"put {first.name} and {second.name} into a vrrp_sync_group"
                yield case.problem(case.line(second), message, effect, fix, Severity.NOTICE)
                return
        if len(others) < _COMPARED_MAX:
            others.append(second)


def untracked_providers(case: Case) -> Iterator[ConfigProblem]:
    """Directors that remain MASTER without their line to the provider."""
    for instance in case.instances:
        line = None if instance.options is None else instance.options.dhcp_address
        if line is not None and not _follows(instance, line.interface):
            message = f"{instance.name} does not track {line.interface}"
            effect = "if its cable to the provider fails, this director remains master, and nobody has Internet access"
            fix = f"write `track_interface {{`, `{line.interface}` and `}}`, one on each line"
            yield case.problem(case.line(instance, "dhcp_address"), message, effect, fix)


def quick_takeovers(case: Case) -> Iterator[ConfigProblem]:
    """keep_state_on_restart, if a backup takes over before the daemon can be back."""
    if not case.config.global_defs.keep_state_on_restart:
        return
    from pyvrrp.runtime.takeover_time import takeover_time
    from pyvrrp.supervision.processes.kept_state import START  # with asyncio, which takes long to load

    quick = next((instance for instance in case.instances if takeover_time(instance, 0) < START), None)
    if quick is not None:
        interval = format_seconds(quick.advert_int)
        message = f"keep_state_on_restart has no effect on {quick.name}, because its advert_int is {interval}"
        effect = "`systemctl restart` moves its addresses to the other director"
        fix = "use `pyvrrp restart`, which moves no address, or write `advert_int 1` on both directors"
        yield case.problem(case.line("global_defs", "keep_state_on_restart"), message, effect, fix, minor=True)


# ---- What moves with the addresses: units, connections, and what the cloud knows.


def units(case: Case) -> Iterator[ConfigProblem]:
    """Units of run_unit that more than one instance has, and how they are checked."""
    users: dict[str, list[VrrpInstance | SyncGroup]] = {}
    for owner in case.config.blocks:
        if owner.options is None:
            continue
        for unit in dict.fromkeys(owner.options.run_unit):
            users.setdefault(unit, []).append(owner)
    for unit, found in users.items():
        if len(found) > 1:
            names = [owner.name for owner in found]
            message, fix = f"run_unit {unit} is in {' and '.join(names)}", "write it once, in a sync group of them"
            lines = (line for line in case.block(found[0]).children if line.word == "run_unit")
            line = next((line.line for line in lines if unit in map(unit_name, line.words[1:])), case.line(found[0]))
            yield case.problem(line, message, f"only {names[-1]} counts", fix, Severity.ERROR)
    if not users:
        return
    group_of = case.config.groups_by_member()
    for instance in case.instances:
        runs = sorted(run_units_of(filter(None, (instance, group_of[instance.name].sync_group))))
        if not runs:
            continue
        for kind, track in instance.tracked:
            line = case.line(instance, kind)
            if (kind, track.name) in instance.unit_checks:
                from pyvrrp.core.vrrp.unit_checks import START_TIME  # it loads the state machine

                message = f"{kind} {track.name} checks what run_unit starts"
                time = START_TIME // SECOND
                effect = f"it counts only while {instance.name} is MASTER, and the unit has {time} s to start"
                yield case.problem(line, message, effect, severity=Severity.NOTICE)
            elif kind in (Tracker.SCRIPT, Tracker.PROCESS):
                message = f"{kind} {track.name} counts on a backup, too"
                so = "a failure there never moves the addresses" if track.weight else "no director becomes MASTER"
                effect = f"if it checks {runs[0]}, which runs on the MASTER only, {so}"
                fix = f"if it does, call it {track.name}_{program_name(runs[0])}"
                yield case.problem(line, message, effect, fix, Severity.NOTICE)


def copied_connections(case: Case) -> Iterator[ConfigProblem]:
    """Who can read the copies of `keep_connections`, and instances with it that are not needed."""
    keeping = [instance for instance in case.instances if instance.options and instance.options.keep_connections]
    for instance in (instance for instance in keeping[:1] if instance.auth_hmac is None and not instance.unicast_peer):
        message = f"all machines on the network of {instance.interface} can read and add copied connections"
        effect = "the firewall of the backup lets added ones pass after a takeover"
        fix = "use auth_hmac, on both directors"
        yield case.problem(case.line(instance, "keep_connections"), message, effect, fix, Severity.NOTICE)
    for instance in keeping[1:]:
        message = f"{keeping[0].name} has keep_connections already, and copies all connections of this machine"
        yield case.problem(case.line(instance, "keep_connections"), message, "ignored", "delete the line", minor=True)


def cloud_settings(case: Case) -> Iterator[ConfigProblem]:
    """What does not work in a cloud."""
    for instance in case.instances:
        if instance.cloud is None:
            continue
        line, provider = case.line(instance, "cloud"), PROVIDERS[instance.cloud.provider]
        name = provider.title
        if not instance.unicast_peer:
            message, fix = f"{name} has no multicast", "on both directors, list the other one in unicast_peer"
            effect = "neither director receives the other's advertisements, and both become master (split brain)"
            yield case.problem(line, message, effect, fix)
        if instance.vmac is not None:
            message = f"{name} drops packets from other MAC addresses than its own"
            effect = "clients may get no answers from the virtual addresses"
            yield case.problem(case.line(instance, "use_vmac", "use_ipvlan"), message, effect, "delete the line")
        for address in (virtual.address for virtual in instance.addresses if not virtual.address.is_link_local):
            if provider.ipv6_by_routes and address.version == 6:
                effect = f"{address} moves only if the network in the cloud has a route to {address}/128"
                message = f"{name} moves IPv6 addresses only by routes"
                yield case.problem(line, message, effect, severity=Severity.NOTICE)
            elif provider.public_only and not address.is_global:
                message = f"{name} moves floating IPs, and {address} is not a public address"
                yield case.problem(line, message, "it stays where it is")
        file, read = instance.cloud.token_file, case.host.read_key
        answer = ("", False) if file is None or read is None else read(file)
        if isinstance(answer, str):
            yield case.problem(line, f"{file}: {answer}", "the virtual addresses do not move")
        elif file and answer[1]:
            message = f"other users than the owner can read {file}"
            effect = "everybody who knows the token can change all that belongs to its project"
            yield case.problem(line, message, effect, f"chmod go-rwx {quote(file)}", minor=True)
