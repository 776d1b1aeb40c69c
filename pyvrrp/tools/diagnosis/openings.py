"""Checks whether the firewall of a director drops packets that its configuration needs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from shlex import quote
from typing import Final

from pyvrrp.daemon.connections.director_link import PORT
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import AuthType, VrrpInstance
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, Address, Interface, Network
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Host
from pyvrrp.tools.diagnosis.finding import finding
from pyvrrp.tools.diagnosis.firewall import Chain, Condition, Firewall, Opening, Rule, Value
from pyvrrp.tools.diagnosis.pool_packets import check_openings, client_openings

IGMP: Final = 2
TCP: Final = 6
UDP: Final = 17
SCTP: Final = 132
"""ufw does not know it."""
ICMPV6: Final = 58
MLD_QUERY: Final = 130
NEIGHBOR_SOLICITATION: Final = 135
NEIGHBOR_ADVERTISEMENT: Final = 136
UNREADABLE: Final = "unless a rule that pyvrrp does not understand accepts them"
_TUNNELS: Final = (4, 41, 47)
_PORT_NAMES: Final = {TCP: "tcp", UDP: "udp", SCTP: "sctp"}
_NAMES: Final = {IPPROTO_VRRP: "vrrp", IPPROTO_AH: "ah", IGMP: "igmp", 41: "ipv6", 47: "gre"}
"""The other protocols that ufw knows."""


def firewall(case: Case) -> Iterator[ConfigProblem]:
    """One finding for all that a chain drops, with the command that opens it."""
    host, found = case.host, dict[tuple[str, Severity, str], list[tuple[Opening, str]]]()
    if host.firewall is None or not host.firewall.chains:
        return
    virtual = [vip.interface for instance in case.instances for vip in instance.addresses]
    unreadable: set[str] = set()

    @cache
    def neighbors(device: str, family: str) -> tuple[Network, ...]:
        return _networks((*host.devices[device].addresses, *virtual), family) if device in host.devices else ()

    # All instances on an interface need the same packets.
    every = sorted((*openings(case.config), *client_openings(case)), key=lambda opening: bool(opening.doubt))
    different = {(rule.what, rule.direction, rule.neighbors_on, *rule.packet.items()): rule for rule in every}
    printed: set[str] = set()
    for opening in different.values():
        packet = of_directors = {**opening.context, **opening.packet}
        if near := neighbors(opening.neighbors_on, str(packet["family"])):
            packet = {"saddr": near, **packet}
            of_directors = {"saddr" if opening.direction == "input" else "daddr": near, **opening.packet}
        severity, chains = Severity.WARNING, list(host.firewall.dropping(opening.direction, packet))
        if not chains and opening.direction == "input":
            chains = list(host.firewall.dropping(opening.direction, packet, everybody=True))
            if opening.neighbors_on or "saddr" in opening.packet or has_unreadable_rules(host.firewall, chains):
                severity = Severity.NOTICE  # the rule could be for the other director
        by_sysctl = host.firewall.needs_tracking(opening) if chains else []  # `pool_nat` reports these
        for chain in (chain for chain in chains if chain not in by_sysctl):
            needed = of_directors if opening.neighbors_on else None
            command = accept(chain, opening.packet, host.firewall, needed=needed)
            if opening.context and command in printed:  # the rule for the first packet accepts the later ones too
                continue
            printed.add(command)
            key = chain_name(chain), Severity.NOTICE if opening.doubt else severity, opening.doubt
            found.setdefault(key, []).append((opening, command))
            if has_unreadable_rules(host.firewall, [chain]):
                unreadable.add(chain_name(chain))
    for (name, severity, doubt), dropped in found.items():
        effect, what = dropped[0][0].effect, listing(dict.fromkeys(opening.what for opening, _ in dropped), short=True)
        command = " && ".join(dict.fromkeys(command for _, command in dropped))
        message, hint = f"the firewall drops {what} ({name})", zone(command)
        if doubt:
            hint = doubt
        elif severity is Severity.NOTICE and name in unreadable:
            message, hint = f"{message}, {UNREADABLE}", "run this if no such rule is meant for them"
        elif severity is Severity.NOTICE:
            message, hint = f"the firewall accepts {what} only from single addresses", "run this only if it is missing"
            effect = f"if that of the other director is missing, {effect}"
        yield finding("firewall", message, effect, command, severity, hint)


def has_unreadable_rules(rules: Firewall, chains: Iterable[Chain]) -> bool:
    """Whether the tables of these chains accept packets by conditions that are not understood."""
    tables = {(chain.tool, chain.family, chain.table) for chain in chains}
    return any(rule.is_unreadable for c in rules.chains if (c.tool, c.family, c.table) in tables for rule in c.rules)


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
    commands = (accept(chain, opening.packet, host.firewall, needed=packet) for chain in chains)
    command = " && ".join(dict.fromkeys(commands))
    hint = zone(command)
    if hint and host.firewall.only_for("saddr", source) != host.firewall.only_for("saddr", _nobody(source)):
        hint += f". A rich rule or a zone for {source} takes precedence: firewall-cmd --list-all-zones shows it"
    return finding("firewall", message, opening.effect, command, hint=hint)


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
    )
    if version == 4:
        yield membership
        report = _packet(version, IGMP, state="new", oifname=instance.interface)  # never from a VMAC device
        yield replace(membership, what="IGMP reports of this machine", direction="output", packet=report)
        return
    mld = _packet(version, ICMPV6, type=MLD_QUERY, state="untracked", **here)
    yield replace(membership, what="MLD queries of switches", packet=mld)
    effect = "other machines cannot find the IPv6 addresses of this machine"
    question = _packet(version, ICMPV6, type=NEIGHBOR_SOLICITATION, state="untracked", **here)
    yield replace(received, what="neighbor solicitations", effect=effect, packet=question)
    answer = {**_packet(version, ICMPV6, type=NEIGHBOR_ADVERTISEMENT, **there), "state": "untracked"}
    yield replace(sent, what="neighbor advertisements", effect=effect, packet=answer)


def _copies(instance: VrrpInstance) -> Iterator[Opening]:
    """A backup asks the master for its connections (keep_connections), and each director can become either."""
    version = (instance.unicast_peer[0] if instance.unicast_peer else instance.mcast_dst_ip).version
    for peer in instance.unicast_peer or (None,):
        for direction, device, end in (("input", "iifname", "saddr"), ("output", "oifname", "daddr")):
            known = {device: instance.interface, end: peer}
            packet = _packet(version, TCP, dport=PORT, state="new", **{k: v for k, v in known.items() if v})
            what = "the connection between the directors for keep_connections"
            yield Opening(what, "connections break at a failover", direction, packet, instance.interface)


def zone(command: str) -> str | None:
    """The hint for a firewalld command."""
    is_for_default = command.startswith("firewall-cmd")
    return "if the interface is not in the default zone, add --zone=ZONE after --permanent" if is_for_default else None


def accept(
    chain: Chain,
    packet: Mapping[str, Value],
    rules: Firewall | None = None,
    *,
    needed: Mapping[str, Value] | None = None,
) -> str:
    """The command that lets the packet pass the chain: with the program that manages the firewall, if it can.

    `rules`: all chains. They show whether a new rule must come before others.
    `needed`: the packet with the addresses of the other directors. The new rule comes before a ban of those. It comes
    after any other ban, so that a banned client stays banned.
    """
    if chain.hook in ("input", "output") and packet.get("state") not in ("established", "invalid"):
        if chain.table == "firewalld" and chain.hook == "input":
            return _firewalld(packet)
        if (command := _ufw(chain, packet, rules, needed)) is not None:
            return command
    return insert_rule(chain, packet, "accept")


def insert_rule(
    chain: Chain, packet: Mapping[str, Value], verdict: str, *, iptables: str = "", at_end: bool = False
) -> str:
    """Returns the command that puts a rule for the packet at the top of the chain, or at its end.

    `verdict` is for nft. `iptables` is the target for that program, if it is not the same word.
    """
    if chain.tool != "nft":
        program = chain.tool if chain.family == "ip" else chain.tool.replace("iptables", "ip6tables")
        table = [] if chain.table == "filter" else ["-t", chain.table]
        target = iptables or verdict.upper()
        return " ".join(
            [program, *table, "-A" if at_end else "-I", quote(chain.name), *_iptables_words(packet), "-j", target]
        )
    place = map(quote, (chain.family, chain.table, chain.name))
    return " ".join(["nft", "add" if at_end else "insert", "rule", *place, *_nft_words(packet), verdict])


def _ports(packet: Mapping[str, Value], key: str, separator: str) -> str:
    """Returns a port of the packet, or its range."""
    return separator.join(str(packet[name]) for name in (key, f"last {key}") if name in packet)


def _firewalld(packet: Mapping[str, Value]) -> str:
    protocol = int(str(packet["protocol"]))
    if "dport" in packet:
        opening = f"--add-port={_ports(packet, 'dport', '-')}/{_PORT_NAMES[protocol]}"
    elif protocol in _PORT_NAMES and "daddr" in packet:
        rule = f"rule family={packet['family']} destination address={packet['daddr']}"
        opening = f"--add-rich-rule='{rule} protocol value={_PORT_NAMES[protocol]} accept'"
    else:
        opening = f"--add-protocol={'ipv6-icmp' if protocol == ICMPV6 else _NAMES.get(protocol, protocol)}"
    return f"firewall-cmd --permanent {opening} && firewall-cmd --reload"


def _ufw(
    chain: Chain, packet: Mapping[str, Value], rules: Firewall | None, needed: Mapping[str, Value] | None
) -> str | None:
    """Returns None if ufw does not manage the chain, or if none of its commands helps."""
    protocol = int(str(packet["protocol"]))
    prefix = "ufw6-" if chain.family == "ip6" else "ufw-"
    if protocol not in (TCP, UDP, *_NAMES) or not any(rule.target.startswith(prefix) for rule in chain.rules):
        return None
    port = f" port {_ports(packet, 'dport', ':')}" if "dport" in packet else ""
    name = _PORT_NAMES.get(protocol) or _NAMES[protocol]
    rule = f"allow out proto {name}" if chain.hook == "output" else f"allow proto {name}"
    rule += f" from {packet.get('saddr', 'any')} to {packet.get('daddr', 'any')}{port}"
    user = None if rules is None else rules.find(chain, f"{prefix}user-{chain.hook}")
    if rules is None or user is None:
        return f"ufw {rule}"
    keys = (key for key in ("protocol", "saddr", "daddr", "dport") if key in packet)
    new = Rule(tuple(Condition(key, (packet[key],)) for key in keys), "accept")  # type: ignore[arg-type]

    def helps(*order: Rule) -> bool:
        chains = tuple(replace(user, rules=order) if other is user else other for other in rules.chains)
        return chain not in replace(rules, chains=chains).dropping(chain.hook, needed or packet, everybody=True)

    is_banned = needed is not None and rules.may_drop(user, chain.hook, needed)
    if not is_banned and helps(*user.rules, new):
        return f"ufw {rule}"
    if not helps(new, *user.rules):
        return None
    # ufw inserts no rule for the same packets as an existing one. `allow` replaces that one, whatever it does.
    is_taken = any({c.key for c in old.conditions} == {c.key for c in new.conditions} for old in user.rules)
    return f"ufw {rule} && ufw delete {rule} && ufw prepend {rule}" if is_taken else f"ufw prepend {rule}"


def _nft_words(packet: Mapping[str, Value]) -> list[str]:
    if packet.get("state") == "established":
        return ["ct state established,related"]
    family = "ip" if packet["family"] == "ipv4" else "ip6"
    protocol = int(str(packet["protocol"]))
    words = [f"{family} {key} {packet[key]}" for key in ("saddr", "daddr") if key in packet and protocol in _PORT_NAMES]
    ports = [f"{_PORT_NAMES[protocol]} {key} {_ports(packet, key, '-')}" for key in ("sport", "dport") if key in packet]
    if "type" in packet:
        return [f"icmpv6 type {packet['type']}"]
    if ports:
        return words + ports
    if words or protocol in _TUNNELS:  # an IPv6 tunnel can have an extension header
        return [*words, f"meta l4proto {protocol}"]
    return [f"ip protocol {protocol}" if family == "ip" else f"ip6 nexthdr {protocol}"]


def _iptables_words(packet: Mapping[str, Value]) -> list[str]:
    if packet.get("state") == "established":
        return ["-m conntrack --ctstate ESTABLISHED,RELATED"]
    protocol = int(str(packet["protocol"]))
    words = ["-p", _PORT_NAMES.get(protocol, "icmpv6" if protocol == ICMPV6 else str(protocol))]
    if protocol in _PORT_NAMES:
        words += [f"-{key[0]} {packet[key]}" for key in ("saddr", "daddr") if key in packet]
    words += [f"--{key} {_ports(packet, key, ':')}" for key in ("sport", "dport") if key in packet]
    return words + ([f"--icmpv6-type {packet['type']}"] if "type" in packet else [])
