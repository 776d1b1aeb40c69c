"""Explains why directors do not receive each other's advertisements.

A text names a cause only if doctor has seen it. Otherwise it says where the packets were last seen, and what to check.
doctor captures packets after XDP, and before tc, the firewall and the IP stack.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from shlex import quote
from typing import TYPE_CHECKING, Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Device
from pyvrrp.tools.diagnosis.findings.finding import edit, finding

if TYPE_CHECKING:
    from pyvrrp.observe.others import OtherDirector

UNLISTED: Final = "when this director is master, a director that it does not list becomes master too (split brain)"
_THIS_MACHINE: Final = "this machine: tc or eBPF filters (bpftool net), the firewall, rp_filter and IPsec policies"
_NETWORK: Final = "IP protocol 112 (VRRP) in the switch, hypervisor or security group"


def unlisted_directors(case: Case) -> Iterator[ConfigProblem]:
    """Finds directors that are connected by `keep_connections`, but that `unicast_peer` does not list."""
    if case.status is None:
        return
    directors = _connected_directors(case, case.status.other_directors or ())
    linked = case.config.linked_instance
    own_addresses = case.host.own_addresses
    for instance in case.instances:
        if not instance.unicast_peer:
            continue
        peers = {str(peer) for peer in instance.unicast_peer if peer not in own_addresses}
        others = directors.get(instance.name, [])
        missing = [address for address in others if address not in peers]
        # Their addresses are known only in the network of the linked instance. Elsewhere, count them.
        if instance is linked and missing:
            lack = f"lacks {listing(missing)}, where the same instance runs"
        elif 0 < len(peers) < len(others):
            lack = f"has only {len(peers)} of the {len(others)} other directors ({listing(others)})"
        else:
            continue
        message = f"unicast_peer of {instance.name} {lack}"
        hint = "list all other directors, and then run pyvrrp reload"
        place = case.place(instance, "unicast_peer")
        command = edit(place.file or case.file, place.line)
        yield finding("differing-settings", message, UNLISTED, command, hint=hint)


def _connected_directors(case: Case, others: Iterable[OtherDirector]) -> dict[str, list[str]]:
    """By instance: the addresses of the connected directors that have it too."""
    vips = {}
    for instance in case.instances:
        vips[instance.name] = [str(vip.address) for vip in instance.addresses]
    found: dict[str, list[str]] = {}
    for other in others:
        if other.is_there:
            for name in other.counterparts(vips):
                found.setdefault(name, []).append(other.address)
    return found


def unicast_interfaces(case: Case) -> Iterator[ConfigProblem]:
    """Finds unicast addresses that belong to another interface than `interface`."""
    for instance in case.instances:
        if (problem := wrong_unicast_interface(case, instance)) is not None:
            yield problem


def wrong_unicast_interface(case: Case, instance: VrrpInstance) -> ConfigProblem | None:
    """A warning if another interface leads to a peer. A notice if it only has the source address, which can work."""
    host, source = case.host, instance.mcast_src_ip
    device = host.devices.get(instance.interface)
    if not instance.unicast_peer or device is None or device.kind == "vrf" or host.find_bridge(device.name):
        return None
    if all(_is_near(device, address) for address in (source, *instance.unicast_peer) if address is not None):
        return None
    vmacs = {vmac.name for each in case.instances for vmac in each.vmacs}
    others = [
        other
        for other in host.devices.values()
        if other is not device and other.name not in vmacs and not other.loopback and other.kind not in ("dummy", "vrf")
    ]
    owner = next((other for other in others if _has(other, source) and not _has(device, source)), None)
    about_source = f"unicast_src_ip {source} is an address"
    for peer in instance.unicast_peer:
        if _is_near(device, peer) or peer in host.own_addresses:
            continue
        route = host.routes.get(peer)
        for other in (other for other in others if route is None or route.device == other.name):
            if _is_near(other, peer):
                return _problem(case, instance, f"unicast_peer {peer} is in the subnet", other, Severity.WARNING)
            if other is owner and route is not None:
                return _problem(case, instance, about_source, other, Severity.WARNING)
    return None if owner is None else _problem(case, instance, about_source, owner, Severity.NOTICE)


def _has(device: Device, address: Address | None) -> bool:
    return any(held.ip == address for held in device.addresses)


def _is_near(device: Device, address: Address) -> bool:
    """Whether the address is in a subnet of the device. Each link has the link-local subnet of IPv6."""
    return (address.version == 6 and address.is_link_local) or any(address in held.network for held in device.addresses)


def _problem(case: Case, instance: VrrpInstance, what: str, other: Device, severity: Severity) -> ConfigProblem:
    name, line = instance.interface, case.line(instance, "interface")
    message = f"{what} of {other.name}, not of {name}"
    effect = f"{instance.name} sends and receives advertisements only on {name}, which can cause a split brain"
    fix = f"use unicast addresses of {name}. Or write `interface {other.name}`"
    fix += f", and `dev {name}` after each VIP that must stay on {name}"
    problem = case.problem(line, message, effect, None, severity, word=1, check="interface-subnet")
    return replace(problem, suggestion=fix)  # the other director may have other names for its interfaces


def advice_if_heard(case: Case, instance: VrrpInstance, other: Address) -> tuple[str, str]:
    """The hint and the command for a master that captures valid advertisements of another master."""
    name = instance.interface
    ours = next((snapshot for snapshot in case.snapshots if snapshot.name == instance.name), None)
    if ours is not None and ours.second_master_address is not None:
        other_master = ours.second_master_address
        hint = f"pyvrrpd receives the advertisements of {other_master}, which does not yield. Run pyvrrp doctor there"
        if instance.auth_hmac is not None:
            hint += ": it may refuse our signatures because of a wrong clock or key"
        hint += f". If ours do not arrive there, check {_NETWORK}, and this machine's outgoing firewall rules and tc or"
        hint += " eBPF filters. This lists the tc filters"
        return hint, f"tc filter show dev {quote(name)} egress"
    hint = f"the advertisements of {other} were last seen on {name} of this machine"
    if ours is None:
        hint += ". If the daemon receives them, run pyvrrp doctor on the other director. Otherwise check"
    else:
        hint += ", but pyvrrpd does not report them. Check"
    hint += f" {_THIS_MACHINE}. This lists the tc filters"
    return hint, f"tc filter show dev {quote(name)} ingress"


def advice_if_silent(case: Case, instance: VrrpInstance) -> str:
    """The hint for another master whose advertisements were not captured on the interface of the instance."""
    name, heard = instance.interface or "this machine", case.host.heard
    if instance.name in heard.elsewhere and instance.name not in heard.senders:
        source, device = heard.elsewhere[instance.name]
        if not instance.interface:
            return f"the advertisements of {source} were last seen on {device}. Check {_THIS_MACHINE}"
        seen = f"the advertisements of {source} were last seen on {device}, but {instance.name} uses {name}"
        return f"{seen}. Check `interface` on both directors, and their VLANs, bridges and routes"
    seen = f"none of its advertisements was seen on {name}"
    if not heard.has_listened:
        seen = f"pyvrrpd receives none of its advertisements on {name}"
    places = [
        "the other director's unicast_peer (if it has one, it must list this machine), interface and virtual_router_id",
        "its outgoing firewall rules and tc or eBPF filters",
        _NETWORK if instance.unicast_peer else f"multicast and {_NETWORK} (without multicast, use unicast_peer)",
        f"XDP programs on {name}" if heard.has_listened else "this machine's firewall rules and tc or eBPF filters",
    ]
    return f"{seen}. Check in this order: {'; '.join(places)}"
