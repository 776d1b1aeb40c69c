"""Checks what `dhcp_address` needs on a director, and what interferes with it."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.config import Config
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Device, Host
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, set_sysctls, write_file
from pyvrrp.tools.diagnosis.firewalls.firewall import Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import accept, zone
from pyvrrp.tools.distribution import this_distribution

DHCP_CLIENTS: Final = ("dhclient", "dhcpcd", "udhcpc", "dhcpcd5")
"""Names of their processes."""
_NO_INTERNET: Final = "there is no Internet connection while this director is master"
_HYPERVISOR: Final = (
    "Proxmox: switch off the MAC filter of the port; VMware: accept forged transmits and MAC address changes; Hyper-V: "
    "enable MAC address spoofing"
)


def find(config: Config) -> DhcpAddress | None:
    """The first one counts."""
    found = (instance.options.dhcp_address for instance in config.vrrp_instances if instance.options is not None)
    return next((dhcp for dhcp in found if dhcp is not None), None)


def internet(case: Case) -> Iterator[ConfigProblem]:
    wanted = find(case.loaded.config)
    if wanted is None:
        return
    host, name = case.host, wanted.interface
    device = host.devices.get(name)
    if device is None:
        present = listing(sorted(device.name for device in host.devices.values() if not device.loopback), short=True)
        hint = f"this machine has {present}"
        yield finding("dhcp-address", f"there is no interface {name}", _NO_INTERNET, edit(case.file), hint=hint)
    else:
        yield from _port(device, wanted, host)
    yield from _clients(device or Device(name=name), host)
    yield from _firewall(wanted, case)
    found = None if case.status is None else case.status.internet
    if found is not None and found.is_here and found.problem and found.router is not None:
        command, hint = f"ping -c 3 -I {quote(found.device)} {found.router}", "check the modem and its line"
        yield finding("dhcp-address", found.problem, _NO_INTERNET, command, hint=hint)


def _port(device: Device, wanted: DhcpAddress, host: Host) -> Iterator[ConfigProblem]:
    """The interface to the provider."""
    name = device.name
    bridge = host.find_bridge(name)
    if bridge is not None:
        message, command = f"{name} is a port of {bridge}", f"ip link set dev {quote(name)} nomaster"
        yield finding("dhcp-address", message, _NO_INTERNET, command)
    if device.up and not device.carrier:
        message, command = f"{name} is not connected", f"ip -s link show dev {quote(name)}"
        hint = "connect it to the modem, with a switch for both directors"
        yield finding("dhcp-address", message, _NO_INTERNET, command, hint=hint)
    if host.is_virtual and device.mac not in ("", wanted.mac):
        message = f"this is a virtual machine, and its hypervisor must allow the MAC address {wanted.mac} on {name}"
        command = f"ip link show dev {quote(name)}"
        yield finding("dhcp-address", message, "", command, Severity.NOTICE, _HYPERVISOR)


def _clients(device: Device, host: Host) -> Iterator[ConfigProblem]:
    """Other programs that configure the interface."""
    name, effect = device.name, "it asks the provider for an address, too"
    end = "this ends its connections until pyvrrpd is master" if device.addresses else None
    for client in host.dhcp_clients:
        if name in client.devices or not client.devices:
            message = f"{client.name} (pid {client.pid}) {'uses' if client.devices else 'may use'} {name}"
            place = this_distribution().network_settings
            hint = f"remove {name} from its settings{place and f', such as {place}'}{f'; {end}' if end else ''}"
            yield finding("dhcp-address", message, effect, f"kill {client.pid}", hint=hint, is_guess=not client.devices)
    if any(managed.device == name for managed in host.networkd):
        drop_in = write_file(
            "/etc/systemd/network/00-pyvrrp.network", "[Match]", f"Name={name}", "[Link]", "Unmanaged=yes"
        )
        message = f"systemd-networkd manages {name}"
        yield finding("dhcp-address", message, effect, f"{drop_in} && networkctl reload", hint=end)
    if name in host.network_manager:
        lines = "[keyfile]", f"unmanaged-devices+=interface-name:{name}"
        drop_in = write_file(f"/etc/NetworkManager/conf.d/pyvrrp-{name}.conf", *lines)
        message = f"NetworkManager manages {name}"
        yield finding("dhcp-address", message, effect, f"{drop_in} && systemctl reload NetworkManager", hint=end)


def _firewall(wanted: DhcpAddress, case: Case) -> Iterator[ConfigProblem]:
    """What the machines behind the directors need."""
    host, effect = case.host, "the machines behind this director have no Internet connection"
    if host.sysctls.get("net/ipv4/conf/all/forwarding") == 0:
        command = set_sysctls(("net/ipv4/conf/all/forwarding", 1))
        yield finding("forwarding", "this machine does not forward IPv4", effect, command)
    if host.firewall is None:
        return
    device = wanted.interface
    instance = next(
        instance
        for instance in case.instances
        if instance.options is not None and instance.options.dhcp_address == wanted
    )
    inside = tuple(dict.fromkeys(vip.interface.network for vip in instance.addresses if vip.interface.version == 4))
    packet: dict[str, Value] = {"family": "ipv4", "state": "new", "iifname": instance.interface, "oifname": device}
    if inside:
        packet["saddr"] = inside
    if not host.firewall.translates(packet):
        place = "add table ip internet; add chain ip internet out { type nat hook postrouting priority srcnat; }"
        rule = f"add rule ip internet out oifname {device} masquerade"
        message = f"the firewall does not masquerade what goes from {instance.interface} to {device}"
        yield finding("dhcp-address", message, effect, f"nft {quote(f'{place}; {rule}')}")
    chain = host.firewall.dropped_by("forward", packet)
    if chain is not None:
        message = f"the firewall forwards nothing from {instance.interface} to {device}"
        message += f" (chain {chain.name} of table {chain.family} {chain.table})"
        command = accept(chain, packet, host.firewall)
        yield finding("dhcp-address", message, effect, command, hint=zone(command))
