"""Find settings of instances with which no director takes over, or the wrong one does."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from pyvrrp.config.vrrp.authentication import UNSIGNED
from pyvrrp.core.vrrp.unit_checks import START_TIME
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.clouds import PROVIDERS
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracker, program_name, unit_name
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.net import Address, Network
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.addresses import PRIORITY_MAX
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.units import SECOND, format_seconds

GIVES_UP: Final = "if that director fails, this one changes to FAULT, and no director has the addresses"
_FORWARDING: Final = {4: "net/ipv4/ip_forward", 6: "net/ipv6/conf/all/forwarding"}
_COMPARED: Final = 8
"""So many instances are compared with all others. There can be a thousand."""


# ---- What decides who is master.


def shared_segments(case: Case) -> Iterator[ConfigProblem]:
    """The same virtual router id on two interfaces that seem to be on one segment, because of their subnet."""
    first: dict[tuple[int, Network], VrrpInstance] = {}
    for one in case.instances:
        networks = dict.fromkeys(address.interface.network for address in one.virtual_ipaddress)
        same = [first.setdefault((one.virtual_router_id, net), one) for net in networks if net.num_addresses > 1]
        other = next((earlier for earlier in same if earlier.interface != one.interface), None)
        if other is not None:
            names = f"{other.name} on {other.interface} and {one.name} on {one.interface}"
            message = f"{names} share virtual_router_id {one.virtual_router_id} and a subnet"
            effect = "if both interfaces are on the same segment, both instances take part in the same election"
            yield case.problem(case.line(one, "virtual_router_id"), message, effect, severity=Severity.NOTICE, word=1)


def unused_passwords(case: Case) -> Iterator[ConfigProblem]:
    """Passwords that are not used, because they have no type."""
    for one in case.instances:
        blocks = (child for child in case.block(one).children if child.word == "authentication")
        lines = {line.word: line.line for block in blocks for line in block.children}
        if "auth_pass" in lines and "auth_type" not in lines and one.auth_hmac is None:
            cure = "write `auth_type PASS` before it" if one.version == 2 else "delete the block"
            yield case.problem(lines["auth_pass"], "auth_pass needs auth_type", UNSIGNED, cure, word=0, minor=True)


def tracked_weights(instance: VrrpInstance) -> list[tuple[str, int]]:
    """The trackers of an instance with their weights. Files are left out, because their number is unknown."""
    return [
        (tracked.name, -tracked.weight if tracked.reverse else tracked.weight)
        for kind, tracked in instance.tracked
        if kind is not Tracker.FILE
    ]


def useless_weights(case: Case) -> Iterator[ConfigProblem]:
    for one in case.instances:
        weights = [(name, weight) for name, weight in tracked_weights(one) if weight]
        names = listing(name for name, _ in weights) if weights else ""
        effect, cure = f"{one.name} stays MASTER if the tracker fails", None
        if not weights:
            continue
        if one.is_owner:
            message = f"the weight of {names} never changes a priority of 255"
        elif not one.preempt:
            message = f"the weight of {names} causes no failover with nopreempt"
            effect = "a backup with nopreempt does not take over from a master of lower priority"
            cure = "delete the weight: a failure then puts the instance into FAULT, and a backup takes over"
        elif one.priority == PRIORITY_MAX and all(weight > 0 for _, weight in weights):
            message = f"the weight of {names} cannot raise a priority of {PRIORITY_MAX}"
        elif one.priority == 1 and all(weight < 0 for _, weight in weights):
            message = f"the weight of {names} cannot lower a priority of 1"
        else:
            continue
        blocks = (child for child in case.block(one).children if child.word.startswith("track_"))
        lines = (line.line for block in blocks for line in block.children if line.word == weights[0][0])
        yield case.problem(next(lines, case.line(one)), message, effect, cure, word=0)


def deciding_sessions(instance: VrrpInstance, config: Config, neighbors: Collection[Address]) -> list[str]:
    """The BFD sessions with these neighbors whose end puts the instance into FAULT."""
    names = {track.name for track in instance.track_bfd if not track.weight and not track.reverse}
    return [one.name for one in config.bfd_instances if one.name in names and one.neighbor_ip in neighbors]


def mutual_sessions(case: Case) -> Iterator[ConfigProblem]:
    """Backups that give up with the master."""
    for one in case.instances:
        if found := deciding_sessions(one, case.config, one.unicast_peer):
            message = f"{one.name} tracks {listing(found)}, a BFD session with another director"
            cure = "delete it in track_bfd: a backup notices without it that the master fails"
            yield case.problem(case.line(one, "track_bfd"), message, GIVES_UP, cure)


# ---- Failures after which the addresses are on a director that cannot use them.


def _follows(instance: VrrpInstance, interface: str) -> bool:
    """Whether a failure of the interface lets the instance leave this director."""
    return any(tracked.name == interface for tracked in instance.track_interface)


def gateways(case: Case) -> Iterator[ConfigProblem]:
    """Two instances on different sides of a gateway that can have different masters."""
    group_of = {name: group.name for group in case.config.vrrp_sync_groups for name in group.members}
    seen: dict[int, list[VrrpInstance]] = {4: [], 6: []}
    for two in case.instances:
        others = seen[two.family]
        for one in others:
            together = one.name in group_of and group_of[one.name] == group_of.get(two.name)
            together = together or (_follows(one, two.interface) and _follows(two, one.interface))
            if one.interface != two.interface and not together and case.host.sysctls.get(_FORWARDING[two.family]):
                message = f"{one.name} on {one.interface} and {two.name} on {two.interface} can have different masters"
                effect = "this machine forwards packets: if one of the cables fails, no director can do so"
                cure = f"put {one.name} and {two.name} into a vrrp_sync_group"
                yield case.problem(case.line(two), message, effect, cure, Severity.NOTICE)
                return
        if len(others) < _COMPARED:
            others.append(two)


def untracked_providers(case: Case) -> Iterator[ConfigProblem]:
    """Directors that remain MASTER without their line to the provider."""
    for one in case.instances:
        line = None if one.options is None else one.options.dhcp_address
        if line is not None and not _follows(one, line.interface):
            message = f"{one.name} does not track {line.interface}"
            effect = "if its cable to the provider fails, this director remains master, and nobody has Internet"
            cure = f"write `track_interface {{`, `{line.interface}` and `}}`, one on each line"
            yield case.problem(case.line(one, "dhcp_address"), message, effect, cure)


def quick_takeovers(case: Case) -> Iterator[ConfigProblem]:
    """keep_state_on_restart, if a backup takes over before the daemon can be back."""
    if not case.config.global_defs.keep_state_on_restart:
        return
    from pyvrrp.daemon.processes.kept_state import START  # with asyncio, which takes long to load
    from pyvrrp.daemon.takeover_time import takeover_time

    quick = next((one for one in case.instances if takeover_time(one, 0) < START), None)
    if quick is not None:
        interval = format_seconds(quick.advert_int)
        message = f"keep_state_on_restart has no effect on {quick.name}, because its advert_int is {interval}"
        effect = "`systemctl restart` moves its addresses to the other director"
        cure = "use `pyvrrp restart`, which moves no address, or write `advert_int 1` on both directors"
        yield case.problem(case.line("global_defs", "keep_state_on_restart"), message, effect, cure, minor=True)


# ---- What moves with the addresses: units, connections, and what the cloud knows.


def units(case: Case) -> Iterator[ConfigProblem]:
    """Units of run_unit that more than one instance has, and how they are checked."""
    defined: tuple[VrrpInstance | SyncGroup, ...] = (*case.instances, *case.config.vrrp_sync_groups)
    users: dict[str, list[VrrpInstance | SyncGroup]] = {}
    for one in defined:
        for unit in dict.fromkeys(one.options.run_unit) if one.options else ():
            users.setdefault(unit, []).append(one)
    for unit, found in users.items():
        if len(found) > 1:
            names = [one.name for one in found]
            message, cure = f"run_unit {unit} is in {' and '.join(names)}", "write it once, in a sync group of them"
            lines = (line for line in case.block(found[0]).children if line.word == "run_unit")
            line = next((line.line for line in lines if unit in map(unit_name, line.words[1:])), case.line(found[0]))
            yield case.problem(line, message, f"only {names[-1]} counts", cure, Severity.ERROR)
    for instance in case.instances if users else ():
        groups = [instance, *(one for one in case.config.vrrp_sync_groups if instance.name in one.members)]
        runs = sorted(unit for unit, found in users.items() if any(one in found for one in groups))
        for kind, track in instance.tracked if runs else ():
            line = case.line(instance, kind)
            if (kind, track.name) in instance.unit_checks:
                message = f"{kind} {track.name} checks what run_unit starts"
                time = START_TIME // SECOND
                effect = f"it counts only while {instance.name} is MASTER, and the unit has {time} s to start"
                yield case.problem(line, message, effect, severity=Severity.NOTICE)
            elif kind in (Tracker.SCRIPT, Tracker.PROCESS):
                message = f"{kind} {track.name} counts on a backup, too"
                so = "a failure there never moves the addresses" if track.weight else "no director becomes MASTER"
                effect = f"if it checks {runs[0]}, which runs on the MASTER only, {so}"
                cure = f"if it does, call it {track.name}_{program_name(runs[0])}"
                yield case.problem(line, message, effect, cure, Severity.NOTICE)


def copied_connections(case: Case) -> Iterator[ConfigProblem]:
    """Who can read the copies of `keep_connections`, and instances with it that are not needed."""
    keeping = [one for one in case.instances if one.options and one.options.keep_connections]
    for one in (one for one in keeping[:1] if one.auth_hmac is None and not one.unicast_peer):
        message = f"all machines on the network of {one.interface} can read and add copied connections"
        effect = "the firewall of the backup lets added ones pass after a takeover"
        cure = "use auth_hmac, on both directors"
        yield case.problem(case.line(one, "keep_connections"), message, effect, cure, Severity.NOTICE)
    for one in keeping[1:]:
        message = f"{keeping[0].name} has keep_connections already, and copies all connections of this machine"
        yield case.problem(case.line(one, "keep_connections"), message, "ignored", "delete the line", minor=True)


def cloud_settings(case: Case) -> Iterator[ConfigProblem]:
    """What does not work in a cloud."""
    for one in case.instances:
        if one.cloud is None:
            continue
        line, provider = case.line(one, "cloud"), PROVIDERS[one.cloud.provider]
        name = provider.title
        if not one.unicast_peer:
            message, cure = f"{name} has no multicast", "on both directors, list the other one in unicast_peer"
            effect = "neither director receives the other's advertisements, and both become master"
            yield case.problem(line, message, effect, cure)
        if one.vmac is not None:
            message = f"{name} drops packets from other MAC addresses than its own"
            effect = "clients may get no answers from the virtual addresses"
            yield case.problem(case.line(one, "use_vmac", "use_ipvlan"), message, effect, "delete the line")
        for address in (virtual.address for virtual in one.addresses if not virtual.address.is_link_local):
            if provider.ipv6_by_routes and address.version == 6:
                effect = f"{address} moves only if the network in the cloud has a route to {address}/128"
                message = f"{name} moves IPv6 addresses only by routes"
                yield case.problem(line, message, effect, severity=Severity.NOTICE)
            elif provider.public_only and not address.is_global:
                message = f"{name} moves floating IPs, and {address} is not a public address"
                yield case.problem(line, message, "it stays where it is")
        file, read = one.cloud.token_file, case.host.read_key
        answer = ("", False) if file is None or read is None else read(file)
        if isinstance(answer, str):
            yield case.problem(line, f"{file}: {answer}", "the virtual addresses do not move")
        elif answer[1]:
            message = f"other users than the owner can read {file}"
            effect = "everybody who knows the token can change all that belongs to its project"
            yield case.problem(line, message, effect, f"chmod go-rwx {file}", minor=True)
