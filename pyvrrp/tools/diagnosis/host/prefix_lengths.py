"""Examines what the prefix lengths of VIPs do on this machine. keepalived has the same problems."""

from __future__ import annotations

from collections.abc import Iterator

from pyvrrp.errors import ConfigProblem
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.vmac import DeviceKind, Vmac
from pyvrrp.net import Address, Interface
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import MAIN_TABLE, Host
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, with_command


def held_with_other_prefix(case: Case) -> dict[VirtualAddress, Interface]:
    """The VIPs that another program has put on their device with another prefix length, and what it has added."""
    host = case.host
    vips = [vip for instance in case.instances for vip in instance.addresses]
    configured = {(entry.dev, entry.interface) for entry in (*vips, *case.config.static_ipaddress)}
    held = {(name, interface) for name, device in host.devices.items() for interface in device.addresses}
    others = {(dev, interface.ip): interface for dev, interface in held - configured}
    movable = (vip for instance in case.instances if not instance.is_owner for vip in instance.addresses)
    found = {vip: others[vip.dev, vip.address] for vip in movable if (vip.dev, vip.address) in others}
    added = host.added_addresses() if found else ()  # such as by a daemon that has not reloaded yet
    return {
        vip: other
        for vip, other in found.items()
        if (vip.dev, vip.address) not in added or (vip.dev, vip.interface) in held
    }


def other_prefixes(case: Case) -> Iterator[ConfigProblem]:
    """The daemon removes a VIP only with its configured prefix length. The command does not remove it either: it may be
    the address by which the operator is logged in."""
    found = held_with_other_prefix(case)
    if not found:
        return
    for instance in case.instances:
        for vip in (vip for vip in instance.addresses if vip in found):
            message = f"another program has added the VIP {vip.address} to {vip.dev} as {found[vip]}"
            effect = "this machine keeps it as backup, and clients reach one director or the other"
            hint = "delete it from the network configuration. If it is this machine's own address, choose another VIP"
            place = case.span(case.line_of_address(instance, vip.address))
            yield finding("own-address", message, effect, edit(place.file or case.file, place.line), hint=hint)


def hidden_own_addresses(case: Case) -> Iterator[ConfigProblem]:
    """A VIP on a VMAC device adds a route to its subnet. If that wins, arp_filter silences the parent's address."""
    host, virtual = case.host, case.config.vips
    seen: set[tuple[str, object]] = set()
    for instance in case.instances:
        vmacs = {vmac.name: vmac for vmac in instance.vmacs if vmac.kind is DeviceKind.MACVLAN and vmac.family == 4}
        for vip in instance.addresses:
            vmac, network = vmacs.get(vip.dev), vip.interface.network
            if vmac is None or vip.address.version != 4 or vip.noprefixroute or (vmac.parent, network) in seen:
                continue
            seen.add((vmac.parent, network))
            parent = host.devices.get(vmac.parent)
            owns = () if parent is None else (held for held in parent.addresses if held.ip not in virtual)
            own = next((held.ip for held in owns if _loses_route(host, held, vip, vmac, virtual)), None)
            if own is not None:
                message = f"on the master, the route to {network} through {vip.dev} wins over that of {vmac.parent}"
                effect = f"nobody there reaches this machine's own address {own} then (arp_filter)"
                fix = f"write {vip.address}/32 on both directors"
                line = case.line_of_address(instance, vip.address)
                yield with_command(case.problem(line, message, effect, fix, word=0, check="vmac-route"))


def _loses_route(host: Host, own: Interface, vip: VirtualAddress, vmac: Vmac, virtual: frozenset[Address]) -> bool:
    """Whether packets from the own address to neighbors leave through the VMAC device, now or after a takeover."""
    network = vip.interface.network
    if own.version != 4 or vip.address not in own.network:
        return False
    shared = max(network, own.network, key=lambda subnet: subnet.prefixlen)
    taken = virtual | host.own_addresses
    neighbor = next((address for address in shared.hosts() if address not in taken), None)
    if neighbor is None or (route := host.route_from(own.ip, neighbor)) is None:
        return False
    if route.device != vmac.parent or vip.address in host.own_addresses:
        return route.device == vmac.name
    # A rule can choose another table. Otherwise the longer prefix wins, then the lower metric: the new route has 0.
    length, metric = host.route_precedence(own.ip, neighbor) or (network.max_prefixlen, 0)
    return route.table == MAIN_TABLE and (network.prefixlen > length or (network.prefixlen == length and metric > 0))
