"""Examines what VRRP needs on a director: interfaces, addresses, and advertisements that arrive."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from shlex import quote
from typing import Final

from pyvrrp.core.kernel_tables import CONNTRACK
from pyvrrp.core.vrrp.own_addresses import left_addresses, removal
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.sockets.listeners import Process
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.site.disabled_ipv6 import vips_that_need_ipv6
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration import machine
from pyvrrp.tools.diagnosis.facts import CONNTRACKD, DAEMONS, KUBE_PROXY, Device, Host
from pyvrrp.tools.diagnosis.findings.evidence import advertisements_arrive
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, missing_module, set_sysctls, with_command
from pyvrrp.tools.diagnosis.host.internet import find
from pyvrrp.tools.diagnosis.host.prefix_lengths import held_with_other_prefix

IPV6_MTU: Final = 1280
"""The kernel uses no IPv6 on a device with a smaller MTU."""
STRICT: Final = 1


def interfaces(case: Case) -> Iterator[ConfigProblem]:
    """Interfaces that VRRP needs, and that are down. The daemon itself brings up that of `dhcp_address`."""
    uplink = find(case.loaded.config)
    uses = {use.name: use for use in reversed(case.loaded.interfaces) if use.needed}
    for name, use in uses.items():
        device, effect = case.host.devices.get(name), f"{use.user} does not work"
        if device is None or (uplink is not None and name == uplink.interface):
            continue
        if not device.up:
            yield finding("interface-down", f"{name} is down", effect, f"ip link set dev {quote(name)} up")
        elif not device.carrier:
            command, hint = f"ip -d link show dev {quote(name)}", "bring up the device at its other end or below it"
            if not device.kind:
                command = f"ethtool --identify {quote(name)} 10"
                hint = "check the cable and the switch port; this blinks the LED of the network port"
            yield finding("interface-link", f"{name} has no link", effect, command, hint=hint)


def missing_interfaces(case: Case) -> Iterator[ConfigProblem]:
    """Each missing interface once, with a command that replaces it if only one other interface can be meant."""
    missing = {problem.device: problem for problem in reversed(case.loaded.problems) if problem.device}
    if not missing:
        return
    host, named = case.host, {use.name for use in case.loaded.interfaces}
    near = {name for instance in case.instances for name in _near(instance, host)}
    # In another network, this machine would become master beside the current one.
    free = [
        device.name
        for device in host.devices.values()
        if device.up
        and not device.loopback
        and device.name not in named
        and (device.name in near or not case.instances)
    ]
    for problem in missing.values():
        use = next(use for use in case.loaded.interfaces if use.name == problem.device)
        if len(free) == 1:
            problem = replace(problem, command=machine.rename(use, free[0]), suggestion=None)
        yield replace(with_command(problem), check="interface-missing")


def _near(instance: VrrpInstance, host: Host) -> list[str]:
    """The devices in the network of the virtual addresses."""
    virtual = [vip.address for vip in instance.virtual_ipaddress]
    return [
        device.name
        for device in host.devices.values()
        if not device.loopback
        and host.find_bridge(device.name) is None
        and any(vip != held.ip and vip in held.network for held in device.addresses for vip in virtual)
    ]


def addresses(case: Case) -> Iterator[ConfigProblem]:
    """Each instance needs an address on its interface to send from, and each IPv6 VIP needs IPv6 on its device."""
    ipv6_vips = _ipv6_vips_by_device(case)
    for instance in case.instances:
        device = case.host.devices.get(instance.interface)
        if device is None or case.host.find_bridge(device.name) is not None:
            continue
        name, effect = device.name, f"{instance.name} stays in FAULT"
        if instance.mcast_dst_ip.version == 6 or instance.family == 6:
            ipv6_vips.pop(name, None)  # one finding for each device is enough
            yield from _lacks_ipv6(case.host, device, effect)
        elif not any(held.version == 4 for held in device.addresses) and instance.mcast_src_ip is None:
            message = f"{name} has no IPv4 address of its own"
            command = f"ip addr add ADDRESS/LENGTH dev {quote(name)}"
            hint: str | None = "write a free address of your network for ADDRESS/LENGTH"
            use = next((use for use in case.loaded.interfaces if use.user == instance.name), None)
            if use is not None and len(others := _near(instance, case.host)) == 1:  # such as a VLAN of this device
                message += f", but {others[0]} has one: write `interface {others[0]}`"
                command, hint = machine.rename(use, others[0]), None
            yield finding("interface-address", message, effect, command, hint=hint)
    for name, vip in ipv6_vips.items():
        effect = f"nobody has the VIP {vip} while this director is master"
        yield from _lacks_ipv6(case.host, case.host.devices[name], effect)


def _ipv6_vips_by_device(case: Case) -> dict[str, Address]:
    """One IPv6 VIP of each existing device on which the operator must provide IPv6."""
    # The daemon itself turns IPv6 on and off on VMAC devices.
    vmacs = {vmac.name for instance in case.instances for vmac in instance.vmacs}
    devices = case.host.devices.keys() - vmacs
    return {vip.dev: vip.address for _, vip in vips_that_need_ipv6(case.config) if vip.dev in devices}


def _lacks_ipv6(host: Host, device: Device, effect: str) -> Iterator[ConfigProblem]:
    name = device.name
    setting = f"net/ipv6/conf/{name}/disable_ipv6"
    # Each device has this IPv4 setting. Without it, a missing IPv6 setting proves nothing.
    can_read_sysctls = host.sysctls.get(f"net/ipv4/conf/{name}/tag") is not None
    if device.mtu < IPV6_MTU:
        message = f"{name} has an MTU of {device.mtu}, and IPv6 needs {IPV6_MTU}"
        yield finding("mtu", message, effect, f"ip link set dev {quote(name)} mtu 1500")
    elif host.sysctls.get(setting):
        yield finding("ipv6-disabled", f"IPv6 is off on {name}", effect, set_sysctls((setting, 0)))
    elif host.sysctls.get(setting) is None and can_read_sysctls:
        hint = "if this shows ipv6.disable=1, remove that from the settings of the boot loader, and reboot"
        yield finding("ipv6-disabled", f"the kernel has only IPv4 on {name}", effect, "cat /proc/cmdline", hint=hint)


def left_behind(case: Case) -> Iterator[ConfigProblem]:
    """Virtual addresses of a daemon that was killed."""
    host = case.host
    if host.daemons or rivals(host) or any(fact.what == DAEMONS for fact in host.unread):
        return
    stay = held_with_other_prefix(case)
    for instance, vip in left_addresses(case.instances, host.addresses_by_device):
        if vip in stay and vip.interface not in host.devices[vip.dev].addresses:
            continue  # `other_prefixes` names it
        if not _is_leftover(case, vip):
            message = f"{vip.dev} has the VIP {vip.address} already, although no pyvrrpd runs"
            effect = "if it is this machine's own address, the machine loses it when pyvrrpd starts"
            hint = "if it is, choose a free address as the VIP. If another program has left it, start pyvrrpd"
            place = case.span(case.line_of_address(instance, vip.address))
            yield finding("own-address", message, effect, edit(place.file or case.file, place.line), hint=hint)
            continue
        message = f"{vip.address} is still on {vip.dev}, but no pyvrrpd runs"
        effect = "another director may have it too, and clients reach one or the other"
        hint = "or start pyvrrpd: it keeps the address only if it becomes master"
        command = removal(vip, promote=host.loses_others(vip.interface, vip.dev))
        yield finding("left-address", message, effect, command, hint=hint)


def _is_leftover(case: Case, vip: VirtualAddress) -> bool:
    """Whether a daemon has certainly added this address, so that removing it locks nobody out."""
    host = case.host
    if host.is_root and (vip.dev, vip.address) in host.added_addresses():
        return True
    held = host.devices[vip.dev].addresses
    is_primary = vip.address.version == 4 and next(own for own in held if own.version == 4).ip == vip.address
    return host.was_killed and vip.interface in held and not is_primary


def own_devices(case: Case) -> Iterator[ConfigProblem]:
    """use_vmac and use_ipvlan need a kernel module."""
    for name in sorted({vmac.kind.value for instance in case.instances for vmac in instance.vmacs}):
        users = [
            instance.name for instance in case.instances if any(vmac.kind.value == name for vmac in instance.vmacs)
        ]
        yield from missing_module("module", name, case.host, f"{', '.join(users)} stays in FAULT")


def return_paths(case: Case) -> Iterator[ConfigProblem]:
    """Strict reverse path filtering drops packets from addresses that this machine reaches through another device."""
    for instance in case.instances:
        if instance.family != 4 or instance.interface not in case.host.devices:
            continue
        name = instance.interface
        if case.host.effective("rp_filter", name) != STRICT:
            continue
        for source in instance.unicast_peer or neighbors(case.host.devices[name]):
            route = case.host.routes.get(source)
            if route is not None and route.device not in (name, "lo"):
                message = f"rp_filter drops advertisements on {name}, because the route to {source} uses {route.device}"
                command = set_sysctls((f"net/ipv4/conf/{name}/rp_filter", 2))
                effect = "both directors become master (split brain)"
                works = None if instance.unicast_peer[1:] else advertisements_arrive(instance.name)
                yield finding("rp-filter", message, effect, command, contradicted_by=works)
                break


def rivals(host: Host) -> list[Process]:
    """Running programs that manage virtual addresses."""
    return [process for process in host.processes if process.name not in (CONNTRACKD, KUBE_PROXY)]


def neighbors(device: Device | None) -> Iterator[Address]:
    """An address for each IPv4 network of the device: where another director could be."""
    if device is None:
        return
    for held in device.addresses:
        if held.version == 4 and held.network.num_addresses > 2:
            first = held.network.network_address + 1
            yield first if first != held.ip else first + 1


def full_tables(case: Case) -> Iterator[ConfigProblem]:
    """Finds a conntrack table or a neighbor table near its limit. It is a notice, because a failover still works."""
    for table in case.host.kernel_tables:
        if table.is_nearly_full:
            limit = 4 * table.limit
            settings = [(table.sysctl.replace(".", "/"), limit)]
            if table.name != CONNTRACK:  # above gc_thresh2, each new neighbor evicts others
                settings.append((settings[0][0].replace("gc_thresh3", "gc_thresh2"), limit // 2))
            hint = "run this on each director, outside of containers and network namespaces"
            yield finding("full-table", table.state, table.effect, set_sysctls(*settings), Severity.NOTICE, hint)
