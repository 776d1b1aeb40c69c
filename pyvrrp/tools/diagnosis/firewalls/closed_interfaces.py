"""Finds ports that the firewall seems to open for some interfaces, but closes on all that this machine has."""

from __future__ import annotations

from fnmatch import filter as matching

from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.firewalls.drops import Blocker, Drop, Extent, find_drops
from pyvrrp.tools.diagnosis.firewalls.firewall import Opening


def settled_vips(case: Case) -> set[Address]:
    """Returns the VIPs of which the daemon is master; none if its configuration may create an interface later."""
    fifos = case.config.global_defs.fifos
    if (fifos and (fifos.notify_fifo or fifos.vrrp_notify_fifo)) or any(instance.vmacs for instance in case.instances):
        return set()
    for block in case.config.blocks:
        if block.notify or (block.options and (block.options.run_unit or block.options.dhcp_address)):
            return set()
    masters = {snapshot.name for snapshot in case.snapshots if snapshot.is_master}
    return {vip.address for instance in case.instances if instance.name in masters for vip in instance.addresses}


def judge_interfaces(case: Case, opening: Opening, drop: Drop, *, is_settled: bool) -> Drop:
    """Names the interfaces if each one drops a client's first packet. With `is_settled`, that is no longer a guess."""
    host, rules = case.host, case.host.firewall
    if rules is None or drop.extent is not Extent.SOME or opening.direction != "input" or opening.only_flags:
        return drop
    names = [name for name, one in host.devices.items() if one.up and not one.loopback and not host.find_bridge(name)]
    admitted = Blocker(rules, drop.chain, "input", opening.known, opening.guess).admitted_interfaces
    for name in names:
        packet = {**opening.known, "iifname": name}
        drops = find_drops(rules, "input", packet, opening.guess)
        if not any(found.chain is drop.chain and not found.extent.is_guess for found in drops):
            return drop
        if admitted:  # a rule for the port says where the clients are
            continue
        blocker = Blocker(rules, drop.chain, "input", packet, opening.guess)
        if blocker.admits_hosts:  # the hosts that may reach every port can be the clients
            return drop
    text = f" on every interface that is up ({listing(names, short=True)})"
    if missing := sorted(name for name in admitted if not matching(host.devices, name)):
        text += f"; the port is open on {listing(missing, short=True)}, which this machine does not have"
    return Drop(drop.chain, Extent.INTERFACES if is_settled else Extent.SOME, text) if names else drop
