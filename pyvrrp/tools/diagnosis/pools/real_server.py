"""Examines whether a real server with DR or TUN can answer for a virtual address."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Address, ip_interface
from shlex import quote
from typing import Final

from pyvrrp.core.vrrp.own_addresses import removal
from pyvrrp.errors import ConfigProblem
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import KUBE_DEVICE, Device, Host, Module, Service
from pyvrrp.tools.diagnosis.findings.finding import finding, set_sysctls
from pyvrrp.tools.diagnosis.firewalls.firewall import PROTOCOLS, Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import accept, zone
from pyvrrp.tools.diagnosis.pools.arp_rules import hidden_from
from pyvrrp.tools.diagnosis.pools.real_server_ports import Target, examine_target, find_redirects, may_redirect

SILENT: Final = frozenset({1, 2, 8})
"""Values of arp_ignore with which a device does not answer for addresses of the loopback device."""
BEST_SOURCE: Final = 2
"""The value of arp_announce with which ARP requests never come from the virtual address."""
STRICT: Final = 1
_LOOSE: Final = 2
TUNNELS: Final = {4: ("ipip", "tunl0"), 6: ("ip6_tunnel", "ip6tnl0")}
"""Kernel module and its first device, by address family."""
TUNNEL_KINDS: Final = frozenset({"ipip", "ip6tnl", "gre", "ip6gre", "sit"})
_USUAL_KINDS: Final = {4: "ipip", 6: "ip6tnl"}
_IP_IN_IP: Final = {4: 4, 6: 41}
"""The protocol number of an encapsulated packet, by its IP version."""


def real_server(case: Case) -> Iterator[ConfigProblem]:
    """What this machine needs to answer for the service."""
    service, host = case.service, case.host
    if service is None:
        return
    asked = [device.name for device, _ in _holders(host, service.address) if device.is_asked]
    if asked and any(daemon.routers for daemon in host.daemons):  # do not advise to remove the address from the master
        message = (
            f"this machine is a director: pyvrrpd runs here, and {service.address} is on {listing(asked, short=True)}"
        )
        yield finding("director", message, "--real-server is for real servers", "pyvrrp doctor")
        return
    tunnel = _find_tunnel(service, host)
    if tunnel is not None:
        yield from _tunnel_state(service, host, tunnel)
    is_local = bool(_holders(host, service.address)) or _has_local_route(host, service.address)
    redirected = find_redirects(service, host, tunnel, is_local=is_local)
    is_missing = not (is_local or redirected)
    is_guess = is_missing and may_redirect(service, host)
    # The ARP settings come first: without them, adding the address takes it away from the director.
    if is_local or not redirected:
        yield from _hides_address(service.address, host, tunnel, is_guess=is_guess)
    if is_missing:
        yield _missing_address(service, tunnel, is_guess=is_guess)
    yield from _holds(service, host, tunnel)
    if tunnel is not None:
        yield from _reverse_path(service.address, host, tunnel, gets_address=is_missing)
        yield from _tunnel_firewall(service, host, tunnel)
    if service.address.version not in host.default_routes:
        family = "-6 " if service.address.version == 6 else ""
        message = f"there is no default route for IPv{service.address.version}"
        hint = "write the router of this network for GATEWAY, not a director"
        command = f"ip {family}route add default via GATEWAY"
        effect, is_guess = "clients in other networks get no answers", service.address.version in host.gateways
        yield finding("default-route", message, effect, command, hint=hint, is_guess=is_guess)
    for target in redirected or [Target((service.address,), service.port)]:
        yield from examine_target(service, host, target, tunnel)


def _has_local_route(host: Host, address: Address) -> bool:
    """Whether the machine accepts the address after `ip route add local`, as for the many VIPs of a firewall mark."""
    route = host.routes.get(address)
    return route is not None and route.device in host.devices and host.devices[route.device].loopback


def _add_address(address: Address, device: str) -> str:
    return f"ip addr add {address}/{address.max_prefixlen} dev {quote(device)}"


def _missing_address(service: Service, tunnel: Device | None, *, is_guess: bool) -> ConfigProblem:
    """An IPv4 tunnel gets the VIP itself, because rp_filter drops all packets of a device without an address."""
    address = service.address
    command = _add_address(address, tunnel.name if tunnel is not None and address.version == 4 else "lo")
    message, hint = f"this machine does not have {address}", None
    if service.forwarding is None:
        hint = "only DR and TUN need it. With NAT or source NAT, run pyvrrp doctor on the master instead"
    if is_guess:
        hint = "a NAT rule redirects some requests. Run this unless that rule applies to all your clients"
    return finding("address-missing", message, "it drops the packets of clients", command, hint=hint, is_guess=is_guess)


def _hides_address(address: Address, host: Host, tunnel: Device | None, *, is_guess: bool) -> Iterator[ConfigProblem]:
    """Behind a tunnel, the VIP is often in another network. Then no neighbor asks for it."""
    if not isinstance(address, IPv4Address):
        return
    networks = (held.network for device in host.devices.values() if device.is_asked for held in device.addresses)
    is_needed = tunnel is None or any(address in network for network in networks)
    for found in arp_settings(host, address, is_guess=is_guess or not is_needed):
        effect = "this matters if the VIP is used in the same network segment"
        yield found if is_needed else replace(found, effect=effect)


def _holders(host: Host, address: Address) -> list[tuple[Device, int]]:
    """The devices with the address, and its prefix length there."""
    return [
        (device, held.network.prefixlen)
        for device in host.devices.values()
        for held in device.addresses
        if held.ip == address
    ]


def _is_own(address: Address, device: Device) -> bool:
    """Whether it is the device's primary IPv4 address, or its only IPv6 address of this kind."""
    kind = address.version, address.is_link_local
    held = [own.ip for own in device.addresses if (own.version, own.ip.is_link_local) == kind]
    return held[0] == address and (address.version == 4 or len(held) == 1)


def _holds(service: Service, host: Host, tunnel: Device | None) -> Iterator[ConfigProblem]:
    """The address must be on a device that does not answer ARP for it, and have a host prefix."""
    address, length = service.address, service.address.max_prefixlen
    holders = _holders(host, address)
    add = _add_address(address, "lo")
    for device, prefix in holders:
        held = VirtualAddress(interface=ip_interface(f"{address}/{prefix}"), dev=device.name)
        remove = removal(held, promote=host.loses_others(held.interface, device.name))
        if device.is_asked and _is_own(address, device):
            message = f"{address} is this machine's own address on {device.name}"
            effect = "a virtual address must be free, so that the directors can have it"
            yield finding("own-address", message, effect)
        elif device.is_asked and isinstance(address, IPv4Address) and _drops_replies(host, address, device.name):
            yield _hidden_by_rules(address)
        elif device.is_asked:
            message = f"{address} is on {device.name}, where this machine answers for it"
            command = f"{remove} && {add}" if len(holders) == 1 else remove
            yield finding("address-device", message, "clients bypass the director", command)
        elif prefix != length:
            message = f"{address} has the prefix length {prefix} on {device.name}"
            effect = (
                "this machine treats all addresses of the network as its own"
                if device.loopback
                else "the route to it is wrong"
            )
            readd = _add_address(address, device.name)
            yield finding("address-length", message, effect, f"{remove} && {readd}")
        elif not device.up and device != tunnel:
            command = f"ip link set dev {quote(device.name)} up"
            yield finding(
                "interface-down", f"{device.name} is down", f"this machine does not answer for {address}", command
            )


def _drops_replies(host: Host, address: IPv4Address, device: str) -> bool:
    return hidden_from(host.arp_rules(), address, device).replies


def _hidden_by_rules(address: IPv4Address) -> ConfigProblem:
    message = f"rules of arptables or nftables seem to hide {address}"
    effect = "whether they work cannot be tested here"
    hint = "write the interface for INTERFACE. Only the master may answer"
    command, machine = f"arping -b -c 2 -I INTERFACE {address}", "another machine in this network"
    return finding("arp-rules", message, effect, command, hint=hint, machine=machine, is_guess=True)


def arp_settings(host: Host, address: IPv4Address, *, is_guess: bool = False) -> Iterator[ConfigProblem]:
    """Findings if devices answer ARP requests for an address of the loopback device, or reveal it."""
    asked = [device.name for device in host.devices.values() if device.up and device.is_asked]
    talking = [name for name in asked if host.effective("arp_ignore", name) not in SILENT]
    revealing = [name for name in asked if host.effective("arp_announce", name) < BEST_SOURCE]
    hidden = {name: hidden_from(host.arp_rules(), address, name) for name in (*talking, *revealing)}
    if any(map(any, hidden.values())):
        yield _hidden_by_rules(address)
        talking = [name for name in talking if not hidden[name].replies]
        revealing = [name for name in revealing if not hidden[name].requests]
        # Rules are often only for the interface in the network of the VIP.
        near = {name for name in asked if any(address in held.network for held in host.devices[name].addresses)}
        is_guess = is_guess or (bool(near) and near.isdisjoint((*talking, *revealing)))
    if talking:
        command = set_sysctls(*_for_all(host, "arp_ignore", talking, 1))
        message = f"this machine answers ARP requests for {address} on {listing(talking, short=True)} (arp_ignore)"
        yield finding("arp-ignore", message, "clients bypass the director", command, is_guess=is_guess)
    if revealing:
        command = set_sysctls(*_for_all(host, "arp_announce", revealing, BEST_SOURCE))
        where = listing(revealing, short=True)
        message = f"this machine sends ARP requests that name {address} as their source on {where} (arp_announce)"
        yield finding(
            "arp-announce", message, "neighbors send packets for it to this machine", command, is_guess=is_guess
        )


def _for_all(host: Host, name: str, devices: list[str], value: int) -> Iterator[tuple[str, int]]:
    """The settings that give `value` to the devices. The higher one of `all` and the device's own counts."""
    yield f"net/ipv4/conf/all/{name}", value
    for device in devices:
        if host.sysctls.get(f"net/ipv4/conf/{device}/{name}", 0) > value:
            yield f"net/ipv4/conf/{device}/{name}", value


def _find_tunnel(service: Service, host: Host) -> Device | None:
    """Return the device that should decapsulate the packets of clients. It may not exist yet. None means DR."""
    if service.forwarding is Forwarding.DR:
        return None
    version = service.address.version
    name, kind = TUNNELS[version][1], _USUAL_KINDS[version]
    holders = [device for device, _ in _holders(host, service.address)]
    tunnels = [
        device
        for device in host.devices.values()
        if device.kind in TUNNEL_KINDS
        and device.tunnel_protocol in (0, _IP_IN_IP[version])
        and (device.kind, version) != ("ipip", 6)
        and (device.up or device in holders)
    ]
    if tunnels:
        return max(tunnels, key=lambda device: (device in holders, device.up, device.kind == kind, device.name == name))
    if service.forwarding is None:
        return None
    return host.devices.get(name, Device(name=name, kind=kind, up=False, arp=False))


def _tunnel_state(service: Service, host: Host, tunnel: Device) -> Iterator[ConfigProblem]:
    version = service.address.version
    module, usual = TUNNELS[version]

    def switch_on(name: str) -> str:
        return f"{'' if name in host.devices else f'modprobe {module} && '}ip link set dev {quote(name)} up"

    if not tunnel.up:
        exists = tunnel.name in host.devices
        message = f"{tunnel.name} is down" if exists else f"there is no tunnel device for IPv{version}"
        yield finding("tunnel", message, "packets from the director are not decapsulated", switch_on(tunnel.name))
    elif tunnel.kind != _USUAL_KINDS[version] and all(held.ip != service.address for held in tunnel.addresses):
        message = f"{tunnel.name} is a tunnel of the type {tunnel.kind}"
        effect = "whether the directors use this type cannot be tested here"
        hint = f"run this if they have a plain `lb_kind TUN`, and an IPv{version} address for this real server"
        yield finding("tunnel", message, effect, switch_on(usual), hint=hint, is_guess=True)


def _reverse_path(address: Address, host: Host, tunnel: Device, *, gets_address: bool) -> Iterator[ConfigProblem]:
    """Answers do not leave through the tunnel. Loose mode allows that, but only on a device with an IPv4 address.

    Switching the filter off would need a change of `all`, which protects the other devices too.
    """
    mode = host.effective("rp_filter", tunnel.name if tunnel.name in host.devices else "default")
    if address.version != 4 or not mode:
        return
    commands, reason = [], "the device has no IPv4 address"
    if not gets_address and all(held.version != 4 for held in tunnel.addresses):
        commands.append(_add_address(address, tunnel.name))
    if mode == STRICT:
        commands.append(set_sysctls((f"net/ipv4/conf/{tunnel.name}/rp_filter", _LOOSE)))
        reason = "the route back uses another device"
    if commands:
        message = f"rp_filter drops the packets of clients on {tunnel.name}, because {reason}"
        yield finding("rp-filter", message, "clients get no answers", " && ".join(commands))


def _tunnel_firewall(service: Service, host: Host, tunnel: Device) -> Iterator[ConfigProblem]:
    """The firewall sees each packet twice. This is about the first time, when it is still encapsulated."""
    if host.firewall is None:
        return
    protocol = PROTOCOLS["gre"] if tunnel.kind.endswith("gre") else _IP_IN_IP[service.address.version]
    family = "ipv6" if tunnel.kind.startswith("ip6") else "ipv4"
    packet: dict[str, Value] = {"family": family, "protocol": protocol, "state": "new"}
    for chain in host.firewall.dropping("input", packet):
        message = f"the firewall drops the tunnel packets of the directors (IP protocol {protocol})"
        is_guess = host.modules.get("fou") is Module.LOADED and any(map(_may_be_gue, host.listeners))
        effect = f"clients get no answers{', unless the directors use `type gue`' if is_guess else ''}"
        command = accept(chain, packet, host.firewall)
        hints = ("a tunnel accepts any sender, so limit this rule to the directors' addresses", zone(command))
        yield finding("firewall", message, effect, command, hint="; ".join(filter(None, hints)), is_guess=is_guess)


def _may_be_gue(socket: Listener) -> bool:
    """The socket of `ip fou add` belongs to the kernel."""
    return socket.protocol == "udp" and not socket.owners


def arp(case: Case) -> Iterator[ConfigProblem]:
    """Directors that are also real servers, and nodes of Kubernetes, have virtual addresses on a device such as lo."""
    devices = case.host.devices
    config = case.loaded.config
    servers = (
        server for server in config.virtual_servers if not server.announce
    )  # routers do not ask for those by ARP
    virtual = [server.key.endpoint.address for server in servers if server.key.endpoint is not None]
    asked = (vip for instance in case.instances for vip in instance.addresses if vip.dev in devices)
    virtual += [vip.address for vip in asked if devices[vip.dev].is_asked]
    drained = _drained(case)
    for address in dict.fromkeys(virtual):
        hidden = [device.name for device, _ in _holders(case.host, address) if not device.is_asked]
        if not (hidden and isinstance(address, IPv4Address)) or address in drained:
            continue
        for found in arp_settings(case.host, address):
            fix = "strictARP: true in the configuration of kube-proxy does the same" if KUBE_DEVICE in hidden else None
            yield replace(found, suggestion=found.suggestion or fix)


def _drained(case: Case) -> set[Address]:
    """Return the VIPs of the running drains. The daemon keeps them on lo, and hides them from ARP by itself."""
    drains = () if case.status is None else case.status.drains
    names = {drain.name for drain in drains if drain.result is None}
    instances = (state for state in case.snapshots if (state.sync_group or state.name) in names)
    return {ip_interface(vip.address).ip for state in instances for vip in state.addresses}
