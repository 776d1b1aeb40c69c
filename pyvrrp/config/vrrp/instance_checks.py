"""Checks all instances together, after each one was read."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.statement import Statement
from pyvrrp.errors import Severity
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND

TUTORIAL_VRID: Final = 51
TUTORIAL_PASSWORD: Final = b"1111"
_LIFETIME_MIN_SECONDS: Final = 3
"""A busy machine can delay a renewal by more than a second."""
_RENEWALS_PER_SECOND: Final = 200
"""A rate that a slow machine reaches with thousands of IPv6 addresses on one device."""


def check_instances(instances: Iterable[VrrpInstance], lines: Mapping[str, Line], problems: Problems) -> None:
    """Report settings that work, but probably not as intended. `lines` has the first line of each instance."""
    instances = tuple(instances)
    holders: dict[tuple[Address, str], str] = {}
    sharing: str | None = None
    virtual = {vip.address for instance in instances for vip in instance.addresses}
    for instance in instances:
        line = lines[instance.name]
        password = instance.authentication.password if instance.authentication else b""
        if instance.virtual_router_id == TUTORIAL_VRID and password == TUTORIAL_PASSWORD:
            problems.notice(
                line,
                "virtual_router_id 51 and auth_pass 1111 are the values of a well-known example",
                "other directors on this link with the same values take part in the elections",
                suggestion="choose other values, on both directors",
            )
        if instance.mcast_src_ip in virtual and not instance.is_owner:
            message = f"{instance.name} cannot advertise from {instance.mcast_src_ip}, which is a virtual address"
            effect = "the address of the interface is used"
            suggestion = "on each director, write an address that only this machine has"
            problems.add(line, Severity.WARNING, message, effect, suggestion=suggestion)
        for peer in (peer for peer in instance.unicast_peer if peer in virtual):
            message = f"{instance.name} has the virtual address {peer} as unicast_peer"
            effect = "a MASTER sends its advertisements to itself, and both directors become MASTER (split brain)"
            suggestion = "write the other director's own address"
            problems.add(line, Severity.WARNING, message, effect, suggestion=suggestion)
        options = instance.options
        if options is not None and options.dhcp_address is not None:
            provider = options.dhcp_address.interface
            users = [instance.name for instance in instances if instance.interface == provider]
            if users:
                message = f"{provider} belongs to the dhcp_address of {instance.name}, and {users[0]} uses it, too"
                problems.error(line, message, f"{users[0]} receives nothing on {provider}")
            if sharing is not None:
                message = f"{sharing} has a dhcp_address already, and there can be only one"
                problems.error(line, message, f"that of {instance.name} is ignored")
            sharing = sharing or instance.name
        for address in instance.addresses:
            link = address.dev if address.address.is_link_local else ""  # such an address belongs to its link
            holder = holders.setdefault((address.address, link), instance.name)
            if holder != instance.name:
                message = f"{address.address} is an address of {holder} and of {instance.name}"
                effect = "if they are MASTER on different directors, both directors have the address"
                problems.notice(line, message, effect)


def limit_lifetimes(
    instances: Mapping[str, VrrpInstance], blocks: Mapping[str, tuple[int, Statement]], problems: Problems
) -> dict[str, VrrpInstance]:
    """Report and raise each vip_lifetime that can expire before a backup takes over. Returns the changed instances."""
    expiring = [instance for instance in instances.values() if instance.vip_lifetime is not None]
    renewal = 1 + sum(len(instance.addresses) for instance in expiring) // _RENEWALS_PER_SECOND
    changed = {}
    for instance in expiring:
        minimum = max(_LIFETIME_MIN_SECONDS, renewal + math.ceil(instance.longest_takeover / SECOND))
        if (instance.vip_lifetime or 0) < minimum:
            children = blocks[instance.name][1].children
            line = [child.line for child in children if child.word == "vip_lifetime" and child.value is not None][-1]
            message = f"vip_lifetime must be at least {minimum}, or the addresses can expire in normal operation"
            problems.error(line, message, f"{minimum} is used", word=1)
            changed[instance.name] = replace(instance, vip_lifetime=minimum)
    return changed


def check_virtual_router_ids(
    instances: Mapping[str, VrrpInstance], blocks: Mapping[str, tuple[int, Statement]], problems: Problems
) -> None:
    """Report instances that are the same virtual router on one link. keepalived does not start with them, either."""
    multicast: dict[object, str] = {}
    unicast: dict[object, str] = {}
    for instance in instances.values():
        where = (instance.interface, instance.virtual_router_id)
        if instance.unicast_peer:
            keys = [(instance.mcast_src_ip, *where, peer) for peer in instance.unicast_peer]
            other = next((unicast[key] for key in keys if key in unicast), None)
            unicast |= dict.fromkeys(keys, instance.name)
        else:
            other = multicast.setdefault((*where, instance.mcast_dst_ip), instance.name)
        if other is not None and other != instance.name:
            line = blocks[instance.name][1].line
            vrid = instance.virtual_router_id
            problems.fatal(
                line, f"{other} and {instance.name} both use virtual_router_id {vrid} on {instance.interface}"
            )
