"""Checks whether the firewall of a director drops packets that its configuration needs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cache
from typing import Final

from pyvrrp.errors import ConfigProblem
from pyvrrp.extensions.link.director_link import PORT
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import AuthType, VrrpInstance
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, Address, Interface, Network
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Host
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.firewalls.drops import Blocker, Drop, Extent, find_drops
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Firewall, Opening, Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import ICMPV6, IGMP, TCP, UDP, joined, open_for, zone
from pyvrrp.tools.diagnosis.pools.pool_packets import check_openings, client_drops

MLD_QUERY: Final = 130
NEIGHBOR_SOLICITATION: Final = 135
NEIGHBOR_ADVERTISEMENT: Final = 136
_ETHERNET_KINDS: Final = ("", "veth", "bond", "team", "bridge", "vlan", "vxlan", "macvlan", "ipvlan", "openvswitch")
UNREADABLE: Final = "unless a rule that pyvrrp does not understand accepts them"


def firewall(case: Case) -> Iterator[ConfigProblem]:
    """One finding for all that a chain drops, with the command that opens it."""
    rules = case.host.firewall
    if rules is None or not rules.chains:
        return
    # `pool_nat` reports what the sysctl for connection tracking repairs.
    of_clients = ((one.opening, one.drop, one.is_served) for one in client_drops(case) if not one.needs_tracking)
    every = *((*pair, False) for pair in _director_drops(case, rules)), *of_clients
    found: dict[tuple[str, str, bool, bool, bool], list[tuple[Opening, str]]] = {}
    printed: set[object] = set()
    for opening, drop, is_served in sorted(every, key=lambda entry: bool(entry[0].doubt)):
        command = _command(rules, replace(opening, only_flags=()), drop)
        fix = command or (describe(drop), opening.packet.get("daddr"), opening.packet.get("dport"))
        if opening.only_flags:
            if fix in printed:  # the rule for an earlier packet of the connection accepts this one too
                continue
            command = _command(rules, opening, drop)
        printed.add(fix)
        doubt = opening.doubt
        if drop.extent is Extent.UNKNOWN:
            doubt = doubt or "this matters only if no such rule is meant for them"
        elif (
            drop.extent is Extent.BY_DEFAULT
            and opening.direction == "input"
            and (opening.neighbors_on or "saddr" in opening.packet)
        ):
            doubt = "rules accept all packets of single hosts: this matters only if the sender is not one of them"
        key = describe(drop), doubt, drop.extent.is_guess, bool(command), is_served
        found.setdefault(key, []).append((opening, command))
    for (place, doubt, is_guess, _, is_served), dropped in found.items():
        worst = min((opening for opening, _ in dropped), key=lambda opening: opening.for_snooping)
        what = listing(dict.fromkeys(opening.what for opening, _ in dropped), short=True)
        command = joined(command for _, command in dropped)
        yield finding(
            "firewall",
            f"the firewall drops {what} {place}",
            f"if they are needed, {worst.effect}" if is_guess else worst.effect,
            command,
            hint=doubt or zone(command),
            is_guess=is_guess or bool(doubt) or worst.for_snooping,
            contradicted_by=(lambda _: True) if is_served else None,
        )


def _command(rules: Firewall, opening: Opening, drop: Drop) -> str:
    return "" if drop.extent.is_selective else open_for(rules, drop.chain, opening)


def _director_drops(case: Case, rules: Firewall) -> Iterator[tuple[Opening, Drop]]:
    """Yields what the firewall drops of the packets that the daemon itself sends and receives."""
    devices, virtual = case.host.devices, [vip.interface for instance in case.instances for vip in instance.addresses]

    @cache
    def neighbors(device: str, family: str) -> tuple[Network, ...]:
        return _networks((*devices[device].addresses, *virtual), family) if device in devices else ()

    needed = [*openings(case.config), *_discovery_of_ipv6_vips(case)]
    # All instances on an interface need the same packets.
    different = {(one.what, one.direction, one.neighbors_on, *one.packet.items()): one for one in needed}
    for listed in different.values():
        near = neighbors(listed.neighbors_on, str(listed.packet["family"]))
        opening = replace(listed, context={"saddr": near}) if near else listed
        yield from ((opening, drop) for drop in find_drops(rules, opening.direction, opening.known, {}))


def describe(drop: Drop) -> str:
    """Returns the end of the sentence "the firewall drops these packets"."""
    limits = {Extent.SOME: ", except for some hosts or interfaces", Extent.UNKNOWN: f", {UNREADABLE}"}
    return f"({chain_name(drop.chain)}){drop.interfaces or limits.get(drop.extent, '')}"


def chain_name(chain: Chain) -> str:
    variant = f", {chain.tool}" if "-" in chain.tool else ""
    return f"chain {chain.name} of table {chain.family} {chain.table}{variant}"


def blocked_director(
    instance: VrrpInstance, source: Address, host: Host, *, everybody: bool = True
) -> ConfigProblem | None:
    """Returns a finding if the firewall drops the advertisements of the director `source`.

    `everybody`: rules that may accept them, but that are not understood, do not count.
    """
    if host.firewall is None:
        return None
    packets = [opening for opening in _advertisements(instance) if opening.direction == "input"]
    opening = next((opening for opening in packets if opening.packet.get("saddr") == source), packets[0])
    packet = {**opening.packet, "saddr": source}
    chains = list(host.firewall.dropping("input", packet, everybody=everybody))
    if not chains:
        return None
    message = f"the firewall drops {_advertisements_name(instance)} from {source}"
    rules, commands = host.firewall, []
    links = _copies(instance) if instance.options is not None and instance.options.keep_connections else ()
    for needed in (opening, *(link for link in links if link.direction == "input")):
        own = replace(needed, packet={**needed.packet, "saddr": source})
        commands += [open_for(rules, chain, own) for chain in rules.dropping("input", own.packet, everybody=everybody)]
    command = joined(commands)
    hint = zone(command)
    if command and hint and host.firewall.only_for("saddr", source) != host.firewall.only_for("saddr", _nobody(source)):
        hint += f". A rich rule or a zone for {source} takes precedence: firewall-cmd --list-all-zones shows it"
    return finding("firewall", message, opening.effect, command, hint=hint)


def is_reported(case: Case, instance: VrrpInstance, source: Address) -> bool:
    """Whether `firewall` reports the rule that drops the advertisements of the director `source` as a problem."""
    rules, received = case.host.firewall or Firewall(), [opening.packet for opening in _advertisements(instance)]
    for opening, (chain, extent, _) in _director_drops(case, rules):
        is_advertisement = opening.packet in received and opening.packet["protocol"] in (IPPROTO_VRRP, IPPROTO_AH)
        if is_advertisement and opening.direction == "input" and extent is Extent.ALL:
            packets = opening.known, {**opening.known, "saddr": source}
            of_all, of_source = (Blocker(rules, chain, "input", packet, {}).match.rule for packet in packets)
            if of_all == of_source:
                return True
    return False


def _nobody(like: Address) -> Address:
    """Returns an address of the same IP version that no firewall rule is meant for."""
    return type(like)(0)


def _networks(addresses: Iterable[Interface], family: str) -> tuple[Network, ...]:
    """The networks in which neighbors can be."""
    found = (
        address.network
        for address in addresses
        if f"ipv{address.version}" == family and address.network.num_addresses > 2
    )
    return tuple(dict.fromkeys(found))


def openings(config: Config) -> Iterator[Opening]:
    for instance in config.vrrp_instances:
        yield from _advertisements(instance)
        if instance.options is not None and instance.options.keep_connections:
            yield from _copies(instance)
    for virtual in config.virtual_servers:
        yield from check_openings(virtual)
    ipvs = config.global_defs.ipvs
    if (
        ipvs is not None
        and (sync := ipvs.lvs_sync_daemon) is not None
        and (sync.group is None or sync.group.version == 4)
    ):
        port = sync.port or 8848
        packet = _packet(4, UDP, dport=port, iifname=sync.interface, state="new")
        what = "connections from the other director's lvs_sync_daemon"
        yield Opening(what, "connections break at a failover", "input", packet, sync.interface)
        packet = _packet(4, UDP, dport=port, oifname=sync.interface, state="new")
        yield Opening("connections that lvs_sync_daemon sends", "connections break at a failover", "output", packet)
    for session in config.bfd_instances:
        port = 4784 if session.multihop else 3784
        packet = _packet(session.neighbor_ip.version, UDP, saddr=session.neighbor_ip, dport=port, state="new")
        what, effect = f"BFD packets from {session.neighbor_ip}", f"the session {session.name} stays down"
        yield Opening(what, effect, "input", packet)
        packet = _packet(session.neighbor_ip.version, UDP, daddr=session.neighbor_ip, dport=port, state="new")
        yield Opening(f"BFD packets to {session.neighbor_ip}", effect, "output", packet)


def _packet(version: int, protocol: int, **more: Value) -> dict[str, Value]:
    return {"family": f"ipv{version}", "protocol": protocol, **more}


def _uses_ah(instance: VrrpInstance) -> bool:
    return instance.authentication is not None and instance.authentication.type is AuthType.AH


def _advertisements_name(instance: VrrpInstance) -> str:
    return "VRRP advertisements with AH" if _uses_ah(instance) else "VRRP advertisements"


def _advertisements(instance: VrrpInstance) -> Iterator[Opening]:
    protocol = IPPROTO_AH if _uses_ah(instance) else IPPROTO_VRRP
    version = (instance.unicast_peer[0] if instance.unicast_peer else instance.mcast_dst_ip).version
    here = {"iifname": instance.advert_dev} if instance.advert_dev else {}
    there = {"state": "new", "oifname": instance.advert_dev} if instance.advert_dev else {"state": "new"}
    name = _advertisements_name(instance)
    packet = _packet(version, protocol, state="new", **here)
    received = Opening(name, "both directors become master (split brain)", "input", packet, instance.interface)
    sent = replace(received, direction="output", what=f"{name} of this machine")
    if instance.unicast_peer:
        for peer in instance.unicast_peer:
            yield replace(received, packet={**received.packet, "saddr": peer}, what=f"{name} from {peer}")
            yield replace(sent, packet=_packet(version, protocol, daddr=peer, **there), what=f"{name} to {peer}")
        return
    group: Address = instance.mcast_dst_ip
    yield replace(received, packet={**received.packet, "daddr": group})
    yield replace(sent, packet=_packet(version, protocol, daddr=group, **there))
    membership = replace(
        received,
        what="IGMP queries of switches",
        effect="some switches stop delivering advertisements after minutes",
        packet=_packet(version, IGMP, state="new", **here),
        for_snooping=True,
    )
    if version == 4:
        yield membership
        report = _packet(version, IGMP, state="new", oifname=instance.interface)  # never from a VMAC device
        yield replace(membership, what="IGMP reports of this machine", direction="output", packet=report)
        return
    mld = _packet(version, ICMPV6, type=MLD_QUERY, state="untracked", **here)
    yield replace(membership, what="MLD queries of switches", packet=mld)
    yield from _neighbor_discovery(instance.advert_dev, instance.interface)


def _discovery_of_ipv6_vips(case: Case) -> Iterator[Opening]:
    """An IPv6 VIP needs neighbor discovery on its device, even if its instance advertises with IPv4."""
    parents = case.config.vmac_parents
    names = []
    for instance in case.instances:
        names += [vip.dev for vip in instance.addresses if vip.address.version == 6]
    for name in dict.fromkeys(names):
        device = case.host.devices.get(parents.get(name, name))
        # Loopback devices and IP tunnels have no neighbors.
        if device is not None and not device.loopback and device.kind in _ETHERNET_KINDS:
            yield from _neighbor_discovery(name, device.name)


def _neighbor_discovery(device: str, neighbors_on: str) -> Iterator[Opening]:
    effect = "other machines cannot find the IPv6 addresses of this machine"
    here = {"iifname": device} if device else {}
    there = {"oifname": device} if device else {}
    question = _packet(6, ICMPV6, type=NEIGHBOR_SOLICITATION, state="untracked", **here)
    yield Opening("neighbor solicitations", effect, "input", question, neighbors_on)
    answer = _packet(6, ICMPV6, type=NEIGHBOR_ADVERTISEMENT, state="untracked", **there)
    yield Opening("neighbor advertisements", effect, "output", answer, neighbors_on)


def _copies(instance: VrrpInstance) -> Iterator[Opening]:
    """A backup asks the master for its connections (keep_connections), and each director can become either."""
    version = (instance.unicast_peer[0] if instance.unicast_peer else instance.mcast_dst_ip).version
    for peer in instance.unicast_peer or (None,):
        for direction, device, end in (("input", "iifname", "saddr"), ("output", "oifname", "daddr")):
            known = {device: instance.interface, end: peer}
            packet = _packet(version, TCP, dport=PORT, state="new", **{k: v for k, v in known.items() if v})
            what = "the connection between the directors for keep_connections"
            yield Opening(what, "connections break at a failover", direction, packet, instance.interface)
