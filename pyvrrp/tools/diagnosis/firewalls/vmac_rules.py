"""Finds forward rules that name the parent of a VMAC device, although the packets use the VMAC device.

Clients send their packets to the virtual MAC address of their gateway, so these arrive on the VMAC device. Packets also
leave through that device if its parent has no address in their subnet.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from itertools import product
from typing import Final, NamedTuple, TypeAlias

from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.devices.forwarding import is_guest_bridge, is_vpn_device
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.sentences import listing
from pyvrrp.site.gateways import GatewayLikelihood
from pyvrrp.site.master_actions import master_actions
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Firewall, Match, Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import accept
from pyvrrp.tools.diagnosis.host.forwarding import gateways_of

VmacsByParent: TypeAlias = Mapping[str, list[str]]
_ANY_DEVICE: Final = ""


class DevicePair(NamedTuple):
    """The devices on which a forwarded packet arrives and leaves."""

    iifname: str
    oifname: str

    def __str__(self) -> str:
        ends = (f"from {self.iifname}" if self.iifname else "", f"to {self.oifname}" if self.oifname else "")
        return " ".join(filter(None, ends))

    @property
    def properties(self) -> dict[str, Value]:
        return {key: name for key, name in self._asdict().items() if name != _ANY_DEVICE}


class _Site(NamedTuple):
    """What is known about the instances with `use_vmac`."""

    gateway: GatewayLikelihood
    may_start: bool
    """A takeover may start a service, which would show that this is a proxy."""


@frozen
class ForwardChain:
    """A base chain of the hook forward, as the packets of one IP version see it."""

    firewall: Firewall
    chain: Chain
    version: int

    def packet(self, pair: DevicePair, state: str = "") -> dict[str, Value]:
        return {"family": f"ipv{self.version}", **pair.properties, **({"state": state} if state else {})}

    def decisions(self, pair: DevicePair, state: str = "") -> list[Match]:
        """Returns the rules that may accept or drop such a packet. The last one decides if no other one does."""
        packet = self.firewall.as_seen_by(self.chain, "forward", self.packet(pair, state))
        return [match for match in self.firewall.trace(self.chain, packet) if match.rule.verdict in ("accept", "drop")]


def bypassed_forward_rules(case: Case) -> Iterator[ConfigProblem]:
    firewall = case.host.firewall
    if firewall is None or not case.config.vmac_parents:
        return
    answers, actions = gateways_of(case), master_actions(case.config, case.programs.read)
    names = [instance.name for instance in case.instances if instance.vmacs]
    site = _Site(max(answers[name] for name in names), may_start=any(actions[name].may_start for name in names))
    for version, family in ((4, "ip"), (6, "ip6")):
        if case.host.sysctls.get(f"net/ipv{version}/conf/all/forwarding") == 0:
            continue
        entries, exits = _used_vmacs(case, version)
        for chain in firewall.chains:
            if entries and chain.hook == "forward" and chain.family in ("inet", family):
                rules = ForwardChain(firewall, chain, version)
                for named in _named_pairs(rules, [*case.host.devices]):
                    for used in _used_pairs(named, entries, exits):
                        yield from _compare(rules, named, used, site)


def _used_vmacs(case: Case, version: int) -> tuple[VmacsByParent, VmacsByParent]:
    """Returns the VMAC devices on which packets arrive, and those through which they leave."""
    entries: dict[str, list[str]] = {}
    exits: dict[str, list[str]] = {}
    own_subnets = case.subnets
    for instance in case.instances:
        for vmac in instance.vmacs:
            vips = [vip for vip in instance.addresses if vip.dev == vmac.name and vip.address.version == version]
            if vmac.kind is not DeviceKind.MACVLAN or not vips:
                continue
            entries.setdefault(vmac.parent, []).append(vmac.name)
            routed = [vip.interface.network for vip in vips if not (vip.noprefixroute or vip.address.is_link_local)]
            subnets = [subnet for subnet in routed if subnet.num_addresses > 1]
            if subnets and not any(subnet in own_subnets.get(vmac.parent, ()) for subnet in subnets):
                exits.setdefault(vmac.parent, []).append(vmac.name)
    return entries, exits


def _named_pairs(rules: ForwardChain, devices: list[str]) -> list[DevicePair]:
    """Returns the combinations of existing devices that the rules name."""
    pairs: list[DevicePair] = []
    for match in rules.decisions(DevicePair(_ANY_DEVICE, _ANY_DEVICE)):
        entries, exits = (_named_devices(match, key, devices) for key in DevicePair._fields)
        pairs += [DevicePair(*ends) for ends in product(entries, exits) if ends[0] != ends[1]]
    return list(dict.fromkeys(pairs))


def _named_devices(match: Match, key: str, devices: list[str]) -> list[str]:
    patterns = [str(name) for condition in match.conditions if condition.key == key for name in condition.wanted]
    if not patterns:
        return [_ANY_DEVICE]
    return [device for device in devices if any(fnmatchcase(device, pattern) for pattern in patterns)]


def _used_pairs(named: DevicePair, entries: VmacsByParent, exits: VmacsByParent) -> list[DevicePair]:
    """Returns the devices that the packets use instead."""
    ends = product(entries.get(named.iifname, [named.iifname]), exits.get(named.oifname, [named.oifname]))
    return [pair for pair in map(DevicePair._make, ends) if pair != named]


def _compare(rules: ForwardChain, named: DevicePair, used: DevicePair, site: _Site) -> Iterator[ConfigProblem]:
    """On other machines than gateways, the answers usually go to an own address, and so they arrive on the parent."""
    chain = rules.chain
    place = f"chain {chain.name} of table {chain.family} {chain.table}"
    renamed = [f"{vmac} beside {parent}" for parent, vmac in zip(named, used, strict=True) if vmac != parent]
    hint = f"name {listing(renamed)} in the forward rules of both directors"
    for state in ("new", "established") if site.gateway is not GatewayLikelihood.NO else ("new",):
        intended, actual = rules.decisions(named, state), rules.decisions(used, state)
        if _missed("accept", intended, actual):
            is_open = state == "new" and all(match.rule.verdict == "accept" for match in intended)
            can_add_rule = is_open and _ANY_DEVICE not in used
            command = accept(chain, rules.packet(used, state), rules.firewall) if can_add_rule else ""
            message = f"the firewall forwards packets {named}, but with use_vmac they go {used} ({place})"
            effect = "clients that use the VIP as their gateway are cut off while this director is master"
            yield finding("firewall", message, effect, command, hint=hint, is_guess=not _is_sure(chain, used, site))
            return
        if any(_depends_on(match, named) for match in _missed("drop", intended, actual)):
            message = f"the firewall drops packets {named}, but with use_vmac they go {used} ({place})"
            yield finding("firewall", message, "they are forwarded", severity=Severity.NOTICE, hint=hint)
            return


def _is_sure(chain: Chain, used: DevicePair, site: _Site) -> bool:
    """Whether clients need the rule. Otherwise it may be for containers or a VPN, or just a zone of firewalld."""
    if site.gateway < GatewayLikelihood.ONE_SIDE or is_guest_bridge(used.oifname):
        return False
    is_usual_on_a_proxy = chain.table == "firewalld" or is_vpn_device(used.oifname)
    return not (is_usual_on_a_proxy and site.may_start)


def _missed(verdict: str, intended: list[Match], actual: list[Match]) -> list[Match]:
    """Returns the rules with this verdict that the packets miss, unless other rules with that verdict replace them."""
    if actual[-1].rule.verdict == verdict or _only_in(actual, intended, verdict):
        return []
    return _only_in(intended, actual, verdict)


def _only_in(matches: Iterable[Match], others: Iterable[Match], verdict: str) -> list[Match]:
    other_rules = {match.rule for match in others}
    return [match for match in matches if match.rule.verdict == verdict and match.rule not in other_rules]


def _depends_on(match: Match, pair: DevicePair) -> bool:
    """Whether the rule is for a device of this pair, and not for all others."""
    return any(condition.key in pair.properties and not condition.negated for condition in match.conditions)
