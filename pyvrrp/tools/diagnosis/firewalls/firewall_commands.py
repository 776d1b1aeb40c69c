"""Writes the commands that open a firewall. None of them admits a client whom a rule excludes on purpose."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from shlex import quote
from typing import Final

from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP
from pyvrrp.tools.diagnosis.firewalls.drops import DEVICE_KEYS, Blocker
from pyvrrp.tools.diagnosis.firewalls.firewall import ADDRESS_KEYS, HOOKS, Chain, Firewall, Match, Opening, Rule, Value

IGMP: Final = 2
TCP: Final = 6
UDP: Final = 17
SCTP: Final = 132
"""ufw does not know it."""
ICMPV6: Final = 58
_TUNNELS: Final = (4, 41, 47)
_PORT_NAMES: Final = {TCP: "tcp", UDP: "udp", SCTP: "sctp"}
_NAMES: Final = {IPPROTO_VRRP: "vrrp", IPPROTO_AH: "ah", IGMP: "igmp", 41: "ipv6", 47: "gre"}
"""The other protocols that ufw knows."""
_TRACKED: Final = ("established", "related")
_NFT_NOTRACK: Final = (
    "add table inet pools; add chain inet pools prerouting { type filter hook prerouting priority -300; }"
)


def zone(command: str) -> str | None:
    """Returns the hint for a firewalld command, or for the lack of a command."""
    if not command:
        return "if these packets are needed, allow them in the configuration of your firewall, after any bans"
    is_for_default = command.startswith("firewall-cmd")
    return "if the interface is not in the default zone, add --zone=ZONE after --permanent" if is_for_default else None


def joined(commands: Iterable[str]) -> str:
    return " && ".join(filter(None, dict.fromkeys(commands)))


def accept(chain: Chain, packet: Mapping[str, Value], rules: Firewall | None = None) -> str:
    """Returns the command that lets a packet pass the chain that drops it; nothing if no command is safe."""
    direction = next(direction for direction, hooks in HOOKS.items() if chain.hook in hooks)
    return open_for(rules or Firewall((chain,)), chain, Opening("", "", direction, packet))


def open_for(rules: Firewall, chain: Chain, opening: Opening) -> str:
    """Like `accept`. It uses the program that manages the firewall, if that has a command."""
    if opening.only_flags:
        return _accept_later_packets(chain, opening)
    guesses = [opening.guess]
    for key in DEVICE_KEYS:  # each interface can have its own chain
        if isinstance(names := opening.guess.get(key), frozenset):
            guesses = [{**opening.guess, key: name} for name in sorted(names)]
    blockers = (Blocker(rules, chain, opening.direction, opening.known, guess) for guess in guesses)
    return joined(_command(rules, chain, opening, blocker) for blocker in blockers)


def _accept_later_packets(chain: Chain, opening: Opening) -> str:
    """Packets without SYN cannot open a connection, so their rule may come before bans."""
    steps, verdict = [], "accept"
    if chain.table == "firewalld" and opening.packet["state"] == "invalid":
        # firewalld has no option for invalid packets, but it treats untracked ones like new ones.
        chain = Chain(family="inet", table="pools", name="prerouting", tool="nft")
        steps, verdict = [f"nft '{_NFT_NOTRACK}'"], "notrack"
    return joined(steps + [insert_rule(chain, opening.packet, verdict, flags=flags) for flags in opening.only_flags])


def _command(rules: Firewall, chain: Chain, opening: Opening, blocker: Blocker) -> str:
    """The new rule comes right before the blocker, so that all earlier rules keep their effect."""
    seen = rules.as_seen_by(chain, opening.direction, opening.known)
    packet = {key: seen[key] for key in opening.packet}
    # The rule is for all interfaces and senders, unless it names some.
    ignored: tuple[str, ...] = (
        ADDRESS_KEYS
        if "protocol" not in packet
        else (*DEVICE_KEYS, *(key for key in ADDRESS_KEYS if key not in packet))
    )
    if packet.get("state") in _TRACKED:
        ignored = (*DEVICE_KEYS, *ADDRESS_KEYS, "protocol", "sport", "dport")
    earlier = list(blocker.earlier({key: value for key, value in seen.items() if key not in ignored}))
    bans = [match for match in earlier if match.rule.verdict in ("drop", "unknown")]
    is_restricted = blocker.selects_clients or blocker.has_later_bans
    may_be_first, needs_addresses = False, packet.get("protocol") in _PORT_NAMES
    if opening.neighbors_on:
        needs_addresses |= bool(bans) or is_restricted or blocker.is_targeted or "saddr" in packet
        if ("saddr" if opening.direction == "input" else "daddr") in packet:  # the rule is only for directors
            is_restricted = False
        elif packet["protocol"] in _PORT_NAMES:
            is_restricted |= blocker.is_targeted
        else:
            # Only neighbors can send to the group. A banned one may be a director, unless its ban is about VRRP.
            near = [ban for ban in bans if Rule(ban.conditions, "drop").matches(seen) is not False]
            may_be_first = "daddr" in packet and bool(near) and not any(ban.rule.names_service for ban in near)
            is_restricted = blocker.selects_clients
    if is_restricted:
        return ""
    if chain.hook in ("input", "output") and packet.get("state") not in (*_TRACKED, "invalid"):
        if chain.table == "firewalld" and chain.hook == "input":
            return _firewalld(packet)
        if command := _ufw(rules, chain, packet, blocker, earlier, may_be_first=may_be_first):
            return command
    packet = {key: value for key, value in packet.items() if needs_addresses or key not in ADDRESS_KEYS}
    if may_be_first or all(match.rule.verdict == "accept" for match in earlier):
        return insert_rule(chain, packet, "accept")
    place, rule = blocker.position
    if rule is None:
        return insert_rule(place, packet, "accept", at_end=True)
    # One rule with a verdict map can hold both a ban and the blocker.
    is_safe = rule.handle and all(step.rule.handle != rule.handle for ban in bans for step in ban.path)
    is_safe = is_safe and not (rule.verdict == "return" and rule.conditions)
    return insert_rule(place, packet, "accept", before=rule.handle) if is_safe else ""


def insert_rule(
    chain: Chain,
    packet: Mapping[str, Value],
    verdict: str,
    *,
    iptables: str = "",
    at_end: bool = False,
    before: str = "",
    flags: str = "",
) -> str:
    """Returns the command that puts a rule for the packet at the top of the chain, at its end, or before a handle.

    `verdict` is for nft. `iptables` is the target for that program, if it is not the same word. There is no command for
    a table that belongs to another program: the kernel would refuse it, or that program would remove the rule.
    `flags` limits the rule to these TCP flags, as `MASK SET`.
    """
    if chain.has_owner or chain.table == "firewalld":
        return ""
    name = quote(chain.name)
    if chain.tool == "nft":
        place = [quote(chain.family), quote(chain.table), name, *([f"position {before}"] if before else [])]
        return " ".join(["nft", "add" if at_end else "insert", "rule", *place, *_nft_words(packet, flags), verdict])
    program = chain.tool if chain.family == "ip" else chain.tool.replace("iptables", "ip6tables")
    program += "" if chain.table == "filter" else f" -t {chain.table}"
    place = ["-A" if at_end else "-I", name]
    if before:  # each new rule changes the numbers of the later ones
        place.append(f'"$({program} -S {name} | sed 1d | grep -nxFm1 -e {quote(before)} | cut -d: -f1)"')
    return " ".join([program, *place, *_iptables_words(packet, flags), "-j", iptables or verdict.upper()])


def _ports(packet: Mapping[str, Value], key: str, separator: str) -> str:
    """Returns a port of the packet, or its range."""
    return separator.join(str(packet[name]) for name in (key, f"last {key}") if name in packet)


def _firewalld(packet: Mapping[str, Value]) -> str:
    protocol = int(str(packet["protocol"]))
    name = _PORT_NAMES.get(protocol) or ("ipv6-icmp" if protocol == ICMPV6 else _NAMES.get(protocol, str(protocol)))
    ports = _ports(packet, "dport", "-")
    if "saddr" in packet or (protocol in _PORT_NAMES and "daddr" in packet and not ports):
        end = f"source address={packet['saddr']}" if "saddr" in packet else f"destination address={packet['daddr']}"
        service = f"port port={ports} protocol={name}" if ports else f"protocol value={name}"
        opening = f"--add-rich-rule='rule family={packet['family']} {end} {service} accept'"
    else:
        opening = f"--add-port={ports}/{name}" if ports else f"--add-protocol={name}"
    return f"firewall-cmd --permanent {opening} && firewall-cmd --reload"


def _ufw(
    rules: Firewall,
    chain: Chain,
    packet: Mapping[str, Value],
    blocker: Blocker,
    earlier: list[Match],
    *,
    may_be_first: bool,
) -> str:
    """Returns nothing if ufw does not manage the chain, or if it cannot put the rule into the right place."""
    protocol = int(str(packet["protocol"]))
    prefix = "ufw6-" if chain.family == "ip6" else "ufw-"
    if protocol not in (TCP, UDP, *_NAMES) or not any(rule.target.startswith(prefix) for rule in chain.rules):
        return ""
    port = f" port {_ports(packet, 'dport', ':')}" if "dport" in packet else ""
    name = _PORT_NAMES.get(protocol) or _NAMES[protocol]
    rule = f"allow out proto {name}" if chain.hook == "output" else f"allow proto {name}"
    rule += f" from {packet.get('saddr', 'any')} to {packet.get('daddr', 'any')}{port}"
    user = rules.find(chain, f"{prefix}user-{chain.hook}")
    if user is None:
        return f"ufw {rule}"
    inside = [match for match in earlier if match.rule.target == user.name or match.path[-1].chain is user]
    if not inside:
        return ""
    if blocker.step.chain is not user and not may_be_first:
        later = [match for match in earlier[earlier.index(inside[-1]) + 1 :] if match.rule.verdict == "drop"]
        return "" if any(all(step.chain is not user for step in ban.path) for ban in later) else f"ufw {rule}"
    if not may_be_first and "saddr" not in packet and any(match.rule.verdict == "drop" for match in inside):
        return ""
    keys = packet.keys() & {"protocol", "saddr", "daddr", "dport"}
    # ufw inserts no rule for the same packets as an existing one. `allow` replaces that one, whatever it does.
    is_taken = any({c.key for c in old.conditions} == keys for old in user.rules)
    return f"ufw {rule} && ufw delete {rule} && ufw prepend {rule}" if is_taken else f"ufw prepend {rule}"


def _nft_words(packet: Mapping[str, Value], flags: str) -> list[str]:
    if "protocol" not in packet:
        return [f"{key} {quote(str(packet[key]))}" for key in DEVICE_KEYS]
    if packet.get("state") in _TRACKED:
        return ["ct state established,related"]
    family = "ip" if packet["family"] == "ipv4" else "ip6"
    protocol = int(str(packet["protocol"]))
    words = [f"{family} {key} {packet[key]}" for key in ADDRESS_KEYS if key in packet]
    ports = [f"{_PORT_NAMES[protocol]} {key} {_ports(packet, key, '-')}" for key in ("sport", "dport") if key in packet]
    if flags:
        mask, wanted = flags.lower().replace(",", "|").replace("none", "0").split()
        ports.append(quote(f"tcp flags & ({mask}) == {wanted}"))
    if "type" in packet:
        return [f"icmpv6 type {packet['type']}"]
    if ports:
        return words + ports
    if words or protocol in _TUNNELS:  # an IPv6 tunnel can have an extension header
        return [*words, f"meta l4proto {protocol}"]
    return [f"ip protocol {protocol}" if family == "ip" else f"ip6 nexthdr {protocol}"]


def _iptables_words(packet: Mapping[str, Value], flags: str) -> list[str]:
    if "protocol" not in packet:
        return [f"-{key[0]} {quote(str(packet[key]))}" for key in DEVICE_KEYS]
    if packet.get("state") in _TRACKED:
        return ["-m conntrack --ctstate ESTABLISHED,RELATED"]
    protocol = int(str(packet["protocol"]))
    words = ["-p", _PORT_NAMES.get(protocol, "icmpv6" if protocol == ICMPV6 else str(protocol))]
    words += [f"-{key[0]} {packet[key]}" for key in ADDRESS_KEYS if key in packet]
    words += [f"--{key} {_ports(packet, key, ':')}" for key in ("sport", "dport") if key in packet]
    if flags:
        words.append(f"--tcp-flags {flags}")
    return words + ([f"--icmpv6-type {packet['type']}"] if "type" in packet else [])
