"""Find addresses in a configuration that probably do not work as intended."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Final

from pyvrrp.config.language.arguments import parse_address, read_host
from pyvrrp.config.language.source import Line
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Network
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case

PRIORITY_MAX: Final = 254
"""Maximum priority of a router that is not the address owner (RFC 9568 §5.2.4)."""
_NAMED_MAX: Final = 4
"""Maximum number of addresses that a message lists."""
_SERVERS: Final = (
    *("real_server", "sorry_server", "virtual_server"),
    *("mcast_src_ip", "unicast_src_ip", "neighbor_ip", "source_ip"),
)
"""Keywords with the address of a host."""
_HOSTS: Final = ("unicast_peer", "virtual_ipaddress", "virtual_ipaddress_excluded")
"""Blocks whose lines begin with the address of a host."""


def static_addresses(case: Case) -> Iterator[ConfigProblem]:
    """Virtual addresses that the daemon also adds at its start."""
    static = {_on_link(entry) for entry in case.config.static_ipaddress}
    if not static:
        return
    for instance in case.instances:
        if both := [vip.address for vip in instance.addresses if _on_link(vip) in static]:
            message = f"static_ipaddress has {_names(both)}, too"
            effect = "both directors have the address at the same time"
            line = case.line(instance, "virtual_ipaddress", "virtual_ipaddress_excluded")
            yield case.problem(line, message, effect, "delete it in static_ipaddress")


def _on_link(address: VirtualAddress) -> tuple[Address, str]:
    """The key that must be unique. Each link can have the same link-local address."""
    return address.address, address.dev if address.address.is_link_local else ""


def missing_lengths(case: Case) -> Iterator[ConfigProblem]:
    """Addresses without a prefix length, unless their device has the subnet from another address."""
    subnets = case.subnets
    for instance in case.instances:
        own = {vmac.name: instance.interface for vmac in instance.vmacs}
        near = {name: {*found} for name, found in subnets.items()}
        for virtual in instance.addresses:
            near.setdefault(own.get(virtual.dev, virtual.dev), set()).add(virtual.interface.network)
        for block in case.block(instance).children:
            if not block.word.startswith("virtual_ipaddress"):
                continue
            alone: list[tuple[Address, Line]] = []
            for child in block.children:
                address = parse_address(child.word)
                device = child.words[child.words.index("dev") + 1] if "dev" in child.words[:-1] else instance.interface
                found = (subnet for subnet in near.get(device, ()) if subnet.num_addresses > 1)
                if address is not None and not any(address in network for network in found):
                    alone.append((address, child.line))
            if alone:
                address, line = alone[0]
                host, has = f"/{address.max_prefixlen}", "has" if len(alone) == 1 else "have"
                message = f"{_names(vip for vip, _ in alone)} {has} no prefix length"
                effect = f"{host} is used, so there is no route to its subnet through this address"
                fix = f"write the prefix length of the subnet, or {host} if it is correct"
                yield case.problem(line, message, effect, fix, Severity.NOTICE, word=0)


def _names(addresses: Iterable[Address]) -> str:
    """The addresses as a list in a sentence; of many, only the first ones with the number of the others."""
    first, others = (found := list(addresses))[:_NAMED_MAX], found[_NAMED_MAX:]
    return listing([*first, f"{len(others)} more"] if others else first)


def foreign_owners(case: Case) -> Iterator[ConfigProblem]:
    """Priority 255 on a host that is not the address owner."""
    held = case.host.own_addresses
    if not held:
        return
    for instance in case.instances:
        foreign = [vip.address for vip in instance.virtual_ipaddress if vip.address not in held]
        if instance.is_owner and foreign:
            written = any(child.word == "priority" for child in case.block(instance).children)
            name = "priority 255" if written else "state MASTER without `priority` means priority 255, which"
            are = "is not an address" if len(foreign) == 1 else "are not addresses"
            message = f"{name} is only for the address owner, but {listing(foreign)} {are} of this machine"
            effect = "the instance becomes MASTER at once, even if there is another master"
            fix = f"{'use' if written else 'write'} a priority of at most {PRIORITY_MAX}"
            line = case.line(instance, "priority" if written else "state")
            yield case.problem(line, message, effect, fix, word=1)


def own_as_virtual(case: Case) -> Iterator[ConfigProblem]:
    """The machine's own address among the virtual ones."""
    for instance in (instance for instance in case.instances if instance.own_addresses):
        for vip in instance.virtual_ipaddress + instance.virtual_ipaddress_excluded:
            if vip.address in instance.own_addresses:
                message = f"{vip.address} is this machine's own address on {vip.dev}"
                effect = "if the other director becomes master, this machine loses the address, or both have it"
                fix = "delete it here and on the other director"
                if instance.options and instance.options.dhcp_address:  # the gateway of a former single router
                    fix = f"give {vip.dev} another address before you start pyvrrpd, or choose a free VIP"
                line = case.line_of_address(instance, vip.address)
                yield case.problem(line, message, effect, fix, word=0, check="own-address")


def misplaced_addresses(
    case: Case, instance: VrrpInstance, subnets: Mapping[str, Sequence[Network]]
) -> dict[Address, tuple[str, str]]:
    """The VIPs that are in the subnet of another device than their own. For each: its device, and the other one."""
    parents = instance.vmac_parents
    connected = {name for name, device in case.host.devices.items() if device.is_asked}
    found = {}
    for vip in (vip for vip in instance.addresses if not vip.address.is_link_local):
        device = parents.get(vip.dev, vip.dev)
        near = [name for name, networks in subnets.items() if any(vip.address in net for net in networks)]
        others = [name for name in near if name in connected]
        if device in connected and device not in near and others:
            found[vip.address] = device, others[0]
    return found


def wrong_interfaces(case: Case) -> Iterator[ConfigProblem]:
    """VIPs on one device while another device has their subnet."""
    subnets = case.subnets
    for instance in case.instances:
        misplaced = misplaced_addresses(case, instance, subnets)
        for (device, right), group in groupby(misplaced, misplaced.__getitem__):
            vips = list(group)
            if case.host.find_bridge(device) or (vips[0].version == 4 and not subnets[device]):
                continue  # other examinations name the port of a bridge, and an interface without an address
            message = f"{_names(vips)} {'is' if len(vips) == 1 else 'are'} in the subnet of {right}, not of {device}"
            effect = f"clients on {right} are not served reliably"
            if device == instance.interface and {vip.address for vip in instance.virtual_ipaddress} <= set(vips):
                effect += f", and a director that advertises on {right} becomes master, too"
                line = case.line(instance, "interface")
                fix = f"write `interface {right}`. If {device} is meant for the advertisements, add `dev {right}`"
                fix += " to the address"
                problem = case.problem(line, message, effect, word=1, check="interface-subnet")
            else:
                line, fix = case.line_of_address(instance, vips[0]), f"write `dev {right}` after the address"
                problem = case.problem(line, message, effect, word=0, check="interface-subnet")
            yield replace(problem, suggestion=fix)  # only this director needs it


def other_subnets(case: Case) -> Iterator[ConfigProblem]:
    """Addresses with a shorter prefix than the subnet of their device, and those outside of its subnets."""
    subnets = case.subnets
    for instance in case.instances:
        parents = {vmac.name: instance.interface for vmac in instance.vmacs}
        outside: dict[str, list[Address]] = {}
        misplaced = misplaced_addresses(case, instance, subnets)
        for vip in instance.addresses:
            device, network = parents.get(vip.dev, vip.dev), vip.interface.network
            same = [net for net in subnets.get(device, ()) if net.version == network.version and net.num_addresses > 1]
            lengths = [net.prefixlen for net in same if vip.address in net]
            if lengths and network.prefixlen < max(lengths):
                message = f"the subnet of {vip.address} has the prefix length {max(lengths)}, not {network.prefixlen}"
                effect = f"a MASTER looks for all machines in {network} on {device}, and does not reach the others"
                line = case.line_of_address(instance, vip.address)
                yield case.problem(line, message, effect, f"write {vip.address}/{max(lengths)}", word=0)
            elif vip.address in misplaced:
                continue
            elif not lengths and network.num_addresses > 1 and any(not net.is_link_local for net in same):
                outside.setdefault(device, []).append(vip.address)
        for device, found in outside.items():
            known = listing(dict.fromkeys(net for net in subnets[device] if net.version == found[0].version))
            are = "is" if len(found) == 1 else "are"
            message = f"{_names(found)} {are} in no subnet of {device}, which has {known}"
            effect = "other machines reach it only if a router on this network has an address in its subnet"
            line = case.line_of_address(instance, found[0])
            yield case.problem(line, message, effect, "correct a typo", Severity.NOTICE, word=0)


def impossible_hosts(case: Case) -> Iterator[ConfigProblem]:
    """Servers, peers and virtual addresses with the address of a subnet, or its broadcast address."""
    own = (address.interface.network for instance in case.instances for address in instance.addresses)
    reserved: dict[Address | None, str] = {}
    for network in (*own, *(subnet for found in case.subnets.values() for subnet in found)):
        if network.version == 4 and network.prefixlen < 31:
            reserved[network.network_address] = f"the address of the subnet {network}"
            reserved[network.broadcast_address] = f"the broadcast address of {network}"
    places = [(line, 1) for line in case.find(_SERVERS)]
    for line, at in (*places, *((line, 0) for block in case.find(_HOSTS) for line in block.children)):
        address = read_host(line.words[at])[0] if len(line.words) > at else None
        kind = "a multicast address" if address and address.is_multicast else reserved.get(address)
        if kind is not None:
            yield case.problem(line.line, f"{address} is {kind}", "no machine can have it", word=at)
