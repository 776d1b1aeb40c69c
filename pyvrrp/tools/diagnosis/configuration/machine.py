"""Compares what a configuration names with this machine: ports of bridges, real servers, and its own addresses."""

from __future__ import annotations

import re
from collections.abc import Iterator
from shlex import quote
from typing import Any, NamedTuple

from pyvrrp.config.interfaces import InterfaceUse
from pyvrrp.config.language.arguments import parse_endpoint, read_host
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.statement import Statement
from pyvrrp.errors import ConfigProblem, Span
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import edit, finding


def ports(case: Case) -> Iterator[ConfigProblem]:
    """Ports that the configuration names. Their bridge or bond receives the packets, and the port none."""
    for use in case.loaded.interfaces:
        bridge = None if use.only_link else case.host.find_bridge(use.name)
        if bridge is not None:
            line = " ".join([*use.span.text[: use.span.column - 1].split()[-1:], bridge])
            message = f"{use.name} is a port of {bridge}: write `{line}`"
            yield finding("interface-port", message, use.effect_as_port, rename(use, bridge), place=use.span)


def rename(use: InterfaceUse, name: str) -> str:
    """The command that writes another interface into the configuration."""
    plain = r"[\w.-]+"
    if use.name in use.span.text and re.fullmatch(plain, use.name) and re.fullmatch(plain, name):
        script = rf"{use.span.line}s/\b{re.escape(use.name)}\b/{name}/"
        return f"sed -i {quote(script)} {quote(use.span.file)}"
    return edit(use.span.file, use.span.line)


def foreign_addresses(case: Case) -> Iterator[ConfigProblem]:
    """Addresses of another machine, from which the file was copied."""
    bare = {device.name for device in case.host.devices.values() if not device.addresses}
    held, named = case.host.own_addresses, set()
    if not held:  # nothing is known about this machine
        return
    for required in own_addresses(case.loaded.config):
        peers = () if required.sender is None else required.sender.unicast_peer
        may_be_invented = required.sender is not None and not peers and required.sender.interface in bare
        if required.address in held or may_be_invented:
            continue
        usable = [
            own
            for own in held
            if own.version == required.address.version and not (own.is_loopback or own.is_link_local)
        ]
        fix = f"write an address of this machine: {listing(sorted(usable))}" if 0 < len(usable) <= 4 else None
        if ours := [peer for peer in peers if peer in held]:
            fix = (
                f"this is written for the other director: write {ours[0]} here, and {required.address} in unicast_peer"
            )
        message, place = (
            f"no interface of this machine has {required.address} ({required.keyword} of {required.user})",
            _place(case, required),
        )
        named.add(required.user)
        yield finding("foreign-address", message, required.effect, edit(case.file, place.line), hint=fix, place=place)
    for instance in case.instances:
        if instance.unicast_peer and held.issuperset(instance.unicast_peer) and instance.name not in named:
            message = f"{instance.name} has only this machine as unicast_peer: {listing(instance.unicast_peer)}"
            effect = "the other director receives no advertisements, and both become master (split brain)"
            fix, place = "write the address of the other director", case.place(instance, "unicast_peer")
            yield finding("foreign-address", message, effect, edit(case.file, place.line), hint=fix, place=place)


def _place(case: Case, own: OwnAddress) -> Span:
    """The word with the address."""
    blocks = case.root.children
    named = [block for block in blocks if block.words[1:2] == [own.user.removeprefix("a route of ")]]
    found = next((found for block in (*named, *blocks) for found in _places(block, own)), (case.root.line, None))
    return case.span(*found)


def _places(block: Statement, own: OwnAddress) -> Iterator[tuple[Line, int | None]]:
    """The lines with the address in a block, and the number of its word."""
    for child in block.children:
        if own.keyword in child.words or (own.keyword.endswith("_src_ip") and child.word.endswith("_src_ip")):
            for at, word in enumerate(child.words):
                endpoint = parse_endpoint(word)
                if own.address in (read_host(word)[0], endpoint.address if isinstance(endpoint, Endpoint) else None):
                    yield child.line, at
        yield from _places(child, own)


class OwnAddress(NamedTuple):
    """An address that an interface of this machine must have."""

    address: Address
    keyword: str
    user: str
    """What has the keyword: an instance, a real server …"""
    effect: str
    """What happens without the address."""
    sender: VrrpInstance | None = None
    """The instance that advertises from the address."""


def own_addresses(config: Config) -> Iterator[OwnAddress]:
    """All such addresses of a configuration, except those that the daemon itself adds."""
    added = set(config.vips)
    added |= {static.address for static in config.static_ipaddress}
    added |= {announced.interface.ip for server in config.virtual_servers for announced in server.announce}
    vmacs = (vmac for instance in config.vrrp_instances for vmac in instance.vmacs)
    added |= {vmac.address.ip for vmac in vmacs if vmac.address is not None}
    for address, *others in _named(config):
        if address is not None and address not in added and not address.is_unspecified and not address.is_loopback:
            yield OwnAddress(address, *others)


def _named(config: Config) -> Iterator[tuple[Any, ...]]:
    """The fields of `OwnAddress`. The address is None if the keyword is missing."""
    for instance in config.vrrp_instances:
        keyword, effect = "mcast_src_ip", f"{instance.name} advertises from another address"
        if instance.unicast_peer:
            keyword, effect = "unicast_src_ip", f"{instance.name} stays in FAULT"
        yield instance.mcast_src_ip, keyword, instance.name, effect, instance
        for route in instance.virtual_routes:
            yield (
                route.src,
                "src",
                f"a route of {instance.name}",
                f"{instance.name} cannot add the route to {route.destination}",
            )
    for route in config.static_routes:
        yield route.src, "src", "a static route", f"the daemon cannot add the route to {route.destination}"
    if config.global_defs.metrics_address is not None:
        address, effect = config.global_defs.metrics_address.address, "there are no metrics and no status page"
        yield address, "metrics_address", "global_defs", effect
    for session in config.bfd_instances:
        yield session.source_ip, "source_ip", session.name, f"the session {session.name} stays down"
    if not config.virtual_servers:
        return
    from pyvrrp.model.checkers import NetworkCheck

    for real in (real for server in config.virtual_servers for real in server.real_servers):
        for check in real.checkers:
            if isinstance(check, NetworkCheck) and check.connect.bindto is not None:
                yield check.connect.bindto.address, "bindto", str(real.endpoint), f"{real.endpoint} cannot be checked"
