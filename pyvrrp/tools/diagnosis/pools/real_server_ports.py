"""Follows a request on a real server with DR or TUN: through REDIRECT or DNAT and the firewall, to its socket."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import filterfalse
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.facts import SOCKETS, Device, Host, Service
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.firewalls.firewall import PROTOCOLS, Firewall, Rule, Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import accept, zone
from pyvrrp.tools.diagnosis.pools.pool_packets import remote_client

_TRANSPORTS: Final = ("tcp", "udp")


@frozen
class Target:
    """Where the requests for a VIP arrive."""

    addresses: tuple[Address, ...]
    """They arrive at one of these. Empty if DNAT sends them on, for example to a container."""
    port: int | None
    protocols: tuple[str, ...] = _TRANSPORTS
    is_translated: bool = False


def _request(service: Service, protocol: str, tunnel: Device | None) -> dict[str, Value]:
    packet: dict[str, Value] = {"family": f"ipv{service.address.version}", "protocol": PROTOCOLS[protocol]}
    packet |= {"daddr": service.address, "state": "new"}
    if service.port is not None:
        packet["dport"] = service.port
    if tunnel is not None:
        packet["iifname"] = tunnel.name
    return packet


def find_redirects(service: Service, host: Host, tunnel: Device | None, *, is_local: bool) -> list[Target]:
    """Return where NAT rules send the requests of all clients.

    `is_local`: the machine has the VIP, as Docker's rules demand.
    """
    if host.firewall is None:
        return []
    devices = [tunnel] if tunnel else [device for device in host.devices.values() if device.up and device.is_asked]
    found: dict[tuple[tuple[Address, ...], int | None], dict[str, None]] = {}
    near = [device for device in devices if any(service.address in held.network for held in device.addresses)]
    any_client = remote_client(service.address)
    for device in devices:
        for protocol in _TRANSPORTS:
            packet = _request(service, protocol, device) | {"addrtype": "local" if is_local else "unicast"}
            rules = [rule for rule in host.firewall.dnat_rules(packet | {"saddr": any_client}) if _is_for_all(rule)]
            if near and device not in near:  # such as the rule of a proxy for another network
                rules = [rule for rule in rules if _names_destination(rule)]
            for rule in rules[-1:]:
                if rule.to_address:
                    addresses = tuple(own for own in host.own_addresses if str(own) == rule.to_address)
                elif not (addresses := _redirect_addresses(device, service.address.version)):
                    continue
                port = int(rule.target) if rule.target.isdecimal() else service.port
                found.setdefault((addresses, port), {})[protocol] = None
    # Only the directors know on which device the requests arrive. So it is enough if one of them works.
    merged: dict[tuple[int | None, tuple[str, ...]], list[Address]] = {}
    for (addresses, port), protocols in found.items():
        merged.setdefault((port, tuple(protocols)), []).extend(addresses)
    return [Target(tuple(addresses), *key, is_translated=True) for key, addresses in merged.items()]


def may_redirect(service: Service, host: Host) -> bool:
    """Whether a NAT rule for the VIP applies to some senders. They may be the only clients."""
    requests = (_request(service, protocol, None) | {"addrtype": "unicast"} for protocol in _TRANSPORTS)
    rules = (rule for request in requests for rule in (host.firewall or Firewall()).dnat_rules(request))
    return any(_names_destination(rule) and (_has(rule, "saddr") or not _is_for_all(rule)) for rule in rules)


def _has(rule: Rule, *keys: str | None) -> bool:
    return any(condition.key in keys and not condition.negated for condition in rule.conditions)


def _names_destination(rule: Rule) -> bool:
    return _has(rule, "daddr")


def _is_for_all(rule: Rule) -> bool:
    """A rule for a set of senders, or with a condition that is not understood, may be for a few clients only."""
    return not _has(rule, "sender", None)


def _redirect_addresses(device: Device, version: int) -> tuple[Address, ...]:
    """REDIRECT uses the primary address of the device on which a packet arrives. Without one, it drops the packet."""
    addresses = tuple(held.ip for held in device.addresses if held.version == version and not held.ip.is_link_local)
    return addresses[:1] if version == 4 else addresses


def examine_target(service: Service, host: Host, target: Target, tunnel: Device | None) -> Iterator[ConfigProblem]:
    """A service must listen at the target, and the firewall must accept its protocols."""
    if not target.addresses:
        message = f"a DNAT rule sends the requests for {service} to a container or another machine"
        yield finding("service", message, "the service there cannot be tested", severity=Severity.NOTICE)
        return
    on_port = [
        socket
        for socket in host.listeners
        if socket.protocol in target.protocols and target.port in (None, socket.port)
    ]
    sockets = [socket for socket in on_port if any(map(socket.accepts, target.addresses))]
    if not sockets and all(fact.what != SOCKETS for fact in host.unread):
        yield _no_listener(service, target, on_port)
    if service.port is None:
        return
    addresses = [address for address in target.addresses if any(socket.accepts(address) for socket in sockets)]
    for protocol in sorted({socket.protocol for socket in sockets} or target.protocols[:1]):
        request = _request(service, protocol, tunnel)
        drops = [list(_firewall(host, request, target, address)) for address in addresses or target.addresses]
        yield from min(drops, key=lambda found: (any(drop.severity is Severity.WARNING for drop in found), len(found)))


def _no_listener(service: Service, target: Target, on_port: list[Listener]) -> ConfigProblem:
    where, effect = listing(target.addresses, short=True), "clients are refused"
    hint = f"a NAT rule sends the requests for {service} there" if target.is_translated else None
    if target.port is None:
        return finding("service", f"no service listens on {where}", effect, "ss -lntup", hint=hint)
    command = f"ss -lntup 'sport = :{target.port}'"
    if any(socket.ipv6_only and socket.address.is_unspecified for socket in on_port):
        message = f"the service on port {target.port} accepts only IPv6"
        return finding("service-address", message, effect, command, hint="let it listen on 0.0.0.0 too")
    if others := sorted({str(socket.address) for socket in on_port}):
        where += f", only on {', '.join(others)}"
    return finding("service", f"no service listens on port {target.port} of {where}", effect, command, hint=hint)


def _firewall(host: Host, request: dict[str, Value], target: Target, address: Address) -> Iterator[ConfigProblem]:
    """The chains of the hook `input` see the request after NAT, and the earlier ones see it as it has arrived."""
    rules = host.firewall
    if rules is None or target.port is None:
        return
    delivered = request | {"daddr": address, "dport": target.port}
    tracked: dict[str, Value] = {}
    if target.is_translated:
        tracked = {"status": "dnat", "state": frozenset({"new", "dnat"})}
        tracked |= {f"original {key}": request[key] for key in ("daddr", "dport")}
    drops = [(chain, request) for chain in rules.dropping("input", request) if chain.hook != "input"]
    drops += [(chain, delivered) for chain in rules.dropping("input", delivered | tracked) if chain.hook == "input"]
    protocol = "TCP" if request["protocol"] == PROTOCOLS["tcp"] else "UDP"
    for chain, packet in drops:
        message = f"the firewall drops {protocol} packets to port {packet['dport']} of {packet['daddr']}"
        command = accept(chain, packet, rules)
        yield finding("firewall", message, "clients get no answers", command, hint=zone(command))
    if drops:
        return
    for chain in _without_single_senders(rules).dropping("input", delivered | tracked):
        if chain.hook == "input":
            what = f"{protocol} packets to port {target.port} of {address}"
            message, effect = f"the firewall accepts {what} only from single addresses", "other clients get no answers"
            hint = "with DR and TUN, requests have the client's address"
            hint += ". If the service is for all clients, open the port"
            yield finding("firewall", message, effect, hint=hint, is_guess=True)


def _without_single_senders(rules: Firewall) -> Firewall:
    """Leave out the rules that accept single addresses, such as those for the health checks of the directors."""
    chains = (replace(chain, rules=tuple(filterfalse(_accepts_single_senders, chain.rules))) for chain in rules.chains)
    return replace(rules, chains=tuple(chains))


def _accepts_single_senders(rule: Rule) -> bool:
    conditions = (condition for condition in rule.conditions if condition.key == "saddr" and not condition.negated)
    return replace(rule, conditions=tuple(conditions)).is_for_one_sender
