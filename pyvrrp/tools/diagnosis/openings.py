"""Checks whether the firewall of a director drops packets that its configuration needs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from shlex import quote
from typing import Final

from pyvrrp.daemon.connections.director_link import PORT
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import AuthType, VrrpInstance
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, Address, Interface, Network
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Host
from pyvrrp.tools.diagnosis.finding import finding
from pyvrrp.tools.diagnosis.firewall import Chain, Condition, Firewall, Rule, Value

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
_PORT_NAMES: Final = {TCP: "tcp", UDP: "udp", SCTP: "sctp"}
_NAMES: Final = {IPPROTO_VRRP: "vrrp", IPPROTO_AH: "ah", IGMP: "igmp"}


@dataclass(frozen=True, slots=True)
class Opening:
    """Packets that the firewall must accept."""

    what: str
    effect: str
    """What happens if they are dropped."""
    direction: str
    """`input` or `output`."""
    packet: Mapping[str, Value]
    """Properties that decide: protocol, addresses, ports."""
    neighbors_on: str = ""
    """The interface with the senders, if only neighbors send such packets."""


def firewall(case: Case) -> Iterator[ConfigProblem]:
    """One finding for all that a chain drops, with the command that opens it."""
    host, found = case.host, dict[tuple[str, Severity], dict[str, tuple[str, str]]]()
    if host.firewall is None:
        return
    virtual = [vip.interface for instance in case.instances for vip in instance.addresses]
    unreadable: set[str] = set()

    @cache
    def neighbors(device: str, family: str) -> tuple[Network, ...]:
        return _networks((*host.devices[device].addresses, *virtual), family) if device in host.devices else ()

    # All instances on an interface need the same packets.
    different = {
        (rule.what, rule.direction, rule.neighbors_on, *rule.packet.items()): rule for rule in openings(case.config)
    }
    for opening in different.values():
        packet = of_directors = opening.packet
        if near := neighbors(opening.neighbors_on, str(packet["family"])):
            packet = {"saddr": near, **packet}
            of_directors = {"saddr" if opening.direction == "input" else "daddr": near, **opening.packet}
        severity, chains = Severity.WARNING, list(host.firewall.dropping(opening.direction, packet))
        if not chains and opening.direction == "input":
            chains = list(host.firewall.dropping(opening.direction, packet, everybody=True))
            if opening.neighbors_on or "saddr" in packet or has_unreadable_rules(host.firewall, chains):
                severity = Severity.NOTICE  # the rule could be for the other director
        for chain in chains:
            dropped = found.setdefault((chain_name(chain), severity), {})
            if opening.what not in dropped:
                needed = of_directors if opening.neighbors_on else None
                dropped[opening.what] = opening.effect, accept(chain, opening.packet, host.firewall, needed=needed)
            if has_unreadable_rules(host.firewall, [chain]):
                unreadable.add(chain_name(chain))
    for (name, severity), dropped in found.items():
        (effect, command), what = next(iter(dropped.values())), listing(dropped, short=True)
        command = " && ".join(dict.fromkeys(command for _, command in dropped.values()))
        message, hint = f"the firewall drops {what} ({name})", zone(command)
        if severity is Severity.NOTICE and name in unreadable:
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
        yield from _clients(virtual)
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


def _clients(virtual: VirtualServer) -> Iterator[Opening]:
    protocol = virtual.key.protocol
    is_direct = any(real.forwarding is not Forwarding.NAT for real in virtual.real_servers)
    for endpoint in (key.endpoint for key in virtual.services()):
        if protocol is not None and endpoint is not None and endpoint.port:
            address, port = endpoint.address, endpoint.port
            packet = _packet(address.version, int(protocol), daddr=address, dport=port, state="new")
            yield Opening(f"connections to {endpoint}", "clients do not reach the virtual server", "input", packet)
            if is_direct and int(protocol) == TCP:  # the firewall sees no answers, and thus not the end of connections
                what, effect = f"the last packets to {endpoint} as invalid", "IPVS keeps finished connections"
                yield Opening(what, effect, "input", {**packet, "state": "invalid"})
    for real in virtual.real_servers:
        address, port = real.endpoint.address, real.endpoint.port
        if protocol is not None and port:
            packet = _packet(address.version, int(protocol), daddr=address, dport=port, state="new")
            effect = "health checks fail, and the real server gets no traffic"
            yield Opening(f"connections from this machine to {real.endpoint}", effect, "output", packet)
            answer = _packet(address.version, int(protocol), saddr=address, sport=port, state="established")
            yield Opening("answers to health checks", effect, "input", answer)
            if real.forwarding is Forwarding.NAT:
                what, effect = f"answers from {real.endpoint} to clients", "clients get no answers from the real server"
                yield Opening(what, effect, "forward", {key: value for key, value in answer.items() if key != "state"})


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
    if chain.hook in ("input", "output") and "sport" not in packet and packet.get("state") != "invalid":
        if chain.table == "firewalld" and chain.hook == "input":
            return _firewalld(packet)
        if (command := _ufw(chain, packet, rules, needed)) is not None:
            return command
    if chain.tool != "nft":
        program = chain.tool if chain.family == "ip" else chain.tool.replace("iptables", "ip6tables")
        table = [] if chain.table == "filter" else ["-t", chain.table]
        return " ".join([program, *table, "-I", quote(chain.name), *_iptables_words(packet), "-j", "ACCEPT"])
    place = map(quote, (chain.family, chain.table, chain.name))
    return " ".join(["nft", "insert", "rule", *place, *_nft_words(packet), "accept"])


def _firewalld(packet: Mapping[str, Value]) -> str:
    protocol = int(str(packet["protocol"]))
    if "dport" in packet:
        opening = f"--add-port={packet['dport']}/{_PORT_NAMES[protocol]}"
    else:
        opening = f"--add-protocol={_NAMES.get(protocol, 'ipv6-icmp')}"
    return f"firewall-cmd --permanent {opening} && firewall-cmd --reload"


def _ufw(
    chain: Chain, packet: Mapping[str, Value], rules: Firewall | None, needed: Mapping[str, Value] | None
) -> str | None:
    """Returns None if ufw does not manage the chain, or if none of its commands helps."""
    protocol = int(str(packet["protocol"]))
    prefix = "ufw6-" if chain.family == "ip6" else "ufw-"
    if protocol in (SCTP, ICMPV6) or not any(rule.target.startswith(prefix) for rule in chain.rules):
        return None
    port = f" port {packet['dport']}" if "dport" in packet else ""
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
    ports = [f"{_PORT_NAMES[protocol]} {key} {packet[key]}" for key in ("sport", "dport") if key in packet]
    if "type" in packet:
        return [f"icmpv6 type {packet['type']}"]
    if ports:
        return words + ports
    return [f"ip protocol {protocol}" if family == "ip" else f"ip6 nexthdr {protocol}"]


def _iptables_words(packet: Mapping[str, Value]) -> list[str]:
    if packet.get("state") == "established":
        return ["-m conntrack --ctstate ESTABLISHED,RELATED"]
    protocol = int(str(packet["protocol"]))
    words = ["-p", _PORT_NAMES.get(protocol, "icmpv6" if protocol == ICMPV6 else str(protocol))]
    if protocol in _PORT_NAMES:
        words += [f"-{key[0]} {packet[key]}" for key in ("saddr", "daddr") if key in packet]
    words += [f"--{key} {packet[key]}" for key in ("sport", "dport") if key in packet]
    return words + ([f"--icmpv6-type {packet['type']}"] if "type" in packet else [])
