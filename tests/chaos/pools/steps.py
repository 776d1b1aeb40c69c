"""The commands with which an administrator prepares directors and real servers, and the choice of one to leave out."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import replace

from tests.chaos.pools.setups import (
    BACK,
    CHOICES,
    DIRECTORS,
    FRONT,
    MARK,
    NUMBERS,
    OFFICE,
    ROUTER,
    RULES,
    SERVER,
    VARIANTS,
    Setup,
)

Step = tuple[str, str]
"""The name of a step, and one of its commands. `iptables TABLE RULE` stands for the program of the IP version."""
_ALWAYS = ""
"""The name of the steps that are never left out."""


def generate(seed: int) -> Setup:
    """Return the setup of a seed. About a quarter of the setups are complete."""
    chance = random.Random(seed)
    values = {name: chance.choice(choices) for name, choices in CHOICES.items()}
    setup = Setup(**values, variant=chance.choice(VARIANTS[values["method"]]))
    if setup.has_mark and setup.persistent == "yes" and setup.variant == "other-port":
        setup = replace(setup, variant="plain")  # the kernel does not translate the port of such a pool
    if chance.random() < 0.25:
        possible = [rules for rules in RULES if (rules, setup.method) != ("notrack", "snat")]
        return replace(setup, rules=chance.choice(possible))
    return replace(setup, without=chance.choice(needed_steps(setup)), rules=chance.choice(RULES[:3]))


def needed_steps(setup: Setup) -> list[str]:
    """Return the values that `Setup.without` can have."""
    machines = (*DIRECTORS, SERVER)
    return sorted({f"{machine}:{name}" for machine in machines for name, _ in _steps(setup, machine) if name})


def commands(setup: Setup, machine: str) -> list[str]:
    return [
        command for name, command in _steps(setup, machine) if name == _ALWAYS or not setup.leaves_out(machine, name)
    ]


def _steps(setup: Setup, machine: str) -> Iterator[Step]:
    is_director = machine in DIRECTORS
    for scope in ("all", "tunl0"):
        yield _ALWAYS, f"sysctl net.ipv4.conf.{scope}.rp_filter={setup.rp_filter}"
    yield from _director(setup) if is_director else _server(setup)
    if is_director:
        yield from ((_ALWAYS, command) for command in _further_rules(setup))
    if setup.firewall != "none":
        yield from _closed_firewall(setup)
        yield from _director_firewall(setup) if is_director else _server_firewall(setup, setup.servers[machine])


def _requests(setup: Setup, vip: str) -> str:
    return f"-d {vip} -p {setup.protocol} --dport {setup.port}"


def _director(setup: Setup) -> Iterator[Step]:
    yield _ALWAYS, f"ip route add default via {setup.address(FRONT, ROUTER)}"
    if setup.protocol == "udp":  # doctor demands it for the time when a server fails, which no setup tests
        yield _ALWAYS, "sysctl net.ipv4.vs.expire_nodest_conn=1"
    if setup.is_nat:
        yield "forwarding", f"sysctl net.ipv{setup.ip}.conf.all.forwarding=1"
    if setup.method == "snat" or (setup.is_nat and setup.firewall == "stateful"):
        yield "conntrack", "sysctl net.ipv4.vs.conntrack=1"
    if setup.variant == "masquerade":
        yield "source-nat", f"iptables nat -A POSTROUTING -o eth1 -d {setup.with_prefix(BACK)} -j MASQUERADE"
    elif setup.method == "snat":
        for vip in setup.vips:
            target = f"SNAT --to-source {setup.gateway_vip}"
            yield "source-nat", f"iptables nat -A POSTROUTING -m ipvs --vaddr {vip} -j {target}"
    if setup.has_mark:
        yield "mark", f"iptables mangle -A PREROUTING {_requests(setup, setup.vips[0])} -j MARK --set-mark {MARK}"


def _further_rules(setup: Setup) -> Iterator[str]:
    if setup.rules == "ban":
        yield f"iptables filter -A INPUT -s {setup.stranger} -p {setup.protocol} -j DROP"
    elif setup.rules == "office":
        yield from (f"ip route add {client} via {setup.address(OFFICE, 100)}" for client in setup.clients)
        yield f"iptables filter -A INPUT -i eth2 -p {setup.protocol} --dport {setup.port} -j ACCEPT"
        yield f"iptables filter -A INPUT -p {setup.protocol} --dport {setup.port} -j DROP"
    elif setup.rules == "notrack":
        yield from (f"iptables raw -A PREROUTING {_requests(setup, vip)} -j NOTRACK" for vip in setup.vips)
        answers = f"-i eth1 ! -d {setup.with_prefix(BACK)} -p {setup.protocol} --sport {setup.server_port}"
        yield f"iptables raw -A PREROUTING {answers} -j CT --notrack"
        yield "iptables filter -A FORWARD -m conntrack --ctstate INVALID -j DROP"
        yield "iptables filter -A FORWARD -m conntrack --ctstate UNTRACKED -j ACCEPT"
    elif setup.rules == "foreign-nat":
        yield f"iptables nat -A POSTROUTING -s {setup.with_prefix(OFFICE)} ! -o docker0 -j MASQUERADE"
        yield "iptables nat -A POSTROUTING -m dscp --dscp 46 -j MASQUERADE"  # doctor does not understand this one
        yield f"iptables nat -A PREROUTING -i wg0 -p {setup.protocol} --dport {setup.port} -j REDIRECT --to-ports 3129"


def _server(setup: Setup) -> Iterator[Step]:
    router = setup.address(setup.server_network, ROUTER)
    if setup.is_nat:
        yield _ALWAYS, f"ip route add default via {router}"
        if setup.method == "nat":
            yield "gateway", f"ip route replace default via {setup.gateway_vip}"
        return
    yield "default-route", f"ip route add default via {router}"
    tunnel = "tunl0" if setup.ip == "4" else "ip6tnl0"
    if setup.method == "tun":
        yield _ALWAYS, f"ip route add {setup.with_prefix(FRONT)} via {router}"  # for the health checks
        yield "tunnel", f"ip link set {tunnel} up"
        if setup.ip == "4" and setup.rp_filter != "0":
            is_needed = setup.rp_filter == "1" or setup.variant != "on-tunnel"
            for scope in ("all", tunnel) if is_needed else ():
                yield "rp-filter", f"sysctl net.ipv4.conf.{scope}.rp_filter=0"
    elif setup.ip == "4" and not setup.redirects:
        # With arp_ignore 1, the kernel answers only for addresses of the device, which excludes local routes too.
        yield "arp-ignore", "sysctl net.ipv4.conf.all.arp_ignore=1"
        yield "arp-announce", "sysctl net.ipv4.conf.all.arp_announce=2"
    if setup.variant == "dummy":
        yield _ALWAYS, "ip link add dummy0 up type dummy"
    for vip in setup.vips:
        if setup.redirects:
            port = f" --to-ports {setup.server_port}" if setup.server_port != setup.port else ""
            # Without the rule, nothing shows that the service on another port is meant.
            yield _ALWAYS if port else "vip", f"iptables nat -A PREROUTING {_requests(setup, vip)} -j REDIRECT{port}"
        elif setup.variant == "local-route":
            yield "vip", f"ip route add local {vip} dev lo"
        else:
            device = {"dummy": "dummy0", "on-tunnel": tunnel}.get(setup.variant, "lo")
            yield "vip", f"ip address add {vip} dev {device}"


def _closed_firewall(setup: Setup) -> Iterator[Step]:
    """The stateful firewall begins as that of ufw does."""
    yield _ALWAYS, "iptables filter -A INPUT -i lo -j ACCEPT"
    yield _ALWAYS, f"iptables filter -A INPUT -p {'icmp' if setup.ip == '4' else 'icmpv6'} -j ACCEPT"
    for chain in ("INPUT", "FORWARD"):
        yield _ALWAYS, f"iptables filter -P {chain} DROP"
        if setup.firewall == "stateful":
            yield _ALWAYS, f"iptables filter -A {chain} -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"
    if setup.firewall == "stateful":
        yield _ALWAYS, "iptables filter -A INPUT -m conntrack --ctstate INVALID -j DROP"


def _director_firewall(setup: Setup) -> Iterator[Step]:
    for protocol in (112, 2):  # VRRP and IGMP
        yield _ALWAYS, f"iptables filter -A INPUT -p {protocol} -j ACCEPT"
    for vip in setup.vips:
        packets = f"-m mark --mark {MARK}" if setup.match == "mark" else _requests(setup, vip)
        yield "open-port", f"iptables filter -A INPUT {packets} -j ACCEPT"
    if setup.firewall == "stateless":
        servers = f"-s {setup.with_prefix(setup.server_network)}"
        yield _ALWAYS, f"iptables filter -A INPUT {servers} -p tcp --sport {setup.check_port} -j ACCEPT"
        if setup.is_nat:
            answers = f"{servers} -p {setup.protocol} --sport {setup.server_port}"
            yield "open-forward", f"iptables filter -A FORWARD {answers} -j ACCEPT"


def _server_firewall(setup: Setup, own: str) -> Iterator[Step]:
    """Health checks always pass. Otherwise the server would leave the pool, and no client would notice its fault."""
    for director in DIRECTORS:
        source = setup.address(BACK if setup.is_nat else FRONT, NUMBERS[director])
        yield _ALWAYS, f"iptables filter -A INPUT -s {source} -d {own} -p tcp --dport {setup.check_port} -j ACCEPT"
    if setup.method == "tun":
        packets = f"-s {setup.with_prefix(FRONT)} -p {4 if setup.ip == '4' else 41}"
        yield "open-tunnel", f"iptables filter -A INPUT {packets} -j ACCEPT"
    for address in [own] if setup.is_nat or setup.redirects else setup.vips:
        rule = f"iptables filter -A INPUT -d {address} -p {setup.protocol} --dport {setup.server_port} -j ACCEPT"
        yield _ALWAYS if setup.is_nat else "open-port", rule
