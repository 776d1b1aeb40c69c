"""The checks of ``pyvrrpd -t`` and `pyvrrp check` that a daemon does not run.

A daemon must not wait for the resolver, and its instances log how many addresses they advertise.
"""

from __future__ import annotations

from contextlib import closing
from typing import Final

from pyvrrp.config.host_names import unknown_hosts
from pyvrrp.config.loaded import Loaded
from pyvrrp.errors import ConfigProblem, KernelError, ProblemClass, Severity
from pyvrrp.kernel.host_lookup import lookup
from pyvrrp.model.vrrp import VrrpInstance

FEW: Final = 64
"""This many addresses fit into an advertisement on any usual interface."""
PACKET_MAX: Final = 65_535
"""Maximum size of a packet, in bytes."""


def check_outside(loaded: Loaded) -> Loaded:
    return look_up_hosts(count_addresses(loaded))


def _advertised(instance: VrrpInstance) -> int:
    return len(instance.virtual_ipaddress) + len(instance.repeated_addresses)


def count_addresses(loaded: Loaded) -> Loaded:
    """Add a problem for each instance whose addresses do not fit into one advertisement."""
    if not any(_advertised(instance) > FEW for instance in loaded.config.vrrp_instances):
        return loaded
    from pyvrrp.core.vrrp.advertiser import addresses_that_fit
    from pyvrrp.kernel.devices.links import LinuxLinks

    try:
        with closing(LinuxLinks()) as links:
            present = links.dump()
    except KernelError:
        present = {}
    places = {use.user: use.span for use in loaded.interfaces}
    found = []
    for instance in (instance for instance in loaded.config.vrrp_instances if instance.name in places):
        facts, total = present.get(instance.interface), _advertised(instance)
        fitting = len(addresses_that_fit(instance, PACKET_MAX if facts is None else facts.mtu))
        if fitting < total:
            message = f"{instance.name} has {total} addresses, but an advertisement has room for {fitting}"
            effect = "the others are added and removed too, but not advertised"
            fix = "move them to virtual_ipaddress_excluded on all directors"
            place, kind = places[instance.name], ProblemClass.GENERAL
            found.append(ConfigProblem(place, Severity.WARNING, message, effect, fix, kind, minor=True))
    return loaded.with_problems(found)


def look_up_hosts(loaded: Loaded) -> Loaded:
    """Add a problem for each mail server whose name has no address."""
    if not loaded.hosts:
        return loaded
    return loaded.with_problems(unknown_hosts(loaded.hosts, lookup))
