"""Finds the addresses and ports at which clients reach each pool. For a firewall mark, only the rules have them."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from itertools import product
from typing import Final

from pyvrrp.config.language.arguments import parse_integer
from pyvrrp.data_classes import frozen
from pyvrrp.model.checkers import DnsCheck, HttpCheck, NetworkCheck, SmtpCheck, UdpCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import AF_INET, Address, Network
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall, Rule, Value, Wanted

ALL_PORTS: Final = range(1, 65536)
_TCP_PORTS: Final = frozenset({21, 25, 80, 443, 3306, 5432})
_DNS_PORT: Final = 53
ONE_WAY_PORTS: Final = frozenset({162, 514, 2055, 4739, 6343, 8125, 12201})
"""UDP services that send no answers: SNMP traps, syslog, NetFlow, IPFIX, sFlow, StatsD and GELF."""


@frozen
class Frontend:
    """An address and ports whose packets go to a pool."""

    pool: VirtualServer
    key: ServiceKey
    address: Address
    protocol: Protocol
    ports: range
    is_guess: bool = False
    """The rule marks several addresses or protocols, and clients may not use this one."""
    can_be_tested: bool = False
    """The rule marks this port for every sender, and the real servers are known to serve it."""

    @property
    def needs_answers(self) -> bool:
        return self.protocol is not Protocol.UDP or len(self.ports) > 1 or self.ports[0] not in ONE_WAY_PORTS

    def __str__(self) -> str:
        return place_name(self.address, self.ports)


def place_name(address: Address, ports: range) -> str:
    if ports == ALL_PORTS:
        return str(address)
    return f"{Endpoint(address, ports[0])}{f'-{ports[-1]}' if ports[1:] else ''}"


def version_of(key: ServiceKey) -> int:
    return 4 if key.family == AF_INET else 6


def all_frontends(case: Case) -> Iterator[Frontend]:
    marks = Marks(case)
    for pool in case.config.virtual_servers:
        for key in pool.services():
            if key.endpoint is None or key.protocol is None:
                yield from marks.frontends(pool, key)
            else:
                ports = _as_range(key.endpoint.port) if key.endpoint.port else ALL_PORTS
                yield Frontend(pool, key, key.endpoint.address, key.protocol, ports)


def network_of(case: Case, server: Address) -> Network | None:
    """Returns the network that this machine shares with a real server."""
    route = case.host.routes.get(server)
    device = None if route is None or route.gateway is not None else case.host.devices.get(route.device)
    return None if device is None else next((own.network for own in device.addresses if server in own.network), None)


def server_ports(case: Case, pool: VirtualServer) -> list[int]:
    """Returns the ports of the real servers, or else those of their health checks.

    With a mark and DR or TUN, the daemon ignores the port of a real server, so only the text has it.
    """
    words = (word for line in case.block(pool).children if line.word == "real_server" for word in line.words[2:3])
    written = {port for word in words if isinstance(port := parse_integer(word, 1, ALL_PORTS[-1]), int)}
    ports = {real.endpoint.port for real in pool.real_servers} - {0} or written
    return sorted(ports or {check.connect.target.port for check in _network_checks(pool)} - {0})


def _network_checks(pool: VirtualServer) -> Iterator[NetworkCheck]:
    return (check for real in pool.real_servers for check in real.checkers if isinstance(check, NetworkCheck))


def likely_protocols(case: Case, pool: VirtualServer) -> list[Protocol]:
    """Returns what the clients of a firewall mark probably use. The daemon ignores its line `protocol`."""
    lines = (child for child in case.block(pool).children if child.word == "protocol")
    written = {word.upper() for line in lines for word in line.words[1:2]}
    if named := [protocol for protocol in Protocol if protocol.name in written]:
        return named
    ports = set(server_ports(case, pool))
    checks = [check for check in _network_checks(pool) if check.connect.target.port in ports]
    if _DNS_PORT not in ports and any(isinstance(check, UdpCheck | DnsCheck) for check in checks):
        return [Protocol.UDP]
    if ports & _TCP_PORTS or any(isinstance(check, HttpCheck | SmtpCheck) for check in checks):
        return [Protocol.TCP]
    return [Protocol.TCP, Protocol.UDP]


class Marks:
    """The rules of a director that set firewall marks."""

    def __init__(self, case: Case) -> None:
        self._case = case
        self._firewall = case.host.firewall or Firewall()

    @cached_property
    def _masks(self) -> dict[int, set[int]]:
        return {version: {mask for _, mask in rules} for version, rules in self._firewall.input_marks.items()}

    @cached_property
    def _vips(self) -> set[Address]:
        config = self._case.config
        announced = {address.interface.ip for pool in config.virtual_servers for address in pool.announce}
        return {vip for vip in config.vips | announced if not vip.is_link_local}

    @cached_property
    def _local(self) -> set[Address]:
        return self._vips | self._case.host.own_addresses | {own.address for own in self._case.config.static_ipaddress}

    def rules(self, key: ServiceKey) -> list[Rule]:
        """Returns the rules that set the mark of a service, or some of its bits."""
        rules, masks = self._firewall.input_marks[version_of(key)], sorted(self._masks[version_of(key)], reverse=True)
        return [rule for mask in masks if key.fwmark & mask for rule in rules.get((key.fwmark & mask, mask), ())]

    def is_only_udp(self, key: ServiceKey) -> bool:
        """Whether rules set the mark of a service, and each rule that may do so names only UDP."""
        rules = self.rules(key)
        if not rules:
            return False
        for (_, mask), others in self._firewall.input_marks[version_of(key)].items():
            if not mask:  # their value is not understood
                rules += others
        return all(_wanted(rule, "protocol") == (int(Protocol.UDP),) for rule in rules)

    def has_unknown_values(self, version: int) -> bool:
        return 0 in self._masks[version]

    def likely_addresses(self, pool: VirtualServer, version: int) -> list[Address]:
        """Returns the VIPs, without those that are probably only the gateway of the real servers."""
        nat = (real.endpoint.address for real in pool.real_servers if real.forwarding is Forwarding.NAT)
        inside = {network for address in nat if (network := network_of(self._case, address))}
        vips = sorted((vip for vip in self._vips if vip.version == version), key=int)
        return [vip for vip in vips if not any(vip in network for network in inside)] or vips

    def is_for_other_addresses(self, rule: Rule) -> bool:
        """Whether the rule marks only single addresses that this machine does not have, even as master."""
        named = _single_addresses(rule)
        return bool(named) and self._local.isdisjoint(named)

    def frontends(self, pool: VirtualServer, key: ServiceKey) -> Iterator[Frontend]:
        version, known_ports = version_of(key), server_ports(self._case, pool)
        found: dict[tuple[Address, range], dict[Protocol, tuple[bool, bool]]] = {}
        for rule in self.rules(key):
            named = _single_addresses(rule)
            addresses = [a for a in named if a in self._local] if named else self.likely_addresses(pool, version)
            addresses = [address for address in addresses if rule.matches({"daddr": address}) is not False]
            protocols = list(Protocol) if _wanted(rule, "protocol") else likely_protocols(self._case, pool)
            ranges = [_as_range(wanted) for wanted in _wanted(rule, "dport")]
            # Without ports, a rule takes all of them. Clients probably use those of the real servers.
            is_guess = not ranges or (not named and len(addresses) > 1)
            ranges = ranges or [*map(_as_range, known_ports)] or [ALL_PORTS]
            for address, protocol, ports in product(addresses, protocols, ranges):
                packet: dict[str, Value] = {"family": f"ipv{version}", "daddr": address, "protocol": int(protocol)}
                if (matches := rule.matches({**packet, "dport": ports[0]})) is not False:
                    found.setdefault((address, ports), {})[protocol] = is_guess, matches is True
        for (address, ports), by_protocol in found.items():
            for protocol, (is_guess, is_for_all) in by_protocol.items():
                is_sure = not is_guess and len(by_protocol) == 1
                can_be_tested = is_sure and is_for_all and len(ports) == 1 and ports[0] in known_ports
                yield Frontend(pool, key, address, protocol, ports, not is_sure, can_be_tested)


def _wanted(rule: Rule, key: str) -> tuple[Wanted, ...]:
    """Returns the values of the last condition about `key`, which is usually the narrowest one."""
    return next((c.wanted for c in reversed(rule.conditions) if c.key == key and not c.negated), ())


def _single_addresses(rule: Rule) -> list[Address]:
    """Returns the destinations of a rule; none if it is for a whole network."""
    found: list[Address] = []
    for wanted in _wanted(rule, "daddr"):
        if isinstance(wanted, IPv4Network | IPv6Network) and wanted.num_addresses == 1:
            found.append(wanted[0])
        elif isinstance(wanted, IPv4Address | IPv6Address):
            found.append(wanted)
        else:
            return []
    return found


def _as_range(ports: Wanted) -> range:
    first, last = ports if isinstance(ports, tuple) else (ports, ports)
    return range(int(str(first)), min(int(str(last)), ALL_PORTS[-1]) + 1) or ALL_PORTS
