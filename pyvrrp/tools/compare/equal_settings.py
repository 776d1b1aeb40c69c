"""Find differences between two instances in settings that must be equal. Most of them cause a split brain."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from shlex import join
from typing import Final

from pyvrrp.config.agreement import Settings, compare_settings, settings_of_instance
from pyvrrp.core.vrrp.receiver import Reason
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.tools.compare.difference import Named, Pair
from pyvrrp.tools.compare.refusal import refusal

_LOST: Final = "each director ignores the other's advertisements, and both become master (split brain)"
_ONE_SIDED: Final = "the director that refuses them becomes master, although the other one is master (split brain)"
_NOT_RECEIVED: Final = "neither director receives the other's advertisements, and both become master (split brain)"
_PYVRRP_ONLY: Final = "keepalived does not know the keyword"
_MISSING: Final = "after a failover the address is missing"
_EFFECTS: Final[Mapping[str, tuple[Severity, str]]] = {
    "virtual_router_id": (Severity.ERROR, "they are two virtual routers, and both become master (split brain)"),
    "version": (Severity.ERROR, _LOST),
    "authentication": (Severity.ERROR, _LOST),
    "auth_type": (Severity.ERROR, _LOST),
    "advert_int": (Severity.WARNING, "a backup uses the interval of the master, which changes at a failover"),
    "mcast_dst_ip": (Severity.ERROR, _NOT_RECEIVED),
    "cloud": (Severity.ERROR, "no address can move from one to the other"),
    "dhcp_address": (Severity.ERROR, "after a takeover, there is no Internet connection"),
    "keep_connections": (Severity.WARNING, f"no connections are copied, and a takeover cuts them; {_PYVRRP_ONLY}"),
    "run_unit": (Severity.WARNING, f"the other pyvrrpd neither starts nor stops the unit; {_PYVRRP_ONLY}"),
    "virtual_ipaddress": (
        Severity.ERROR,
        f"{_MISSING}; with keepalived before 2.3.3, both become master (split brain)",
    ),
    "virtual_ipaddress_excluded": (Severity.WARNING, _MISSING),
    "virtual_routes": (Severity.WARNING, "after a failover the routes are missing"),
    "virtual_rules": (Severity.WARNING, "after a failover the rules are missing"),
}
"""The effect of a difference in each setting. All others change what clients get."""
_VLAN: Final = re.compile(r"(?:.*\.|vlan)0*(\d+)", re.IGNORECASE)
"""The usual names of VLAN interfaces: `eth0.10`, `vlan10`."""
_REFUSED_BY: Final[Mapping[Reason, tuple[str, ...]]] = {
    Reason.CHECKSUM: ("v3_checksum_as_v2", "old_unicast_checksum"),
    Reason.TTL_RANGE: ("unicast_ttl",),
    Reason.LENGTH: ("auth_hmac",),
    Reason.HMAC_MISSING: ("auth_hmac",),
    Reason.HMAC_UNKNOWN_KEY: ("auth_hmac",),
    Reason.HMAC_INVALID: ("auth_hmac",),
    Reason.HMAC_MALFORMED: ("auth_hmac",),
}
"""Reasons to refuse an advertisement that no other comparison reports, and the keywords to change."""


def differing_settings(pair: Pair, one: Named, two: Named) -> Iterator[ConfigProblem]:
    """Differences between two instances or two sync groups."""
    ours, theirs = _settings(one, two), _settings(two, one)
    for message in sorted(compare_settings(ours, theirs), key=_order):
        word, _, address = message.partition("/")[0].partition(" ")
        severity, effect = _EFFECTS.get(word, (Severity.WARNING, "the directors work differently after a takeover"))
        if ours.get("version") == "2" and word == "advert_int":
            severity, effect = Severity.ERROR, _LOST
        elif all(any(key.startswith(f"{word} {address}/") for key in settings) for settings in (ours, theirs)):
            effect = "after a failover the address has another prefix length"
        yield pair.differs(one, two, severity, message, effect, word)


def _order(message: str) -> tuple[int, str]:
    """The worst differences come first."""
    keyword = message.split(maxsplit=1)[0]
    return [*_EFFECTS, keyword].index(keyword), message


def _settings(instance: Named, other: Named) -> Settings:
    found = {f"run_unit {unit}": "" for unit in instance.options.run_unit} if instance.options else {}
    if not isinstance(instance, VrrpInstance) or not isinstance(other, VrrpInstance):
        return found
    found |= settings_of_instance(instance)
    found |= {"virtual_router_id": str(instance.virtual_router_id), "version": str(instance.version)}
    if not instance.unicast_peer and not other.unicast_peer:
        found["mcast_dst_ip"] = str(instance.mcast_dst_ip)
    if instance.options is not None and instance.options.keep_connections:
        found["keep_connections"] = ""
    if instance.authentication is not None:
        found["auth_type" if other.authentication else "authentication"] = instance.authentication.type.name
    if instance.cloud is not None and other.cloud is not None:
        found["cloud"] = instance.cloud.provider
    return found


def lost_advertisements(pair: Pair, one: VrrpInstance, two: VrrpInstance) -> Iterator[ConfigProblem]:
    """Other reasons why a director ignores the advertisements, or does not get them."""
    a, b = one.authentication, two.authentication
    if a is not None and b is not None and a.type == b.type and a != b:
        yield pair.differs(one, two, Severity.ERROR, "auth_pass differs", _LOST, "auth_pass")
    keys = [key for instance in (one, two) if instance.auth_hmac for key in instance.auth_hmac.keys if key.file]
    if keys and one.auth_hmac and two.auth_hmac:
        files = join(sorted({key.file for key in keys if key.file}))
        message = f"keys in files are not compared: run `sha256sum {files}` on both directors"
        yield pair.differs(one, two, Severity.NOTICE, message, f"with different sums, {_LOST}", "auth_hmac")
    if bool(one.unicast_peer) != bool(two.unicast_peer):
        here, there = ("unicast" if instance.unicast_peer else "multicast" for instance in (one, two))
        yield pair.differs(one, two, Severity.ERROR, f"{here} here and {there} there", _NOT_RECEIVED, "unicast_peer")
    elif not one.unicast_peer:
        vlans = [_VLAN.fullmatch(instance.interface) for instance in (one, two)]
        if vlans[0] and vlans[1] and vlans[0][1] != vlans[1][1]:
            message = f"interface is {one.interface} here and {two.interface} there"
            effect = f"if these are different VLANs, {_NOT_RECEIVED}"
            yield pair.differs(one, two, Severity.WARNING, message, effect, "interface")
    if one.family != two.family:
        return
    refusals = {"here": refusal(two, one), "there": refusal(one, two)}
    reported: set[tuple[str, ...]] = set()
    for where, refused in refusals.items():
        if refused is not None and (words := _REFUSED_BY.get(refused.reason, ())) and words not in reported:
            reported.add(words)
            message = f"advertisements are refused {where}: {refused.reason.value}: {refused.detail}"
            effect = _ONE_SIDED if None in refusals.values() else _LOST
            yield pair.differs(one, two, Severity.ERROR, message, effect, *words)
