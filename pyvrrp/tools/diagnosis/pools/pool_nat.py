"""Examines what pools need from connection tracking: behind a stateful firewall, and for source NAT."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import groupby
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.lvs import Protocol
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address, Network
from pyvrrp.reachability.vips import TIMEOUT_SECONDS
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.evidence import clients_get_answers
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, set_sysctls
from pyvrrp.tools.diagnosis.firewalls import firewall, openings
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import insert_rule, joined
from pyvrrp.tools.diagnosis.firewalls.openings import chain_name
from pyvrrp.tools.diagnosis.host.own_network import LazyMapping
from pyvrrp.tools.diagnosis.host.saved_settings import lost_at_boot
from pyvrrp.tools.diagnosis.pools.frontends import network_of
from pyvrrp.tools.diagnosis.pools.pool_packets import (
    CONNTRACK,
    FTP_PORT,
    ServerPath,
    client_drops,
    has_notrack,
    is_tracked,
    nat_paths,
    remote_client,
    server_paths,
)
from pyvrrp.tools.diagnosis.pools.pool_traffic import answer_counts, client_table, served_by, waiting_servers

_IS_OFF: Final = "net.ipv4.vs.conntrack is 0"
_NO_ANSWERS: Final = "clients get no answers"


def conntrack(case: Case) -> Iterator[ConfigProblem]:
    """Without this sysctl, no packet of IPVS is established, and no rule for source NAT applies to it."""
    if not case.config.virtual_servers or case.host.firewall is None or not case.host.firewall.chains:
        return
    if not is_tracked(case):
        found = [*_stateful_rules(case), *_idle_source_nat(case)]
        if found:  # all have the same fix
            worst = min(found, key=lambda problem: problem.severity is Severity.NOTICE)
            yield finding(
                "ipvs-conntrack", worst.message, worst.effect, _enable(case), worst.severity, worst.suggestion
            )
    elif any(_may_use_source_nat(case, path) for path in nat_paths(case)) or any(
        one.needs_tracking for one in client_drops(_with_tracking(case, 0))
    ):
        effect = "after a reboot, the firewall rules do not work for NAT pools, unless another program sets it"
        yield from lost_at_boot(case, CONNTRACK, effect)


def _with_tracking(case: Case, value: int) -> Case:
    sysctls = LazyMapping[str, int](lambda name: value if name == CONNTRACK else case.host.sysctls[name])
    return replace(case, host=replace(case.host, sysctls=sysctls))


def _enable(case: Case) -> str:
    """Returns the command for the sysctl. Rules come first if it would harm other pools, as it can with DR."""

    def steps(examined: Case) -> list[str]:
        found = *openings.firewall(examined), *_translated_direct_routing(examined)
        return [step for p in found if p.severity is not Severity.NOTICE for step in p.command.split(" && ")]

    printed = set(steps(case))
    rules = [step for step in steps(_with_tracking(case, 1)) if step not in printed]
    load = ["modprobe ip_vs"] if case.host.sysctls.get(CONNTRACK) is None else []
    return joined([*rules, *load, set_sysctls((CONNTRACK, 1))])


def _stateful_rules(case: Case) -> Iterator[ConfigProblem]:
    dropped = [(one.opening, one.drop.chain) for one in client_drops(case) if one.needs_tracking and not one.is_served]
    if dropped:
        first, chain = min(dropped, key=lambda pair: bool(pair[0].doubt))
        names = dict.fromkeys(opening.what for opening, other in dropped if other is chain)
        message = f"{_IS_OFF}, so the firewall drops {listing(names, short=True)} ({chain_name(chain)})"
        hint = first.doubt or "with 1, the firewall tracks the connections of IPVS. Run this on both directors"
        yield finding("ipvs-conntrack", message, first.effect, hint=hint, is_guess=bool(first.doubt))


# ---- Source NAT.


def _translations(case: Case, path: ServerPath, changes: Mapping[str, Value]) -> list[tuple[Chain, set[str]]]:
    """Returns the chains that may change the source of a request while the sysctl is on, with their outcomes."""
    if case.host.firewall is None or has_notrack(case, path.frontend):
        return []
    # The mark 0 keeps the rules of VPNs and of Kubernetes from counting. A pool with a mark replaces it.
    packet: dict[str, Value] = {"state": "new", "saddr": remote_client(path.frontend.address), "mark": 0}
    packet |= {**path.request_context(case), **path.request, **changes}
    return [pair for pair in case.host.firewall.source_nat(packet) if pair[1] & {"snat", "masquerade"}]


def _for_clients(case: Case, path: ServerPath, **changes: Value) -> list[tuple[Chain, set[str]]]:
    """Returns the translations for remote clients, or else for those in the network of the VIP."""
    found, vip = _translations(case, path, changes), path.frontend.address
    network = None if found else network_of(case, path.server.endpoint.address)
    if found or (network is not None and vip in network):
        return found
    return _translations(case, path, {"saddr": vip, **changes})


def _is_meant_for_pool(case: Case, path: ServerPath) -> bool:
    """Whether source NAT applies to the pool, but not to all that leaves through the same interface."""
    other = remote_client(path.frontend.address)
    unrelated: dict[str, Value] = {"ipvs": 0, "mark": 0, "daddr": other, "original daddr": other}
    of_pool, of_others = _for_clients(case, path), _for_clients(case, path, **unrelated)
    return not _is_certain(of_others) if _is_certain(of_pool) else bool(of_pool) and not of_others


def _is_certain(translations: list[tuple[Chain, set[str]]]) -> bool:
    return any(outcomes.isdisjoint(("accept", "unknown")) for _, outcomes in translations)


def uses_source_nat(case: Case, path: ServerPath) -> bool:
    """Whether the real server certainly answers to this machine, or would after the fix of `conntrack`."""
    return _is_certain(_translations(case, path, {}))


def _may_use_source_nat(case: Case, path: ServerPath) -> bool:
    """Also counts rules that are for some clients of this pool, but not those for containers or a VPN."""
    return _is_certain(_for_clients(case, path)) or _is_meant_for_pool(case, path)


def servers_without_gateway(case: Case, *, for_neighbors: bool = False, perhaps: bool = False) -> set[Address]:
    """Returns the NAT real servers that need no director as their gateway: they get source NAT, or send no answers.

    `for_neighbors`: the clients are in the network of the servers. `perhaps`: source NAT for some clients counts too.
    """

    def is_translated(path: ServerPath) -> bool:
        if for_neighbors:
            found = _translations(case, path, {"saddr": path.frontend.address})
            return (is_tracked(case) and _is_certain(found)) or (bool(found) and _is_meant_for_pool(case, path))
        return _may_use_source_nat(case, path) if perhaps else uses_source_nat(case, path)

    servers = {path.server.endpoint.address for path in server_paths(case) if path.is_nat}
    return servers - {path.server.endpoint.address for path in nat_paths(case) if not is_translated(path)}


def _idle_source_nat(case: Case) -> Iterator[ConfigProblem]:
    """A rule without effect does no harm if the director is the gateway of the real servers anyway."""
    untracked = (path for path in nat_paths(case) if not is_tracked(case, path))
    paths = {path.server.endpoint.address: path for path in untracked if _may_use_source_nat(case, path)}
    if not paths:
        return
    served, waiting, vips = served_by(case, set(paths)), waiting_servers(case), case.config.vips
    networks = {server: network_of(case, server) for server in paths}
    without_gateway = {net for net in set(networks.values()) if net and vips and not any(vip in net for vip in vips)}
    failing = [server for server in paths if server in waiting or networks[server] in without_gateway]
    message = f"{_IS_OFF}, so source NAT does not apply to the requests for {listing(failing or paths, short=True)}"
    if failing:
        hint = "run this on both directors. Without source NAT, a VIP must be the default gateway of the real servers"
        yield finding("ipvs-conntrack", message, _NO_ANSWERS, hint=hint)
    elif not served:
        effect = "without clients, it cannot be tested whether the answers return"
        hint = "run this unless a VIP is the default gateway of the real servers"
        yield finding("ipvs-conntrack", message, effect, hint=hint, is_guess=True)


def source_nat(case: Case) -> Iterator[ConfigProblem]:
    """Finds source NAT after which the answers cannot reach the clients."""
    yield from _translated_direct_routing(case)
    local = case.config.vips | case.host.own_addresses | {own.address for own in case.config.static_ipaddress}
    foreign: dict[tuple[str, str], list[tuple[Chain, ServerPath]]] = {}
    for path in nat_paths(case) if is_tracked(case) else ():
        for chain, outcomes in _for_clients(case, path)[:1]:
            target, *others = (outcome.removeprefix("to ") for outcome in outcomes - {"snat"})
            address, network = firewall.address(target), network_of(case, path.server.endpoint.address)
            # The servers may have a route through this machine to an address in another network.
            if not others and address and network and address in network and address not in local:
                foreign.setdefault((target, chain_name(chain)), []).append((chain, path))
    for (target, name), pairs in foreign.items():
        message = f"source NAT uses {target}, which is neither a VIP nor an address of this machine ({name})"
        command = joined(insert_rule(chain, path.request, "masquerade") for chain, path in pairs)
        hint = "correct the address in the rule" + (
            ", or run this to use the address of this machine" if command else ""
        )
        is_served = clients_get_answers(path.server.endpoint.address for _, path in pairs)
        yield finding("source-nat", message, _NO_ANSWERS, command, hint=hint, contradicted_by=is_served)


def _translated_direct_routing(case: Case) -> Iterator[ConfigProblem]:
    direct = (path for path in server_paths(case) if path.server.forwarding is Forwarding.DR)
    commands = {
        insert_rule(chain, path.request, "accept"): str(path.frontend)
        for path in (direct if is_tracked(case) else ())
        for chain, outcomes in _translations(case, path, {})
        if _is_certain([(chain, outcomes)]) and path.frontend.needs_answers
    }
    if commands:
        message = f"source NAT changes the requests for {listing(dict.fromkeys(commands.values()), short=True)}"
        effect = "with DR, the real servers then answer this machine instead of the clients"
        hint = None if all(commands) else "exempt these requests from source NAT in the configuration of your firewall"
        yield finding("source-nat", message, effect, joined(commands), hint=hint)


def clients_beside_servers(case: Case) -> Iterator[ConfigProblem]:
    """Finds clients that the real servers answer directly. It is a guess, because a port scan looks the same."""
    if case.before_start:
        return
    for (vip, network), clients in _waiting_neighbors(case).items():
        names = listing(sorted(clients, key=int), short=True)
        message = f"requests from {names} to {vip} get no answer"
        effect = f"the real servers answer clients in their own network {network} directly, from the wrong address"
        gateway = min((each for each in case.config.vips if each in network), key=int, default=None)
        target = "MASQUERADE" if gateway is None else f"SNAT --to-source {gateway}"
        program = "iptables" if vip.version == 4 else "ip6tables"
        steps = [f"{program} -t nat -A POSTROUTING -s {network} -m ipvs --vaddr {vip} -j {target}"]
        if not is_tracked(case):
            steps.append(_enable(case))
        hint = "if they should be served, run this on both directors: it adds source NAT for this network only"
        yield finding("nat-neighbor", message, effect, joined(steps), hint=hint, is_guess=True)


def _waiting_neighbors(case: Case) -> dict[tuple[Address, Network], set[Address]]:
    """Returns the waiting clients without source NAT, by VIP and by the network that they share with their server."""
    own = case.host.own_addresses
    by_server: dict[Address, dict[Address, list[ServerPath]]] = {}
    for path in nat_paths(case):
        if path.frontend.address in own and path.frontend.protocol is Protocol.TCP:
            paths = by_server.setdefault(path.server.endpoint.address, {})
            paths.setdefault(path.frontend.address, []).append(path)
    if not by_server:
        return {}
    table = client_table(case)
    found: dict[tuple[Address, Network], set[Address]] = {}
    for server, paths in by_server.items():
        network = network_of(case, server)
        for client, virtual in table.unanswered_clients(server):
            used = next((path for path in paths.get(virtual.address, ()) if virtual.port in path.frontend.ports), None)
            if used is None or network is None or client not in network:
                continue
            if not (is_tracked(case, used) and _translations(case, used, {"saddr": client})):
                found.setdefault((virtual.address, network), set()).add(client)
    return found


# ---- Ports.


def untranslated_ports(case: Case) -> Iterator[ConfigProblem]:
    """Finds real servers whose port gets no request, because IPVS ignores it for a persistent mark."""
    known = (path for path in server_paths(case) if path.is_nat and path.server.endpoint.port)
    for _, of_pool in groupby(known, key=lambda path: path.frontend.pool.key):
        paths = list(of_pool)
        if any(path.server.endpoint.port in path.ports for path in paths):
            continue
        frontend, server = paths[0].frontend, paths[0].server.endpoint
        if not _accepts_requests(case, paths[0]):
            message = (
                f"IPVS sends the requests for {frontend} to the same port of the real servers, not to {server.port}"
            )
            effect = "NAT does not change ports if a firewall mark has persistence"
            hint = f"let the servers listen on port {frontend.ports[0]}, or replace persistence_timeout by `lb_algo mh`"
            place = case.place(frontend.pool, "persistence_timeout")
            yield finding("firewall-mark", message, effect, edit(place.file, place.line), hint=hint)


def _accepts_requests(case: Case, path: ServerPath) -> bool:
    address = path.server.endpoint.address
    if path.frontend.protocol is not Protocol.TCP:
        return bool(served_by(case, {address}))
    with suppress(OSError), socket.create_connection((str(address), path.ports[0]), TIMEOUT_SECONDS):
        return True
    return False


# ---- What only a client can show.


def untested(case: Case) -> Iterator[str]:
    """Yields sentences about the parts of the pools that no examination can see from this machine."""
    paths, own = list(server_paths(case)), case.host.own_addresses
    counts = answer_counts() if paths else {}
    skipped: dict[Address, None] = {}
    of_backup: dict[Address, None] = {}
    unused: dict[Address, None] = {}
    direct: dict[Address, None] = {}
    for path in paths:
        server = path.server.endpoint.address
        if not path.is_nat:
            if path.frontend.protocol is not Protocol.TCP:
                direct[server] = None
        elif not path.frontend.needs_answers or uses_source_nat(case, path):
            continue
        elif case.before_start:
            skipped[server] = None
        elif path.frontend.address not in own:
            of_backup[server] = None
        elif not counts.get(server):
            unused[server] = None
    if skipped:
        yield (
            f"--before-start does not test the return path from {listing(skipped, short=True)}."
            " Afterwards, run pyvrrp doctor on the master."
        )
    if of_backup:
        yield (
            f"The return path from {listing(of_backup, short=True)} cannot be tested on a backup."
            " If the master has a rule for source NAT, this machine needs it too."
        )
    if unused:
        yield f"No client has got an answer from {listing(unused, short=True)} through this machine yet."
    if direct:
        yield (
            f"The answers of {listing(direct, short=True)} bypass this machine, so their way to clients is not tested."
            " Run pyvrrp doctor --real-server there."
        )
    if any(path.frontend.ports[-1] == FTP_PORT for path in paths):
        yield "FTP transfers cannot be tested here. Download a file from a client."
